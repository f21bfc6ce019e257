use maud::{Markup, html};

use crate::admin::history::MINUTES;

const WIDTH: f64 = 240.0;
const HEIGHT: f64 = 56.0;

/// Plots `received` as an area and `settled` as a line, one point per minute, newest on the right.
pub fn chart(label: &str, received: &[f64], settled: &[f64]) -> Markup {
    let highest = highest(received).max(highest(settled)).max(0.1);
    let area = match points(received, highest) {
        points if points.is_empty() => String::new(),
        points => {
            let first = x(received.len(), 0);
            format!("M{first:.1},{HEIGHT} L{} L{WIDTH},{HEIGHT} Z", points.join(" L"))
        }
    };
    html! {
        svg.chart viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img"
            aria-label=(label) {
            @if !area.is_empty() { path.in d=(area) {} }
            polyline.out points=(points(settled, highest).join(" "))
                vector-effect="non-scaling-stroke" {}
            line.base x1="0" x2=(WIDTH) y1=(HEIGHT) y2=(HEIGHT) vector-effect="non-scaling-stroke"
                {}
        }
    }
}

pub fn bar(fraction: f64) -> Markup {
    let fraction = fraction.clamp(0.0, 1.0);
    let class = match fraction {
        0.75.. => "bar bad",
        0.25.. => "bar warn",
        _ => "bar",
    };
    html! {
        svg class=(class) viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true" {
            rect.track width="100" height="4" {}
            rect.filled width=(format!("{:.1}", fraction * 100.0)) height="4" {}
        }
    }
}

fn highest(rates: &[f64]) -> f64 {
    rates.iter().copied().fold(0.0, f64::max)
}

fn x(count: usize, index: usize) -> f64 {
    WIDTH - (count - 1 - index) as f64 * WIDTH / (MINUTES - 1) as f64
}

fn points(rates: &[f64], highest: f64) -> Vec<String> {
    let y = |rate: f64| HEIGHT - 2.0 - rate / highest * (HEIGHT - 6.0);
    let point =
        |(index, rate): (usize, &f64)| format!("{:.1},{:.1}", x(rates.len(), index), y(*rate));
    rates.iter().enumerate().map(point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_right_aligned_and_fit_the_chart() {
        let drawn = points(&[0.0, 5.0], 5.0);
        assert_eq!(drawn, ["235.9,54.0", "240.0,4.0"]);
        assert!(x(MINUTES, 0).abs() < 1e-9);
        assert!(points(&[], 1.0).is_empty());
    }
}
