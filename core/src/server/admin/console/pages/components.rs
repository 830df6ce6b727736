//! HTML components and formatting helpers shared by several pages.

use std::fmt::Display;

use maud::{Html, ToHtml, html};

use super::super::children::PAGE_SIZE;
use super::super::params::{MAX_PATH_BYTES, link};
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::monitor::four_letter::format_date;
use crate::wire::path;

/// Formats a number with thousands separators, such as `300,000`.
pub(super) fn number(value: impl Display) -> String {
    let mut digits = value.to_string();
    let first = usize::from(digits.starts_with('-')) + 1;
    for at in (first..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// Formats a measured value with up to two decimals below 1, up to one below 10, and none from there on: `0.25`, `7.5`,
/// `1,200`.
pub(super) fn decimal(value: f64) -> String {
    let scale = if value < 1.0 { 100.0 } else { 10.0 };
    if value < 10.0 { ((value * scale).round() / scale).to_string() } else { number(value.round()) }
}

/// Formats a byte count, such as `1.5 MiB`.
pub(super) fn size(bytes: u64) -> String {
    let unit = [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| bytes >> bits > 0);
    unit.map_or_else(
        || format!("{bytes} B"),
        |(bits, unit)| format!("{:.1} {unit}", bytes as f64 / f64::from(1 << bits)),
    )
}

/// Truncates `text` to `max_chars` characters, appending an ellipsis if it was longer.
pub(super) fn shorten(text: &str, max_chars: usize) -> String {
    text.char_indices().nth(max_chars).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// Renders the time elapsed since `at_ms` (Unix time). System znodes have the timestamp 0, shown as a dash.
pub(super) fn ago(request: &ConsoleRequest, at_ms: i64) -> Html {
    html! {
        @if at_ms == 0 { "–" } @else {
            span.time title=(format_date(at_ms)) { (duration(request.now_ms.saturating_sub(at_ms))) " ago" }
        }
    }
}

/// Renders a link to `page` for the znode at `path`. If the path is too long for the console, the link has no target.
pub(super) fn path_link(page: &str, path: &str, label: &str) -> Html {
    html! {
        a.path href=[(path.len() <= MAX_PATH_BYTES).then(|| link(page, &[("path", path)]))] { (shorten(label, 200)) }
    }
}

pub(super) fn session_link(session: i64) -> Html {
    let id = format!("{session:#x}");
    html! { a.id href=(link("session", &[("id", &id)])) { (id) } }
}

/// Renders a path as the page title, with a link to each ancestor.
pub(super) fn breadcrumbs(path: &str) -> Html {
    let ends: Vec<usize> =
        path.match_indices('/').skip(1).map(|(at, _)| at).chain((path != "/").then_some(path.len())).collect();
    let up = |depth: usize| (depth + 1 == ends.len()).then_some("u");
    html! {
        h1.crumbs {
            a href="/console/tree" data-key=[up(0)] { "root" }
            @for (depth, end) in ends.iter().enumerate() {
                span { "/" }
                a href=(link("tree", &[("path", &path[..*end])])) data-key=[up(depth + 1)] {
                    (path::name(&path[..*end]))
                }
            }
        }
    }
}

/// Renders a term and its value, for use in a `dl`.
pub(super) fn fact(name: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (name) } dd { (value) } } }
}

/// Renders a table, or the text `empty` if there are no rows. On narrow screens, each non-empty cell is prefixed with
/// its column name.
pub(super) fn table<const N: usize>(
    label: &str,
    columns: [&str; N],
    rows: impl IntoIterator<Item = [Html; N]>,
    empty: &str,
) -> Html {
    let rows: Vec<_> = rows.into_iter().collect();
    html! {
        @if rows.is_empty() { p.empty { (empty) } } @else {
            div.rows { table aria-label=(label) {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { @for row in rows { tr { @for (column, cell) in columns.iter().zip(row) { td data-label=(column) { (cell) } } } } }
            } }
        }
    }
}

pub(super) fn badge(tone: &str, label: &str) -> Html {
    html! { span class={ "badge " (tone) } { (label) } }
}

/// Renders one of a group of links that select the value of the parameter `name`.
pub(super) fn choice(request: &ConsoleRequest, name: &str, value: &str, chosen: &str, label: &str) -> Html {
    html! {
        a href=(request.link(&[(name, value), ("skip", "")])) aria-current=[(value == chosen).then_some("true")]
            { (label) }
    }
}

/// Renders a search field that filters a list. The parameters named in `kept` are preserved.
pub(super) fn filter(request: &ConsoleRequest, name: &str, label: &str, kept: &[&str]) -> Html {
    html! {
        form role="search" {
            @for name in kept { (hidden(name, request.params.text(name))) }
            input type="search" name=(name) value=(request.params.text(name)) data-key="/" aria-label=(label)
                placeholder=(label) autocapitalize="off";
        }
    }
}

pub(super) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Returns the CSRF token of the current login, or an empty string.
pub(super) fn csrf_token(request: &ConsoleRequest) -> &str {
    request.login.as_ref().map_or("", |login| &login.token)
}

/// Returns the requested page of `all`, and the pagination links.
pub(super) fn paged<'a, T>(request: &ConsoleRequest, all: &'a [T]) -> (&'a [T], Html) {
    let last = all.len().saturating_sub(1) / PAGE_SIZE * PAGE_SIZE;
    let skip = request.params.text("skip").parse().unwrap_or(0).min(last);
    let shown = &all[skip..all.len().min(skip + PAGE_SIZE)];
    let links = [0, skip.saturating_sub(PAGE_SIZE), skip + PAGE_SIZE, last]
        .map(|skip| request.link(&[("skip", &skip.to_string())]));
    (shown, pager(skip, shown.len(), all.len(), &links))
}

/// Renders pagination controls. `links` are the URLs of the first, previous, next and last page.
pub(super) fn pager(skipped: usize, shown: usize, all: usize, links: &[String; 4]) -> Html {
    let (has_previous, has_next) = (skipped > 0, skipped + shown < all);
    html! {
        @if has_previous || has_next {
            nav.pager aria-label="Pages" {
                span { @if shown > 0 { (number(skipped + 1)) "–" (number(skipped + shown)) " of " } (number(all)) }
                @for ((label, is_enabled), to) in [("First", has_previous), ("Previous", has_previous), ("Next", has_next), ("Last", has_next)].into_iter().zip(links) {
                    a.button href=[is_enabled.then_some(to)] { (label) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_numbers_and_sizes() {
        assert_eq!(
            [0, 999, 1000, -100, -300_000, 1_234_567].map(number),
            ["0", "999", "1,000", "-100", "-300,000", "1,234,567"]
        );
        assert_eq!([0.0, 0.254, 2.0, 7.46, 1199.6].map(decimal), ["0", "0.25", "2", "7.5", "1,200"]);
        assert_eq!([1023, 1536, 3 << 30].map(size), ["1023 B", "1.5 KiB", "3.0 GiB"]);
    }
}
