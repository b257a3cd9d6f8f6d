//! Finds the words of a vocabulary at a Damerau-Levenshtein distance of 1 from a query word.

use crate::vocabulary::Vocabulary;

/// Either the query word or its correction must be this long. Shorter words are one edit away from too many others.
const MIN_CHARS: usize = 5;
/// The minimum length of a query word whose first letter may be a typo.
const MIN_CHARS_TO_EDIT_FIRST: usize = 6;
/// The first character of the CJK blocks in Unicode.
const FIRST_CJK_CHARACTER: char = '\u{2e80}';

/// Returns the indexed words that `word` may be a misspelling of. The result can contain duplicates and `word` itself.
pub(crate) fn corrections(word: &str, vocabulary: &impl Vocabulary) -> Vec<String> {
    let length = word.chars().count();
    let fixed_chars = usize::from(length < MIN_CHARS_TO_EDIT_FIRST);
    let offsets = word.char_indices().map(|(offset, _)| offset).chain([word.len()]);

    let mut edits = Vec::new();
    for offset in offsets.skip(fixed_chars) {
        let (before, suffix) = word.split_at(offset);
        let (current, after) = split_first_char(suffix);
        let (next, rest) = split_first_char(after);
        edits.push(format!("{before}{after}")); // Deletion
        edits.push(format!("{before}{next}{current}{rest}")); // Transposition
        for letter in letters_after(before, vocabulary) {
            edits.push(format!("{before}{letter}{after}")); // Substitution
            edits.push(format!("{before}{letter}{suffix}")); // Insertion
        }
    }
    edits.retain(|edit| length.max(edit.chars().count()) >= MIN_CHARS && vocabulary.contains(edit));
    edits
}

/// Returns the letters that follow `prefix` in some key. CJK characters are excluded, because there are thousands.
fn letters_after(prefix: &str, vocabulary: &impl Vocabulary) -> Vec<char> {
    let next_char = |first: String| {
        vocabulary
            .keys_from(&first)
            .next()?
            .strip_prefix(prefix)?
            .chars()
            .next()
    };
    // Each step skips all other keys that continue with the same character.
    let step = |previous: &char| next_char(format!("{prefix}{previous}{}", char::MAX)).filter(|next| next > previous);
    std::iter::successors(next_char(format!("{prefix}a")), step)
        .take_while(|letter| *letter < FIRST_CJK_CHARACTER)
        .collect()
}

fn split_first_char(text: &str) -> (&str, &str) {
    text.split_at(text.chars().next().map_or(0, char::len_utf8))
}
