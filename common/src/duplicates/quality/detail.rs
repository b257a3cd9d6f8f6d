//! Given two copies of an image in different sizes, estimates whether the smaller one was downscaled from the larger
//! one, or the larger one was upscaled from the smaller one.
//!
//! The estimate compares the copies' power spectra in two frequency bands. The *shared band* has the highest
//! frequencies that both sizes can represent. The *extra band* lies just above, and exists only in the larger image.

use super::FileAttributesView;

/// The smallest ratio of the widths at which a copy can count as downscaled. At lower ratios, the spectra of downscaled
/// and upscaled copies are too similar to tell apart.
const MIN_SCALE: f32 = 1.2;
/// The larger image counts as the source of the smaller one if [`Detail::detail_advantage_db`] is at least this high.
const MIN_SOURCE_ADVANTAGE_DB: f32 = 0.0;
/// The larger image counts as upscaled if [`Detail::detail_advantage_db`] is at most this many decibels.
const MAX_UPSCALED_ADVANTAGE_DB: f32 = -1.6;
/// The weight of the extra band in [`Detail::detail_advantage_db`]. The shared band has the weight 1.
const EXTRA_BAND_WEIGHT: f32 = 0.25;

/// The power at 1 to 16 cycles per 32 pixels, in units of 0.5 dB. See `omma_forensics::spectrum`.
type Spectrum = [u8; 16];

/// What is known about the fine detail of an image.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Detail {
    /// The image has the size that its camera recorded in the Exif data.
    has_camera_size: bool,
    /// Absent for tiny images, and for large JPEGs that are too expensive to measure.
    spectrum: Option<Spectrum>,
}

impl Detail {
    pub(super) fn from_file(file: FileAttributesView<'_>) -> Self {
        // The `evidence.*` attributes are internal measurements that are stored with an image's file metadata.
        // `evidence.spectrum` holds the spectrum in hex, and `evidence.native` is 1 if the size matches the Exif data.
        let spectrum = file
            .string("evidence.spectrum")
            .and_then(|hex| u128::from_str_radix(hex, 16).ok());

        Self {
            has_camera_size: file.integer("evidence.native") == Some(1),
            spectrum: spectrum.map(u128::to_be_bytes),
        }
    }

    /// Whether all evidence says that `smaller` was downscaled from this image, which is `scale` times as wide.
    pub(super) fn is_source_of(&self, smaller: &Self, scale: f32) -> bool {
        if scale < MIN_SCALE || (smaller.has_camera_size && !self.has_camera_size) {
            return false;
        }

        match self.detail_advantage_db(smaller, scale) {
            Some(advantage_db) => advantage_db >= MIN_SOURCE_ADVANTAGE_DB,
            None => self.has_camera_size && !smaller.has_camera_size,
        }
    }

    /// Whether this image was probably upscaled from `smaller`, by the factor `scale`.
    pub(super) fn is_upscaled_from(&self, smaller: &Self, scale: f32) -> bool {
        match self.detail_advantage_db(smaller, scale) {
            Some(advantage_db) => advantage_db <= MAX_UPSCALED_ADVANTAGE_DB,
            None => smaller.has_camera_size && !self.has_camera_size,
        }
    }

    /// Returns how much more fine detail this image has than `smaller`, in decibels, or `None` if a spectrum is unknown.
    fn detail_advantage_db(&self, smaller: &Self, scale: f32) -> Option<f32> {
        let larger_spectrum = self.spectrum?;
        let smaller_spectrum = smaller.spectrum?;
        // The same detail has `scale` times fewer cycles per pixel in the larger image.
        let power_in_larger = |cycles: [f32; 3]| mean_power(&larger_spectrum, cycles.map(|cycles| cycles / scale));

        // Resampling weakens the finest detail that both sizes can show, so the derived image has less of it.
        let finest_shared = [12.0, 14.0, 16.0];
        // A spectrum holds the power density times the squared frequency. For the same detail, that product is `scale`
        // times lower in the larger image, so compensate for the difference before comparing the images.
        let scale_db = 10.0 * scale.log10();
        let shared_band_db = power_in_larger(finest_shared) + scale_db - mean_power(&smaller_spectrum, finest_shared);

        // An upscaled image has only compression noise above the smaller image's Nyquist frequency (16 cycles). Compare
        // that band with the larger image's own highest frequencies, which serve as an estimate of the noise floor.
        let above_nyquist = [17.6, 19.2, 20.8];
        let noise_frequencies = [13.0, 14.5, 16.0];
        let extra_band_db = power_in_larger(above_nyquist) - mean_power(&larger_spectrum, noise_frequencies);

        Some(shared_band_db + EXTRA_BAND_WEIGHT * extra_band_db)
    }
}

/// Returns the mean power in decibels at three frequencies, which are given in cycles per 32 pixels.
fn mean_power(spectrum: &Spectrum, frequencies: [f32; 3]) -> f32 {
    let decibels = |index: usize| f32::from(spectrum[index.min(spectrum.len() - 1)]) / 2.0;
    let interpolate = |cycles: f32| {
        // Only the frequencies from 3 to 16 cycles are used. The power at `n` cycles is stored at index `n - 1`.
        let position = cycles.clamp(3.0, 16.0) - 1.0;
        let index = position as usize;
        decibels(index) * (1.0 - position.fract()) + decibels(index + 1) * position.fract()
    };

    frequencies.into_iter().map(interpolate).sum::<f32>() / 3.0
}
