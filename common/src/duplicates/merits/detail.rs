//! Whether the further pixels of the larger of two copies are real, or come from enlarging.

use super::File;

/// In decibels: from the first score on, the detail is real, and up to the second it is not. Fitted to 3,000 scaled copies of 260 photos.
const SCORES: (f32, f32) = (-0.8, -1.6);
/// The weight of how much more the larger picture has just beyond the smaller one's finest detail than at its own, where an
/// enlargement has only the noise of its compression.
const BEYOND: f32 = 0.25;

/// Decibels of fine detail by which copies of one size differ, unless one of them is blurred or sharpened.
const SOFTER: f32 = 1.5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Detail {
    /// Whether it has the size that its camera has noted; `None` if none has.
    is_native: Option<bool>,
    /// See `omma_forensics::spectrum`.
    spectrum: Option<[u8; 16]>,
}

impl Detail {
    pub(super) fn of(file: File<'_>) -> Self {
        let spectrum = file
            .text("evidence.spectrum")
            .and_then(|hex| u128::from_str_radix(hex, 16).ok());
        Self {
            is_native: file.integer("evidence.native").map(|flag| flag == 1),
            spectrum: spectrum.map(u128::to_be_bytes),
        }
    }

    /// Whether it has clearly less fine detail than a picture of its size.
    pub(super) fn is_softer_than(&self, other: &Self) -> bool {
        let fine = |levels: [u8; 16]| levels[5..12].iter().map(|halves| f32::from(*halves) / 2.0).sum::<f32>() / 7.0;
        self.spectrum
            .zip(other.spectrum)
            .is_some_and(|(own, theirs)| fine(own) + SOFTER < fine(theirs))
    }

    /// `scale`: how many times as wide as the `smaller` picture this one is. `None` if the evidence is even.
    pub(super) fn is_real_beside(&self, smaller: &Self, scale: f32) -> Option<bool> {
        let measured = self
            .spectrum
            .zip(smaller.spectrum)
            .map(|(large, small)| by_spectra(large, small, scale));
        match (self.is_native, smaller.is_native) {
            // Some programs note the new size, so only a clear measurement counts against this.
            (Some(true), Some(true)) => measured.unwrap_or(Some(true)),
            (Some(true), _) => Some(true),
            (_, Some(true)) => measured
                .unwrap_or(Some(false))
                .filter(|is_real| !is_real || self.is_native.is_none()),
            _ => measured?,
        }
    }
}

fn by_spectra(large: [u8; 16], small: [u8; 16], scale: f32) -> Option<bool> {
    let [large, small] = [large, small].map(|levels| levels.map(|halves| f32::from(halves) / 2.0));
    let at = |cycles: f32| {
        let place = cycles.clamp(3.0, 16.0) - 1.0;
        let (below, share) = (place as usize, place.fract());
        large[below] * (1.0 - share) + large[15.min(below + 1)] * share
    };
    let mean = |cycles: [f32; 3], of: &dyn Fn(f32) -> f32| cycles.into_iter().map(of).sum::<f32>() / 3.0;
    // Whichever was made of the other has lost some of the finest detail that both can show.
    let shared = mean([12.0, 14.0, 16.0], &|cycles| {
        at(cycles / scale) + 10.0 * scale.log10() - small[cycles as usize - 1]
    });
    let beyond = mean([17.6, 19.2, 20.8], &|cycles| at(cycles / scale)) - mean([13.0, 14.5, 16.0], &at);
    let score = shared + BEYOND * beyond;
    if score >= SCORES.0 {
        Some(true)
    } else {
        (score <= SCORES.1).then_some(false)
    }
}
