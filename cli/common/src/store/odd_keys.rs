//! Keys that S3 allows and `object_store` does not, such as `a//b`. One of them would fail a whole list, so their odd parts
//! are escaped before `object_store` reads a page, and restored afterwards.

use object_store::path::PathPart;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quick_xml::escape as xml;

/// Begins an escaped part. Unicode reserves this character for the internal use of programs.
const MARK: char = '\u{fdd0}';

/// Whether `object_store` refuses this text between two slashes.
pub(super) fn is_odd(part: &str) -> bool {
    part.is_empty() || PathPart::parse(part).is_err()
}

/// Escapes the keys and prefixes in a page of a list, which is XML.
pub(super) fn escape_page(page: &str) -> String {
    let element = |element: &str| match element.split_once('>') {
        Some((tag @ ("Key" | "Prefix"), text)) if !text.is_empty() => {
            // A reference that XML does not allow, such as `&#0;`, stays as it is written.
            let key = xml::unescape(text).unwrap_or(text.into());
            format!("{tag}>{}", xml::escape(escape(&key)))
        }
        _ => element.to_owned(),
    };
    page.split('<').map(element).collect::<Vec<_>>().join("<")
}

fn escape(key: &str) -> String {
    // Prefixes and the marks of folders end with a slash.
    let (key, end) = key.strip_suffix('/').map_or((key, ""), |key| (key, "/"));
    let part = |part: &str| match is_odd(part) || part.starts_with(MARK) {
        true => format!("{MARK}{}", utf8_percent_encode(part, NON_ALPHANUMERIC)),
        false => part.to_owned(),
    };
    key.split('/').map(part).collect::<Vec<_>>().join("/") + end
}

/// The real name of a listed object.
pub(super) fn unescape(name: &str) -> String {
    let part = |part: &str| match part.strip_prefix(MARK) {
        Some(escaped) => percent_decode_str(escaped).decode_utf8_lossy().into_owned(),
        None => part.to_owned(),
    };
    name.split('/').map(part).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;

    use super::*;

    #[test]
    fn every_key_is_accepted_and_keeps_its_name() {
        let parts = ["", ".", "..", "a", "a\tb", "%2E", "\u{fdd0}", "é &<"];
        for (first, second) in parts.iter().flat_map(|first| parts.map(|second| (first, second))) {
            let key = format!("{first}/{second}/c.jpg");
            assert_eq!(unescape(Path::parse(escape(&key)).unwrap().as_ref()), key);
        }
    }

    #[test]
    fn only_odd_parts_of_a_page_change() {
        let page = "<Prefix></Prefix><Key>a&amp;b/</Key><Token>a//b</Token><Prefix>a//</Prefix><Key>a/&#9;</Key>";
        let expected = page.replace("a//<", "a/\u{fdd0}/<").replace("&#9;", "\u{fdd0}%09");
        assert_eq!(escape_page(page), expected);
    }
}
