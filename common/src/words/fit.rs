//! Compares a word of a query with one of a text.

use omma_proto::internal::v1::Word;
use omma_proto::v1::TextMatchKind;

use super::is_unspaced;

/// Shorter words begin too many others.
const LEAST_OF_PREFIX: usize = 3;
/// Shorter words are one error away from too many others.
const LEAST_OF_TYPO: usize = 4;

/// How well `written` fits the word of a query, if at all.
pub fn fit(asked: &Word, written: &str) -> Option<TextMatchKind> {
    match asked.text.as_str() {
        text if text == written || asked.compounds.iter().any(|own| own == written) => Some(TextMatchKind::Exact),
        text if (is_prefix(asked) && written.starts_with(text)) || singular(asked) == Some(written) => {
            Some(TextMatchKind::Prefix)
        }
        text => (may_be_mistyped(asked) && is_one_error(text, written)).then_some(TextMatchKind::Typo),
    }
}

/// Lets neighbors among the words of a query also match as one word. OCR often misses a space, and many names of files have none.
pub fn add_compounds(words: &mut [Word]) {
    for second in 1..words.len() {
        let pair = &mut words[second - 1..=second];
        if pair
            .iter()
            .all(|word| !word.is_quoted && word.text != "a" && is_spelt(&word.text))
        {
            let compound = format!("{}{}", pair[0].text, pair[1].text);
            pair.iter_mut().for_each(|word| word.compounds.push(compound.clone()));
        }
    }
}

/// Whether the words that begin with this one match it.
pub fn is_prefix(asked: &Word) -> bool {
    !asked.is_quoted && asked.text.chars().count() >= LEAST_OF_PREFIX
}

/// The word without a final "s", if that matches it.
pub fn singular(asked: &Word) -> Option<&str> {
    asked
        .text
        .strip_suffix('s')
        .filter(|stem| !asked.is_quoted && stem.chars().count() >= LEAST_OF_PREFIX)
}

/// Whether words match that differ from this one by one error. A "horse" is no "house", and 0417 is not 0471.
pub fn may_be_mistyped(asked: &Word) -> bool {
    !asked.is_quoted && !asked.is_common && asked.text.chars().count() >= LEAST_OF_TYPO && is_spelt(&asked.text)
}

fn is_spelt(word: &str) -> bool {
    word.chars().all(|c| !c.is_numeric() && !is_unspaced(c))
}

/// Whether two different words have a Damerau-Levenshtein distance of 1.
pub fn is_one_error(asked: &str, written: &str) -> bool {
    let mut a = asked.chars();
    let mut b = written.chars();
    while a.clone().next().is_some_and(|next| b.clone().next() == Some(next)) {
        a.next();
        b.next();
    }
    let whole_a = a.as_str();
    let whole_b = b.as_str();
    let firsts = (a.next(), b.next());
    let rest_a = a.as_str();
    let rest_b = b.as_str();
    let is_swap = (b.next(), a.next()) == firsts && a.as_str() == b.as_str();
    rest_a == rest_b || rest_a == whole_b || whole_a == rest_b || is_swap
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_comes_before_a_prefix_and_that_before_an_error() {
        let word = |text: &str| Word {
            text: text.to_owned(),
            ..Word::default()
        };
        assert_eq!(fit(&word("felix"), "felix"), Some(TextMatchKind::Exact));
        for longer in ["felixs", "felixstowe"] {
            assert_eq!(fit(&word("felix"), longer), Some(TextMatchKind::Prefix));
        }
        assert_eq!(fit(&word("dogs"), "dog"), Some(TextMatchKind::Prefix));
        for wrong in ["elix", "feli", "felxi", "eflix", "helix", "fellix", "felıx", "afelix"] {
            assert_eq!(fit(&word("felix"), wrong), Some(TextMatchKind::Typo), "{wrong}");
            assert_eq!(
                fit(
                    &Word {
                        is_common: true,
                        ..word("felix")
                    },
                    wrong
                ),
                None
            );
        }
        for (asked, other) in [
            ("felix", "fexil"),
            ("felix", "fel"),
            ("0417", "0471"),
            ("tom", "tim"),
            ("to", "tom"),
        ] {
            assert_eq!(fit(&word(asked), other), None, "{asked} {other}");
        }
        assert_eq!(
            fit(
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
