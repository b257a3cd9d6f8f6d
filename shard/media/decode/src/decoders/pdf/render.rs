//! Renders a page to pixels.

use std::sync::{Arc, mpsc};

use hayro::hayro_interpret::{InterpreterSettings, InterpreterWarning};
use hayro::hayro_syntax::page::Page;
use hayro::kurbo::Rect;
use hayro::vello_cpu::color::palette::css::WHITE;
use hayro::{PixmapSettings, RenderCache, RenderSettings};
use image::{Rgb, RgbImage};
use omma_media::error::DecodeError;

use crate::error::damaged;

/// Renders `page` on a white canvas of the given size in pixels, and returns it with hayro's warnings.
pub(super) fn render_page<'a>(
    page: &'a Page<'a>,
    (canvas_width, canvas_height): (u32, u32),
) -> Result<(RgbImage, Vec<InterpreterWarning>), DecodeError> {
    let (sender, warnings) = mpsc::channel();
    let settings = InterpreterSettings {
        warning_sink: Arc::new(move |warning| {
            // Sending cannot fail, because the receiver outlives the rendering.
            let _ = sender.send(warning);
        }),
        ..InterpreterSettings::default()
    };

    let (width, height) = page.render_dimensions();
    // hayro rounds the scaled size down, so a small margin is added.
    let canvas = PixmapSettings {
        x_scale: (canvas_width as f32 + 0.01) / width,
        y_scale: (canvas_height as f32 + 0.01) / height,
        bg_color: WHITE,
    };
    let cache = RenderCache::new();
    let pixmap = hayro::render(page, &cache, &settings, &RenderSettings::default(), &canvas);

    let rgb = pixmap.data().iter().flat_map(|pixel| [pixel.r, pixel.g, pixel.b]);
    let pixels = RgbImage::from_raw(pixmap.width().into(), pixmap.height().into(), rgb.collect())
        .ok_or_else(|| damaged("PDF", "its page has no size"))?;
    Ok((pixels, warnings.try_iter().collect()))
}

/// Draws a box in place of a missing glyph, so that the page keeps its layout and does not look empty.
pub(super) fn draw_placeholder(pixels: &mut RgbImage, bounds: Rect) {
    let [left, right] = [bounds.x0, bounds.x1].map(|x| (x as u32).min(pixels.width()));
    let [top, bottom] = [bounds.y0, bounds.y1].map(|y| (y as u32).min(pixels.height()));
    if left >= right || top >= bottom {
        return;
    }

    let horizontal_edges = (left..right).flat_map(|x| [(x, top), (x, bottom - 1)]);
    let vertical_edges = (top..bottom).flat_map(|y| [(left, y), (right - 1, y)]);
    for (x, y) in horizontal_edges.chain(vertical_edges) {
        pixels.put_pixel(x, y, Rgb([0; 3]));
    }
}
