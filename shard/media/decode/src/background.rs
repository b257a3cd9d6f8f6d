//! Lays transparent pictures on a background: white, as in viewers and browsers.

use image::{RgbImage, RgbaImage};

const WHITE: u8 = 255;
/// The background for white drawings, which would vanish on white. On this gray, the model recognises the shapes of
/// black drawings on white and of white drawings on black.
const GRAY: u8 = 128;
/// Least difference from white that is visible on it; also the least alpha of an inked pixel.
const MIN_VISIBLE: u32 = 32;
/// A drawing is white if fewer than one in this many inked pixels is visible on white.
const INKED_PER_VISIBLE: usize = 64;

/// Removes the transparency of `picture`. Opaque pixels stay unchanged.
pub(super) fn flatten_alpha(picture: &RgbaImage) -> RgbImage {
    let pixels = picture.as_chunks::<4>().0;
    let is_opaque = pixels.iter().all(|pixel| pixel[3] == u8::MAX);
    let background = u32::from(if !is_opaque && is_white_drawing(pixels) {
        GRAY
    } else {
        WHITE
    });
    let mut flat = RgbImage::new(picture.width(), picture.height());
    for (&[r, g, b, alpha], into) in pixels.iter().zip(flat.as_chunks_mut().0) {
        *into = [r, g, b];
        if alpha < u8::MAX {
            let alpha = u32::from(alpha);
            *into = into.map(|ink| ((u32::from(ink) * alpha + background * (255 - alpha) + 127) / 255) as u8);
        }
    }
    flat
}

fn is_white_drawing(pixels: &[[u8; 4]]) -> bool {
    let (mut inked, mut visible) = (0, 0);
    for [r, g, b, alpha] in pixels {
        let (ink, alpha) = (255 - u32::from(*r.min(g).min(b)), u32::from(*alpha));
        inked += usize::from(alpha >= MIN_VISIBLE);
        visible += usize::from(ink * alpha >= MIN_VISIBLE * 255);
    }
    visible * INKED_PER_VISIBLE < inked
}

#[cfg(test)]
mod tests {
    use image::Rgba;

    use super::*;

    /// A square of `ink` in the middle of a transparent picture, half as wide.
    fn square(ink: [u8; 4]) -> RgbaImage {
        let inside = |at| (10..30).contains(&at);
        RgbaImage::from_fn(40, 40, |x, y| {
            Rgba(if inside(x) && inside(y) { ink } else { [0, 0, 0, 0] })
        })
    }

    fn colours(ink: [u8; 4]) -> [u8; 2] {
        let flat = flatten_alpha(&square(ink));
        [flat.get_pixel(0, 0)[0], flat.get_pixel(20, 20)[0]]
    }

    #[test]
    fn drawings_are_visible_on_their_background() {
        assert_eq!(colours([0, 0, 0, 255]), [255, 0]);
        assert_eq!(colours([0, 0, 0, 128]), [255, 127]);
        assert_eq!(
            colours([255, 255, 0, 255]),
            [255, 255],
            "yellow is seen on white, by its blue"
        );
        assert_eq!(colours([255, 255, 255, 255]), [128, 255]);
        assert_eq!(colours([240, 240, 240, 200]), [128, 216]);
        assert_eq!(colours([7, 7, 7, 0]), [255, 255], "nothing is there");
    }

    #[test]
    fn a_few_visible_pixels_keep_the_background_white() {
        let mut card = square([255; 4]);
        (10..30).for_each(|x| card.put_pixel(x, 20, Rgba([0, 0, 0, 255])));
        assert_eq!(flatten_alpha(&card).get_pixel(0, 0)[0], 255);
    }

    #[test]
    fn opaque_pixels_stay() {
        let opaque = RgbaImage::from_fn(256, 3, |x, y| Rgba([x as u8, (x * 7 + y) as u8, 255 - x as u8, 255]));
        let rgb = image::DynamicImage::ImageRgba8(opaque.clone()).into_rgb8();
        assert_eq!(flatten_alpha(&opaque), rgb);
    }
}
