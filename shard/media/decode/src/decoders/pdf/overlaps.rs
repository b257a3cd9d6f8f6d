//! Merges glyphs that are drawn on top of each other to form one character.

use icu_normalizer::DecomposingNormalizerBorrowed;
use unicode_bidi::{BidiClass, bidi_class};

use super::glyph::Glyph;
use super::unicode::is_rtl;

/// The maximum offset of an overprinted copy from the original glyph, in ems.
const MAX_OVERPRINT_OFFSET: f64 = 0.2;
/// The number of preceding glyphs that are searched for the original. A more distant copy is harmless, because it
/// repeats whole words instead of doubling their letters.
const OVERPRINT_WINDOW: usize = 256;
/// The tolerance for rounding errors in positions, in ems.
const TOLERANCE: f64 = 0.02;

/// Removes the copies of glyphs that are drawn repeatedly to simulate bold type, an outline or a shadow.
pub(super) fn remove_overprinting(glyphs: Vec<Glyph>) -> Vec<Glyph> {
    let mut originals: Vec<Glyph> = Vec::with_capacity(glyphs.len());
    for glyph in glyphs {
        let recent = &originals[originals.len().saturating_sub(OVERPRINT_WINDOW)..];
        if !recent.iter().any(|original| is_copy(&glyph, original)) {
            originals.push(glyph);
        }
    }
    originals
}

fn is_copy(glyph: &Glyph, original: &Glyph) -> bool {
    if glyph.text != original.text {
        return false;
    }
    let offset = original.offset_to(glyph);
    let max_offset = MAX_OVERPRINT_OFFSET * original.em;
    // Narrow double letters, as in "all", are also close to each other.
    offset.x.abs() <= max_offset.min(original.advance / 2.0) && offset.y.abs() <= max_offset
}

/// Appends each accent to the letter that it is placed on, which may be drawn before or after it.
pub(super) fn attach_accents(glyphs: Vec<Glyph>) -> Vec<Glyph> {
    let mut merged: Vec<Glyph> = Vec::with_capacity(glyphs.len());
    let mut glyphs = glyphs.into_iter().peekable();
    while let Some(glyph) = glyphs.next() {
        let Some(mark) = combining_form(&glyph.text) else {
            merged.push(glyph);
            continue;
        };

        // A combining mark follows its letter, unless a right-to-left script is drawn from left to right.
        let is_combining = mark == glyph.first_char();
        let next = glyphs
            .peek_mut()
            .filter(|next| (!is_combining || is_rtl(next.first_char())) && is_placed_on(&glyph, next));
        let previous = merged
            .last_mut()
            .filter(|last| is_combining || is_placed_on(&glyph, last));
        match next.or(previous) {
            Some(letter) => {
                // An accent replaces the dot of an i, so it is placed on a dotless i.
                if letter.text == "ı" {
                    letter.text = "i".to_owned();
                }
                letter.text.push(mark);
            }
            None => merged.push(glyph),
        }
    }
    merged
}

fn is_placed_on(accent: &Glyph, letter: &Glyph) -> bool {
    let offset = letter.offset_to(accent);
    let center = offset.x + accent.advance / 2.0 + TOLERANCE * letter.em;
    letter.first_char().is_alphabetic() && (0.0..letter.advance).contains(&center) && offset.y.abs() < letter.em
}

/// Returns the combining mark for `text`, if it is a single accent or mark.
fn combining_form(text: &str) -> Option<char> {
    match text.parse::<char>().ok()? {
        '`' => Some('\u{300}'),
        '^' | 'ˆ' => Some('\u{302}'),
        '~' => Some('\u{303}'),
        'ˇ' => Some('\u{30c}'),
        c if bidi_class(c) == BidiClass::NSM => Some(c),
        // Unicode decomposes the other accents into a space and a combining mark.
        _ => {
            let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize(text);
            decomposed.strip_prefix(' ')?.parse().ok()
        }
    }
}
