//! Tokenizes text. Words are lowercased, stripped of accents, and split at punctuation and between letters and digits.

use std::borrow::Cow;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use icu_properties::CodePointMapData;
use icu_properties::props::GeneralCategory;

/// Longer words are truncated to this length.
pub const MAX_WORD_BYTES: usize = 48;
/// The characters that can hyphenate a word at the end of a line: the ASCII, Unicode, non-breaking, soft and Fraktur
/// hyphens, and the sign that some OCR programs write instead.
const HYPHENS: [char; 6] = ['-', '\u{2010}', '\u{2011}', '\u{ad}', '\u{2e17}', '¬'];

/// Whether a text is being indexed or searched for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TextKind {
    Document,
    Query,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Letter,
    Digit,
    Unspaced,
    Separator,
}

/// Whether `c` belongs to a script without spaces between words: Thai, Lao, Burmese, Khmer, Chinese or Japanese. Korean
/// is included because it attaches suffixes to words. These scripts are tokenized into bigrams, which needs no
/// dictionary.
#[inline]
pub fn is_unspaced_script(c: char) -> bool {
    matches!(u32::from(c), 0xE00..=0xEFF | 0x1000..=0x109F | 0x1780..=0x17FF | 0x2E80..=0x9FFF | 0xAC00..=0xD7AF | 0x20000..=0x3FFFF)
}

#[inline]
fn class(c: char) -> Class {
    match c {
        _ if c.is_numeric() && !is_unspaced_script(c) => Class::Digit,
        _ if !c.is_alphanumeric() && !is_combining_mark(c) => Class::Separator,
        _ if is_unspaced_script(c) => Class::Unspaced,
        _ => Class::Letter,
    }
}

/// Whether `c` modifies the preceding letter, as a Thai tone mark or a Devanagari virama does.
#[inline]
fn is_combining_mark(c: char) -> bool {
    !c.is_ascii()
        && matches!(
            CodePointMapData::<GeneralCategory>::new().get(c),
            GeneralCategory::NonspacingMark | GeneralCategory::SpacingMark
        )
}

/// Whether two runs of letters with `separator` between them are also indexed as one word. That applies to a word that
/// is hyphenated at the end of a line, and to a prefix of up to two bytes, as in "T-shirt".
fn is_hyphenated(prefix: &str, separator: &str) -> bool {
    match separator.strip_prefix(HYPHENS) {
        Some("\n") => true,
        Some("") => prefix.len() <= 2,
        _ => false,
    }
}

/// Splits `text` at whitespace and slashes, but not inside a word that is hyphenated at the end of a line. The parts
/// yield the same words as the whole text.
pub(super) fn split_into_parts(text: &str) -> impl Iterator<Item = &str> {
    let mut previous = ' ';
    text.split(move |c: char| {
        let continues_word = c == '\n' && HYPHENS.contains(&previous);
        previous = c;
        (c.is_whitespace() || c == '/') && !continues_word
    })
}

/// Calls `on_word` for each word under which `text` is indexed. Words may repeat.
pub fn tokenize_document(text: &str, on_word: impl FnMut(&str)) {
    split(text, TextKind::Document, on_word);
}

/// Returns the distinct words of a query, in order.
pub fn tokenize_query(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut seen = std::collections::HashSet::new();
    split(text, TextKind::Query, |word| {
        if seen.insert(word.to_owned()) {
            words.push(word.to_owned());
        }
    });
    words
}

/// Calls `on_word` for each word of `text`. A document also yields the joined forms of hyphenated words. In scripts
/// without spaces, it yields each single character as well, so that a one-character query can match.
fn split(text: &str, kind: TextKind, mut on_word: impl FnMut(&str)) {
    let is_document = kind == TextKind::Document;
    let text = fold(text);
    let mut emit = |word: &str| on_word(&word[..word.floor_char_boundary(MAX_WORD_BYTES)]);
    let mut start = 0;
    // The byte ranges of the most recent runs of digits and of letters.
    let mut previous_digits = None;
    let mut previous_letters = None;
    while let Some(first) = text[start..].chars().next() {
        let run_class = class(first);
        let end = text[start..]
            .find(|c| class(c) != run_class)
            .map_or(text.len(), |length| start + length);
        let run = &text[start..end];
        match run_class {
            Class::Separator => {}
            Class::Letter => {
                emit(run);
                if let Some((from, to)) = previous_letters.replace((start, end))
                    && is_document
                    && is_hyphenated(&text[from..to], &text[to..start])
                {
                    emit(&[&text[from..to], run].concat());
                }
            }
            Class::Digit => {
                emit(run);
                // Also emit a price such as 23.45 as a single word.
                if let Some((from, to)) = previous_digits.replace((start, end))
                    && run.len() == 2
                    && matches!(&text[to..start], "." | ",")
                {
                    emit(&format!("{}.{run}", &text[from..to]));
                }
            }
            Class::Unspaced => {
                let mut previous = None;
                for (offset, c) in run.char_indices() {
                    let char_end = offset + c.len_utf8();
                    if is_document || run.len() == c.len_utf8() {
                        emit(&run[offset..char_end]);
                    }
                    if let Some(bigram_start) = previous.replace(offset) {
                        emit(&run[bigram_start..char_end]);
                    }
                }
            }
        }
        start = end;
    }
}

/// Lowercases `text`, and removes its accents.
#[inline]
fn fold(text: &str) -> Cow<'_, str> {
    if !text.is_ascii() {
        fold_unicode(text).into()
    } else if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        text.to_ascii_lowercase().into()
    } else {
        text.into()
    }
}

fn fold_unicode(text: &str) -> String {
    // A soft hyphen is only visible at the end of a line.
    let text = text.replace("\u{ad}\n", "-\n");
    let mut folded = String::with_capacity(text.len());
    for c in DecomposingNormalizerBorrowed::new_nfkd()
        .normalize(&text)
        .chars()
        .flat_map(char::to_lowercase)
    {
        match c {
            // Accents, the vowel points of Hebrew and Arabic, and the soft hyphen.
            '\u{300}'..='\u{36f}' | '\u{5b0}'..='\u{5bd}' | '\u{64b}'..='\u{655}' | '\u{ad}' => {}
            // The zero-width joiner and variation selectors only choose among the shapes of a character.
            '\u{200d}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}' => {}
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' | 'ð' => folded.push('d'),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            _ => folded.push(c),
        }
    }
    // Recompose Korean syllables and voiced kana.
    ComposingNormalizerBorrowed::new_nfc().normalize(&folded).into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::words::contains_all_words;

    #[test]
    fn words_end_at_punctuation_and_digits() {
        for (text, words) in [
            ("2019/Oberdorf/IMG_0417.JPG", "2019 oberdorf img 0417 jpg"),
            ("DSC0417a", "dsc 0417 a"),
            ("Crème BRÛLÉE, Straße, Łódź", "creme brulee strasse lodz"),
            ("total: 23,45 €; 1.500", "total 23 45 23.45 1 500"),
            ("ＡＢＣ１２ ﬁn", "abc 12 fin"),
            ("東京タワー2020 猫", "東京 京タ タワ ワー 2020 猫"),
            ("ｶﾞｷﾞ 서울에서", "ガギ 서울 울에 에서"),
            ("-- ", ""),
        ] {
            assert_eq!(tokenize_query(text).join(" "), words);
        }
    }

    #[test]
    fn joined_words_and_parts_of_an_unspaced_text_are_found() {
        assert!(contains_all_words(
            ["A T-Shirt", "photo-\nsynthesis"].into_iter(),
            "tshirt photosynthesis synthesis"
        ));
        let has = |query| contains_all_words(["我的猫在睡觉"].into_iter(), query);
        assert!(has("猫") && has("睡觉") && has("猫在睡") && !has("觉睡") && !has("狗") && !has("!"));
    }

    #[test]
    fn words_that_are_hyphenated_at_a_line_end_are_joined() {
        for hyphen in HYPHENS {
            let text = format!("the photo{hyphen}\nsynthesis of\nplants");
            assert!(contains_all_words([text.as_str()].into_iter(), "photosynthesis"));
            assert!(contains_all_words(split_into_parts(&text), "photosynthesis synthesis"));
            assert!(!contains_all_words([text.as_str()].into_iter(), "ofplants"));
        }
    }

    #[test]
    fn combining_marks_are_part_of_a_word() {
        assert_eq!(tokenize_query("हिन्दी தமிழ்நாடு ❤\u{fe0f}"), ["हिन्दी", "தமிழ்நாடு"]);
        let [rice, news, white] = ["ข้าว", "ข่าว", "ขาว"];
        let has = |query| contains_all_words(["กินข้าวผัด"].into_iter(), query);
        assert!(has(rice) && !has(news) && !has(white));
    }

    proptest! {
        #[test]
        fn every_text_matches_itself(text in "\\PC{0,80}") {
            let words = tokenize_query(&text);
            prop_assert_eq!(contains_all_words([text.as_str()].into_iter(), &text), !words.is_empty());
            prop_assert!(words.iter().all(|word| (1..=MAX_WORD_BYTES).contains(&word.len())));
        }
    }
}
