//! Draws an SVG with resvg, which has neither scripts nor animations, and collects its text.

use std::sync::atomic::{AtomicBool, Ordering};

use image::{DynamicImage, RgbaImage};
use memchr::memmem;
use resvg::tiny_skia::{Pixmap, Transform};
use resvg::usvg::{Font, FontData, FontKey, FontResolver, Group, ImageHrefResolver, Node, Options, Resolvers, Tree};

use super::drawing::{MAX_TEXT_BYTES, drawn, parsing_bytes};
use crate::decode::{Decode, Decoded, opaque};
use crate::error::{DecodeError, damaged, short};
use crate::facts;
use crate::format::Format;

/// The root element must begin within so many bytes.
const PROLOGUE_BYTES: usize = 4096;
/// Deeper elements could overflow the stack.
const MAX_DEPTH: u32 = 256;

/// Whether a file is XML with an SVG in it.
pub(crate) fn is_svg(file: &[u8]) -> bool {
    let start = file[..file.len().min(PROLOGUE_BYTES)]
        .strip_prefix(b"\xEF\xBB\xBF")
        .unwrap_or(&file[..file.len().min(PROLOGUE_BYTES)]);
    let is_xml = ["<svg", "<?xml", "<!--", "<!DOCTYPE svg"]
        .iter()
        .any(|first| start.trim_ascii_start().starts_with(first.as_bytes()));
    is_xml && memmem::find(start, b"<svg").is_some()
}

/// One font stands in for all: the sandbox cannot read those of the system, and all machines must draw the same.
struct OneFont;

impl FontResolver for OneFont {
    fn select_font(&self, _: &Font) -> Option<FontKey> {
        Some(FontKey(0))
    }

    fn select_fallback(&self, _: char, _: &Font, _: &[FontKey]) -> Option<FontKey> {
        None
    }

    fn load(&self, _: FontKey) -> Option<FontData> {
        Some(FontData::new(notosans::REGULAR_TTF, 0))
    }
}

impl Decode<'_> {
    pub(crate) fn svg(&mut self, file: &[u8]) -> Result<Decoded, DecodeError> {
        (self.reserve)(parsing_bytes(file))?;
        let names_file = AtomicBool::new(false);
        let image_href = ImageHrefResolver {
            resolve_data: ImageHrefResolver::default_data_resolver(),
            resolve_string: Box::new(|_, _, _| {
                names_file.store(true, Ordering::Relaxed);
                None
            }),
        };
        let options = Options {
            max_depth: MAX_DEPTH,
            ..Options::default()
        };
        let tree = Tree::from_data(
            facts::decoded(file).as_bytes(),
            &options,
            &Resolvers {
                image_href,
                font: &OneFont,
            },
        )
        .map_err(|e| damaged("SVG", short(&e)))?;
        if names_file.load(Ordering::Relaxed) {
            let problem = "the SVG shows another file or address, which is never opened: embed that picture in it";
            return Err(DecodeError::Unsupported(problem.to_owned()));
        }
        let (width, height) = (tree.size().width(), tree.size().height());
        let (across, down) = self.canvas(Format::Svg, file, (width, height))?;
        let no_size = || damaged("SVG", "it has no size");
        let mut pixmap = Pixmap::new(across, down).ok_or_else(no_size)?;
        resvg::render(
            &tree,
            Transform::from_scale(across as f32 / width, down as f32 / height),
            &mut pixmap.as_mut(),
        );
        let pixels = RgbaImage::from_raw(across, down, pixmap.take_demultiplied()).ok_or_else(no_size)?;
        let mut text = String::new();
        collect_text(tree.root(), &mut text);
        Ok(drawn(opaque(DynamicImage::ImageRgba8(pixels)), &text, ""))
    }
}

fn collect_text(group: &Group, text: &mut String) {
    for node in group.children() {
        match node {
            _ if text.len() >= MAX_TEXT_BYTES => return,
            Node::Group(inner) => collect_text(inner, text),
            Node::Text(own) => own.chunks().iter().for_each(|chunk| text.extend([chunk.text(), "\n"])),
            Node::Path(_) | Node::Image(_) => {}
        }
    }
}
