//! Draws the live view, and handles its keys.

use std::ops::ControlFlow;

use menagerie_core::inspect::activity::{MemberLoadSample, MemberReport};
use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Sparkline};

use super::snapshot::{EnsembleOverview, TrafficRankingPeriod};
use super::tables::{NO_FINDINGS, RATE_COLUMNS, TopViewTab};
use crate::members::{self, PolledMemberStatus, number};
use crate::text::escape;

/// The height of the graphs, in lines: a gap, a title and two lines of bars.
const GRAPH_HEIGHT: usize = 4;
/// The graphs are hidden if they would leave fewer lines than this for the tabs and their table.
const MIN_TABLE_HEIGHT: usize = 7;
/// The maximum number of notes about missing data that are shown below the member table.
const MAX_NOTES: usize = 2;

/// A graph's title, its value in one member's history, and the function that combines the members' values.
type TopViewGraphSpec = (&'static str, fn(&MemberLoadSample) -> f64, fn(f64, f64) -> f64);

const GRAPHS: [TopViewGraphSpec; 4] = [
    ("requests/s", |point| point.reads_per_s + point.writes_per_s, |a, b| a + b),
    ("events/s", |point| point.watch_events_per_s, |a, b| a + b),
    ("write p99 ms", |point| point.write_p99_ms, f64::max),
    ("fsync max ms", |point| point.fsync_max_ms, f64::max),
];

/// The user's choices in the live view.
pub(super) struct TopViewState {
    /// The selected tab, as an index into [`TopViewTab::ALL`].
    tab: usize,
    /// The sort column, as an index into [`RATE_COLUMNS`]. `None` sorts by requests plus watch events.
    sort: Option<usize>,
    window: TrafficRankingPeriod,
    /// The number of rows that are scrolled out at the top.
    scroll: usize,
    shows_only_findings: bool,
    pub(super) is_paused: bool,
}

impl TopViewState {
    pub(super) fn new(window: TrafficRankingPeriod) -> Self {
        TopViewState { tab: 0, sort: None, window, scroll: 0, shows_only_findings: false, is_paused: false }
    }

    /// Applies a key. Returns `Break` if the user quits.
    pub(super) fn handle_key(&mut self, key: KeyEvent) -> ControlFlow<()> {
        let (tabs, scroll) = (TopViewTab::ALL.len(), std::mem::take(&mut self.scroll));
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return ControlFlow::Break(()),
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return ControlFlow::Break(()),
            KeyCode::Char(digit @ '1'..='5') => self.tab = digit as usize - '1' as usize,
            KeyCode::Tab | KeyCode::Right => self.tab = (self.tab + 1) % tabs,
            KeyCode::BackTab | KeyCode::Left => self.tab = (self.tab + tabs - 1) % tabs,
            KeyCode::Char('s') => {
                self.sort = Some(self.sort.map_or(0, |sort| sort + 1)).filter(|sort| *sort < RATE_COLUMNS.len());
            }
            KeyCode::Char('w') => {
                self.window = if self.window == TrafficRankingPeriod::Short {
                    TrafficRankingPeriod::Long
                } else {
                    TrafficRankingPeriod::Short
                }
            }
            KeyCode::Char('f') => self.shows_only_findings ^= true,
            KeyCode::Down | KeyCode::Char('j') => self.scroll = scroll + 1,
            KeyCode::Up | KeyCode::Char('k') => self.scroll = scroll.saturating_sub(1),
            code => {
                self.is_paused ^= code == KeyCode::Char('p');
                self.scroll = scroll;
            }
        }
        ControlFlow::Continue(())
    }

    pub(super) fn draw(&mut self, frame: &mut Frame<'_>, members: &[PolledMemberStatus]) {
        let [title, body, keys] =
            Layout::vertical([Constraint::Length(1), Constraint::Fill(1), Constraint::Length(1)]).areas(frame.area());
        frame.render_widget(self.title(members), title);
        frame.render_widget(key_line(), keys);
        if members.is_empty() {
            return;
        }
        let (snapshot, width, height) =
            (EnsembleOverview::new(members, self.window), body.width.into(), body.height.into());
        let mut lines = finding_lines(&snapshot, width);
        if self.shows_only_findings {
            lines.extend(
                snapshot.notes.iter().flat_map(|note| wrap(&escape(note), width)).map(|note| Line::raw(note).dim()),
            );
            frame.render_widget(Paragraph::new(self.scrolled(lines, height)), body);
            return;
        }
        let max_lines = (height * 2 / 5).max(2);
        if lines.len() > max_lines {
            lines.truncate(max_lines - 1);
            lines.push(Line::raw(format!("… press f to read all findings ({})", snapshot.findings.len())).bold());
        }
        lines.push(Line::default());
        lines.extend(member_lines(&snapshot, width));
        let reports: Vec<&MemberReport> = members.iter().filter_map(|member| member.report.as_ref()).collect();
        let has_graphs = !reports.is_empty() && height >= lines.len() + GRAPH_HEIGHT + MIN_TABLE_HEIGHT;
        let heights = [lines.len(), if has_graphs { GRAPH_HEIGHT } else { 0 }].map(|it| Constraint::Length(it as u16));
        let [upper, graphs, lower] = Layout::vertical([heights[0], heights[1], Constraint::Fill(1)]).areas(body);
        frame.render_widget(Paragraph::new(lines), upper);
        draw_graphs(frame, graphs, &reports);
        frame.render_widget(Paragraph::new(self.table_lines(&snapshot, lower)), lower);
    }

    fn title(&self, members: &[PolledMemberStatus]) -> Line<'static> {
        let serving = members.iter().filter(|member| member.has_quorum()).count();
        let state = match members.len() {
            0 => "connecting…".to_owned(),
            all => format!("{serving} of {all} members serving"),
        };
        let window = if self.window == TrafficRankingPeriod::Short { "5 s" } else { "5 min" };
        let paused = if self.is_paused { " PAUSED " } else { "" };
        Line::from(vec!["menagerie top".bold(), format!("  {state}, ranked over {window}  ").into(), paused.reversed()])
    }

    /// Returns the tabs, and as much of the selected table as fits into `area`.
    fn table_lines(&mut self, snapshot: &EnsembleOverview<'_>, area: Rect) -> Vec<Line<'static>> {
        let tabs = TopViewTab::ALL.iter().enumerate().map(|(index, tab)| {
            let label = Span::raw(format!(" {} {} ", index + 1, tab.title()));
            if index == self.tab { label.reversed() } else { label }
        });
        let mut lines = vec![Line::default(), tabs.collect()];
        let mut rows =
            TopViewTab::ALL[self.tab].table(snapshot, self.sort).lines(area.width.into()).into_iter().map(Line::raw);
        lines.extend(rows.next().map(Stylize::bold));
        let height = usize::from(area.height).saturating_sub(lines.len());
        lines.extend(self.scrolled(rows.collect(), height));
        lines
    }

    /// Removes the lines that are scrolled out, without scrolling past the end.
    fn scrolled(&mut self, mut lines: Vec<Line<'static>>, height: usize) -> Vec<Line<'static>> {
        self.scroll = self.scroll.min(lines.len().saturating_sub(height));
        lines.split_off(self.scroll)
    }
}

fn key_line() -> Line<'static> {
    let keys = [
        ("q", "quit"),
        ("1-5", "table"),
        ("↑↓", "scroll"),
        ("s", "sort"),
        ("w", "window"),
        ("f", "findings"),
        ("p", "pause"),
    ];
    keys.into_iter().flat_map(|(key, action)| [key.bold(), format!(" {action}   ").dim()]).collect()
}

fn finding_lines(snapshot: &EnsembleOverview<'_>, width: usize) -> Vec<Line<'static>> {
    if snapshot.findings.is_empty() {
        let Some(summary) = snapshot.incomplete_check() else { return vec![Line::raw(NO_FINDINGS).green()] };
        return vec![Line::raw(escape(&summary)).yellow()];
    }
    let mut lines = Vec::new();
    for finding in &snapshot.findings {
        let style = Style::new().fg(if finding.kind.is_critical() { Color::Red } else { Color::Yellow });
        let cause = escape(&format!("{}: {}", finding.kind.title(), finding.cause));
        lines.extend(wrap(&cause, width).into_iter().map(|line| Line::styled(line, style).bold()));
        let next_step = wrap(&escape(&finding.next_step), width.saturating_sub(2));
        lines.extend(next_step.into_iter().map(|line| Line::raw(format!("  {line}"))));
    }
    lines
}

fn member_lines(snapshot: &EnsembleOverview<'_>, width: usize) -> Vec<Line<'static>> {
    let mut rows = members::table(snapshot.members).lines(width).into_iter().map(Line::raw);
    let mut lines: Vec<Line<'static>> = rows.next().map(Stylize::bold).into_iter().collect();
    lines.extend(rows.zip(snapshot.members).map(|(row, member)| {
        match snapshot.findings.iter().find(|finding| finding.member.is_some() && finding.member == member.id) {
            Some(finding) if finding.kind.is_critical() => row.red(),
            Some(_) => row.yellow(),
            None => row,
        }
    }));
    lines.extend(snapshot.notes.iter().take(MAX_NOTES).map(|note| Line::raw(escape(note)).dim()));
    lines
}

/// Draws the load graphs, each with one bar per five seconds and the newest bar on the right. A graph's title shows the
/// value of its highest bar.
fn draw_graphs(frame: &mut Frame<'_>, area: Rect, reports: &[&MemberReport]) {
    let areas: [Rect; 4] = Layout::horizontal([Constraint::Fill(1); 4]).spacing(2).areas(area);
    for ((name, value, combine), area) in GRAPHS.into_iter().zip(areas) {
        let [_, title, bars] =
            Layout::vertical([Constraint::Length(1), Constraint::Length(1), Constraint::Fill(1)]).areas(area);
        let values = (0..usize::from(area.width)).map_while(|age| {
            reports.iter().filter_map(|report| report.history.iter().nth_back(age)).map(value).reduce(combine)
        });
        let values: Vec<f64> = values.collect();
        let peak = values.iter().copied().fold(0.0, f64::max);
        frame.render_widget(Line::from(vec![name.dim(), format!(" ≤{}", number(peak)).into()]), title);
        // Two lines of block characters give 16 bar heights. Zero gets the lowest one, to distinguish it from no data.
        let steps = values.iter().rev().map(|value| 1 + (15.0 * value / peak.max(0.01)).round() as u64);
        frame.render_widget(Sparkline::default().data(steps).max(16).cyan(), bars);
    }
}

/// Breaks `text` into lines of at most `width` terminal cells, at spaces if possible.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let (mut lines, mut line) = (Vec::new(), String::new());
    for c in text.chars() {
        line.push(c);
        if c != ' ' && Span::raw(line.as_str()).width() > width {
            let rest = line.split_off(line.rfind(' ').map_or(line.len() - c.len_utf8(), |space| space + 1));
            lines.push(std::mem::replace(&mut line, rest));
        }
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use menagerie_core::inspect::activity::{
        ActivityReportClientInfo, PathTrafficEntry, SessionTrafficEntry, TrafficRates,
    };
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::members::DOWN;
    use crate::top::tables::plain_text;

    /// Returns two members on which `path` is read and watched, and a member that is down.
    fn ensemble(path: &str) -> Vec<PolledMemberStatus> {
        let serving = [(1, "follower", 900.0, 0.0), (2, "leader", 10.0, 40.0)].map(|(id, role, requests, events)| {
            let rates =
                TrafficRates { requests_per_s: requests, watch_events_per_s: events, ..TrafficRates::default() };
            let client = ActivityReportClientInfo {
                session: Some(format!("0x{id}00000000000001")),
                address: Some(format!("10.0.0.{id}:4242")),
                identity: Some("digest:app".to_owned()),
            };
            let mut report = MemberReport { id: Some(id), role: role.to_owned(), ..MemberReport::default() };
            let (op, path) = ("getData".to_owned(), path.to_owned());
            report.short.paths.push(PathTrafficEntry {
                path: path.clone(),
                rates,
                own_rates: rates,
                ..PathTrafficEntry::default()
            });
            report.short.clients.push(SessionTrafficEntry { client, rates, multis_per_s: 0.0, op, path: Some(path) });
            report.history.push(MemberLoadSample { reads_per_s: requests, ..MemberLoadSample::default() });
            PolledMemberStatus { address: Some(format!("zk{id}:2181")), ..PolledMemberStatus::from_report(report) }
        });
        let down = PolledMemberStatus {
            id: Some(3),
            address: Some("zk3:2181".to_owned()),
            role: DOWN.to_owned(),
            problem: Some("refused".to_owned()),
            ..PolledMemberStatus::default()
        };
        serving.into_iter().chain([down]).collect()
    }

    /// Returns the lines on the screen after `keys`, with runs of spaces collapsed.
    fn render(members: &[PolledMemberStatus], keys: &str, width: u16, height: u16) -> Vec<String> {
        let mut screen = TopViewState::new(TrafficRankingPeriod::Short);
        assert!(keys.chars().all(|key| screen.handle_key(KeyCode::Char(key).into()).is_continue()));
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame, members)).unwrap();
        let buffer = terminal.backend().buffer();
        let line = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>();
        (0..height).map(|y| line(y).split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn standard_terminal_shows_findings_members_clients_and_keys() {
        let text = render(&ensemble("/config"), "", 80, 24).join(" ");
        for part in [
            "2 of 3 members serving",
            "Member down: Member 3 does not answer: zk3:2181: refused.",
            "/config is polled by session 0x100000000000001 (10.0.0.1:4242, digest:app): 900 getData/s",
            "3 zk3:2181 down",
            "0x100000000000001 10.0.0.1:4242 digest:app 900 0 getData /config",
            "q quit",
            "p pause",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }

    #[test]
    fn paths_and_graphs_are_summed_over_members() {
        let text = render(&ensemble("/config"), "3", 120, 40).join("\n");
        assert!(text.contains("\n/config 910 40 ") && text.contains("requests/s ≤910"), "{text}");
    }

    #[test]
    fn sort_key_reorders_the_clients() {
        for (keys, first) in [("s", "0x1"), ("ss", "0x2")] {
            let lines = render(&ensemble("/config"), keys, 120, 40);
            let header = lines.iter().position(|line| line.contains('▼')).unwrap();
            assert!(lines[header + 1].starts_with(first), "{lines:#?}");
        }
    }

    #[test]
    fn text_from_peers_is_escaped() {
        let members = ensemble("/a\u{1b}[2J\u{202e}");
        for text in [
            render(&members, "", 120, 40).join("\n"),
            plain_text(&EnsembleOverview::new(&members, TrafficRankingPeriod::Short)),
        ] {
            assert!(text.contains(r"/a\u{1b}[2J\u{202e}") && !text.contains(['\u{1b}', '\u{202e}']), "{text}");
        }
    }

    #[test]
    fn every_view_can_be_drawn_at_any_size() {
        let members = ensemble(&"/锁".repeat(40));
        for (width, height) in [(0, 0), (1, 1), (2, 30), (20, 5), (300, 3)] {
            for keys in ["1jjj", "2", "3", "4", "5", "fjj", "w"] {
                assert_eq!(render(&members, keys, width, height).len(), usize::from(height));
            }
        }
        assert!(render(&[], "", 80, 24)[0].contains("connecting"));
    }

    /// Regression test: `top` said only "No problems found" although it had no report from a member.
    #[test]
    fn member_without_a_report_is_not_shown_as_passing() {
        let members = [PolledMemberStatus { id: Some(1), role: "leader".to_owned(), ..PolledMemberStatus::default() }];
        for text in [
            render(&members, "", 120, 40).join("\n"),
            plain_text(&EnsembleOverview::new(&members, TrafficRankingPeriod::Short)),
        ] {
            assert!(text.contains("Could not check everything on member 1"), "{text}");
        }
    }

    /// Regression test: the title counted a member in read-only mode as serving, although it has no leader.
    #[test]
    fn read_only_member_is_not_counted_as_serving() {
        let members =
            [PolledMemberStatus { id: Some(1), role: members::READ_ONLY.to_owned(), ..PolledMemberStatus::default() }];
        let title = &render(&members, "", 80, 24)[0];
        assert!(title.contains("0 of 1 members serving"), "{title}");
    }
}
