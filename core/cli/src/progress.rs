//! Progress displays for long-running commands. They are drawn on standard error, only if it is a terminal, and are
//! erased when dropped.

use indicatif::{ProgressBar, ProgressStyle};

/// No progress is shown for files smaller than this, in bytes.
const MIN_FILE_BYTES: u64 = 16 << 20;

/// Returns a display that shows only its message.
pub(crate) fn line() -> ProgressBar {
    with_template("{msg}")
}

/// Returns a bar that counts up to `total` items, such as `znodes`.
pub(crate) fn counter(total: u64, items: &'static str) -> ProgressBar {
    let bar = with_template("{wide_bar} {pos} of {len} {msg}").with_message(items);
    bar.set_length(total);
    bar
}

/// Returns a bar for reading files one after another. It shows nothing until [`begin_file`] is called.
pub(crate) fn files() -> ProgressBar {
    let bar = with_template("{msg} {wide_bar} {percent} % of {total_bytes}");
    bar.finish_and_clear();
    bar
}

/// Restarts `bar` for a file of `len` bytes, or erases it if the file is small.
pub(crate) fn begin_file(bar: &ProgressBar, name: String, len: u64) {
    bar.finish_and_clear();
    if len >= MIN_FILE_BYTES {
        bar.set_message(name);
        bar.set_length(len);
        bar.reset();
    }
}

fn with_template(template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::no_length().with_style(style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_files_show_a_bar_and_each_starts_at_zero() {
        let bar = files();
        assert!(bar.is_finished());
        for (len, is_shown) in [(32 << 20, true), (64 << 20, true), (1 << 20, false), (16 << 20, true)] {
            begin_file(&bar, "log.1".to_owned(), len);
            assert_eq!(bar.is_finished(), !is_shown, "{len}");
            assert!(!is_shown || (bar.position(), bar.length()) == (0, Some(len)), "{len}");
            bar.inc(len / 2);
        }
    }
}
