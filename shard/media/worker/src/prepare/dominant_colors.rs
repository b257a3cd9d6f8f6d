//! Names the dominant colors of an image. This is needed because embeddings barely distinguish colors.

use image::RgbImage;
use omma_decode::SrgbConversion;
use omma_media::colors::BASIC_COLORS;

/// Sampling points per row and per column.
const GRID_SIZE: u32 = 32;
/// The radius of the sampled area, relative to half the image size. The subject is usually at the center.
const CENTER_RADIUS: f32 = 0.5;
/// The maximum factor by which a dark photo is brightened, so that white in a dim room does not count as gray.
const MAX_GAIN: f32 = 1.6;
/// The weight of lightness in color distances. It is reduced because shadows affect lightness more than hue.
const LIGHTNESS_WEIGHT: f32 = 0.6;
/// The standard deviation, in Oklab, of the Gaussian kernel that softly assigns a pixel to colors.
const KERNEL_SIGMA: f32 = 0.025;
/// The minimum fraction of the sampled pixels that a dominant color must cover.
const MIN_SHARE: f32 = 0.12;
/// The minimum share of a dominant color, relative to the most common color.
const MIN_RELATIVE_SHARE: f32 = 0.5;

/// Names the colors at the center of `image`, the most common first. There is usually one, and at most four. `profile`
/// converts the pixels to sRGB.
pub(crate) fn dominant_colors(image: &RgbImage, profile: Option<&SrgbConversion>) -> Vec<&'static str> {
    let cell_center = |i: u32, length: u32| ((2 * i + 1) * length / (2 * GRID_SIZE)).min(length - 1);
    let points = (0..GRID_SIZE * GRID_SIZE).map(|i| (i % GRID_SIZE, i / GRID_SIZE));
    let mut pixels: Vec<u8> = points
        .clone()
        .flat_map(|(x, y)| {
            image
                .get_pixel(cell_center(x, image.width()), cell_center(y, image.height()))
                .0
        })
        .collect();
    if let Some(profile) = profile {
        profile.apply(&mut pixels);
    }

    let (pixels, _) = pixels.as_chunks::<3>();
    let gain = brightness_gain(pixels);
    let center_offset = |i: u32| (2 * i + 1) as f32 / GRID_SIZE as f32 - 1.0;
    let is_central = |(x, y)| center_offset(x).hypot(center_offset(y)) <= CENTER_RADIUS;

    let samples = reference_colors_in_oklab();
    let mut votes = [0.0_f32; BASIC_COLORS.len()];
    let mut pixel_count = 0.0;
    for (_, pixel) in points.zip(pixels).filter(|(point, _)| is_central(*point)) {
        let color = oklab(pixel.map(|value| (f32::from(value) * gain).min(255.0)));
        let distances = samples.each_ref().map(|samples| {
            samples
                .iter()
                .map(|sample| distance_squared(*sample, color))
                .fold(f32::INFINITY, f32::min)
        });
        let min_distance = distances.into_iter().fold(f32::INFINITY, f32::min);
        // Split the pixel's vote among the basic colors with a softmax. Using distances relative to the smallest
        // distance keeps the weights from all underflowing to zero.
        let weights = distances.map(|distance| ((min_distance - distance) / (2.0 * KERNEL_SIGMA * KERNEL_SIGMA)).exp());
        let sum: f32 = weights.iter().sum();
        for (color_votes, weight) in votes.iter_mut().zip(weights) {
            *color_votes += weight / sum;
        }
        pixel_count += 1.0;
    }

    let max_votes = votes.into_iter().fold(0.0, f32::max);
    let min_votes = (MIN_SHARE * pixel_count).max(MIN_RELATIVE_SHARE * max_votes);
    let mut colors: Vec<_> = votes
        .into_iter()
        .zip(BASIC_COLORS)
        .filter(|(color_votes, _)| *color_votes >= min_votes)
        .collect();
    colors.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    colors.into_iter().map(|(_, (names, _))| names[0]).collect()
}

/// Returns the factor that raises the 98th percentile of brightness to nearly white, capped at [`MAX_GAIN`].
fn brightness_gain(pixels: &[[u8; 3]]) -> f32 {
    const NEARLY_WHITE: f32 = 245.0;

    let mut brightness: Vec<u8> = pixels
        .iter()
        .map(|pixel| pixel.iter().copied().max().unwrap_or(0))
        .collect();
    let percentile_index = brightness.len() * 98 / 100;
    let (_, highlight_level, _) = brightness.select_nth_unstable(percentile_index);
    (NEARLY_WHITE / f32::from(*highlight_level).max(1.0)).clamp(1.0, MAX_GAIN)
}

fn reference_colors_in_oklab() -> [Vec<[f32; 3]>; BASIC_COLORS.len()] {
    let to_oklab = |rgb: &u32| oklab([rgb >> 16, rgb >> 8 & 255, rgb & 255].map(|value| value as f32));
    BASIC_COLORS.map(|(_, samples)| samples.iter().map(to_oklab).collect())
}

fn distance_squared(a: [f32; 3], b: [f32; 3]) -> f32 {
    (LIGHTNESS_WEIGHT * (a[0] - b[0])).powi(2) + (a[1] - b[1]).powi(2) + (a[2] - b[2]).powi(2)
}

/// Converts sRGB, 0 to 255, to Oklab, where distances match human perception (Ottosson, 2020).
fn oklab(rgb: [f32; 3]) -> [f32; 3] {
    let [r, g, b] = rgb.map(|value| {
        let value = value / 255.0;
        if value <= 0.04045 {
            value / 12.92
        } else {
            ((value + 0.055) / 1.055).powf(2.4)
        }
    });
    let l = (0.412_221_46 * r + 0.536_332_55 * g + 0.051_445_995 * b).cbrt();
    let m = (0.211_903_5 * r + 0.680_699_5 * g + 0.107_396_96 * b).cbrt();
    let s = (0.088_302_46 * r + 0.281_718_85 * g + 0.629_978_7 * b).cbrt();
    [
        0.210_454_26 * l + 0.793_617_8 * m - 0.004_072_047 * s,
        1.977_998_5 * l - 2.428_592_2 * m + 0.450_593_7 * s,
        0.025_904_037 * l + 0.782_771_77 * m - 0.808_675_77 * s,
    ]
}

#[cfg(test)]
mod tests {
    use image::Rgb;

    use super::*;

    fn colors_on_background(background: [u8; 3], object: [u8; 3]) -> Vec<&'static str> {
        let is_object = |x: u32, y: u32| (60..140).contains(&x) && (30..170).contains(&y);
        let image = RgbImage::from_fn(200, 200, |x, y| Rgb(if is_object(x, y) { object } else { background }));
        dominant_colors(&image, None)
    }

    #[test]
    fn dominant_colors_come_from_the_center_of_the_image() {
        const WHITE: [u8; 3] = [250; 3];
        assert_eq!(colors_on_background(WHITE, [200, 20, 30])[0], "red");
        assert_eq!(colors_on_background([200, 20, 30], [20, 20, 22])[0], "black");
        assert_eq!(colors_on_background(WHITE, [40, 90, 200])[0], "blue");
        assert_eq!(colors_on_background([120, 80, 50], [250, 220, 40])[0], "yellow");
        assert_eq!(
            colors_on_background([60, 60, 60], [170, 168, 165]),
            ["white"],
            "in a dim room"
        );
        assert_eq!(
            dominant_colors(&RgbImage::from_pixel(1, 1, Rgb([0, 160, 0])), None),
            ["green"]
        );
        let half = RgbImage::from_fn(100, 100, |x, _| Rgb(if x < 50 { [220, 10, 10] } else { WHITE }));
        let mut both = dominant_colors(&half, None);
        both.sort_unstable();
        assert_eq!(both, ["red", "white"]);
    }

    #[test]
    fn each_sample_color_is_classified_as_its_basic_term() {
        for (names, samples) in BASIC_COLORS {
            for rgb in samples {
                let [_, r, g, b] = rgb.to_be_bytes();
                // Add a white stripe, so that the image is not brightened.
                let image = RgbImage::from_fn(90, 90, |_, y| Rgb(if y < 9 { [255; 3] } else { [r, g, b] }));
                assert_eq!(dominant_colors(&image, None)[0], names[0], "{rgb:06x}");
            }
        }
    }
}
