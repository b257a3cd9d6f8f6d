//! Converts text from the form in which it is displayed to the form in which it is typed.

use icu_normalizer::ComposingNormalizerBorrowed;
use unicode_bidi::{BidiClass, Level, ParagraphBidiInfo, bidi_class};

/// Whether `c` is a letter of a right-to-left script, such as Hebrew or Arabic.
pub(super) fn is_rtl(c: char) -> bool {
    matches!(bidi_class(c), BidiClass::R | BidiClass::AL)
}

/// Whether `c` is an ideograph, a kana or their punctuation, which are written without spaces between words.
pub(super) fn is_chinese_or_japanese(c: char) -> bool {
    matches!(c, '\u{2e80}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

/// Joins the glyph texts of a line, which are given from left to right, in reading order.
///
/// This applies the Unicode bidirectional algorithm (UAX #9), which is its own inverse for ordinary text. Each glyph
/// moves as a unit, so ligatures stay intact. The majority of the letters decides the direction of the line.
pub(super) fn to_logical_order(pieces: &[&str]) -> String {
    let initials: String = pieces.iter().map(|piece| piece.chars().next().unwrap_or(' ')).collect();
    let rtl_letters = initials.matches(is_rtl).count();
    if rtl_letters == 0 {
        return pieces.concat();
    }

    let is_rtl_line = 2 * rtl_letters >= initials.matches(char::is_alphabetic).count();
    let base_level = if is_rtl_line { Level::rtl() } else { Level::ltr() };
    let levels = ParagraphBidiInfo::new(&initials, Some(base_level)).reordered_levels_per_char(0..initials.len());
    let order = ParagraphBidiInfo::reorder_visual(&levels);
    order.into_iter().map(|index| pieces[index]).collect()
}

/// Replaces presentation forms with ordinary characters, and composes letters with their accents.
pub(super) fn normalize(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if is_presentation_form(c) {
            plain.extend(ComposingNormalizerBorrowed::new_nfkc().normalize_iter(std::iter::once(c)));
        } else {
            plain.push(c);
        }
    }
    ComposingNormalizerBorrowed::new_nfc().normalize(&plain).into_owned()
}

/// Whether `c` is a ligature, a positional form of an Arabic letter, a vertical form, or a radical that shares its
/// glyph with an ideograph.
fn is_presentation_form(c: char) -> bool {
    matches!(c, '\u{2e80}'..='\u{2fdf}' | '\u{fb00}'..='\u{fefc}')
}
