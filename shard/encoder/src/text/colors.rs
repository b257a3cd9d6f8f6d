//! Parses color names in queries. This is needed because embeddings barely distinguish colors.

use omma_media::colors::BASIC_COLORS;

/// Other color words, and the basic terms that match them.
const COLOR_SYNONYMS: [(&str, &[&str]); 20] = [
    ("grey", &["gray"]),
    ("violet", &["purple"]),
    ("lilac", &["purple"]),
    ("indigo", &["purple", "blue"]),
    ("turquoise", &["blue", "green"]),
    ("teal", &["blue", "green"]),
    ("cyan", &["blue", "green"]),
    ("aqua", &["blue", "green"]),
    ("navy", &["blue"]),
    ("beige", &["brown", "white"]),
    ("tan", &["brown"]),
    ("khaki", &["brown", "green"]),
    ("maroon", &["red", "brown"]),
    ("burgundy", &["red"]),
    ("crimson", &["red"]),
    ("scarlet", &["red"]),
    ("magenta", &["pink", "purple"]),
    ("gold", &["yellow", "brown"]),
    ("golden", &["yellow", "brown"]),
    ("silver", &["gray", "white"]),
];

/// Words that are colors only before a noun: "an orange" is a fruit, "an orange bag" is not.
const AMBIGUOUS_WORDS: [&str; 4] = ["orange", "gold", "golden", "silver"];

/// Parses a color at the start of `words`. Returns the basic terms that match it, and the number of words consumed.
/// `is_object` tells whether a word names an object.
pub(crate) fn parse_color(
    words: &[String],
    is_object: impl Fn(&str) -> bool,
) -> Option<(&'static [&'static str], usize)> {
    const SHADES: [&str; 5] = ["light", "dark", "bright", "pale", "deep"];
    let (prefix_len, rest) = match words {
        [first, rest @ ..] if SHADES.contains(&first.as_str()) => (1, rest),
        _ => (0, words),
    };
    let (word, rest) = rest.split_first()?;
    let names = basic_terms(word)?;
    let has_suffix = rest.first().is_some_and(|next| next == "coloured" || next == "colored");
    let suffix_len = usize::from(has_suffix);
    let precedes_object = rest.get(suffix_len).is_some_and(|next| is_object(next));
    if AMBIGUOUS_WORDS.contains(&word.as_str()) && !precedes_object {
        return None;
    }
    Some((names, prefix_len + 1 + suffix_len))
}

/// Returns the basic color terms that `word` can mean, or `None` if it is not a color word.
fn basic_terms(word: &str) -> Option<&'static [&'static str]> {
    let basic = BASIC_COLORS.into_iter().map(|(names, _)| (names[0], names));
    basic
        .chain(COLOR_SYNONYMS)
        .find(|(color_word, _)| *color_word == word)
        .map(|(_, names)| names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn color_words_are_distinguished_from_object_names() {
        let parse_color = |text: &str| {
            let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
            parse_color(&words, |word| ["bag", "orange"].contains(&word))
        };
        assert_eq!(parse_color("red bag"), Some((&["red"][..], 1)));
        assert_eq!(parse_color("grey"), Some((&["gray"][..], 1)));
        assert_eq!(parse_color("dark blue bag"), Some((&["blue"][..], 2)));
        assert_eq!(
            parse_color("light teal coloured bag"),
            Some((&["blue", "green"][..], 3))
        );
        assert_eq!(parse_color("orange bag"), Some((&["orange"][..], 1)));
        for object in ["orange", "orange and banana", "bag", "dark", "dark bag", "silver"] {
            assert_eq!(parse_color(object), None, "{object}");
        }
    }
}
