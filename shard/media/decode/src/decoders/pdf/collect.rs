//! Collects the glyphs of a page, with a hayro device that draws nothing.

use std::collections::HashMap;

use hayro::hayro_interpret::font::{Glyph as FontGlyph, GlyphRun, PositionedGlyph};
use hayro::hayro_interpret::hayro_cmap::{BfString, WritingMode};
use hayro::hayro_interpret::{
    BlendMode, CacheKey, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, Paint, SoftMask, TransformExt, interpret_page,
};
use hayro::hayro_syntax::object::{Dict, Object};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::{Affine, BezPath, PathEl, Point, Rect, Vec2};

use super::glyph::{Glyph, UNMAPPED};
use super::strings::object_text;
use crate::decoders::drawing::MAX_TEXT_BYTES;

/// The number of glyph space units per em.
const UNITS_PER_EM: f64 = 1000.0;
/// The maximum number of glyphs per page. It exceeds the text limit, because overprinted glyphs yield no text.
const MAX_GLYPHS: usize = 4 * MAX_TEXT_BYTES;

/// The glyphs of a page and of its annotations.
#[derive(Default)]
pub(super) struct PageGlyphs {
    /// The glyphs in drawing order. Invisible ones are included, because that is how scanners store OCR results.
    pub(super) glyphs: Vec<Glyph>,
    /// The boxes of letters that should be visible, but have no shape in the available font.
    pub(super) missing: Vec<Rect>,
    /// The bounding boxes of the raster images.
    pub(super) images: Vec<Rect>,
    /// The number of curve segments in filled paths, which may be the outlines of letters.
    pub(super) curves: usize,
    /// Whether the page has more than [`MAX_GLYPHS`].
    pub(super) is_truncated: bool,
}

/// Collects the glyphs of `page`, which is rendered with `scale` pixels per point.
pub(super) fn collect_glyphs(page: &Page<'_>, scale: f64) -> PageGlyphs {
    let (width, height) = page.render_dimensions();
    let invert_y = true;
    let transform = page.initial_transform(invert_y).to_kurbo().then_scale(scale);
    let bounds = Rect::new(0.0, 0.0, width.into(), height.into()).scale_from_origin(scale);

    let cache = InterpreterCache::new();
    let mut context = Context::new(transform, bounds, &cache, page.xref(), InterpreterSettings::default());
    let mut collector = Collector::default();
    interpret_page(page, &mut context, &mut collector);
    collector.page
}

#[derive(Default)]
struct Collector {
    page: PageGlyphs,
    /// The open marked-content sequences, outermost first.
    spans: Vec<Span>,
    /// Whether a glyph's outline is empty, by the glyph's cache key.
    blank_cache: HashMap<u128, bool>,
}

struct Span {
    first_glyph: usize,
    /// The text that replaces the span's glyphs (ISO 32000, 14.9.4), such as a syllable whose glyphs are reordered.
    actual_text: Option<String>,
}

impl Collector {
    fn is_blank(&mut self, glyph: &FontGlyph<'_>) -> bool {
        let FontGlyph::Outline(glyph) = glyph else {
            return false;
        };
        let entry = self.blank_cache.entry(glyph.identifier().cache_key());
        *entry.or_insert_with(|| glyph.outline().is_empty())
    }
}

impl<'a> Device<'a> for Collector {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, mode: &DrawMode) {
        let is_transparent = matches!(&props.paint, Paint::Color(color) if color.to_rgba().to_rgba8()[3] == 0);
        let is_visible = !is_transparent && !matches!(mode, DrawMode::Invisible);
        let geometry = RunGeometry::new(run, props.transform);

        for source in run.glyphs() {
            if self.page.glyphs.len().max(self.page.missing.len()) >= MAX_GLYPHS {
                self.page.is_truncated = true;
                return;
            }
            let Some(glyph) = geometry.place(source) else {
                continue;
            };
            if is_visible && glyph.first_char().is_alphanumeric() && self.is_blank(source) {
                self.page.missing.push(geometry.placeholder(source));
            }
            self.page.glyphs.push(glyph);
        }
    }

    fn draw_image(&mut self, image: Image<'a, '_>, props: ImageDrawProps<'a>) {
        // Some scanners draw the scan over their OCR text. Letters that an image covers need no placeholder.
        let pixels = Rect::new(0.0, 0.0, image.width().into(), image.height().into());
        let covered = props.transform.transform_rect_bbox(pixels);
        self.page.missing.retain(|letter| !covered.contains(letter.center()));
        self.page.images.push(covered);
    }

    fn begin_marked_content(&mut self, _: &[u8], properties: Option<&Dict<'_>>) {
        let actual_text = properties.and_then(|properties| properties.get::<Object<'_>>("ActualText"));
        self.spans.push(Span {
            first_glyph: self.page.glyphs.len(),
            actual_text: actual_text.and_then(object_text),
        });
    }

    fn end_marked_content(&mut self) {
        if let Some(span) = self.spans.pop()
            && let Some(text) = span.actual_text
        {
            let replaced = self.page.glyphs.split_off(span.first_glyph);
            self.page.glyphs.extend(merge(&replaced, text));
        }
    }

    fn draw_path(&mut self, path: &BezPath, _: DrawProps<'a>, mode: &DrawMode) {
        if matches!(mode, DrawMode::Fill(_) | DrawMode::FillAndStroke(..)) {
            let is_curve = |element: &PathEl| matches!(element, PathEl::QuadTo(..) | PathEl::CurveTo(..));
            self.page.curves += path.iter().filter(is_curve).count();
        }
    }

    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'a>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}

/// Returns one glyph for `text` that takes up the space of `glyphs`.
fn merge(glyphs: &[Glyph], text: String) -> Option<Glyph> {
    // Combining marks have no advance, and may be far from the baseline.
    let mut bases = glyphs.iter().filter(|glyph| glyph.advance > 0.0);
    let first = bases.next().or(glyphs.first())?;

    let mut start: f64 = 0.0;
    let mut end = first.advance;
    for glyph in bases.filter(|glyph| first.shares_baseline_with(glyph)) {
        let offset = first.offset_to(glyph).x;
        start = start.min(offset);
        end = end.max(offset + glyph.advance);
    }
    Some(Glyph {
        text,
        origin: first.origin + first.direction * start,
        advance: end - start,
        ..*first
    })
}

/// The measurements that all glyphs of a run share.
struct RunGeometry {
    to_page: Affine,
    is_vertical: bool,
    /// Whether hayro has stretched each glyph of a substitute font to the width that it has in the original font.
    /// The stretch is part of the glyph's transform, but does not apply to its advance.
    is_stretched: bool,
    units_per_em: f64,
}

impl RunGeometry {
    fn new(run: &GlyphRun<'_, '_>, to_page: Affine) -> Self {
        let x_axis = |glyph: &PositionedGlyph<'_>| axes(glyph.transform()).0;
        Self {
            to_page,
            is_vertical: run.writing_mode() == WritingMode::Vertical,
            is_stretched: run.glyphs().windows(2).any(|pair| x_axis(&pair[0]) != x_axis(&pair[1])),
            units_per_em: estimate_units_per_em(run.glyphs()),
        }
    }

    /// Converts a glyph to page coordinates. Returns `None` if it has no size.
    fn place(&self, glyph: &PositionedGlyph<'_>) -> Option<Glyph> {
        let transform = self.to_page * glyph.transform();
        if !transform.is_finite() || !transform.determinant().is_normal() {
            return None;
        }

        let (right, up) = axes(transform);
        let em = self.units_per_em * up.length();
        let (direction, advance) = if self.is_vertical {
            (-up, em)
        } else if self.is_stretched {
            (right, advance_width(glyph) * up.length())
        } else {
            (right, advance_width(glyph) * right.length())
        };
        Some(Glyph {
            text: glyph_text(glyph),
            origin: transform * Point::ORIGIN,
            direction: direction.normalize(),
            advance,
            em,
        })
    }

    /// Returns a box of about the size that the glyph's shape would have.
    fn placeholder(&self, glyph: &PositionedGlyph<'_>) -> Rect {
        let width = if self.is_vertical {
            UNITS_PER_EM
        } else {
            advance_width(glyph)
        };
        let shape = Rect::new(0.1 * width, 0.0, 0.9 * width, 0.75 * UNITS_PER_EM);
        (self.to_page * glyph.transform()).transform_rect_bbox(shape)
    }
}

/// Returns the transformed unit vectors of the x and y axes.
fn axes(transform: Affine) -> (Vec2, Vec2) {
    let [a, b, c, d, ..] = transform.as_coeffs();
    (Vec2::new(a, b), Vec2::new(c, d))
}

/// Estimates the size of the em. A Type 3 font may use any scale, so if its widths are implausible, the average glyph
/// is assumed to be half an em wide.
fn estimate_units_per_em(glyphs: &[PositionedGlyph<'_>]) -> f64 {
    if !glyphs.iter().any(|glyph| matches!(**glyph, FontGlyph::Type3(_))) {
        return UNITS_PER_EM;
    }
    let mean_width = glyphs.iter().map(|glyph| advance_width(glyph)).sum::<f64>() / glyphs.len() as f64;
    let is_plausible = mean_width <= 0.0 || (0.15..1.5).contains(&(mean_width / UNITS_PER_EM));
    if is_plausible { UNITS_PER_EM } else { 2.0 * mean_width }
}

fn advance_width(glyph: &FontGlyph<'_>) -> f64 {
    let width = match glyph {
        FontGlyph::Outline(glyph) => glyph.advance_width(),
        FontGlyph::Type3(glyph) => glyph.advance_width(),
    };
    width.map_or(UNITS_PER_EM, f64::from)
}

/// Returns the text of a glyph. Control characters and private-use characters count as unmapped.
fn glyph_text(glyph: &FontGlyph<'_>) -> String {
    match glyph.as_unicode() {
        None | Some(BfString::Char('\u{e000}'..='\u{f8ff}')) => UNMAPPED.into(),
        Some(BfString::Char(c)) if c.is_control() && !c.is_whitespace() => UNMAPPED.into(),
        Some(BfString::Char(c)) => c.into(),
        Some(BfString::String(text)) => text,
    }
}
