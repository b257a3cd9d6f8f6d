//! Compares two pictures of one size, place by place. No mean over the picture is taken, so one changed digit counts.

use omma_resize::Pixels;

use crate::{luma, rgb};

/// Colours are coded more coarsely than the luma, so they are compared in squares of this side.
const COLOUR_SIDE: usize = 16;
/// Noise cancels in squares of this side, so that a slight change of tone or white balance shows.
const TONE_SIDE: usize = 96;
/// The share of an edge's contrast by which two filters for resizing differ.
const RESAMPLING: f32 = 0.14;

/// By how much a copy may differ from its original.
#[derive(Debug, Clone, Copy)]
pub struct Tolerance {
    levels: f32,
    of_tone: f32,
    is_resized: bool,
}

impl Tolerance {
    /// What compression leaves. `quality`: the lower one of the two, as libjpeg counts it; `None` if both are lossless.
    pub fn new(quality: Option<u8>, is_resized: bool) -> Self {
        let coarseness = |quality: f32| {
            if quality < 50.0 {
                50.0 / quality
            } else {
                2.0 - quality / 50.0
            }
        };
        let noise = quality.map_or(0.0, |quality| {
            2.0 + 24.0 * coarseness(f32::from(quality.clamp(1, 100))).sqrt()
        });
        let of_tone = 1.3 + 2.0 * quality.map_or(0.0, |quality| coarseness(f32::from(quality.clamp(1, 100))));
        Self {
            levels: noise + if is_resized { 4.0 } else { 0.1 },
            of_tone,
            is_resized,
        }
    }
}

/// A place where two pictures differ by more than `tolerance`, as pixels from the left and from the top; `None` if they agree.
pub fn first_difference(one: Pixels<'_>, other: Pixels<'_>, tolerance: Tolerance) -> Option<(u32, u32)> {
    if (one.width, one.height) != (other.width, other.height) {
        return Some((0, 0));
    }
    let place = of_luma(one, other, tolerance)
        .or_else(|| of_squares(one, other, COLOUR_SIDE, tolerance.levels))
        .or_else(|| of_squares(one, other, TONE_SIDE, tolerance.of_tone));
    place.map(|(x, y)| (x as u32, y as u32))
}

/// Compares the means of 3 x 3 pixels: noise cancels in them, and a stroke does not.
fn of_luma(
    one: Pixels<'_>,
    other: Pixels<'_>,
    Tolerance { levels, is_resized, .. }: Tolerance,
) -> Option<(usize, usize)> {
    let (width, height) = (one.width as usize, one.height as usize);
    let contrast = |left: usize, bottom: usize| {
        let (across, down) = (
            left.saturating_sub(1)..width.min(left + 4),
            bottom.saturating_sub(3)..height.min(bottom + 2),
        );
        let around = down.flat_map(|y| across.clone().map(move |x| luma(rgb(one, x, y))));
        let (least, most) = around.fold((255.0_f32, 0.0_f32), |(least, most), at| (least.min(at), most.max(at)));
        most - least
    };
    let mut rows = [(); 3].map(|()| vec![0.0_f32; width + 2]);
    for y in 0..height {
        for (x, apart) in rows[y % 3][..width].iter_mut().enumerate() {
            *apart = luma(rgb(one, x, y)) - luma(rgb(other, x, y));
        }
        let differs = |x: &usize| {
            let apart = rows
                .iter()
                .map(|row| row[*x] + row[x + 1] + row[x + 2])
                .sum::<f32>()
                .abs()
                / 9.0;
            apart > levels && (!is_resized || apart > levels + RESAMPLING * contrast(*x, y))
        };
        if let Some(x) = (0..width).find(differs) {
            return Some((x, y));
        }
    }
    None
}

/// Compares the mean of each channel in squares.
fn of_squares(one: Pixels<'_>, other: Pixels<'_>, side: usize, levels: f32) -> Option<(usize, usize)> {
    let (width, height) = (one.width as usize, one.height as usize);
    let differs = |&(left, top): &(usize, usize)| {
        let places = (top..height.min(top + side)).flat_map(|y| (left..width.min(left + side)).map(move |x| (x, y)));
        let sums = places.fold([0_i32; 3], |sums, (x, y)| {
            let (one, other) = (rgb(one, x, y), rgb(other, x, y));
            [0, 1, 2].map(|at| sums[at] + i32::from(one[at]) - i32::from(other[at]))
        });
        sums.iter().any(|sum| sum.abs() as f32 > levels * (side * side) as f32)
    };
    (0..height)
        .step_by(side)
        .flat_map(|top| (0..width).step_by(side).map(move |left| (left, top)))
        .find(differs)
}

/// The means of red, green and blue, and of how far red and blue are from the luma, in 64ths of a level. A copy has about the same,
/// whatever its size, and an edit of the tones has not. `pixels`: three bytes each.
pub fn tint(pixels: &[u8]) -> [u16; 4] {
    let pixels = pixels.as_chunks::<3>().0;
    let colourful =
        |pixel: &[u8; 3]| (f32::from(pixel[0]) - luma(*pixel)).abs() + (f32::from(pixel[2]) - luma(*pixel)).abs();
    let mean = |of: &dyn Fn(&[u8; 3]) -> f32| (64.0 * pixels.iter().map(of).sum::<f32>() / pixels.len() as f32) as u16;
    [
        mean(&|pixel| pixel[0].into()),
        mean(&|pixel| pixel[1].into()),
        mean(&|pixel| pixel[2].into()),
        mean(&colourful),
    ]
}
