//! Converts the uncompressed sensor data of a DNG raw file to RGB (DNG 1.7, chapters 4 to 6). This is only needed if
//! the file has no large embedded preview.
//!
//! Instead of demosaicing, each 2 x 2 block of the color filter array becomes one pixel, which halves the size. The
//! as-shot white balance is applied, but not the camera's color matrix or tone curve, so the result is paler than the
//! camera's JPEG would be.

use image::metadata::Orientation;
use image::{Rgb, RgbImage};

use super::raw::{COLOR_FILTER_ARRAY, DNG_VERSION, LINEAR_RAW};
use super::tiff_directory::{
    BITS_PER_SAMPLE, COMPRESSION, Directory, PHOTOMETRIC, SAMPLES_PER_PIXEL, STRIP_OFFSETS, Tiff,
};
use crate::output::DecoderOutput;

/// The memory per sensor pixel, rounded up: two copies of an RGB image with a quarter as many pixels.
pub(crate) const BYTES_PER_PIXEL: u64 = 2;

// TIFF and DNG tags. In their names, "length" means height, and CFA means color filter array.
const IMAGE_WIDTH: u16 = 256;
const IMAGE_LENGTH: u16 = 257;
const ROWS_PER_STRIP: u16 = 278;
const TILE_WIDTH: u16 = 322;
const TILE_LENGTH: u16 = 323;
const TILE_OFFSETS: u16 = 324;
const CFA_PATTERN: u16 = 33422;
const LINEARIZATION_TABLE: u16 = 50712;
const BLACK_LEVEL: u16 = 50714;
const WHITE_LEVEL: u16 = 50717;
const AS_SHOT_NEUTRAL: u16 = 50728;

const UNCOMPRESSED: u32 = 1;
/// The last index of the lookup table for gamma encoding.
const MAX_GAMMA_INDEX: u16 = 4095;

/// The location and layout of the sensor data in a DNG.
pub(crate) struct SensorData<'a> {
    file: &'a [u8],
    is_big_endian: bool,
    /// The first TIFF directory (a table of tags), which has the orientation and the white balance.
    root: Directory<'a>,
    /// The directory that describes the sensor data.
    directory: Directory<'a>,
    pub(crate) size: (u32, u32),
    /// The RGB channel of each pixel in a 2 x 2 block of the color filter array, or `None` if there is no such filter.
    cfa_pattern: Option<[u8; 4]>,
    samples_per_pixel: usize,
    bits_per_sample: usize,
}

impl<'a> SensorData<'a> {
    /// Returns `None` if `file` is not a DNG, or if its sensor data is compressed or has an unsupported layout.
    pub(crate) fn from_file(file: &'a [u8]) -> Option<Self> {
        let tiff = Tiff::new(file)?;
        let directories = tiff.directories();
        let root = *directories.first().filter(|root| root.integer(DNG_VERSION).is_some())?;
        let directory = *directories
            .iter()
            .find(|directory| matches!(directory.integer(PHOTOMETRIC), Some(COLOR_FILTER_ARRAY | LINEAR_RAW)))?;

        let samples_per_pixel = directory.integer(SAMPLES_PER_PIXEL).unwrap_or(1) as usize;
        let bits_per_sample = directory.integer(BITS_PER_SAMPLE)? as usize;
        let cfa_pattern = match directory.integer(PHOTOMETRIC) {
            Some(COLOR_FILTER_ARRAY) => Some(<[u8; 4]>::try_from(directory.bytes(CFA_PATTERN)?).ok()?),
            _ => None,
        };
        let size = (directory.integer(IMAGE_WIDTH)?, directory.integer(IMAGE_LENGTH)?);

        let has_known_channels = match cfa_pattern {
            Some(pattern) => samples_per_pixel == 1 && pattern.iter().all(|channel| *channel < 3),
            None => matches!(samples_per_pixel, 1 | 3),
        };
        let is_supported = has_known_channels
            && directory.integer(COMPRESSION) == Some(UNCOMPRESSED)
            && (8..=16).contains(&bits_per_sample)
            && size.0.min(size.1) >= 2;
        is_supported.then_some(Self {
            file,
            is_big_endian: tiff.is_big_endian,
            root,
            directory,
            size,
            cfa_pattern,
            samples_per_pixel,
            bits_per_sample,
        })
    }

    /// Converts the sensor data to an RGB image of half the size. Returns `None` if the data is truncated.
    pub(crate) fn develop(&self) -> Option<DecoderOutput> {
        let directory = self.directory;
        let (width, height) = self.size;

        // A strip is treated as a tile that is as wide as the image.
        let tile_width = directory.integer(TILE_WIDTH).unwrap_or(width).max(1) as usize;
        let tile_height = directory.integer(TILE_LENGTH).or(directory.integer(ROWS_PER_STRIP));
        let tile_height = tile_height.unwrap_or(height).max(1) as usize;
        let tile_offsets: Vec<u32> = directory
            .integers(TILE_OFFSETS)
            .chain(directory.integers(STRIP_OFFSETS))
            .collect();
        let tiles_across = (width as usize).div_ceil(tile_width);
        let row_bytes = (tile_width * self.samples_per_pixel * self.bits_per_sample).div_ceil(8);

        let levels = self.linear_levels();
        let level_at = |x: usize, y: usize, channel: usize| {
            let tile_offset = *tile_offsets.get(y / tile_height * tiles_across + x / tile_width)? as usize;
            let row = self.file.get(tile_offset + y % tile_height * row_bytes..)?;
            let sample = self.read_sample(row, x % tile_width * self.samples_per_pixel + channel)?;
            Some(levels[sample])
        };

        let neutral = self.as_shot_neutral();
        let max_index = f32::from(MAX_GAMMA_INDEX);
        let gamma_table: Vec<u8> = (0..=MAX_GAMMA_INDEX)
            .map(|index| ((f32::from(index) / max_index).powf(1.0 / 2.2) * 255.0) as u8)
            .collect();
        let gamma_encode = |light: f32| gamma_table[((light * max_index) as usize).min(usize::from(MAX_GAMMA_INDEX))];

        let mut pixels = RgbImage::new(width / 2, height / 2);
        for (x, y, pixel) in pixels.enumerate_pixels_mut() {
            let left = 2 * x as usize;
            let top = 2 * y as usize;
            let mut color = [0.0_f32; 3];
            if let Some(pattern) = self.cfa_pattern {
                for (cell, channel) in pattern.into_iter().enumerate() {
                    color[usize::from(channel)] = level_at(left + cell % 2, top + cell / 2, 0)?;
                }
            } else {
                // Use the block's top left pixel. If it has only one sample, that sample fills all three channels.
                for (channel, level) in color.iter_mut().enumerate() {
                    *level = level_at(left, top, channel % self.samples_per_pixel)?;
                }
            }
            *pixel = Rgb([0, 1, 2].map(|channel| gamma_encode(color[channel] / neutral[channel])));
        }

        Some(DecoderOutput {
            orientation: self.root.orientation().unwrap_or(Orientation::NoTransforms),
            ..DecoderOutput::from_pixels(pixels)
        })
    }

    /// Returns the white balance: the relative level of each channel for a neutral gray.
    fn as_shot_neutral(&self) -> [f32; 3] {
        let mut neutral = [1.0; 3];
        for (level, raw_value) in neutral.iter_mut().zip(self.root.rationals(AS_SHOT_NEUTRAL)) {
            // Pixel values are divided by this level, so keep it in a plausible range, and away from zero.
            *level = raw_value.clamp(0.05, 20.0) as f32;
        }
        neutral
    }

    /// Returns a lookup table from stored samples to linear light, where 0 is the black level and 1 the white level.
    fn linear_levels(&self) -> Vec<f32> {
        let level = |tag| {
            let integer = self.directory.integer(tag).map(f64::from);
            integer.or_else(|| self.directory.rationals(tag).next())
        };
        let black = level(BLACK_LEVEL).unwrap_or(0.0);
        let white = level(WHITE_LEVEL).unwrap_or(f64::from((1 << self.bits_per_sample) - 1));

        let table: Vec<u32> = self.directory.integers(LINEARIZATION_TABLE).take(1 << 16).collect();
        // A sample beyond the end of the table gets the last entry. Without a table, samples are already linear.
        let linearize =
            |raw_value: u32| f64::from(*table.get(raw_value as usize).or(table.last()).unwrap_or(&raw_value));
        (0..1 << self.bits_per_sample)
            .map(|raw_value| ((linearize(raw_value) - black) / (white - black).max(1.0)) as f32)
            .collect()
    }

    /// Reads the sample with the given `index` from a row.
    ///
    /// 16-bit samples have the file's byte order. Shorter samples are packed, most significant bit first.
    fn read_sample(&self, row: &[u8], index: usize) -> Option<usize> {
        let bits = self.bits_per_sample;
        let start_bit = index * bits;
        let end_bit = start_bit + bits;
        let bytes = row.get(start_bit / 8..end_bit.div_ceil(8))?;

        Some(match bytes {
            [low, high] if bits == 16 && !self.is_big_endian => u16::from_le_bytes([*low, *high]).into(),
            _ => {
                let packed = bytes.iter().fold(0, |packed, byte| packed << 8 | usize::from(*byte));
                let trailing_bits = end_bit.next_multiple_of(8) - end_bit;
                (packed >> trailing_bits) & ((1 << bits) - 1)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::tiff_directory::tests::tiff;
    use super::*;

    #[test]
    fn four_pixels_of_the_sensor_become_one() {
        let pattern = u32::from_le_bytes([0, 1, 1, 2]);
        // Red is at the white level, green at a quarter of it, and blue is black.
        let words = [4095_u16, 1024, 1024, 0].map(u16::to_le_bytes).concat();
        let packed = [0xFF, 0xF4, 0, 0x40, 0, 0];
        for (bits, data) in [(16, &words[..]), (12, &packed)] {
            let format_tags = [
                (DNG_VERSION, 1),
                (PHOTOMETRIC, COLOR_FILTER_ARRAY),
                (COMPRESSION, UNCOMPRESSED),
                (CFA_PATTERN, pattern),
            ];
            let file = |strip_offset| {
                tiff(
                    data,
                    &[&[
                        &format_tags[..],
                        &[
                            (IMAGE_WIDTH, 2),
                            (IMAGE_LENGTH, 2),
                            (BITS_PER_SAMPLE, bits),
                            (WHITE_LEVEL, 4095),
                            (STRIP_OFFSETS, strip_offset),
                        ],
                    ]
                    .concat()],
                )
            };
            let develop = |file: Vec<u8>| {
                SensorData::from_file(&file)
                    .unwrap()
                    .develop()
                    .map(|decoded| decoded.pixels.into_raw())
            };
            // The sensor data follows the 8-byte TIFF header. An offset beyond the end of the file must fail.
            assert_eq!(
                (develop(file(8)).unwrap(), develop(file(1 << 20))),
                (vec![255, 135, 0], None)
            );
        }
    }
}
