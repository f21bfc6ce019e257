//! What all pages share: head, navigation, and the small parts that they are made of.

use chrono::NaiveDateTime;
use maud::{DOCTYPE, Markup, html};

use super::texts::{Texts, fill};
use crate::admin::access::{Role, Visitor};
use crate::ops::time;

/// For whom a page is made.
pub struct Guest<'a> {
    pub texts: &'static Texts,
    pub visitor: Option<&'a Visitor>,
    /// Whether anybody can act, after he has logged in.
    pub has_operator: bool,
    /// Whether messages are sent to others.
    pub has_targets: bool,
    /// What was asked for.
    pub address: &'a str,
    pub now: NaiveDateTime,
}

/// Which part of the navigation a page belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Overview,
    Held,
    Event,
    Outbox,
    Activity,
    None,
}

/// A whole page. A live one is fetched anew every few seconds.
pub fn page(guest: &Guest<'_>, part: Part, title: &str, is_live: bool, main: &Markup) -> Markup {
    let t = guest.texts;
    let entry = |of: Part, path: &str, text: &str| {
        html! { a href=(path) aria-current=[(of == part).then_some("page")] { (text) } }
    };
    html! {
        (DOCTYPE)
        html lang=(t.language) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · hapax" }
                link rel="icon" href="/assets/icon.svg" type="image/svg+xml";
                link rel="stylesheet" href=(super::STYLE.path());
                script src=(super::SCRIPT.path()) defer {}
            }
            body {
                a.skip href="#main" { (t.skip) }
                header.top {
                    a.name href="/" { "hapax" }
                    nav {
                        (entry(Part::Overview, "/", t.overview))
                        (entry(Part::Held, "/held", t.held))
                        (entry(Part::Event, "/event", t.event))
                        @if guest.has_targets { (entry(Part::Outbox, "/outbox", t.outbox)) }
                        (entry(Part::Activity, "/activity", t.activity))
                    }
                    (account(guest))
                }
                p #outdated role="status" hidden { (t.outdated) }
                main id="main" tabindex="-1" data-live[is_live] { (main) }
            }
        }
    }
}

fn account(guest: &Guest<'_>) -> Markup {
    let t = guest.texts;
    let name = guest.visitor.and_then(|visitor| visitor.name.as_deref());
    html! {
        @if let Some(name) = name {
            form.account method="post" action="/logout" {
                (guest.form_token())
                span { (name) }
                button.plain { (t.log_out) }
            }
        } @else if guest.has_operator && guest.visitor.is_some() {
            a.account href={ "/login?to=" (encoded(guest.address)) } { (t.log_in) }
        }
    }
}

impl Guest<'_> {
    /// Whether forms that change something are shown.
    pub fn can_act(&self) -> bool {
        self.visitor.is_some_and(|visitor| visitor.role == Role::Operator)
    }

    /// What tells that a form is the page's own.
    pub fn form_token(&self) -> Markup {
        let token = self.visitor.and_then(|visitor| visitor.form_token.as_deref());
        html! { @if let Some(token) = token { input type="hidden" name="form" value=(token); } }
    }

    /// Why there are no forms.
    pub fn why_no_forms(&self) -> Markup {
        let t = self.texts;
        html! {
            p.quiet {
                @if self.has_operator { a href={ "/login?to=" (encoded(self.address)) } { (t.log_in_to_decide) } }
                @else { (t.read_only) }
            }
        }
    }

    /// A length of time in its greatest unit.
    pub fn span(&self, seconds: u64) -> String {
        span(self.texts, seconds)
    }

    /// How long ago a time was, or how far it is; in full where the pointer rests.
    pub fn when(&self, at: NaiveDateTime) -> Markup {
        let seconds = (self.now - at).num_seconds();
        let text = if at > self.now { self.texts.in_time } else { self.texts.ago };
        html! {
            time datetime=(time(at)) title=(full(at)) { (fill(text, &[&self.span(seconds.unsigned_abs())])) }
        }
    }
}

fn span(t: &Texts, seconds: u64) -> String {
    let (text, number) = match seconds {
        ..120 => (t.seconds, seconds),
        120..5_400 => (t.minutes, seconds / 60),
        5_400..172_800 => (t.hours, seconds / 3_600),
        172_800..31_536_000 => (t.days, seconds / 86_400),
        _ => return t.long.to_owned(),
    };
    fill(text, &[&number.to_string()])
}

/// A time as people read it.
pub fn full(at: NaiveDateTime) -> String {
    at.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// A number with its thousands apart.
pub fn number(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = if number < 0 { "-".to_owned() } else { String::new() };
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    text
}

/// A rate with as many places as matter.
pub fn rate(rate: f64) -> String {
    match rate {
        0.0 => "0".to_owned(),
        ..0.05 => "<0.1".to_owned(),
        ..9.95 => format!("{rate:.1}"),
        _ => number(rate.round() as i64),
    }
}

/// A word in a coloured field.
pub fn tag(class: &str, text: &str) -> Markup {
    html! { span class={ "tag " (class) } { (text) } }
}

/// The part of an address that is a value.
pub fn encoded(value: &str) -> String {
    url::form_urlencoded::byte_serialize(value.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::texts::texts_for;
    use super::*;

    #[test]
    fn numbers_and_times_read_well() {
        assert_eq!(number(1_234_567), "1\u{202f}234\u{202f}567");
        assert_eq!(number(-999), "-999");
        assert_eq!(
            [rate(0.0), rate(0.04), rate(9.96), rate(1_234.4)],
            ["0", "<0.1", "10", "1\u{202f}234"]
        );
        for (seconds, text) in [
            (5, "5 s"),
            (120, "2 min"),
            (7_200, "2 h"),
            (172_800, "2 d"),
            (u64::MAX, "a long time"),
        ] {
            assert_eq!(span(texts_for("en"), seconds), text);
        }
    }
}
