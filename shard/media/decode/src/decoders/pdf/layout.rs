//! Layout analysis: assembles glyphs into words and lines.
//!
//! A PDF stores only where each glyph is drawn. As in Poppler and pdfminer, words and lines are inferred from distances
//! along and across the baseline, so rotated and vertical text need no special treatment. As in pdf.js, lines stay in
//! drawing order, which keeps columns and table cells together.

use super::glyph::Glyph;
use super::overlaps::{attach_accents, remove_overprinting};
use super::unicode::{is_chinese_or_japanese, normalize, to_logical_order};

/// A gap that exceeds the letter spacing by more than this many ems separates words.
const WORD_GAP: f64 = 0.15;
/// The word gap between Chinese or Japanese characters, which headings and forms often set a full em apart.
const IDEOGRAPH_WORD_GAP: f64 = 1.1;
/// Glyphs that overlap by more than this many ems belong to different words.
const MAX_KERNING: f64 = 0.6;
/// Glyphs that are less than this many ems apart touch each other.
const MIN_LETTER_SPACING: f64 = 0.03;
/// A gap of more than this many ems is too wide for letter spacing.
const MAX_LETTER_SPACING: f64 = 0.65;
/// The minimum number of consecutive detached glyphs that count as letter-spaced text.
const MIN_SPACED_GLYPHS: usize = 3;
/// A glyph that is more than this many ems off the baseline is a superscript or a subscript.
const MIN_SUPERSCRIPT_SHIFT: f64 = 0.2;
/// The maximum distance between the baselines of consecutive lines of a paragraph, in ems.
const MAX_LINE_HEIGHT: f64 = 2.2;

/// Returns the text of `glyphs`, which are in drawing order.
pub(super) fn assemble_text(glyphs: Vec<Glyph>) -> String {
    let glyphs = attach_accents(remove_overprinting(glyphs));

    let mut text = String::new();
    let mut previous_line = Vec::new();
    for line in glyphs.chunk_by(Glyph::shares_baseline_with).map(sort_line) {
        if !text.is_empty() && !continues_word(&previous_line, &line) {
            text.push('\n');
        }
        text += &to_logical_order(&insert_spaces(&line));
        previous_line = line;
    }
    normalize(&text)
}

/// Sorts a line along its baseline. Glyphs that are drawn in sequence stay together, so that overlapping strings, such
/// as a value on a row of dots, are not interleaved.
fn sort_line(line: &[Glyph]) -> Vec<&Glyph> {
    let is_sequential = |glyph: &Glyph, next: &Glyph| glyph.offset_to(next).x >= 0.0 || glyph.gap_to(next) > -WORD_GAP;
    let mut strings: Vec<&[Glyph]> = line.chunk_by(is_sequential).collect();

    let position = |string: &[Glyph]| line[0].offset_to(&string[0]).x;
    strings.sort_by(|a, b| position(a).total_cmp(&position(b)));
    strings.into_iter().flatten().collect()
}

/// Returns the text of each glyph in a sorted line, with spaces where gaps separate words.
fn insert_spaces<'a>(line: &[&'a Glyph]) -> Vec<&'a str> {
    let spacings = letter_spacings(line);
    let mut pieces = Vec::new();
    for (index, glyph) in line.iter().enumerate() {
        if index > 0 && is_word_break(line[index - 1], glyph, spacings[index - 1].min(spacings[index])) {
            pieces.push(" ");
        }
        pieces.push(glyph.text.as_str());
    }
    pieces
}

fn is_word_break(glyph: &Glyph, next: &Glyph, letter_spacing: f64) -> bool {
    let max_gap = if are_ideographs(glyph, next) {
        IDEOGRAPH_WORD_GAP
    } else {
        letter_spacing + WORD_GAP
    };
    // A footnote mark or an exponent is not a further digit of the number before it.
    let are_digits = glyph.first_char().is_numeric() && next.first_char().is_numeric();
    let is_shifted = glyph.offset_to(next).y.abs() > MIN_SUPERSCRIPT_SHIFT * glyph.em;
    (are_digits && is_shifted) || !(-MAX_KERNING..=max_gap).contains(&glyph.gap_to(next))
}

/// Returns the letter spacing at each glyph of a line, in ems. It is zero, except in runs of detached glyphs.
fn letter_spacings(line: &[&Glyph]) -> Vec<f64> {
    let touches = |glyph: &&Glyph, next: &&Glyph| {
        let has_space = glyph.first_char().is_whitespace() || next.first_char().is_whitespace();
        !has_space && glyph.gap_to(next) < MIN_LETTER_SPACING
    };
    let clusters: Vec<&[&Glyph]> = line.chunk_by(touches).collect();

    let mut spacings = Vec::with_capacity(line.len());
    for run in clusters.chunk_by(|cluster, next| cluster.len() == 1 && next.len() == 1) {
        let glyphs = run.concat();
        let mut spacing = median_spacing(&glyphs);
        // If the same gap separates the run from the previous word, it is a word gap, as in "Size S M L".
        let start = spacings.len();
        if start > 0 && (line[start - 1].gap_to(line[start]) - spacing).abs() < MIN_LETTER_SPACING {
            spacing = 0.0;
        }
        spacings.extend(std::iter::repeat_n(spacing, glyphs.len()));
    }
    spacings
}

/// Returns the median gap of a run of glyphs, or zero if the run is not letter-spaced text.
fn median_spacing(run: &[&Glyph]) -> f64 {
    let mut gaps: Vec<f64> = run.windows(2).map(|pair| pair[0].gap_to(pair[1])).collect();
    gaps.retain(|gap| (MIN_LETTER_SPACING..MAX_LETTER_SPACING).contains(gap));

    // Detached digits alone are more likely to be a table row or the labels of an axis.
    let has_letters = run.iter().any(|glyph| glyph.first_char().is_alphabetic());
    if !has_letters || gaps.len() + 1 < MIN_SPACED_GLYPHS {
        return 0.0;
    }
    gaps.sort_by(f64::total_cmp);
    gaps[(gaps.len() - 1) / 2]
}

/// Whether a word can continue from `line` to `next` without a hyphen. This happens where upright letters are stacked,
/// and where a Chinese or Japanese paragraph wraps.
fn continues_word(line: &[&Glyph], next: &[&Glyph]) -> bool {
    let (Some(end), Some(next_start), Some(next_end)) = (line.last(), next.first(), next.last()) else {
        return false;
    };
    let is_adjacent = end.offset_to(next_start).y.abs() <= MAX_LINE_HEIGHT * end.em.min(next_start.em);
    let overhang = end.offset_to(next_end).x / end.em;

    let is_one_letter = |line: &[&Glyph]| matches!(line, [glyph] if glyph.text.parse().is_ok_and(char::is_alphabetic));
    let is_stacked = is_one_letter(line) && is_one_letter(next) && overhang.abs() < 1.0;
    // A line that is clearly shorter than the next one ends its paragraph.
    let is_wrapped = are_ideographs(end, next_start) && overhang < 2.0;
    is_adjacent && (is_stacked || is_wrapped)
}

fn are_ideographs(glyph: &Glyph, next: &Glyph) -> bool {
    is_chinese_or_japanese(glyph.first_char()) && is_chinese_or_japanese(next.first_char())
}
