//! Darkens images of a single color: placeholders, blank frames, lens caps.
//!
//! Normalization turns a middle gray into values near zero, for which the model's output is unstable: two grays that
//! look the same can get very different embeddings. The output is stable for dark colors, so the model is given a dark
//! shade of the image's color instead.

use crate::channel_range::channel_range;

/// The maximum range of each channel for an image to count as a single color.
const MAX_CHANNEL_RANGE: u8 = 10;

/// Whether the RGB `pixels` all have nearly the same color. Such an image is darkened before it is embedded.
pub fn is_single_color(pixels: &[u8]) -> bool {
    single_color(pixels).is_some()
}

fn single_color(pixels: &[u8]) -> Option<[u8; 3]> {
    let stop_scan_at_range = MAX_CHANNEL_RANGE + 1;
    let (widest_range, color) = channel_range(pixels, stop_scan_at_range);
    (widest_range <= MAX_CHANNEL_RANGE).then_some(color)
}

/// Replaces the RGB `pixels` with a dark shade of their color, if they all have nearly the same color.
pub fn darken(pixels: &mut [u8]) {
    if let Some(color) = single_color(pixels) {
        // Map each channel linearly from 0..=255 to the dark range 16..=63.
        let dark = color.map(|value| 16 + (u16::from(value) * 3 / 16) as u8);
        pixels.as_chunks_mut().0.fill(dark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn darkened(mut pixels: Vec<u8>) -> Vec<u8> {
        darken(&mut pixels);
        pixels
    }

    #[test]
    fn only_a_single_color_is_darkened() {
        assert_eq!(darkened([128; 9].into()), [40; 9]);
        assert_eq!(darkened(vec![0, 255, 128, 10, 245, 128]), [16, 62, 40, 16, 62, 40]);
        let multicolored = vec![0, 255, 128, 11, 255, 128];
        assert_eq!(darkened(multicolored.clone()), multicolored);
        assert!(darkened(vec![]).is_empty());
    }
}
