//! Measures how much detail of each fineness a picture has (Welch, 1967).
//!
//! One picture alone does not show whether it was enlarged: it may be soft. But an enlargement has less of the finest detail than
//! the smaller picture that it was made of, and a smaller copy has no more than its original.

use std::array::from_fn;
use std::f32::consts::TAU;

use omma_resize::Pixels;

use crate::{luma, rgb};

const LENGTH: usize = 32;
/// Runs of pixels that are sampled, across and again down.
const RUNS: usize = 768;
/// Spreads the runs evenly, and without a period.
const GOLDEN: f32 = 0.618_034;

/// For 1 to 16 cycles in 32 pixels: the power times the squared frequency, in halves of a decibel. Photos have about the same for all.
/// `part`: left, top, width and height, inside `pixels`. `None` if it has fewer than 32 pixels on a side.
pub fn spectrum(pixels: Pixels<'_>, part: [u32; 4]) -> Option<[u8; 16]> {
    let [left, top, width, height] = part.map(|pixels| pixels as usize);
    if width.min(height) < LENGTH {
        return None;
    }
    let hann = |at: usize| 0.5 - 0.5 * (TAU * (at + 1) as f32 / (LENGTH + 1) as f32).cos();
    // For each place, the cosines and then the sines of all frequencies.
    let wave =
        |at: usize, n: usize| (TAU * ((n % 16 + 1) * at) as f32 / LENGTH as f32 - TAU / 4.0 * (n / 16) as f32).cos();
    let waves: [[f32; 32]; LENGTH] = from_fn(|at| from_fn(|n| hann(at) * wave(at, n)));
    let mut power = [0.0; 32];
    for (n, is_down) in (0..2 * RUNS).map(|n| (n / 2, n % 2 == 1)) {
        let (lines, length) = if is_down { (width, height) } else { (height, width) };
        let (line, start) = (
            (2 * n + 1) * lines / (2 * RUNS),
            ((n as f32 * GOLDEN).fract() * (length - LENGTH) as f32) as usize,
        );
        let place = |at: usize| {
            if is_down {
                (line, start + at)
            } else {
                (start + at, line)
            }
        };
        let run: [f32; LENGTH] = from_fn(place).map(|(x, y)| luma(rgb(pixels, left + x, top + y)));
        let (mean, mut sums) = (run.iter().sum::<f32>() / LENGTH as f32, [0.0_f32; 32]);
        for (level, waves) in run.iter().zip(&waves) {
            sums.iter_mut()
                .zip(waves)
                .for_each(|(sum, wave)| *sum += (level - mean) * wave);
        }
        power
            .iter_mut()
            .zip(sums)
            .for_each(|(power, sum)| *power += sum * sum / RUNS as f32);
    }
    Some(from_fn(|n| {
        (20.0 * ((power[n] + power[n + 16]) * ((n + 1) * (n + 1)) as f32 + 1.0).log10()).round() as u8
    }))
}
