//! The names of colors, which the worker assigns to images, and the encoder finds in queries.

/// The eleven basic color terms of English (Berlin and Kay, 1969), each with sample colors that people call by this
/// name. Each term is wrapped in a slice, because other color words can match several terms.
pub const BASIC_COLORS: [(&[&str], &[u32]); 11] = [
    (&["black"], &[0x000000, 0x1d1d20, 0x2b2b2b]),
    (&["white"], &[0xffffff, 0xf0f0ee, 0xe6e4de, 0xd8d8d8]),
    (&["gray"], &[0x929591, 0x6b6b6b]),
    (&["red"], &[0xe50000, 0xb00020, 0x650021, 0xcf524e, 0x8f1402]),
    (&["orange"], &[0xf97306, 0xffa756, 0xff5b00, 0xe17701]),
    (&["yellow"], &[0xffff14, 0xfffd78, 0xceb301, 0xf5bf03, 0xf4d054]),
    (
        &["green"],
        &[
            0x15b01a, 0x96f97b, 0x033500, 0x029386, 0x6e750e, 0x4b6113, 0x77ab56, 0xa2bfa0, 0x89fe05, 0x06c2ac,
            0x4f6b58,
        ],
    ),
    (
        &["blue"],
        &[
            0x0343df, 0x95d0fc, 0x00035b, 0x01153e, 0x75bbfd, 0x3f6f9f, 0x5a7fa8, 0x107ab0, 0x0a2340, 0x8fa8c4,
            0x00a0c0,
        ],
    ),
    (
        &["purple"],
        &[0x7e1e9c, 0xbf77f6, 0x35063e, 0x9a0eea, 0xc79fef, 0x665fd1, 0x856798],
    ),
    (
        &["pink"],
        &[
            0xff81c0, 0xffd1df, 0xc20078, 0xcb416b, 0xff796c, 0xae7181, 0xe0a0b0, 0xd5869d,
        ],
    ),
    (
        &["brown"],
        &[
            0x653700, 0xad8150, 0xd1b26f, 0x3d2210, 0x7f5e45, 0xa58a6f, 0xc7ac7d, 0x8b5a3c,
        ],
    ),
];

/// Returns the `names` that are basic color terms. The result is capped at the number of basic terms.
pub fn filter_basic_terms(names: &[String]) -> Vec<&'static str> {
    let terms = || BASIC_COLORS.iter().flat_map(|(terms, _)| terms.iter().copied());
    names
        .iter()
        .filter_map(|name| terms().find(|term| term == name))
        .take(BASIC_COLORS.len())
        .collect()
}
