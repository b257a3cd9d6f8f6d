//! Tone-maps high dynamic range (HDR) images to sRGB. Without this, they look washed out.
//!
//! The transfer functions are from ITU-R BT.2100, the gamut conversion from BT.2087, and the reference white from
//! BT.2408.

/// The luminance of diffuse white in an HDR image, in cd/m².
const REFERENCE_WHITE_NITS: f32 = 203.0;
/// Light up to this fraction of the reference white is unchanged. Brighter light is compressed into the remaining
/// range.
const KNEE: f32 = 0.75;
/// The matrix that converts linear BT.2020 to linear sRGB.
const BT2020_TO_SRGB: [[f32; 3]; 3] = [
    [1.6605, -0.5876, -0.0728],
    [-0.1246, 1.1329, -0.0083],
    [-0.0182, -0.1006, 1.1187],
];
/// The size of the lookup table from linear light to sRGB.
const SRGB_TABLE_SIZE: usize = 4096;

/// An HDR transfer function, which maps pixel values to linear light.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// Perceptual quantizer, used by HDR10 and by Canon's HIF files.
    Pq,
    /// Hybrid log-gamma, used by phone videos and in broadcasting.
    Hlg,
}

/// A conversion from 8-bit HDR pixels to sRGB.
#[derive(Debug, Clone)]
pub struct ToneMap {
    transfer: Transfer,
    is_wide_gamut: bool,
    /// The linear light for each input value.
    light: [f32; 256],
    /// The sRGB value for each step of linear light from 0 to 1.
    srgb: [u8; SRGB_TABLE_SIZE],
}

impl ToneMap {
    /// Builds the lookup tables. `is_wide_gamut` means that the input has BT.2020 primaries instead of sRGB primaries.
    pub fn new(transfer: Transfer, is_wide_gamut: bool) -> Self {
        let light = std::array::from_fn(|value| linear_light(transfer, value as f32 / 255.0));
        // The sRGB transfer function (IEC 61966-2-1).
        let encode = |light: f32| {
            if light <= 0.003_130_8 {
                12.92 * light
            } else {
                1.055 * light.powf(1.0 / 2.4) - 0.055
            }
        };
        let srgb =
            std::array::from_fn(|step| (255.0 * encode(step as f32 / (SRGB_TABLE_SIZE - 1) as f32)).round() as u8);
        Self {
            transfer,
            is_wide_gamut,
            light,
            srgb,
        }
    }

    /// Converts RGB `pixels`, three bytes each, in place.
    pub fn apply(&self, pixels: &mut [u8]) {
        let dot = |a: [f32; 3], b: [f32; 3]| a[0] * b[0] + a[1] * b[1] + a[2] * b[2];
        for pixel in pixels.as_chunks_mut::<3>().0 {
            let mut light = pixel.map(|value| self.light[usize::from(value)]);
            if self.transfer == Transfer::Hlg {
                // HLG encodes the light in the scene. Convert it to the light that a display of 1,000 cd/m² emits,
                // using the luminance weights and the system gamma of 1.2 from BT.2100. The exponent is gamma - 1.
                let gain = dot([0.2627, 0.678, 0.0593], light).powf(0.2) * 1000.0 / REFERENCE_WHITE_NITS;
                light = light.map(|channel| channel * gain);
            }
            if self.is_wide_gamut {
                light = BT2020_TO_SRGB.map(|row| dot(row, light));
            }

            // Compress highlights above `KNEE` with the curve x / (1 + x), so that the brightest channel stays below 1.
            // All channels are scaled by the same factor to preserve the hue.
            let peak = light[0].max(light[1]).max(light[2]);
            let excess = (peak - KNEE) / (1.0 - KNEE);
            let factor = if excess > 0.0 {
                (KNEE + (1.0 - KNEE) * excess / (1.0 + excess)) / peak
            } else {
                1.0
            };
            *pixel = light.map(|channel| {
                self.srgb[((channel * factor * SRGB_TABLE_SIZE as f32) as usize).min(SRGB_TABLE_SIZE - 1)]
            });
        }
    }
}

/// Decodes a signal from 0 to 1. For PQ, the result is display light, where 1 is the reference white. For HLG, it is
/// scene light from 0 to 1. The constants are from ITU-R BT.2100, tables 4 and 5.
fn linear_light(transfer: Transfer, signal: f32) -> f32 {
    match transfer {
        Transfer::Pq => {
            let power = signal.powf(1.0 / 78.843_75);
            let relative = ((power - 0.835_937_5).max(0.0) / (18.851_563 - 18.6875 * power)).powf(1.0 / 0.159_301_76);
            relative * 10_000.0 / REFERENCE_WHITE_NITS
        }
        Transfer::Hlg if signal <= 0.5 => signal * signal / 3.0,
        Transfer::Hlg => (((signal - 0.559_910_7) / 0.178_832_77).exp() + 0.284_668_92) / 12.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In BT.2408, table 1, a gray card has a signal of 38 % in PQ and HLG. White paper has 58 % in PQ and 75 % in HLG.
    #[test]
    fn reference_levels_map_to_their_usual_srgb_values() {
        for (transfer, paper) in [(Transfer::Pq, 148), (Transfer::Hlg, 191)] {
            // Black, the gray card, white paper and the maximum signal, on a scale from 0 to 255.
            let mut pixels = [0, 97, paper, 255].map(|value| [value; 3]);
            ToneMap::new(transfer, true).apply(pixels.as_flattened_mut());
            for (pixel, expected) in pixels.iter().zip([0, 100, 240, 254]) {
                assert!(
                    pixel.iter().all(|value| value.abs_diff(expected) <= 3),
                    "{transfer:?} {pixels:?}"
                );
            }
        }
    }
}
