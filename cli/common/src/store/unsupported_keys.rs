//! Handles keys that S3 allows but `object_store` rejects, such as `a//b`.
//!
//! One such key would fail a whole listing, so unsupported segments are escaped before `object_store` parses a page of
//! results, and restored afterwards.

use object_store::path::PathPart;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quick_xml::escape as xml;

/// The prefix of an escaped segment. It is a noncharacter, which Unicode reserves for internal use by programs.
const ESCAPE_PREFIX: char = '\u{fdd0}';

/// Returns whether `object_store` rejects this path segment.
pub(super) fn is_unsupported_segment(segment: &str) -> bool {
    segment.is_empty() || PathPart::parse(segment).is_err()
}

/// Escapes the keys and prefixes in one XML page of a listing.
pub(super) fn escape_page(page: &str) -> String {
    // The page is split at each `<`, so `element` has the form `Tag>text`.
    let escape_element = |element: &str| match element.split_once('>') {
        Some((tag @ ("Key" | "Prefix"), text)) if !text.is_empty() => {
            // A character reference that XML forbids, such as `&#0;`, is left as it is.
            let key = xml::unescape(text).unwrap_or(text.into());
            format!("{tag}>{}", xml::escape(escape(&key)))
        }
        _ => element.to_owned(),
    };
    page.split('<').map(escape_element).collect::<Vec<_>>().join("<")
}

fn escape(key: &str) -> String {
    // Prefixes and folder markers end with a slash. Set it aside, or it would be escaped as an empty last segment.
    let (key, trailing_slash) = key.strip_suffix('/').map_or((key, ""), |key| (key, "/"));
    let escape_segment = |segment: &str| {
        if is_unsupported_segment(segment) || segment.starts_with(ESCAPE_PREFIX) {
            format!("{ESCAPE_PREFIX}{}", utf8_percent_encode(segment, NON_ALPHANUMERIC))
        } else {
            segment.to_owned()
        }
    };
    key.split('/').map(escape_segment).collect::<Vec<_>>().join("/") + trailing_slash
}

/// Restores the original name of a listed object.
pub(super) fn unescape(name: &str) -> String {
    let unescape_segment = |segment: &str| match segment.strip_prefix(ESCAPE_PREFIX) {
        Some(escaped) => percent_decode_str(escaped).decode_utf8_lossy().into_owned(),
        None => segment.to_owned(),
    };
    name.split('/').map(unescape_segment).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;

    use super::*;

    #[test]
    fn every_key_is_accepted_and_keeps_its_name() {
        let segments = ["", ".", "..", "a", "a\tb", "%2E", "\u{fdd0}", "é &<"];
        for (first, second) in segments.iter().flat_map(|first| segments.map(|second| (first, second))) {
            let key = format!("{first}/{second}/c.jpg");
            assert_eq!(unescape(Path::parse(escape(&key)).unwrap().as_ref()), key);
        }
    }

    #[test]
    fn only_unsupported_segments_of_a_page_are_escaped() {
        let page = "<Prefix></Prefix><Key>a&amp;b/</Key><Token>a//b</Token><Prefix>a//</Prefix><Key>a/&#9;</Key>";
        let expected = page.replace("a//<", "a/\u{fdd0}/<").replace("&#9;", "\u{fdd0}%09");
        assert_eq!(escape_page(page), expected);
    }
}
