//! Formats durations and binary data for display.

use std::fmt::Write;

/// Formats milliseconds in the largest unit that gives a value of at least 2, such as `5 s`, `12 min` or `3 days`.
/// Negative values give `0 s`.
pub fn duration(ms: i64) -> String {
    let (number, unit) = match ms.max(0) / 1000 {
        seconds @ ..120 => (seconds, "s"),
        seconds @ 120..7200 => (seconds / 60, "min"),
        seconds @ 7200..172_800 => (seconds / 3600, "h"),
        seconds => (seconds / 86_400, "days"),
    };
    format!("{number} {unit}")
}

/// Formats `data` in the layout of `hexdump -C`: each line has the offset, 16 bytes in hexadecimal, and their printable
/// characters.
pub fn hex_dump(data: &[u8]) -> String {
    let mut out = String::new();
    for (index, line) in data.chunks(16).enumerate() {
        let _ = write!(out, "{:08x} ", index * 16);
        for column in 0..16 {
            let gap = if column == 8 { "  " } else { " " };
            let _ = match line.get(column) {
                Some(byte) => write!(out, "{gap}{byte:02x}"),
                None => write!(out, "{gap}  "),
            };
        }
        let printable = line.iter().map(|&byte| if (0x20..0x7f).contains(&byte) { char::from(byte) } else { '.' });
        let _ = writeln!(out, "  |{}|", printable.collect::<String>());
    }
    let _ = writeln!(out, "{:08x}", data.len());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_dumps_have_columns() {
        let expected = "00000000  68 65 6c 6c 6f 00 77 6f  72 6c 64 21 21 21 21 21  |hello.world!!!!!|\n\
                        00000010  0a                                                |.|\n00000011\n";
        assert_eq!(hex_dump(b"hello\0world!!!!!\n"), expected);
        assert_eq!(hex_dump(b""), "00000000\n");
    }
}
