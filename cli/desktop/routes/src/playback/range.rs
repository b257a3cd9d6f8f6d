//! Parses the `Range` header (RFC 9110, section 14).

use std::ops::Range;

/// The bytes of a file that a request asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Selection {
    Whole,
    /// At least one byte.
    Part(Range<u64>),
    Unsatisfiable,
}

/// Evaluates a `Range` header for a file of `size` bytes. As the standard allows, the header is ignored if it is
/// malformed or has several ranges.
pub(super) fn select(header: &str, size: u64) -> Selection {
    match parse(header, size) {
        None => Selection::Whole,
        Some(bytes) if bytes.is_empty() => Selection::Unsatisfiable,
        Some(bytes) => Selection::Part(bytes),
    }
}

fn parse(header: &str, size: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix_length) => Some(size.saturating_sub(suffix_length.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let last: u64 = last.parse().ok()?;
            Some(first.parse().ok()?..size.min(last.saturating_add(1)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_within_the_file() {
        for (header, expected) in [
            ("bytes=0-", Selection::Part(0..100)),
            ("bytes=5-5", Selection::Part(5..6)),
            ("bytes=90-18446744073709551615", Selection::Part(90..100)),
            ("bytes=-10", Selection::Part(90..100)),
            ("bytes=-200", Selection::Part(0..100)),
            ("bytes=100-", Selection::Unsatisfiable),
            ("bytes=-0", Selection::Unsatisfiable),
            ("bytes=9-3", Selection::Unsatisfiable),
            ("bytes=0-1,5-6", Selection::Whole),
            ("bytes=-", Selection::Whole),
            ("seconds=0-1", Selection::Whole),
        ] {
            assert_eq!(select(header, 100), expected, "{header}");
        }
    }
}
