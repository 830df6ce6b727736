//! Line charts of up to the last 15 minutes, as inline SVG.
//!
//! Labels are placed by percentages and only the lines are stretched, so text keeps its size at any width. Colours come
//! from the style sheet, because the content security policy forbids inline styles.

use std::fmt::Write;

use maud::{Html, html};

use crate::server::admin::console::pages::components::decimal;

/// The longest time axis, in seconds. A shorter history gets a shorter axis, so that its lines stay readable.
const MAX_SPAN_S: f64 = 900.0;
/// The size of the lines' coordinate system.
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 200.0;
/// Number of colours in the style sheet.
const COLOURS: usize = 7;

/// One line of a chart: the samples of one member.
pub(super) struct ConsoleChartSeries {
    pub(super) label: String,
    /// The member's position in the member list, which selects the line's colour.
    pub(super) position: usize,
    /// Each sample's age in seconds and its value, oldest first.
    pub(super) points: Vec<(f64, f64)>,
}

/// Renders a card with one line per member.
pub(super) fn chart(title: &str, unit: &str, series: &[ConsoleChartSeries]) -> Html {
    let points = || series.iter().flat_map(|series| &series.points).filter(|(age_s, _)| *age_s <= MAX_SPAN_S);
    let top = axis_top(points().map(|(_, value)| *value).fold(0.0, f64::max));
    // The span is a multiple of three minutes, so that each of the ticks is at a whole minute.
    let step = (points().map(|(age_s, _)| *age_s).fold(1.0, f64::max) / 180.0).ceil();
    let ticks = [
        ("0%", format!("−{} min", 3.0 * step), "start"),
        ("33.3%", format!("−{}", 2.0 * step), "middle"),
        ("66.7%", format!("−{step}"), "middle"),
        ("100%", "now".to_owned(), "end"),
    ];
    html! {
        section.card.chart {
            header { h2 { (title) " " small { (unit) } } }
            div.plot { svg role="img" aria-label={ (title) " over time, " (unit) } {
                @for (y, value) in [("0%", top), ("50%", top / 2.0), ("100%", 0.0)] {
                    line x1="0" x2="100%" y1=(y) y2=(y) {}
                    text x="-8" y=(y) dy="4" text-anchor="end" { (axis_label(value)) }
                }
                @for (x, label, anchor) in ticks {
                    line x1=(x) x2=(x) y1="0" y2="100%" {}
                    text x=(x) y="100%" dy="16" text-anchor=(anchor) { (label) }
                }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" {
                    @for series in series { path class=(colour(series.position)) d=(outline(&series.points, 180.0 * step, top)) {} }
                }
            } }
            ul.legend {
                @for series in series {
                    li {
                        (swatch(series.position)) (series.label) " "
                        strong { @if let Some((_, value)) = series.points.last() { (decimal(*value)) } }
                    }
                }
            }
        }
    }
}

/// Renders a sample of the colour of the member at `position`.
pub(super) fn swatch(position: usize) -> Html {
    html! { span class={ "swatch " (colour(position)) } {} }
}

fn axis_label(value: f64) -> String {
    match value {
        1e6.. => format!("{}M", decimal(value / 1e6)),
        1e3.. => format!("{}k", decimal(value / 1e3)),
        _ => decimal(value),
    }
}

fn colour(position: usize) -> String {
    format!("series-{}", position % COLOURS)
}

/// Returns the top of the value axis: the smallest number that is at least `max` and at least 1, and is 1, 2, 3, 4, 6
/// or 8 times a power of ten.
fn axis_top(max: f64) -> f64 {
    let magnitude = 10_f64.powf(max.max(1.0).log10().floor());
    [1.0, 2.0, 3.0, 4.0, 6.0, 8.0]
        .into_iter()
        .map(|step| step * magnitude)
        .find(|top| *top >= max)
        .unwrap_or(10.0 * magnitude)
}

/// Returns the SVG path through `points`. A lone sample becomes a dot.
fn outline(points: &[(f64, f64)], span_s: f64, top: f64) -> String {
    let mut path = String::new();
    for (age_s, value) in points.iter().filter(|(age_s, _)| *age_s <= span_s) {
        let (x, y) = (WIDTH * (1.0 - age_s / span_s), HEIGHT * (1.0 - value / top));
        // Writing to a `String` cannot fail.
        let _ = if path.is_empty() { write!(path, "M{x:.0} {y:.0}h0") } else { write!(path, "L{x:.0} {y:.0}") };
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axis_ends_at_a_round_number() {
        let tops = [0.0, 0.3, 1.0, 1.1, 47.0, 81.0, 2500.0].map(|max| axis_top(max).to_string());
        assert_eq!(tops, ["1", "1", "1", "2", "60", "100", "3000"]);
    }

    #[test]
    fn line_is_scaled_and_skips_old_samples() {
        let points = [(181.0, 9.0), (180.0, 0.0), (120.0, 5.0), (0.0, 10.0)];
        assert_eq!(outline(&points, 180.0, 10.0), "M0 200h0L300 100L900 0");
    }
}
