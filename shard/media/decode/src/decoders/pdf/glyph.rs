//! The text and position of a glyph, which is all that layout analysis needs to know about it.

use hayro::kurbo::{Point, Vec2};

/// The text of a glyph that its font does not map to Unicode.
pub(super) const UNMAPPED: char = char::REPLACEMENT_CHARACTER;
/// The maximum distance between baselines in one line, in ems. It allows for superscripts and subscripts.
const MAX_BASELINE_SHIFT: f64 = 0.5;
/// The minimum cosine of the angle between adjacent glyphs in one line. It allows for text that follows a curve.
const MIN_DIRECTION_COSINE: f64 = 0.8;

/// A glyph on a page. Positions and lengths are in pixels of the rendered page.
#[derive(Debug, Clone)]
pub(super) struct Glyph {
    /// The characters that the glyph stands for, in reading order. A ligature has several.
    pub(super) text: String,
    /// The point on the baseline at which the glyph begins.
    pub(super) origin: Point,
    /// The unit vector along the baseline. It points down in vertical writing.
    pub(super) direction: Vec2,
    /// The length along the baseline.
    pub(super) advance: f64,
    /// The font size.
    pub(super) em: f64,
}

impl Glyph {
    pub(super) fn first_char(&self) -> char {
        self.text.chars().next().unwrap_or(UNMAPPED)
    }

    /// Returns the offset of `other` from this glyph: `x` along the baseline, and `y` across it.
    pub(super) fn offset_to(&self, other: &Glyph) -> Vec2 {
        let offset = other.origin - self.origin;
        Vec2::new(self.direction.dot(offset), self.direction.cross(offset))
    }

    /// Returns the space between this glyph and `next`, in ems. It is negative if they overlap.
    pub(super) fn gap_to(&self, next: &Glyph) -> f64 {
        (self.offset_to(next).x - self.advance) / self.em.max(next.em)
    }

    pub(super) fn shares_baseline_with(&self, other: &Glyph) -> bool {
        self.direction.dot(other.direction) >= MIN_DIRECTION_COSINE
            && self.offset_to(other).y.abs() <= MAX_BASELINE_SHIFT * self.em.max(other.em)
    }
}
