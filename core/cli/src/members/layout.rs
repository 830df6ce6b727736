//! Lays out tables as lines of text, and formats their numbers.

use ratatui::text::Span;

use crate::text::escape;

/// The number of spaces between columns.
const GAP: usize = 2;
/// The minimum width to which a column is cut, in terminal cells. It fits a session id, and an IPv4 address with a
/// port.
const MIN_TEXT_WIDTH: usize = 21;

/// A column of a [`TextTable`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct TextTableColumn {
    pub(crate) title: &'static str,
    is_number: bool,
    /// If the table is too wide, columns are hidden from the highest rank down. Rank 0 is never hidden.
    pub(crate) rank: u8,
}

impl TextTableColumn {
    pub(crate) const fn text(title: &'static str, rank: u8) -> Self {
        TextTableColumn { title, is_number: false, rank }
    }

    pub(crate) const fn number(title: &'static str, rank: u8) -> Self {
        TextTableColumn { title, is_number: true, rank }
    }
}

/// A table whose cells are safe to print.
#[derive(Debug)]
pub(crate) struct TextTable {
    columns: Vec<TextTableColumn>,
    /// The titles, followed by the rows.
    rows: Vec<Vec<String>>,
}

impl TextTable {
    /// Creates a table. Cells are escaped, and a missing value is shown as `-`.
    pub(crate) fn new(columns: Vec<TextTableColumn>, rows: impl Iterator<Item = Vec<Option<String>>>) -> Self {
        let titles: Vec<String> = columns.iter().map(|column| column.title.to_owned()).collect();
        let rows = rows.map(|row| row.iter().map(|cell| escape(cell.as_deref().unwrap_or("-"))).collect());
        TextTable { columns, rows: std::iter::once(titles).chain(rows).collect() }
    }

    /// Marks the column with this title as the sort key, and keeps it visible.
    pub(crate) fn sorted_by(mut self, title: &str) -> Self {
        if let Some(index) = self.columns.iter().position(|column| column.title == title) {
            self.columns[index].rank = 0;
            self.rows[0][index].push('▼');
        }
        self
    }

    /// Returns the whole table, with a line break after each line.
    pub(crate) fn text(&self) -> String {
        self.lines(usize::MAX).join("\n") + "\n"
    }

    /// Returns the titles and the rows. Hides columns and cuts long texts to fit into `max_width` terminal cells.
    pub(crate) fn lines(&self, max_width: usize) -> Vec<String> {
        let widths = self.widths(max_width);
        let line = |row: &Vec<String>| {
            let cells = widths.iter().map(|&(index, width)| {
                let cell = cut(&row[index], width);
                let padding = " ".repeat(width.saturating_sub(display_width(&cell)));
                if self.columns[index].is_number { padding + &cell } else { cell + &padding }
            });
            cells.collect::<Vec<_>>().join(&" ".repeat(GAP)).trim_end().to_owned()
        };
        self.rows.iter().map(line).collect()
    }

    /// Returns the index and the width of each visible column.
    fn widths(&self, max_width: usize) -> Vec<(usize, usize)> {
        let full = |index: usize| self.rows.iter().map(|row| display_width(&row[index])).max().unwrap_or(0);
        let total = |widths: &[(usize, usize)]| widths.iter().map(|(_, width)| width + GAP).sum::<usize>() - GAP;
        let mut widths: Vec<_> =
            (0..self.columns.len()).map(|index| (index, full(index).min(MIN_TEXT_WIDTH))).collect();
        while total(&widths) > max_width {
            let rank = |at: &usize| self.columns[widths[*at].0].rank;
            let Some(hidden) = (0..widths.len()).filter(|at| rank(at) > 0).max_by_key(rank) else { break };
            widths.remove(hidden);
        }
        let mut spare = max_width.saturating_sub(total(&widths));
        for (index, width) in widths.iter_mut().rev() {
            let more = spare.min(full(*index) - *width);
            *width += more;
            spare -= more;
        }
        widths
    }
}

fn display_width(text: &str) -> usize {
    Span::raw(text).width()
}

/// Shortens `text` to `width` terminal cells, with an ellipsis at the end.
fn cut(text: &str, width: usize) -> String {
    if display_width(text) <= width {
        return text.to_owned();
    }
    let mut used = 1;
    let kept = text.chars().take_while(|c| {
        used += display_width(c.encode_utf8(&mut [0; 4]));
        used <= width
    });
    kept.chain(['…']).collect()
}

/// Formats a rate or a duration, with one decimal if it is small.
pub(crate) fn number(value: f64) -> String {
    if value > 0.0 && value < 9.95 { format!("{value:.1}") } else { format!("{:.0}", value.abs()) }
}

/// Formats a size with a binary unit, such as `1.5 GiB`.
pub(crate) fn bytes(size: f64) -> String {
    let mut size = size;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if size < 1000.0 {
            return format!("{} {unit}", number(size));
        }
        size /= 1024.0;
    }
    format!("{} TiB", number(size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_table_hides_columns_by_rank_and_cuts_long_text() {
        let columns = vec![
            TextTableColumn::number("N", 0),
            TextTableColumn::text("A", 1),
            TextTableColumn::text("B", 2),
            TextTableColumn::text("PATH", 0),
        ];
        let row = vec![Some("10".to_owned()), None, Some("b".to_owned()), Some(format!("/{}", "锁".repeat(12)))];
        let table = TextTable::new(columns, [row].into_iter());
        assert_eq!(table.text(), format!(" N  A  B  PATH\n10  -  b  /{}\n", "锁".repeat(12)));
        assert_eq!(table.lines(29), [" N  A  PATH".to_owned(), format!("10  -  /{}…", "锁".repeat(10))]);
        assert_eq!(table.sorted_by("B").lines(10)[0], " N  B▼  PATH");
    }
}
