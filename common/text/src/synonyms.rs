//! Finds the words and phrases of a query for which the collection has synonyms.

use std::cell::OnceCell;
use std::ops::Range;

use omma_common::error::ApiError;
use omma_common::limits::{MAX_SYNONYM_BYTES, MAX_SYNONYMS_PER_SET};

use crate::languages;
use crate::normalize::lowercase;
use crate::tokenizer::{self, Class, Token, exact_phrase};

const COMMAS: [char; 4] = [',', '，', '、', '،'];
/// The maximum length of one word or phrase of a set.
const MAX_MEMBER_BYTES: usize = 128;
/// Only this many tokens at the start of a query get synonyms. This bounds the time for comparing them with all sets.
const MAX_QUERY_TOKENS: usize = 64;
/// The maximum number of synonyms for one query.
const MAX_QUERY_SYNONYMS: usize = 1024;

/// Another way to write a part of a query.
pub(crate) struct Alternative {
    /// The positions of the query tokens that it replaces.
    pub(crate) positions: Range<usize>,
    /// Normalized tokens, separated by spaces.
    pub(crate) text: String,
}

/// Checks the value of `Collection.synonyms`.
///
/// # Errors
/// Fails if the sets are too large, or if one is not a comma-separated list of words or phrases.
pub fn validate_synonyms(path: &str, sets: &[String]) -> Result<(), ApiError> {
    let bytes: usize = sets.iter().map(String::len).sum();
    if bytes > MAX_SYNONYM_BYTES {
        let problem = format!("has {bytes} bytes in total, but at most {MAX_SYNONYM_BYTES} are allowed");
        return Err(ApiError::invalid_field(path, problem).with_limit("synonym bytes", MAX_SYNONYM_BYTES));
    }

    let is_valid_member = |member: &str| member.len() <= MAX_MEMBER_BYTES && !tokenizer::split(member).is_empty();
    for (position, set) in sets.iter().enumerate() {
        let has_valid_size = (2..=MAX_SYNONYMS_PER_SET).contains(&set.split(COMMAS).count());
        // Other engines write one-way rules with an arrow, which would be misread as part of a phrase.
        if !has_valid_size || !set.split(COMMAS).all(is_valid_member) || set.contains("=>") {
            let problem = format!(
                "must list 2 to {MAX_SYNONYMS_PER_SET} equivalent words or phrases of at most {MAX_MEMBER_BYTES} \
                 bytes, separated by commas, as in \"sofa, couch\""
            );
            return Err(ApiError::invalid_field(format!("{path}[{position}]"), problem));
        }
    }
    Ok(())
}

/// Returns the synonyms for parts of `query`. An inflected word has the synonyms of all words with the same stem.
pub(crate) fn find(sets: &[String], languages: &[String], query: &[Token]) -> Vec<Alternative> {
    let query_words: Vec<_> = query.iter().take(MAX_QUERY_TOKENS).map(Word::new).collect();

    let mut alternatives = Vec::new();
    for set in sets {
        let members: Vec<_> = set.split(COMMAS).map(tokenizer::split).collect();
        for member in members.iter().filter(|member| !member.is_empty()) {
            let words: Vec<_> = member.iter().map(Word::new).collect();
            let is_member = |window: &[Word]| window.iter().zip(&words).all(|(a, b)| a.is_form_of(b, languages));
            if let Some(start) = query_words.windows(words.len()).position(is_member) {
                let remaining = MAX_QUERY_SYNONYMS - alternatives.len();
                alternatives.extend(spellings(&members).into_iter().take(remaining).map(|text| Alternative {
                    positions: start..start + member.len(),
                    text,
                }));
            }
        }
    }
    alternatives
}

/// Returns the normalized members of a set, followed by its single words with their accents, which stemmers need.
fn spellings(members: &[Vec<Token<'_>>]) -> Vec<String> {
    let mut spellings: Vec<String> = members.iter().map(|member| exact_phrase(member).join(" ")).collect();
    for member in members {
        if let [word] = member.as_slice()
            && word.class == Class::Letters
            && !word.original.is_ascii()
        {
            spellings.push(lowercase(word.original));
        }
    }
    spellings
}

/// A token that is stemmed at most once, however often it is compared.
struct Word<'a> {
    text: &'a str,
    original: &'a str,
    /// Two stems for each language: without and with the word's accents.
    stems: OnceCell<Vec<String>>,
}

impl<'a> Word<'a> {
    fn new(token: &'a Token<'_>) -> Self {
        Self {
            text: &token.text,
            original: token.original,
            stems: OnceCell::new(),
        }
    }

    fn is_form_of(&self, other: &Word<'_>, languages: &[String]) -> bool {
        // Comparing the first letters avoids most of the stemming.
        if !self.text.chars().take(2).eq(other.text.chars().take(2)) {
            return false;
        }
        let mut stem_pairs = self.stems(languages).iter().zip(other.stems(languages));
        self.text == other.text || stem_pairs.any(|(a, b)| a == b)
    }

    fn stems(&self, languages: &[String]) -> &[String] {
        self.stems.get_or_init(|| {
            let accented = lowercase(self.original);
            languages::stemmers(languages)
                .flat_map(|stemmer| [self.text, accented.as_str()].map(|word| stemmer.stem(word).into_owned()))
                .collect::<Vec<_>>()
        })
    }
}
