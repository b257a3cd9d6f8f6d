//! Renders a PDF page with hayro, which runs no scripts and opens no other files, and extracts the page's text.

mod annotations;
mod collect;
mod glyph;
mod layout;
mod omissions;
mod overlaps;
mod render;
mod strings;
mod unicode;

use std::collections::{BTreeSet, HashSet};

use hayro::hayro_syntax::page::Page;
use hayro::hayro_syntax::{DecryptionError, LoadPdfError, Pdf};
use hayro::kurbo::Rect;
use omma_media::error::DecodeError;
use omma_media::format::{Format, find_pdf_header};
use omma_media::metadata::page_metadata;

use self::annotations::{Annotation, visible_annotations};
use self::collect::{PageGlyphs, collect_glyphs};
use self::glyph::UNMAPPED;
use self::omissions::{Omission, find_omissions};
use super::coverage::Coverage;
use super::drawing::{document_output, estimate_parser_memory};
use crate::error::damaged;
use crate::output::DecoderOutput;
use crate::request::DecodeRequest;

fn open(file: &[u8]) -> Result<Pdf, DecodeError> {
    // The byte offsets in a PDF are relative to its header.
    let start = find_pdf_header(file).unwrap_or(0);
    Pdf::new(file[start..].to_vec()).map_err(|error| match error {
        LoadPdfError::Decryption(DecryptionError::PasswordProtected) => {
            DecodeError::Unsupported("the PDF is password-protected; save a copy without the password".to_owned())
        }
        LoadPdfError::Decryption(_) => {
            DecodeError::Unsupported("the PDF's encryption is not supported; save an unencrypted copy".to_owned())
        }
        LoadPdfError::Invalid => damaged("PDF", "its pages cannot be found"),
    })
}

/// Returns the number of pages, or `None` if the file is unreadable or has none.
pub(crate) fn page_count(file: &[u8]) -> Option<u32> {
    let pdf = open(file).ok()?;
    let count = u32::try_from(pdf.pages().len()).ok()?;
    (count > 0).then_some(count)
}

impl DecodeRequest<'_> {
    pub(crate) fn decode_pdf(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        (self.reserve_memory)(estimate_parser_memory(file))?;
        let pdf = open(file)?;
        let page = pdf
            .pages()
            .get(self.page as usize)
            .ok_or_else(|| damaged("PDF", "a page is missing"))?;
        let canvas = self.reserve_canvas(Format::Pdf, file, page.render_dimensions())?;
        let title = strings::decode_string(pdf.metadata().title.as_deref().unwrap_or_default());

        let mut output = decode_page(page, canvas, &title)?;
        output
            .metadata
            .extend(page_metadata(self.page, pdf.pages().len() as u32));
        Ok(output)
    }
}

fn decode_page<'a>(page: &'a Page<'a>, canvas: (u32, u32), title: &str) -> Result<DecoderOutput, DecodeError> {
    let (mut pixels, warnings) = render::render_page(page, canvas)?;
    let annotations = visible_annotations(page);
    let mut omissions = find_omissions(page, &annotations, &warnings);

    let scale = f64::from(pixels.width()) / f64::from(page.render_dimensions().0);
    let glyphs = collect_glyphs(page, scale);
    for bounds in &glyphs.missing {
        render::draw_placeholder(&mut pixels, *bounds);
        omissions.insert(Omission::GlyphShapes);
    }

    let coverage = measure_coverage(&glyphs, canvas);
    let text = extract_text(glyphs, &annotations, &mut omissions);
    // A scan without its image would be indexed as an empty page.
    if omissions.contains(&Omission::Image) && text.is_empty() && pixels.iter().all(|sample| *sample == u8::MAX) {
        return Err(damaged("PDF", "an image in it cannot be decoded"));
    }

    let mut output = document_output(pixels, &text, title);
    coverage.write_metadata(&mut output);
    for omission in omissions {
        output.warn(omission.message());
    }
    Ok(output)
}

fn measure_coverage(page: &PageGlyphs, (width, height): (u32, u32)) -> Coverage {
    let mut coverage = Coverage::new((width as f32, height as f32));
    coverage.add_curves(page.curves);
    for bounds in &page.images {
        coverage.add_image(*bounds);
    }
    for glyph in &page.glyphs {
        // Only the baseline counts, so that a watermark in huge letters is not mistaken for a text layer.
        let end = glyph.origin + glyph.direction * glyph.advance;
        coverage.add_text(Rect::from_points(glyph.origin, end));
    }
    coverage
}

/// Returns the text that is drawn on a page, followed by the form values and comments that are not.
fn extract_text(page: PageGlyphs, annotations: &[Annotation<'_>], omissions: &mut BTreeSet<Omission>) -> String {
    if page.is_truncated {
        omissions.insert(Omission::ExcessGlyphs);
    }

    let drawn = layout::assemble_text(page.glyphs);
    // An unmapped glyph that stands alone is a symbol, such as a bullet or an icon.
    let is_incomplete = |word: &str| word.contains(UNMAPPED) && word.chars().count() > 1;
    if drawn.split_whitespace().any(is_incomplete) {
        omissions.insert(Omission::UnmappedText);
    }

    let mut text = drawn.replace(UNMAPPED, " ");
    let drawn_words: HashSet<&str> = drawn.split_whitespace().collect();
    for addition in annotations.iter().filter_map(Annotation::text) {
        if !addition.split_whitespace().all(|word| drawn_words.contains(word)) {
            text.push('\n');
            text += &addition;
        }
    }
    text
}

#[cfg(test)]
mod tests;
