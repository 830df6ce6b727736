//! The progress line and the totals of `export`, `import` and `cp`.

use std::time::Duration;

use indicatif::ProgressBar;

use crate::text::count;

/// Minimum interval between updates of the progress line. A command that finishes sooner shows none.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// Shows the totals so far after a label such as `exporting`, if an update is due.
pub(super) fn show_totals(line: &ProgressBar, label: &str, znodes: u64, bytes: u64) {
    show(line, || format!("{label} {}", amount(znodes, bytes)));
}

/// Like [`show_totals`], without a size.
pub(super) fn show_count(line: &ProgressBar, label: &str, znodes: u64) {
    show(line, || format!("{label} {}", count(znodes, "znode")));
}

/// Shows `message`, if an update is due.
pub(super) fn show(line: &ProgressBar, message: impl FnOnce() -> String) {
    if line.elapsed() >= UPDATE_INTERVAL {
        line.reset_elapsed();
        line.set_message(message());
    }
}

/// Formats a znode count and a byte size, such as `3 znodes, 1.5 MB`.
pub(super) fn amount(znodes: u64, bytes: u64) -> String {
    let size = match bytes {
        0..1000 => count(bytes, "byte"),
        1000..1_000_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    };
    format!("{}, {size}", count(znodes, "znode"))
}

#[cfg(test)]
mod tests {
    use super::amount;

    #[test]
    fn amounts_use_readable_units() {
        assert_eq!(amount(1, 999), "1 znode, 999 bytes");
        assert_eq!(amount(0, 1), "0 znodes, 1 byte");
        assert_eq!(amount(2, 1_500_000), "2 znodes, 1.5 MB");
    }
}
