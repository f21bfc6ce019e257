use chrono::NaiveDateTime;

use super::texts::{Texts, fill};

pub fn duration(t: &Texts, seconds: u64) -> String {
    let (text, number) = match seconds {
        ..120 => (t.seconds, seconds),
        120..5_400 => (t.minutes, seconds / 60),
        5_400..172_800 => (t.hours, seconds / 3_600),
        172_800..31_536_000 => (t.days, seconds / 86_400),
        _ => return t.long_time.to_owned(),
    };
    fill(text, &[&number.to_string()])
}

pub fn utc_time(at: NaiveDateTime) -> String {
    at.format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Separates thousands with a narrow no-break space.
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

pub fn rate(rate: f64) -> String {
    match rate {
        0.0 => "0".to_owned(),
        ..0.05 => "<0.1".to_owned(),
        ..9.95 => format!("{rate:.1}"),
        _ => number(rate.round() as i64),
    }
}

pub fn url_encode(value: &str) -> String {
    url::form_urlencoded::byte_serialize(value.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::texts::texts_for;
    use super::*;

    #[test]
    fn formats_numbers_rates_and_durations() {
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
            assert_eq!(duration(texts_for("en"), seconds), text);
        }
    }
}
