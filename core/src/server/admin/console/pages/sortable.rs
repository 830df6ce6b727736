//! Tables that the server sorts. The order is part of the URL, so it survives a refresh and needs no JavaScript.

use std::cmp::Ordering;

use maud::{Html, ToHtml, html};

use crate::server::admin::console::context::ConsoleRequest;

type TableCellGetter<'a, T, R> = Box<dyn Fn(&T) -> R + 'a>;

/// A function that returns a row's sort key in one column. Unless the order is reversed, numbers sort descending and
/// text ascending.
enum ColumnSortKeyFn<'a, T> {
    Number(TableCellGetter<'a, T, Option<f64>>),
    Text(TableCellGetter<'a, T, String>),
}

pub(super) struct ConsoleTableColumn<'a, T> {
    name: &'static str,
    key: Option<ColumnSortKeyFn<'a, T>>,
    cell: TableCellGetter<'a, T, Html>,
}

impl<'a, T: 'a> ConsoleTableColumn<'a, T> {
    /// Returns a column that cannot be sorted.
    pub(super) fn plain(name: &'static str, cell: impl Fn(&T) -> Html + 'a) -> Self {
        ConsoleTableColumn { name, key: None, cell: Box::new(cell) }
    }

    /// Returns a column that is sorted by the text `key`.
    pub(super) fn text(name: &'static str, key: impl Fn(&T) -> String + 'a, cell: impl Fn(&T) -> Html + 'a) -> Self {
        ConsoleTableColumn { name, key: Some(ColumnSortKeyFn::Text(Box::new(key))), cell: Box::new(cell) }
    }

    /// Returns a right-aligned column of numbers. A row without a value has an empty cell, and counts as the smallest.
    pub(super) fn number(
        name: &'static str,
        value: impl Fn(&T) -> Option<f64> + Copy + 'a,
        format: impl Fn(f64) -> String + 'a,
    ) -> Self {
        let cell = move |row: &T| value(row).map_or_default(&format).to_html();
        ConsoleTableColumn { name, key: Some(ColumnSortKeyFn::Number(Box::new(value))), cell: Box::new(cell) }
    }

    fn is_number(&self) -> bool {
        matches!(self.key, Some(ColumnSortKeyFn::Number(_)))
    }
}

pub(super) struct SortableHtmlTable<'a, T> {
    /// The name of the query parameter that holds the order, and the `id` of the enclosing card.
    pub(super) id: &'static str,
    /// The name of the column that sorts the table by default. A leading `-` reverses the order.
    pub(super) default: &'static str,
    pub(super) columns: Vec<ConsoleTableColumn<'a, T>>,
}

impl<T> SortableHtmlTable<'_, T> {
    /// Sorts `rows` as requested. Equal rows keep their order.
    pub(super) fn sort(&self, request: &ConsoleRequest, rows: &mut Vec<T>) {
        let (name, is_reversed) = self.order(request);
        let directed = |order: Ordering| if is_reversed { order.reverse() } else { order };
        match self.columns.iter().find(|column| column.name == name).and_then(|column| column.key.as_ref()) {
            Some(ColumnSortKeyFn::Number(key)) => {
                sort_by_keys(rows, |row| key(row).unwrap_or(-1.0), |left, right| directed(right.total_cmp(left)));
            }
            Some(ColumnSortKeyFn::Text(key)) => sort_by_keys(rows, key, |left, right| directed(left.cmp(right))),
            None => {}
        }
    }

    /// Renders `rows`, or the text `empty` if there are none.
    pub(super) fn render(&self, request: &ConsoleRequest, label: &str, rows: &[T], empty: &str) -> Html {
        html! {
            @if rows.is_empty() { p.empty { (empty) } } @else {
                div.rows { table.sortable aria-label=(label) {
                    thead { tr { @for column in &self.columns { (self.heading(request, column)) } } }
                    tbody { @for row in rows { tr {
                        @for column in &self.columns {
                            td.number[column.is_number()] data-label=(column.name) { ((column.cell)(row)) }
                        }
                    } } }
                } }
            }
        }
    }

    fn heading(&self, request: &ConsoleRequest, column: &ConsoleTableColumn<'_, T>) -> Html {
        let (name, is_reversed) = self.order(request);
        let is_chosen = name == column.name;
        let direction = if column.is_number() == is_reversed { "ascending" } else { "descending" };
        let next = format!("{}{}", if is_chosen && !is_reversed { "-" } else { "" }, column.name);
        html! {
            th.number[column.is_number()] scope="col" aria-sort=[is_chosen.then_some(direction)] {
                @if column.key.is_some() {
                    a href={ (request.link(&[(self.id, &next), ("skip", "")])) "#" (self.id) } { (column.name) }
                } @else { (column.name) }
            }
        }
    }

    /// Returns the name of the sort column, and whether its order is reversed.
    fn order<'r>(&self, request: &'r ConsoleRequest) -> (&'r str, bool) {
        let order = request.params.get(self.id).unwrap_or(self.default);
        order.strip_prefix('-').map_or((order, false), |name| (name, true))
    }
}

/// Sorts `rows` by `key`. Each key is computed once, because `key` may take a lock, and its result may change during
/// the sort.
fn sort_by_keys<T, K>(rows: &mut Vec<T>, key: impl Fn(&T) -> K, compare: impl Fn(&K, &K) -> Ordering) {
    let mut keyed: Vec<(K, T)> = rows.drain(..).map(|row| (key(&row), row)).collect();
    keyed.sort_by(|(left, _), (right, _)| compare(left, right));
    rows.extend(keyed.into_iter().map(|(_, row)| row));
}
