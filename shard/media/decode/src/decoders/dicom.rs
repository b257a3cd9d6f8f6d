//! Decodes a frame of a DICOM file as a viewer shows it at first. DICOM PS3.3, C.7.6.3 and C.11.

use std::borrow::Cow;

use dicom_object::{DefaultDicomObject, OpenFileOptions, Tag};
use dicom_pixeldata::{
    DecodedPixelData, PhotometricInterpretation, PixelDecoder, PixelRepresentation, PlanarConfiguration, Rescale,
    VoiLutFunction, WindowLevelTransform,
};
use image::RgbImage;

use crate::colours::ycbcr_to_rgb;
use crate::decode::{Decode, Decoded, area};
use crate::error::{DecodeError, unreadable, unsupported};
use crate::facts::{self, Facts, MAX_TEXT_BYTES};
use crate::format::{Format, has_preamble};

/// All that is told of a file. Nothing else is read, so no name, date or number of a patient can get out.
const TOLD: [(&str, Tag); 3] = [
    ("modality", Tag(0x0008, 0x0060)),
    ("body_part", Tag(0x0018, 0x0015)),
    ("series", Tag(0x0020, 0x000E)),
];
const PHOTOMETRIC: Tag = Tag(0x0028, 0x0004);
const FRAMES: Tag = Tag(0x0028, 0x0008);
const PRESENTATION: Tag = Tag(0x2050, 0x0020);
const PADDING: [Tag; 2] = [Tag(0x0028, 0x0120), Tag(0x0028, 0x0121)];
const PIXELS: Tag = Tag(0x7FE0, 0x0010);
const ROWS: Tag = Tag(0x0028, 0x0010);
const COLUMNS: Tag = Tag(0x0028, 0x0011);
/// The transfer syntax whose decoder leaves the colours as they are stored.
const RUN_LENGTHS: &str = "1.2.840.10008.1.2.5";
/// The one whose samples of 32 bits the library gets wrong.
const BIG_ENDIAN: &str = "1.2.840.10008.1.2.2";
/// Memory per pixel, in bytes: the planes of a decoder of JPEG 2000, the samples, and the pixels.
const BYTES_PER_PIXEL: u64 = 24;

impl Decode<'_> {
    pub(crate) fn dicom(&mut self, picture: &[u8]) -> Result<Decoded, DecodeError> {
        // The library's messages may quote the file, and so the patient.
        let file = dicom_object::from_reader(&*with_meta(picture))
            .map_err(|_| unreadable("DICOM", "it is cut off, or its tags are unusual"))?;
        let number = |tag| file.get(tag)?.to_int::<u32>().ok();
        let size = number(COLUMNS)
            .zip(number(ROWS))
            .ok_or_else(|| unreadable("DICOM", "the file has no picture"))?;
        self.check_size(Format::Dicom, size)?;
        (self.reserve)(area(size) * BYTES_PER_PIXEL + picture.len() as u64)?;
        let pixels = match file.get(PIXELS).and_then(|pixels| pixels.value().primitive()) {
            // The library expects three samples for each pixel.
            Some(all) if text(&file, PHOTOMETRIC).is_some_and(|name| name == "YBR_FULL_422") => all
                .to_bytes()
                .chunks_exact(2 * area(size) as usize)
                .nth(self.page as usize)
                .map(from_pairs),
            _ => shown(
                &file,
                &file
                    .decode_pixel_data_frame(self.page)
                    .map_err(|error| unreadable("DICOM", error))?,
            ),
        };
        let pixels = pixels.and_then(|pixels| RgbImage::from_raw(size.0, size.1, pixels));
        let pixels = pixels.ok_or_else(|| unsupported("this kind of DICOM picture"))?;
        let mut facts: Facts = facts::pages(self.page, number(FRAMES).unwrap_or(1));
        facts.extend(
            TOLD.iter()
                .filter_map(|(name, tag)| Some(((*name).to_owned(), text(&file, *tag)?.into()))),
        );
        Ok(Decoded {
            facts,
            ..Decoded::of(pixels)
        })
    }
}

/// The file from its magic code on. Older scanners and archives write only the data set, which then gets the meta information.
fn with_meta(picture: &[u8]) -> Cow<'_, [u8]> {
    let text = |number: u8, uid: &str| [&[2, 0, number, 0, b'U', b'I', uid.len() as u8, 0], uid.as_bytes()].concat();
    match picture {
        _ if has_preamble(picture) => Cow::Borrowed(&picture[128..]),
        [2, 0, ..] => [b"DICM", picture].concat().into(),
        _ => {
            let is_explicit = picture
                .get(4..6)
                .is_some_and(|kind| kind.iter().all(u8::is_ascii_uppercase));
            let syntax = if is_explicit {
                "1.2.840.10008.1.2.1\0"
            } else {
                "1.2.840.10008.1.2\0"
            };
            let meta = [text(2, "1.2\0"), text(3, "1.2\0"), text(0x10, syntax)].concat();
            [
                b"DICM\x02\0\0\0UL\x04\0",
                &(meta.len() as u32).to_le_bytes()[..],
                &meta,
                picture,
            ]
            .concat()
            .into()
        }
    }
}

/// The number of frames: 0 for reports and other files without a picture. `None` if the file cannot be read.
pub(crate) fn frames(picture: &[u8]) -> Option<u32> {
    let file = OpenFileOptions::new()
        .read_until(COLUMNS)
        .from_reader(&*with_meta(picture))
        .ok()?;
    let frames = file
        .get(FRAMES)
        .and_then(|frames| frames.to_int().ok())
        .unwrap_or(1)
        .max(1);
    Some(if file.get(ROWS).is_some() { frames } else { 0 })
}

/// The pixels of a frame in which each two share their colour.
fn from_pairs(frame: &[u8]) -> Vec<u8> {
    let pair = |&[left, right, blue, red]: &[u8; 4]| [left, right].map(|luma| ycbcr_to_rgb([luma, blue, red]));
    frame.as_chunks().0.iter().flat_map(pair).flatten().collect()
}

fn text(file: &DefaultDicomObject, tag: Tag) -> Option<String> {
    Some(file.get(tag)?.to_str().ok()?.trim_matches([' ', '\0']).to_owned())
        .filter(|text| (1..=MAX_TEXT_BYTES).contains(&text.len()))
}

/// The pixels, three bytes each.
fn shown(file: &DefaultDicomObject, frame: &DecodedPixelData<'_>) -> Option<Vec<u8>> {
    let samples = samples(frame, file.meta().transfer_syntax() == BIG_ENDIAN)?;
    match (frame.photometric_interpretation(), frame.samples_per_pixel()) {
        (PhotometricInterpretation::PaletteColor, 1) => {
            let [red, green, blue] = [0, 1, 2].map(|channel| palette(file, channel));
            let tables = [red?, green?, blue?];
            let colour = |index| tables.each_ref().map(|(first, table)| *look_up(table, index - first));
            Some(samples.into_iter().flat_map(colour).collect())
        }
        (photometric, 1) => {
            let gray = window(frame, &samples, padding(file))?;
            let is_negative = *photometric == PhotometricInterpretation::Monochrome1
                || text(file, PRESENTATION).is_some_and(|shape| shape == "INVERSE");
            let byte = |sample| (255.0 * if is_negative { 1.0 - gray(sample) } else { gray(sample) }).round() as u8;
            Some(samples.iter().flat_map(|sample| [byte(*sample); 3]).collect())
        }
        (photometric, 3) => {
            let (count, shift) = (samples.len() / 3, frame.bits_stored().saturating_sub(8));
            let is_planar = frame.planar_configuration() != PlanarConfiguration::Standard;
            let stays_ycbcr = file.meta().transfer_syntax() == RUN_LENGTHS && text(file, PHOTOMETRIC)? != "RGB";
            let is_ycbcr = stays_ycbcr || *photometric != PhotometricInterpretation::Rgb;
            let at = |pixel, channel| {
                if is_planar {
                    channel * count + pixel
                } else {
                    3 * pixel + channel
                }
            };
            let stored = (0..count).map(|pixel| [0, 1, 2].map(|channel| (samples[at(pixel, channel)] >> shift) as u8));
            Some(
                stored
                    .flat_map(|colour| if is_ycbcr { ycbcr_to_rgb(colour) } else { colour })
                    .collect(),
            )
        }
        _ => None,
    }
}

/// The stored numbers. Bits above those that are in use may have anything.
fn samples(frame: &DecodedPixelData<'_>, is_big_endian: bool) -> Option<Vec<i64>> {
    let (bytes, bits) = match frame.bits_allocated() {
        // The library has made a byte of each.
        1 => (1, 8),
        32 if is_big_endian => return None,
        allocated @ (8 | 16 | 32) => (usize::from(allocated / 8), frame.bits_stored().clamp(1, allocated)),
        _ => return None,
    };
    let is_signed = frame.pixel_representation() == PixelRepresentation::Signed;
    let number = |sample: &[u8]| {
        let high = sample
            .iter()
            .rev()
            .fold(0u64, |number, byte| number << 8 | u64::from(*byte))
            << (64 - bits);
        if is_signed {
            high as i64 >> (64 - bits)
        } else {
            (high >> (64 - bits)) as i64
        }
    };
    Some(frame.data().chunks_exact(bytes).map(number).collect())
}

/// Maps a sample to a gray from 0 to 1: by the file's window or table, else from the least sample to the greatest.
fn window<'a>(
    frame: &'a DecodedPixelData<'_>,
    samples: &[i64],
    is_padding: impl Fn(i64) -> bool,
) -> Option<Box<dyn Fn(i64) -> f64 + 'a>> {
    let rescale = frame
        .rescale()
        .ok()
        .and_then(|all| all.first().copied())
        .unwrap_or(Rescale::new(1.0, 0.0));
    let value = move |sample: i64| rescale.apply(sample as f64);
    let level = frame
        .window()
        .ok()
        .flatten()
        .and_then(|all| all.first())
        .filter(|level| level.width > 0.0);
    if let Some(level) = level {
        let function = frame
            .voi_lut_function()
            .ok()
            .flatten()
            .and_then(|all| all.first().copied());
        let transform = WindowLevelTransform::new(function.unwrap_or(VoiLutFunction::Linear), *level);
        return Some(Box::new(move |sample| transform.apply(value(sample), 1.0)));
    }
    let table = frame.voi_lut_sequence().ok().flatten().and_then(|all| all.first());
    if let Some(table) = table.filter(|table| !table.data.is_empty()) {
        let (first, white) = (
            i64::from(table.min_pixel_value),
            2f64.powi(table.bits_stored.into()) - 1.0,
        );
        return Some(Box::new(move |sample| {
            f64::from(*look_up(&table.data, value(sample) as i64 - first)) / white
        }));
    }
    let scanned = || samples.iter().filter(|sample| !is_padding(**sample));
    let [one, other] = [scanned().min(), scanned().max()].map(|sample| value(sample.copied().unwrap_or(0)));
    let (least, range) = (one.min(other), (one - other).abs().max(f64::MIN_POSITIVE));
    Some(Box::new(move |sample| (value(sample) - least) / range))
}

/// Whether a sample only fills the corners outside the scan. Files mix up signed and unsigned numbers here, so the bits count.
fn padding(file: &DefaultDicomObject) -> impl Fn(i64) -> bool {
    let [value, limit] = PADDING.map(|tag| file.get(tag)?.to_int::<i32>().ok().map(|number| number as i16));
    let range = value.map(|value| value.min(limit.unwrap_or(value))..=value.max(limit.unwrap_or(value)));
    move |sample| range.as_ref().is_some_and(|range| range.contains(&(sample as i16)))
}

/// The first index and the values of one channel of the palette. It is not empty.
fn palette(file: &DefaultDicomObject, channel: u16) -> Option<(i64, Vec<u8>)> {
    let descriptor = file.get(Tag(0x0028, 0x1101 + channel))?.to_multi_int::<i64>().ok()?;
    let &[count, first, bits] = &descriptor[..] else {
        return None;
    };
    let data = file.get(Tag(0x0028, 0x1201 + channel))?.to_bytes().ok()?;
    let table: Vec<u8> = match data.len() as i64 == count {
        true => data.to_vec(),
        false => data
            .as_chunks::<2>()
            .0
            .iter()
            .map(|word| word[usize::from(bits > 8)])
            .collect(),
    };
    (!table.is_empty()).then_some((first, table))
}

/// Indices beyond a table get its first or last value.
fn look_up<T>(table: &[T], index: i64) -> &T {
    &table[index.clamp(0, table.len() as i64 - 1) as usize]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn element(group: u16, number: u16, kind: &str, value: &[u8]) -> Vec<u8> {
        let length = if kind == "OW" {
            [&[0; 2][..], &(value.len() as u32).to_le_bytes()].concat()
        } else {
            (value.len() as u16).to_le_bytes().into()
        };
        [
            &group.to_le_bytes()[..],
            &number.to_le_bytes(),
            kind.as_bytes(),
            &length,
            value,
        ]
        .concat()
    }

    /// Two frames of a CT, of four signed samples each, with a window from 0 to 100.
    fn file(photometric: &str) -> Vec<u8> {
        let number = |number, value: u16| element(0x28, number, "US", &value.to_le_bytes());
        let text = |group, number, kind, text: &str| element(group, number, kind, text.as_bytes());
        let meta = [(2, "1.2\0"), (3, "1.3\0"), (0x10, "1.2.840.10008.1.2.1\0")]
            .map(|(n, uid)| text(2, n, "UI", uid))
            .concat();
        let samples = [0i16, 0, 0, 0, -2000, 1025, 1075, 2000].map(i16::to_le_bytes).concat();
        [
            [
                &[0; 128][..],
                b"DICM",
                &element(2, 0, "UL", &(meta.len() as u32).to_le_bytes()),
                &meta,
            ]
            .concat(),
            [
                text(8, 0x20, "DA", "20240501"),
                text(8, 0x60, "CS", "CT"),
                text(0x10, 0x10, "PN", "Doe^Jane"),
            ]
            .concat(),
            [
                text(0x10, 0x20, "LO", "4711"),
                text(0x18, 0x15, "CS", "HEAD"),
                text(0x20, 0xE, "UI", "1.4\0"),
            ]
            .concat(),
            [
                number(2, 1),
                text(0x28, 4, "CS", photometric),
                text(0x28, 8, "IS", "2 "),
                number(0x10, 1),
                number(0x11, 4),
            ]
            .concat(),
            [
                number(0x100, 16),
                number(0x101, 12),
                number(0x102, 11),
                number(0x103, 1),
            ]
            .concat(),
            [(0x1050, "50.5"), (0x1051, "101 "), (0x1052, "-1000 "), (0x1053, "1 ")]
                .map(|(n, x)| text(0x28, n, "DS", x))
                .concat(),
            element(0x7FE0, 0x10, "OW", &samples),
        ]
        .concat()
    }

    #[test]
    fn a_frame_is_windowed_and_tells_nothing_of_the_patient() {
        for (photometric, expected) in [("MONOCHROME2 ", [0, 64, 191, 255]), ("MONOCHROME1 ", [255, 191, 64, 0])] {
            let file = file(photometric);
            let picture = Decode {
                max_pixels: 4,
                needed: 1,
                page: 1,
                reserve: &mut |_| Ok(()),
            }
            .run(&file)
            .unwrap();
            assert_eq!(
                picture.pixels.pixels().map(|pixel| pixel[1]).collect::<Vec<_>>(),
                expected
            );
            let told = json!({ "format": "DICOM", "width": 4, "height": 1, "bytes": file.len(), "page": 2, "pages": 2,
                "modality": "CT", "body_part": "HEAD", "series": "1.4" });
            assert_eq!((json!(picture.facts), frames(&file)), (told, Some(2)));
        }
    }

    #[test]
    fn a_file_needs_neither_its_preamble_nor_its_meta_information() {
        let file = file("MONOCHROME2 ");
        let data_set = memchr::memmem::find(&file, b"\x08\0\x20\0DA").unwrap();
        let pixels = |file| {
            Decode {
                max_pixels: 4,
                needed: 1,
                page: 1,
                reserve: &mut |_| Ok(()),
            }
            .run(file)
            .unwrap()
            .pixels
        };
        assert_eq!(
            [pixels(&file[132..]), pixels(&file[data_set..])],
            [pixels(&file), pixels(&file)]
        );
    }
}
