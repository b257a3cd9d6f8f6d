//! Develops the uncompressed sensor data of a DNG that has no large preview, at half its size. DNG 1.7, chapters 4 to 6.
//!
//! Each 2 x 2 pixels of the colour filter become one. The picture gets the white balance of the shot, but not the camera's colour
//! matrix or tone curve, so it is paler than a photo.

use image::metadata::Orientation;
use image::{Rgb, RgbImage};

use super::raw::{COLOUR_FILTER_ARRAY, DNG_VERSION, LINEAR_RAW};
use super::tiff_directory::{BITS, COMPRESSION, Directory, ORIENTATION, PHOTOMETRIC, SAMPLES, STRIPS, Tiff};
use crate::decode::Decoded;

/// Memory for each pixel of the sensor: a quarter of a pixel, twice.
pub(crate) const BYTES_PER_PIXEL: u64 = 2;

const SIDES: [u16; 2] = [256, 257];
const ROWS_PER_STRIP: u16 = 278;
const TILE_SIDES: [u16; 2] = [322, 323];
const TILES: u16 = 324;
const PATTERN: u16 = 33422;
const LINEARISATION: u16 = 50712;
const BLACK: u16 = 50714;
const WHITE: u16 = 50717;
const NEUTRAL: u16 = 50728;

pub(crate) struct Sensor<'a> {
    file: &'a [u8],
    is_big_endian: bool,
    first: Directory<'a>,
    data: Directory<'a>,
    pub(crate) size: (u32, u32),
    /// The channels of 2 x 2 pixels behind a colour filter; `None` if each pixel has all.
    pattern: Option<[u8; 4]>,
    /// For each pixel, and the bits of each.
    samples: usize,
    bits: usize,
}

impl<'a> Sensor<'a> {
    /// `None` if `file` is no DNG, or has sensor data of another kind.
    pub(crate) fn of(file: &'a [u8]) -> Option<Self> {
        let tiff = Tiff::of(file)?;
        let directories = tiff.directories();
        let first = *directories
            .first()
            .filter(|first| first.number(DNG_VERSION).is_some())?;
        let data = *directories
            .iter()
            .find(|d| matches!(d.number(PHOTOMETRIC), Some(COLOUR_FILTER_ARRAY | LINEAR_RAW)))?;
        let (samples, bits) = (data.number(SAMPLES).unwrap_or(1) as usize, data.number(BITS)? as usize);
        let pattern = match data.number(PHOTOMETRIC) {
            Some(COLOUR_FILTER_ARRAY) => Some(<[u8; 4]>::try_from(data.bytes(PATTERN)?).ok()?),
            _ => None,
        };
        let size = (data.number(SIDES[0])?, data.number(SIDES[1])?);
        let is_known = pattern.map_or([1, 3].contains(&samples), |pattern| {
            samples == 1 && pattern.iter().all(|c| *c < 3)
        });
        (is_known && data.number(COMPRESSION) == Some(1) && (8..=16).contains(&bits) && size.0.min(size.1) >= 2)
            .then_some(Self {
                file,
                is_big_endian: tiff.big_endian,
                first,
                data,
                size,
                pattern,
                samples,
                bits,
            })
    }

    /// `None` if data are missing.
    pub(crate) fn develop(&self) -> Option<Decoded> {
        let (data, (width, height)) = (self.data, self.size);
        let tile = TILE_SIDES.map(|tag| data.number(tag));
        let tile = [
            tile[0].unwrap_or(width),
            tile[1].or(data.number(ROWS_PER_STRIP)).unwrap_or(height),
        ]
        .map(|n| n.max(1) as usize);
        let starts = Vec::from_iter(data.numbers(TILES).chain(data.numbers(STRIPS)));
        let (across, row_bytes) = (
            (width as usize).div_ceil(tile[0]),
            (tile[0] * self.samples * self.bits).div_ceil(8),
        );
        let levels = self.levels();
        let sample = |x: usize, y: usize, channel: usize| {
            let row = *starts.get(y / tile[1] * across + x / tile[0])? as usize + y % tile[1] * row_bytes;
            Some(levels[self.read(self.file.get(row..)?, x % tile[0] * self.samples + channel)?])
        };
        let mut neutral = self
            .first
            .fractions(NEUTRAL)
            .map(|share| share.clamp(0.05, 20.0) as f32);
        let neutral = [(); 3].map(|()| neutral.next().unwrap_or(1.0));
        let gamma =
            Vec::from_iter((0..4096_u16).map(|level| ((f32::from(level) / 4095.0).powf(1.0 / 2.2) * 255.0) as u8));
        let mut pixels = RgbImage::new(width / 2, height / 2);
        for (x, y, pixel) in pixels.enumerate_pixels_mut() {
            let (left, top, mut colour) = (2 * x as usize, 2 * y as usize, [0.0; 3]);
            match self.pattern {
                Some(pattern) => (0..4).try_for_each(|at| {
                    sample(left + at % 2, top + at / 2, 0).map(|level| colour[usize::from(pattern[at])] = level)
                }),
                None => (0..3).try_for_each(|at| sample(left, top, at % self.samples).map(|level| colour[at] = level)),
            }?;
            *pixel = Rgb([0, 1, 2].map(|at| gamma[((colour[at] / neutral[at] * 4095.0) as usize).min(4095)]));
        }
        let orientation = self
            .first
            .number(ORIENTATION)
            .and_then(|tag| Orientation::from_exif(tag.try_into().ok()?));
        Some(Decoded {
            orientation: orientation.unwrap_or(Orientation::NoTransforms),
            ..Decoded::of(pixels)
        })
    }

    /// The light from 0 to 1 for each stored number.
    fn levels(&self) -> Vec<f32> {
        let number = |tag| {
            self.data
                .number(tag)
                .map(f64::from)
                .or_else(|| self.data.fractions(tag).next())
        };
        let (black, white) = (
            number(BLACK).unwrap_or(0.0),
            number(WHITE).unwrap_or(f64::from((1 << self.bits) - 1)),
        );
        let table = Vec::from_iter(self.data.numbers(LINEARISATION).take(1 << 16));
        let linear = |stored: u32| f64::from(*table.get(stored as usize).or(table.last()).unwrap_or(&stored));
        (0..1 << self.bits)
            .map(|stored| ((linear(stored) - black) / (white - black).max(1.0)) as f32)
            .collect()
    }

    /// The sample at a position of a row. Those of odd widths are packed, the highest bit first.
    fn read(&self, row: &[u8], position: usize) -> Option<usize> {
        let (start, end) = (position * self.bits, (position + 1) * self.bits);
        let bytes = row.get(start / 8..end.div_ceil(8))?;
        Some(match bytes {
            [low, high] if self.bits == 16 && !self.is_big_endian => u16::from_le_bytes([*low, *high]).into(),
            _ => {
                let all = bytes.iter().fold(0, |all, byte| all << 8 | usize::from(*byte));
                all >> (end.next_multiple_of(8) - end) & ((1 << self.bits) - 1)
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
        let (words, packed) = (
            [4095_u16, 1024, 1024, 0].map(u16::to_le_bytes).concat(),
            [0xFF, 0xF4, 0, 0x40, 0, 0],
        );
        for (bits, data) in [(16, &words[..]), (12, &packed)] {
            let kind = [
                (DNG_VERSION, 1),
                (PHOTOMETRIC, COLOUR_FILTER_ARRAY),
                (COMPRESSION, 1),
                (PATTERN, pattern),
            ];
            let file = |start| {
                tiff(
                    data,
                    &[&[
                        &kind[..],
                        &[(256, 2), (257, 2), (BITS, bits), (WHITE, 4095), (STRIPS, start)],
                    ]
                    .concat()],
                )
            };
            let develop = |file: Vec<u8>| {
                Sensor::of(&file)
                    .unwrap()
                    .develop()
                    .map(|decoded| decoded.pixels.into_raw())
            };
            assert_eq!(
                (develop(file(8)).unwrap(), develop(file(1 << 20))),
                (vec![255, 135, 0], None)
            );
        }
    }
}
