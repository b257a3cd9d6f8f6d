//! Chooses the frame that represents an animation: many begin blank and fade in from black or white.

use std::io::Cursor;

use image::codecs::gif::GifDecoder;
use image::codecs::png::PngDecoder;
use image::codecs::webp::WebPDecoder;
use image::{AnimationDecoder, Frames, ImageDecoder, Limits, RgbImage, RgbaImage};

use super::background::flatten_alpha;
use super::decode::WORKING_MEMORY;
use super::decoders::{png, webp};
use super::format::Format;
use super::spread::spread;

/// Least difference between two values of one channel in a frame that shows something. In a fade-in, a third of the way
/// is enough for the model to see the whole picture.
const MIN_CONTRAST: u8 = 96;
/// Most frames that are examined, and most pixels in all: the first one or two seconds of common animations.
const MAX_FRAMES: usize = 500;
const MAX_PIXELS: u64 = 16_000_000;
/// Memory for examining further frames, in bytes per pixel of the canvas: five frames with alpha, and the best one
/// without.
pub(super) const BYTES_PER_PIXEL: u64 = 23;

/// Returns `first` if it shows something. Else the first frame that does, or the examined frame with the highest
/// contrast. Frames from a damaged one on are ignored.
pub(super) fn representative_frame(first: RgbImage, format: Format, picture: &[u8]) -> RgbImage {
    if contrast(&first) >= MIN_CONTRAST {
        return first;
    }
    let area = u64::from(first.width()) * u64::from(first.height());
    let most = usize::try_from(MAX_PIXELS / area.max(1))
        .unwrap_or(MAX_FRAMES)
        .min(MAX_FRAMES);
    let Some(frames) = frames(format, picture, area) else {
        return first;
    };
    best(
        first,
        frames.take(most).map_while(|frame| Some(frame.ok()?.into_buffer())),
    )
}

fn best(first: RgbImage, more: impl Iterator<Item = RgbaImage>) -> RgbImage {
    let mut best = (contrast(&first), first);
    for frame in more {
        let frame = flatten_alpha(&frame);
        let contrast = contrast(&frame);
        if contrast > best.0 {
            best = (contrast, frame);
        }
        if best.0 >= MIN_CONTRAST {
            break;
        }
    }
    best.1
}

fn contrast(picture: &RgbImage) -> u8 {
    spread(picture.as_raw(), MIN_CONTRAST).0
}

/// All frames, composed on a canvas of `area` pixels.
fn frames(format: Format, picture: &[u8], area: u64) -> Option<Frames<'_>> {
    let mut limits = Limits::no_limits();
    match format {
        Format::Gif => {
            let mut decoder = GifDecoder::new(Cursor::new(picture)).ok()?;
            // Bounds the memory for frames that declare a larger size than the canvas.
            limits.max_alloc = Some(area * 12);
            decoder.set_limits(limits).ok()?;
            Some(decoder.into_frames())
        }
        Format::Png => {
            limits.max_alloc = Some(WORKING_MEMORY + area * 20);
            let decoder = PngDecoder::with_limits(Cursor::new(png::without_metadata(picture).0), limits).ok()?;
            Some(decoder.apng().ok()?.into_frames())
        }
        Format::WebP => {
            let decoder = WebPDecoder::new(Cursor::new(picture)).ok()?;
            let fit = webp::oversized_frame(picture, decoder.dimensions(), usize::MAX).is_none();
            fit.then(|| decoder.into_frames())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use image::{Rgb, Rgba};

    use super::*;

    fn gray(ground: u8, ink: u8) -> RgbaImage {
        RgbaImage::from_fn(9, 9, |x, _| {
            let value = if x == 4 { ink } else { ground };
            Rgba([value, value, value, 255])
        })
    }

    /// Background and ink of the chosen frame.
    fn chosen(frames: &[(u8, u8)]) -> [u8; 2] {
        let mut frames = frames.iter().map(|&(ground, ink)| gray(ground, ink));
        let first = flatten_alpha(&frames.next().unwrap());
        let best = best(first, frames);
        [best.get_pixel(0, 0)[0], best.get_pixel(4, 0)[0]]
    }

    #[test]
    fn chooses_the_first_frame_that_shows_something() {
        assert_eq!(chosen(&[(0, 0), (0, 30), (0, 150), (0, 255)]), [0, 150]);
        assert_eq!(chosen(&[(255, 255), (255, 0), (0, 255)]), [255, 0]);
        assert_eq!(
            chosen(&[(9, 9), (9, 50), (9, 40), (9, 50)]),
            [9, 50],
            "else the one that shows most"
        );
        assert_eq!(chosen(&[(9, 9)]), [9, 9]);
    }

    #[test]
    fn a_single_colour_has_no_contrast() {
        assert_eq!(contrast(&RgbImage::from_pixel(5, 5, Rgb([255, 0, 90]))), 0);
        assert_eq!(contrast(&RgbImage::new(0, 0)), 0);
    }
}
