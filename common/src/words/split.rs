//! Splits texts into words: in lower case, without accents, and cut at signs and where letters meet digits.

use std::borrow::Cow;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// Longer words are cut.
pub const MAX_WORD_BYTES: usize = 48;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Letter,
    Digit,
    Unspaced,
    Sign,
}

/// Whether words with this character have no spaces between them: in Thai, Lao, Burmese, Khmer, Chinese and Japanese. Korean is
/// among them for its endings. Their pairs of characters stand in for words, which needs no dictionary.
#[inline]
pub fn is_unspaced(c: char) -> bool {
    matches!(u32::from(c), 0xE00..=0xEFF | 0x1000..=0x109F | 0x1780..=0x17FF | 0x2E80..=0x9FFF | 0xAC00..=0xD7AF | 0x20000..=0x3FFFF)
}

#[inline]
fn class(c: char) -> Class {
    match c {
        _ if c.is_numeric() && !is_unspaced(c) => Class::Digit,
        _ if !c.is_alphanumeric() => Class::Sign,
        _ if is_unspaced(c) => Class::Unspaced,
        _ => Class::Letter,
    }
}

/// Calls `each` with the words under which a text is indexed. They may repeat.
pub fn written(text: &str, each: impl FnMut(&str)) {
    split(text, true, each);
}

/// The different words that a text must have to match this one, in their order.
pub fn asked(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut known = std::collections::HashSet::new();
    split(text, false, |word| {
        words.extend(known.insert(word.to_owned()).then(|| word.to_owned()))
    });
    words
}

/// `is_written`: each unspaced character is a word, too, so that a query of one finds it.
fn split(text: &str, is_written: bool, mut each: impl FnMut(&str)) {
    let text = folded(text);
    let mut emit = |word: &str| each(&word[..word.floor_char_boundary(MAX_WORD_BYTES)]);
    // Where the latest number and the latest letters begin and end.
    let mut start = 0;
    let mut number = None;
    let mut letters = None;
    while let Some(first) = text[start..].chars().next() {
        let own = class(first);
        let end = text[start..]
            .find(|c| class(c) != own)
            .map_or(text.len(), |length| start + length);
        let run = &text[start..end];
        match own {
            Class::Sign => {}
            Class::Letter => {
                emit(run);
                // A T-shirt is also a tshirt. U+2010 is the hyphen at the end of a line, which may be part of the word or not.
                if let Some((from, to)) = letters.replace((start, end))
                    && is_written
                    && matches!((&text[to..start], to - from), ("-", ..=2) | ("\u{2010}", _))
                {
                    emit(&[&text[from..to], run].concat());
                }
            }
            Class::Digit => {
                emit(run);
                // A price is more than its two numbers.
                if let Some((from, to)) = number.replace((start, end))
                    && run.len() == 2
                    && matches!(&text[to..start], "." | ",")
                {
                    emit(&format!("{}.{run}", &text[from..to]));
                }
            }
            Class::Unspaced => {
                let mut previous = None;
                for (at, c) in run.char_indices() {
                    let after = at + c.len_utf8();
                    if is_written || run.len() == c.len_utf8() {
                        emit(&run[at..after]);
                    }
                    previous
                        .replace(at)
                        .into_iter()
                        .for_each(|before| emit(&run[before..after]));
                }
            }
        }
        start = end;
    }
}

#[inline]
fn folded(text: &str) -> Cow<'_, str> {
    match text.is_ascii() {
        true if text.bytes().any(|byte| byte.is_ascii_uppercase()) => text.to_ascii_lowercase().into(),
        true => text.into(),
        false => folded_unicode(text).into(),
    }
}

fn folded_unicode(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in DecomposingNormalizerBorrowed::new_nfkd()
        .normalize(text)
        .chars()
        .flat_map(char::to_lowercase)
    {
        match c {
            // Accents, the vowel points of Hebrew and Arabic, and the soft hyphen.
            '\u{300}'..='\u{36f}' | '\u{5b0}'..='\u{5bd}' | '\u{64b}'..='\u{655}' | '\u{ad}' => {}
            'ß' => plain.push_str("ss"),
            'æ' => plain.push_str("ae"),
            'œ' => plain.push_str("oe"),
            'ø' => plain.push('o'),
            'ł' => plain.push('l'),
            'đ' | 'ð' => plain.push('d'),
            'ı' => plain.push('i'),
            'ς' => plain.push('σ'),
            _ => plain.push(c),
        }
    }
    // Joins the parts of Korean syllables and of voiced kana again.
    ComposingNormalizerBorrowed::new_nfc().normalize(&plain).into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::words::has_all;

    #[test]
    fn words_end_at_signs_and_digits() {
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
            assert_eq!(asked(text).join(" "), words);
        }
    }

    #[test]
    fn joined_words_and_parts_of_an_unspaced_text_are_found() {
        assert!(has_all(
            ["A T-Shirt", "photo\u{2010}synthesis"].into_iter(),
            "tshirt photosynthesis synthesis"
        ));
        let has = |wanted| has_all(["我的猫在睡觉"].into_iter(), wanted);
        assert!(has("猫") && has("睡觉") && has("猫在睡") && !has("觉睡") && !has("狗") && !has("!"));
    }

    proptest! {
        #[test]
        fn each_text_has_its_own_words(text in "\\PC{0,80}") {
            let words = asked(&text);
            prop_assert_eq!(has_all([text.as_str()].into_iter(), &text), !words.is_empty());
            prop_assert!(words.iter().all(|word| (1..=MAX_WORD_BYTES).contains(&word.len())));
        }
    }
}
