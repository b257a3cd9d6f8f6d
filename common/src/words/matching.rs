//! Matches a query word against an indexed word: exactly, as a prefix, or with a typo.

use omma_proto::internal::v1::Word;
use omma_proto::v1::TextMatchKind;

use super::is_unspaced_script;

/// The minimum length for prefix matching. Shorter prefixes match too many words.
const MIN_PREFIX_CHARS: usize = 3;
/// The minimum length for typo tolerance. Shorter words are one edit away from too many others.
const MIN_TYPO_CHARS: usize = 4;

/// Returns how the `indexed` word matches the `query` word, or `None` if it does not.
pub fn match_word(query: &Word, indexed: &str) -> Option<TextMatchKind> {
    match query.text.as_str() {
        text if text == indexed || query.compounds.iter().any(|compound| compound == indexed) => {
            Some(TextMatchKind::Exact)
        }
        text if (allows_prefix_match(query) && indexed.starts_with(text)) || singular(query) == Some(indexed) => {
            Some(TextMatchKind::Prefix)
        }
        text => (allows_typo(query) && is_one_edit_apart(text, indexed)).then_some(TextMatchKind::Typo),
    }
}

/// Lets adjacent query words also match their concatenation, because OCR often misses spaces and file names often omit
/// them.
pub fn add_compounds(words: &mut [Word]) {
    for second in 1..words.len() {
        let pair = &mut words[second - 1..=second];
        if pair
            .iter()
            .all(|word| !word.is_quoted && word.text != "a" && is_alphabetic(&word.text))
        {
            let compound = format!("{}{}", pair[0].text, pair[1].text);
            for word in pair {
                word.compounds.push(compound.clone());
            }
        }
    }
}

/// Whether the query word also matches words that begin with it.
pub fn allows_prefix_match(query: &Word) -> bool {
    !query.is_quoted && query.text.chars().count() >= MIN_PREFIX_CHARS
}

/// Returns the query word without its final "s", if that form should match as well.
pub fn singular(query: &Word) -> Option<&str> {
    query
        .text
        .strip_suffix('s')
        .filter(|stem| !query.is_quoted && stem.chars().count() >= MIN_PREFIX_CHARS)
}

/// Whether the query word tolerates one typo. Common words and numbers do not: "horse" must not match "house", nor 0417
/// match 0471.
pub fn allows_typo(query: &Word) -> bool {
    !query.is_quoted && !query.is_common && query.text.chars().count() >= MIN_TYPO_CHARS && is_alphabetic(&query.text)
}

fn is_alphabetic(word: &str) -> bool {
    word.chars().all(|c| !c.is_numeric() && !is_unspaced_script(c))
}

/// Whether two different words have a Damerau-Levenshtein distance of 1.
pub fn is_one_edit_apart(query: &str, indexed: &str) -> bool {
    let mut a = query.chars();
    let mut b = indexed.chars();
    // Skip the common prefix.
    while a.clone().next().is_some_and(|next| b.clone().next() == Some(next)) {
        a.next();
        b.next();
    }

    let suffix_a = a.as_str();
    let suffix_b = b.as_str();
    let first_chars = (a.next(), b.next());
    let rest_a = a.as_str();
    let rest_b = b.as_str();
    let is_transposition = (b.next(), a.next()) == first_chars && a.as_str() == b.as_str();
    let is_substitution = rest_a == rest_b;
    let is_deletion = rest_a == suffix_b;
    let is_insertion = suffix_a == rest_b;
    is_substitution || is_deletion || is_insertion || is_transposition
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_matches_take_precedence_over_prefixes_and_typos() {
        let word = |text: &str| Word {
            text: text.to_owned(),
            ..Word::default()
        };
        assert_eq!(match_word(&word("felix"), "felix"), Some(TextMatchKind::Exact));
        for longer in ["felixs", "felixstowe"] {
            assert_eq!(match_word(&word("felix"), longer), Some(TextMatchKind::Prefix));
        }
        assert_eq!(match_word(&word("dogs"), "dog"), Some(TextMatchKind::Prefix));
        for misspelled in ["elix", "feli", "felxi", "eflix", "helix", "fellix", "felıx", "afelix"] {
            assert_eq!(
                match_word(&word("felix"), misspelled),
                Some(TextMatchKind::Typo),
                "{misspelled}"
            );
            assert_eq!(
                match_word(
                    &Word {
                        is_common: true,
                        ..word("felix")
                    },
                    misspelled
                ),
                None
            );
        }
        for (query, other) in [
            ("felix", "fexil"),
            ("felix", "fel"),
            ("0417", "0471"),
            ("tom", "tim"),
            ("to", "tom"),
        ] {
            assert_eq!(match_word(&word(query), other), None, "{query} {other}");
        }
        assert_eq!(
            match_word(
                &Word {
                    is_quoted: true,
                    ..word("felix")
                },
                "felixs"
            ),
            None
        );
    }
}
