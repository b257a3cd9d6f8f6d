//! Renders an SVG with resvg, which runs no scripts or animations, and extracts its text.

use std::sync::atomic::{AtomicBool, Ordering};

use image::{DynamicImage, RgbaImage};
use memchr::memmem;
use resvg::tiny_skia::{Pixmap, Transform};
use resvg::usvg::{Font, FontData, FontKey, FontResolver, Group, ImageHrefResolver, Node, Options, Resolvers, Tree};

use super::drawing::{MAX_TEXT_BYTES, document_output, estimate_parser_memory};
use crate::decode::{DecodeRequest, DecoderOutput, flatten_to_rgb};
use crate::error::{DecodeError, damaged, sanitize};
use crate::format::Format;
use crate::metadata;

/// The root element must begin within this many bytes.
const PROLOGUE_BYTES: usize = 4096;
/// The maximum nesting depth of elements. Deeper nesting could overflow the stack.
const MAX_DEPTH: u32 = 256;
const UTF8_BOM: &[u8] = b"\xEF\xBB\xBF";

/// Whether a file is XML with an SVG in it.
pub(crate) fn is_svg(file: &[u8]) -> bool {
    let start = &file[..file.len().min(PROLOGUE_BYTES)];
    let start = start.strip_prefix(UTF8_BOM).unwrap_or(start);
    let is_xml = ["<svg", "<?xml", "<!--", "<!DOCTYPE svg"]
        .iter()
        .any(|prefix| start.trim_ascii_start().starts_with(prefix.as_bytes()));
    is_xml && memmem::find(start, b"<svg").is_some()
}

/// Resolves every font to one bundled font. The sandbox cannot read system fonts, and an SVG must render identically on
/// all nodes.
struct BundledFont;

impl FontResolver for BundledFont {
    fn select_font(&self, _: &Font) -> Option<FontKey> {
        Some(FontKey(0))
    }

    fn select_fallback(&self, _: char, _: &Font, _: &[FontKey]) -> Option<FontKey> {
        None
    }

    fn load(&self, _: FontKey) -> Option<FontData> {
        let face_index = 0;
        Some(FontData::new(notosans::REGULAR_TTF, face_index))
    }
}

impl DecodeRequest<'_> {
    pub(crate) fn decode_svg(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        (self.reserve_memory)(estimate_parser_memory(file))?;
        let tree = parse(file)?;
        let width = tree.size().width();
        let height = tree.size().height();
        let (canvas_width, canvas_height) = self.reserve_canvas(Format::Svg, file, (width, height))?;

        let no_size = || damaged("SVG", "it has no size");
        let mut pixmap = Pixmap::new(canvas_width, canvas_height).ok_or_else(no_size)?;
        let transform = Transform::from_scale(canvas_width as f32 / width, canvas_height as f32 / height);
        resvg::render(&tree, transform, &mut pixmap.as_mut());
        let rgba = RgbaImage::from_raw(canvas_width, canvas_height, pixmap.take_demultiplied()).ok_or_else(no_size)?;

        let mut text = String::new();
        collect_text(tree.root(), &mut text);
        let title = "";
        Ok(document_output(
            flatten_to_rgb(DynamicImage::ImageRgba8(rgba)),
            &text,
            title,
        ))
    }
}

/// Parses an SVG. External images are never loaded, and a file that references one is rejected.
fn parse(file: &[u8]) -> Result<Tree, DecodeError> {
    let has_external_image = AtomicBool::new(false);
    let image_href = ImageHrefResolver {
        resolve_data: ImageHrefResolver::default_data_resolver(),
        resolve_string: Box::new(|_, _, _| {
            has_external_image.store(true, Ordering::Relaxed);
            None
        }),
    };
    let resolvers = Resolvers {
        image_href,
        font: &BundledFont,
    };
    let options = Options {
        max_depth: MAX_DEPTH,
        ..Options::default()
    };

    let tree = Tree::from_data(metadata::decode_text(file).as_bytes(), &options, &resolvers)
        .map_err(|e| damaged("SVG", sanitize(&e)))?;
    if has_external_image.load(Ordering::Relaxed) {
        let problem = "the SVG references an external file or URL, which is never opened: embed that image in the SVG";
        return Err(DecodeError::Unsupported(problem.to_owned()));
    }
    Ok(tree)
}

fn collect_text(group: &Group, text: &mut String) {
    for node in group.children() {
        match node {
            _ if text.len() >= MAX_TEXT_BYTES => return,
            Node::Group(inner) => collect_text(inner, text),
            Node::Text(text_node) => {
                for chunk in text_node.chunks() {
                    text.push_str(chunk.text());
                    text.push('\n');
                }
            }
            Node::Path(_) | Node::Image(_) => {}
        }
    }
}
