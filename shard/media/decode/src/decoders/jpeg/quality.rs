//! Estimates the quality setting of a JPEG from its quantization table.

use omma_media::jpeg_header::LumaSteps;

/// The steps at quality 50 (ITU-T T.81, table K.1).
const STANDARD_STEPS: LumaSteps = [16, 11, 12, 14, 12, 10, 16, 14, 13, 14];

/// Returns the quality from 1 to 100 at which libjpeg's steps are closest to `steps`.
pub(super) fn estimate(steps: &LumaSteps) -> u8 {
    let distance = |quality: &u8| -> u32 {
        let pairs = libjpeg_steps(*quality).into_iter().zip(steps);
        pairs
            .map(|(expected, actual)| u32::from(expected.abs_diff(*actual)))
            .sum()
    };
    // Search in descending order, so that the highest quality wins a tie.
    (1..=100).rev().min_by_key(distance).unwrap_or(100)
}

/// Returns the steps that libjpeg uses at `quality`. The formula is that of its function `jpeg_quality_scaling`.
fn libjpeg_steps(quality: u8) -> LumaSteps {
    let quality = u32::from(quality);
    let percent = if quality < 50 {
        5000 / quality
    } else {
        200 - 2 * quality
    };
    STANDARD_STEPS.map(|step| ((u32::from(step) * percent + 50) / 100).clamp(1, 255) as u16)
}

#[cfg(test)]
mod tests {
    use omma_resize::{Pixels, encode_jpeg};

    #[test]
    fn the_quality_of_an_encoded_file_is_recovered() {
        let image = Pixels {
            width: 1,
            height: 1,
            bytes: &[0; 3],
        };
        for quality in [13, 40, 75, 90] {
            let file = encode_jpeg(image, quality).unwrap();
            let estimate = crate::decoders::jpeg::estimate_quality(&file).unwrap();
            // Neighboring qualities can have the same steps.
            assert!(estimate.abs_diff(quality) <= 1, "{estimate} instead of {quality}");
        }
    }
}
