//! Formats numbers, durations and texts for people.

use std::time::Duration;

use indicatif::HumanCount;
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;

/// "1 image", "2 images".
pub fn count(n: u64, one: &str, many: &str) -> String {
    format!("{} {}", thousands(n), if n == 1 { one } else { many })
}

/// 12345 → "12,345".
pub fn thousands(n: u64) -> String {
    HumanCount(n).to_string()
}

/// As disks count: "412 bytes", "38 KB", "5.3 MB", "1.2 GB".
pub fn size(bytes: u64) -> String {
    match bytes as f64 {
        ..1e3 => count(bytes, "byte", "bytes"),
        n @ ..1e6 => format!("{:.0} KB", n / 1e3),
        n @ ..1e9 => format!("{:.1} MB", n / 1e6),
        n => format!("{:.1} GB", n / 1e9),
    }
}

/// Two or three significant digits: "0.42 ms", "31 ms", "1.2 s", "3 min 20 s".
pub fn duration(d: Duration) -> String {
    let ms = d.as_secs_f64() * 1e3;
    match ms {
        ms if ms < 10.0 => format!("{ms:.2} ms"),
        ms if ms < 100.0 => format!("{ms:.1} ms"),
        ms if ms < 1000.0 => format!("{ms:.0} ms"),
        ms if ms < 120_000.0 => format!("{:.1} s", ms / 1e3),
        _ => format!("{} min {} s", d.as_secs() / 60, d.as_secs() % 60),
    }
}

/// Converts a duration of the protocol. Missing and negative ones are zero.
pub fn proto_duration(d: Option<&prost_types::Duration>) -> Duration {
    d.and_then(|d| Duration::try_from(*d).ok()).unwrap_or_default()
}

/// Replaces characters that move the cursor or change the reading direction: file names may contain anything.
pub fn printable(text: &str) -> String {
    let turns = |c| matches!(c, '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}');
    text.chars()
        .map(|c| {
            if (c.is_control() && c != '\n') || turns(c) {
                '\u{fffd}'
            } else {
                c
            }
        })
        .collect()
}

/// Lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// Name of the types that compare with `value`.
pub fn class(value: &AttributeValue) -> Option<&'static str> {
    Some(match value.kind.as_ref()? {
        Kind::StringValue(_) | Kind::StringListValue(_) => "a text",
        Kind::IntegerValue(_) | Kind::FloatValue(_) => "a number",
        Kind::BoolValue(_) => "a bool",
        Kind::TimestampValue(_) => "a time",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_disguise_themselves() {
        assert_eq!(
            printable("a\u{1b}[2J\u{202e}gpj.exe\nb"),
            "a\u{fffd}[2J\u{fffd}gpj.exe\nb"
        );
        assert_eq!(printable("Ωμμα 写真 👩\u{200d}🚀"), "Ωμμα 写真 👩\u{200d}🚀");
    }

    #[test]
    fn numbers_read_well() {
        assert_eq!(
            [0, 999, 1000, 1234567].map(thousands),
            ["0", "999", "1,000", "1,234,567"]
        );
        assert_eq!(
            (count(1, "image", "images"), count(0, "image", "images")),
            ("1 image".into(), "0 images".into())
        );
        let texts = [420, 31_000, 310_000, 1_240_000, 200_000_000].map(|us| duration(Duration::from_micros(us)));
        assert_eq!(texts, ["0.42 ms", "31.0 ms", "310 ms", "1.2 s", "3 min 20 s"]);
        assert_eq!(hex(&[0, 171]), "00ab");
    }
}
