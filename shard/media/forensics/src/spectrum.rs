//! Estimates the power spectrum of an image with Welch's method (1967).
//!
//! A single spectrum does not show whether an image was upscaled, because the image may simply be out of focus. The
//! spectra of two copies can be compared, however: the resampled copy has less power at the highest shared frequencies.

use std::array::from_fn;
use std::f32::consts::TAU;

use omma_resize::Pixels;

use crate::{luma, rgb};

/// The number of pixels in a segment: a short horizontal or vertical run of pixels. The result is the average of the
/// spectra of all segments.
const SEGMENT_LENGTH: usize = 32;
/// The number of frequencies, from one cycle per segment to the Nyquist frequency.
const FREQUENCY_COUNT: usize = SEGMENT_LENGTH / 2;
/// The number of segments that are sampled in each direction, horizontal and vertical.
const SEGMENT_COUNT: usize = 768;
/// The fractional part of the golden ratio. Its multiples modulo 1 give start positions for the segments that are
/// evenly spread and never repeat.
const GOLDEN_FRACTION: f32 = 0.618_034;

/// The cosine coefficients of all frequencies, followed by the sine coefficients.
type Coefficients = [f32; 2 * FREQUENCY_COUNT];

/// Returns the power of the luma at 1 to 16 cycles per 32 pixels, in units of 0.5 dB.
///
/// The power is multiplied by the squared frequency, which makes the spectrum of a typical photo flat. `region` is the
/// left, top, width and height of the area to measure, and must lie inside `image`. Returns `None` if a side of it is
/// below 32 pixels.
pub fn spectrum(image: Pixels<'_>, region: [u32; 4]) -> Option<[u8; FREQUENCY_COUNT]> {
    let [left, top, width, height] = region.map(|pixels| pixels as usize);
    if width.min(height) < SEGMENT_LENGTH {
        return None;
    }

    let basis = windowed_basis();
    let mut power: Coefficients = [0.0; 2 * FREQUENCY_COUNT];
    for index in 0..SEGMENT_COUNT {
        // Segments lie on evenly spaced rows or columns, and start at a quasi-random position within them.
        let line = |line_count: usize| (2 * index + 1) * line_count / (2 * SEGMENT_COUNT);
        let start =
            |length: usize| ((index as f32 * GOLDEN_FRACTION).fract() * (length - SEGMENT_LENGTH) as f32) as usize;
        let horizontal = from_fn(|offset| luma(rgb(image, left + start(width) + offset, top + line(height))));
        let vertical = from_fn(|offset| luma(rgb(image, left + line(width), top + start(height) + offset)));

        for segment in [horizontal, vertical] {
            for (total, coefficient) in power.iter_mut().zip(transform(&segment, &basis)) {
                *total += coefficient * coefficient / SEGMENT_COUNT as f32;
            }
        }
    }

    Some(from_fn(|index| {
        let cycles = (index + 1) as f32;
        let flattened = (power[index] + power[index + FREQUENCY_COUNT]) * cycles * cycles;
        (20.0 * (flattened + 1.0).log10()).round() as u8
    }))
}

/// Returns the Fourier basis multiplied by a Hann window, for each position in a segment.
fn windowed_basis() -> [Coefficients; SEGMENT_LENGTH] {
    from_fn(|position| {
        let window = 0.5 - 0.5 * (TAU * (position + 1) as f32 / (SEGMENT_LENGTH + 1) as f32).cos();
        from_fn(|index| {
            let cycles = index % FREQUENCY_COUNT + 1;
            let phase = TAU * (cycles * position) as f32 / SEGMENT_LENGTH as f32;
            window
                * if index < FREQUENCY_COUNT {
                    phase.cos()
                } else {
                    phase.sin()
                }
        })
    })
}

/// Returns the Fourier coefficients of a segment, after subtracting its mean.
fn transform(segment: &[f32; SEGMENT_LENGTH], basis: &[Coefficients; SEGMENT_LENGTH]) -> Coefficients {
    let mean = segment.iter().sum::<f32>() / SEGMENT_LENGTH as f32;

    let mut coefficients = [0.0; 2 * FREQUENCY_COUNT];
    for (level, weights) in segment.iter().zip(basis) {
        for (coefficient, weight) in coefficients.iter_mut().zip(weights) {
            *coefficient += (level - mean) * weight;
        }
    }
    coefficients
}
