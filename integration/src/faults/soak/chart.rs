//! Draws throughput and latency as an SVG, with the faults marked. The time axis wraps into rows, so that a long run is
//! legible on a phone.

use std::fmt::{self, Formatter};
use std::time::Duration;

use super::fault::{SoakFault, SoakFaultRecord};
use super::timeline::{SoakLatencySamples, SortedLatencies, format_minutes};

const ROW_SECONDS: usize = 300;
/// Layout, in view box units. Vertical positions are relative to the top of their row.
const WIDTH: usize = 420;
const LEGEND_HEIGHT: usize = 96;
const ROW_HEIGHT: usize = 204;
const LEFT: f64 = 56.0;
const RIGHT: f64 = 400.0;
const TOP: f64 = 20.0;
const RATE_BOTTOM: f64 = 76.0;
const LATENCY_BOTTOM: f64 = 172.0;
/// Height of a factor of ten on the latency axis.
const DECADE: f64 = 18.0;

const STYLE: &str = "\
svg{--paper:#fff;--ink:#203040;--rate:#1764b8;--median:#14713d;--slowest:#c4590b}
@media(prefers-color-scheme:dark){svg{--paper:#161923;--ink:#d5dae6;--rate:#6cb2ff;--median:#5fd38d;--slowest:#ffa657}}
text{fill:var(--ink);font:13px sans-serif}
path{fill:none;stroke-linejoin:round;stroke-linecap:round}
.paper{fill:var(--paper)}.grid{stroke:var(--ink);opacity:.2}
.follower{fill:var(--ink);opacity:.1}.leader{fill:var(--ink);opacity:.27}
.rate{stroke:var(--rate)}.median{stroke:var(--median)}.slowest{stroke:var(--slowest)}";

/// The chart of a soak test. Its `Display` output is an SVG document.
#[derive(Debug)]
pub struct SoakChart<'a> {
    seconds: Vec<SortedLatencies>,
    fault_records: &'a [SoakFaultRecord],
    /// The maximum of the throughput axis, in replies per second.
    top_rate: usize,
}

impl<'a> SoakChart<'a> {
    /// Creates the chart of a run of the given `length`, with one point per second.
    pub fn new(timeline: &SoakLatencySamples, fault_records: &'a [SoakFaultRecord], length: Duration) -> Self {
        let second = |at| timeline.latencies(&(Duration::from_secs(at)..Duration::from_secs(at + 1)));
        let seconds: Vec<_> = (0..length.as_secs()).map(second).collect();
        let top_rate = seconds.iter().map(SortedLatencies::count).fold(1, usize::max).next_multiple_of(20);
        SoakChart { seconds, fault_records, top_rate }
    }

    /// Returns the x coordinate of a time given in seconds from the start of its row.
    fn x(&self, seconds: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * (seconds / self.seconds.len().min(ROW_SECONDS) as f64).clamp(0.0, 1.0)
    }

    fn rate_y(&self, rate: usize) -> f64 {
        RATE_BOTTOM - (RATE_BOTTOM - TOP) * rate as f64 / self.top_rate as f64
    }

    fn axes(&self, f: &mut Formatter<'_>, first: usize, length: usize) -> fmt::Result {
        let rates = [0, self.top_rate / 2, self.top_rate].map(|rate| (self.rate_y(rate), format!("{rate}/s")));
        let latencies = [(1.0, "1 ms"), (10.0, "10 ms"), (100.0, "100 ms"), (1e3, "1 s")];
        for (y, label) in rates.into_iter().chain(latencies.map(|(ms, label)| (latency_y(ms), label.to_owned()))) {
            writeln!(f, r#"<path class="grid" d="M{LEFT} {y:.1}H{RIGHT}"/>"#)?;
            text(f, (LEFT - 5.0, y + 4.0), "end", &label)?;
        }
        (0..=length).step_by(60).try_for_each(|at| {
            let label = format_minutes(Duration::from_secs((first + at) as u64));
            text(f, (self.x(at as f64), LATENCY_BOTTOM + 15.0), "middle", &label)
        })
    }

    fn faults(&self, f: &mut Formatter<'_>, first: usize) -> fmt::Result {
        for record in self.fault_records {
            let [from, to] = [record.began, record.ended].map(|at| self.x(at.as_secs_f64() - first as f64));
            if from < to {
                let class = if record.member == record.leaders.0 { "leader" } else { "follower" };
                band(f, class, (from, TOP), (to - from, LATENCY_BOTTOM - TOP))?;
                text(f, (from.midpoint(to), TOP - 5.0), "middle", letter(record.fault))?;
            }
        }
        Ok(())
    }

    /// Draws a line with one point per second, and a gap for each second that has no value.
    fn line(&self, f: &mut Formatter<'_>, class: &str, ys: impl Iterator<Item = Option<f64>>) -> fmt::Result {
        write!(f, r#"<path class="{class}" d=""#)?;
        let mut command = 'M';
        for (at, y) in ys.enumerate() {
            if let Some(y) = y {
                write!(f, "{command}{:.1} {y:.1}", self.x(at as f64 + 0.5))?;
            }
            command = if y.is_some() { 'L' } else { 'M' };
        }
        writeln!(f, r#""/>"#)
    }
}

impl fmt::Display for SoakChart<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rows = self.seconds.chunks(ROW_SECONDS);
        let height = LEGEND_HEIGHT + rows.len() * ROW_HEIGHT;
        writeln!(
            f,
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="630" role="img">"#
        )?;
        writeln!(f, "<title>Throughput and latency over time, with the faults marked</title>\n<style>{STYLE}</style>")?;
        band(f, "paper", (0.0, 0.0), (WIDTH as f64, height as f64))?;
        legend(f)?;
        for (row, seconds) in rows.enumerate() {
            writeln!(f, r#"<g transform="translate(0 {})">"#, LEGEND_HEIGHT + row * ROW_HEIGHT)?;
            self.faults(f, row * ROW_SECONDS)?;
            self.axes(f, row * ROW_SECONDS, seconds.len())?;
            self.line(f, "rate", seconds.iter().map(|second| Some(self.rate_y(second.count()))))?;
            for (class, percent) in [("slowest", 100), ("median", 50)] {
                self.line(f, class, seconds.iter().map(|second| second.percentile_ms(percent).map(latency_y)))?;
            }
            writeln!(f, "</g>")?;
        }
        writeln!(f, "</svg>")
    }
}

fn legend(f: &mut Formatter<'_>) -> fmt::Result {
    let column = |index: usize| 10.0 + 136.0 * (index % 3) as f64;
    let lines = [("rate", "throughput"), ("median", "median latency"), ("slowest", "highest latency")];
    for (index, (class, label)) in lines.into_iter().enumerate() {
        writeln!(f, r#"<path class="{class}" stroke-width="3" d="M{} 14h12"/>"#, column(index))?;
        text(f, (column(index) + 20.0, 18.0), "start", label)?;
    }
    for (index, fault) in SoakFault::ALL.into_iter().enumerate() {
        let y = 42.0 + 18.0 * (index / 3) as f64;
        text(f, (column(index) + 6.0, y), "middle", letter(fault))?;
        text(f, (column(index) + 20.0, y), "start", fault.name())?;
    }
    for (index, (class, label)) in [("leader", "at the leader"), ("follower", "at a follower")].into_iter().enumerate()
    {
        band(f, class, (column(index), 68.0), (12.0, 14.0))?;
        text(f, (column(index) + 20.0, 80.0), "start", label)?;
    }
    Ok(())
}

fn letter(fault: SoakFault) -> &'static str {
    match fault {
        SoakFault::Kill => "K",
        SoakFault::Pause => "P",
        SoakFault::Cut => "C",
        SoakFault::SlowDisk => "S",
        SoakFault::FullDisk => "F",
        SoakFault::Clock => "T",
    }
}

/// Returns the y coordinate of a latency, on a logarithmic scale from 0.1 ms to 10 s.
fn latency_y(ms: f64) -> f64 {
    LATENCY_BOTTOM - DECADE * (ms.clamp(0.1, 1e4).log10() + 1.0)
}

fn band(f: &mut Formatter<'_>, class: &str, (x, y): (f64, f64), (width, height): (f64, f64)) -> fmt::Result {
    writeln!(f, r#"<rect class="{class}" x="{x:.1}" y="{y}" width="{width:.1}" height="{height}"/>"#)
}

fn text(f: &mut Formatter<'_>, (x, y): (f64, f64), anchor: &str, text: &str) -> fmt::Result {
    writeln!(f, r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{text}</text>"#)
}
