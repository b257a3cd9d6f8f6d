//! Maps pictures of a high dynamic range to sRGB. Read as ordinary ones, they are pale and gray. ITU-R BT.2100, BT.2087, BT.2408.

/// Luminance of white paper in such a picture, in cd/m².
const REFERENCE_WHITE: f32 = 203.0;
/// Light up to this part of that white stays as it is. All above it shares the rest of the range.
const KNEE: f32 = 0.75;
/// From linear BT.2020 to linear sRGB.
const NARROWER: [[f32; 3]; 3] = [
    [1.6605, -0.5876, -0.0728],
    [-0.1246, 1.1329, -0.0083],
    [-0.0182, -0.1006, 1.1187],
];
/// Entries of the table from light to sRGB.
const STEPS: usize = 4096;

/// How the numbers of a picture stand for light.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// Perceptual quantisation: HDR10, and the HIF files of Canon.
    Pq,
    /// Hybrid log-gamma: the films of phones, and broadcasts.
    Hlg,
}

/// A conversion to sRGB.
#[derive(Debug, Clone)]
pub struct ToneMap {
    transfer: Transfer,
    is_wide: bool,
    light: [f32; 256],
    srgb: [u8; STEPS],
}

impl ToneMap {
    /// `is_wide`: the primaries are those of BT.2020, not of sRGB.
    pub fn new(transfer: Transfer, is_wide: bool) -> Self {
        let light = std::array::from_fn(|value| light(transfer, value as f32 / 255.0));
        let encode = |light: f32| {
            if light <= 0.003_130_8 {
                12.92 * light
            } else {
                1.055 * light.powf(1.0 / 2.4) - 0.055
            }
        };
        let srgb = std::array::from_fn(|step| (255.0 * encode(step as f32 / (STEPS - 1) as f32)).round() as u8);
        Self {
            transfer,
            is_wide,
            light,
            srgb,
        }
    }

    /// Converts `pixels`, three bytes each.
    pub fn apply(&self, pixels: &mut [u8]) {
        let dot = |a: [f32; 3], b: [f32; 3]| a[0] * b[0] + a[1] * b[1] + a[2] * b[2];
        for pixel in pixels.as_chunks_mut::<3>().0 {
            let mut light = pixel.map(|value| self.light[usize::from(value)]);
            if self.transfer == Transfer::Hlg {
                // From the scene to a display of 1,000 cd/m².
                let gain = dot([0.2627, 0.678, 0.0593], light).powf(0.2) * 1000.0 / REFERENCE_WHITE;
                light = light.map(|channel| channel * gain);
            }
            if self.is_wide {
                light = NARROWER.map(|row| dot(row, light));
            }
            // All channels get the same factor, so that the hue stays.
            let most = light[0].max(light[1]).max(light[2]);
            let above = (most - KNEE) / (1.0 - KNEE);
            let factor = if above > 0.0 {
                (KNEE + (1.0 - KNEE) * above / (1.0 + above)) / most
            } else {
                1.0
            };
            *pixel = light.map(|channel| self.srgb[((channel * factor * STEPS as f32) as usize).min(STEPS - 1)]);
        }
    }
}

/// For PQ the light of the display, of which 1 is the reference white; for HLG that of the scene, from 0 to 1.
fn light(transfer: Transfer, signal: f32) -> f32 {
    match transfer {
        Transfer::Pq => {
            let power = signal.powf(1.0 / 78.843_75);
            let relative = ((power - 0.835_937_5).max(0.0) / (18.851_563 - 18.6875 * power)).powf(1.0 / 0.159_301_76);
            relative * 10_000.0 / REFERENCE_WHITE
        }
        Transfer::Hlg if signal <= 0.5 => signal * signal / 3.0,
        Transfer::Hlg => (((signal - 0.559_910_7) / 0.178_832_77).exp() + 0.284_668_92) / 12.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// BT.2408, table 1: a gray card is at 38 % in both, and white paper at 58 % and 75 %.
    #[test]
    fn reference_levels_look_as_in_an_ordinary_picture() {
        for (transfer, paper) in [(Transfer::Pq, 148), (Transfer::Hlg, 191)] {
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
