//! Decodes one frame of a DICOM file with a viewer's default presentation (DICOM PS3.3, sections C.7.6.3 and C.11).
//!
//! DICOM is the format of medical images. This module uses the following terms from the standard:
//!
//! - A file is a list of *elements*. Each has a *tag*, which is a group number and an element number, and a *value
//!   representation* (VR), which is a two-letter type code.
//! - The *transfer syntax* specifies the byte order, the compression, and whether VRs are written out ("explicit").
//! - A *window* is the range of sample values that is displayed from black to white. A *VOI* (values of interest)
//!   lookup table is an alternative to a window.

use std::borrow::Cow;

use dicom_object::{DefaultDicomObject, OpenFileOptions, Tag};
use dicom_pixeldata::{
    DecodedPixelData, PhotometricInterpretation, PixelDecoder, PixelRepresentation, PlanarConfiguration, Rescale,
    VoiLutFunction, WindowLevelTransform,
};
use image::RgbImage;
use omma_media::error::{DecodeError, unsupported};
use omma_media::format::{Format, has_dicom_preamble};
use omma_media::metadata::{MAX_TEXT_BYTES, page_metadata};

use crate::color::ycbcr_to_rgb;
use crate::error::unreadable;
use crate::output::DecoderOutput;
use crate::request::{DecodeRequest, area};

/// The only tags that are copied into the metadata. This allowlist keeps patient names, dates and IDs from leaking.
const EXPORTED_TAGS: [(&str, Tag); 3] = [
    ("modality", Tag(0x0008, 0x0060)),
    ("body_part", Tag(0x0018, 0x0015)),
    ("series", Tag(0x0020, 0x000E)),
];
const PHOTOMETRIC_INTERPRETATION: Tag = Tag(0x0028, 0x0004);
const NUMBER_OF_FRAMES: Tag = Tag(0x0028, 0x0008);
const ROWS: Tag = Tag(0x0028, 0x0010);
const COLUMNS: Tag = Tag(0x0028, 0x0011);
const PIXEL_PADDING_VALUE: Tag = Tag(0x0028, 0x0120);
const PIXEL_PADDING_RANGE_LIMIT: Tag = Tag(0x0028, 0x0121);
const PRESENTATION_LUT_SHAPE: Tag = Tag(0x2050, 0x0020);
const PIXEL_DATA: Tag = Tag(0x7FE0, 0x0010);

// Transfer syntaxes. A UID that is written to a file is padded to an even length.
const IMPLICIT_VR_LITTLE_ENDIAN: &str = "1.2.840.10008.1.2\0";
const EXPLICIT_VR_LITTLE_ENDIAN: &str = "1.2.840.10008.1.2.1\0";
const EXPLICIT_VR_BIG_ENDIAN: &str = "1.2.840.10008.1.2.2";
const RLE_LOSSLESS: &str = "1.2.840.10008.1.2.5";

/// The length of the preamble that precedes the magic number "DICM".
const PREAMBLE_BYTES: usize = 128;
/// The memory per pixel for the planes of a JPEG 2000 decoder, the samples, and the output.
const BYTES_PER_PIXEL: u64 = 24;

impl DecodeRequest<'_> {
    pub(crate) fn decode_dicom(&mut self, file: &[u8]) -> Result<DecoderOutput, DecodeError> {
        // The library's error is discarded, because it may quote patient data.
        let object = dicom_object::from_reader(&*with_file_meta(file))
            .map_err(|_| unreadable("DICOM", "it is cut off, or its tags are unusual"))?;
        let number = |tag| object.get(tag)?.to_int::<u32>().ok();
        let size = number(COLUMNS)
            .zip(number(ROWS))
            .ok_or_else(|| unreadable("DICOM", "the file has no image"))?;
        self.check_size(Format::Dicom, size)?;
        (self.reserve_memory)(area(size) * BYTES_PER_PIXEL + file.len() as u64)?;

        let is_subsampled = || text(&object, PHOTOMETRIC_INTERPRETATION).is_some_and(|name| name == "YBR_FULL_422");
        let rgb = match object.get(PIXEL_DATA).and_then(|pixels| pixels.value().primitive()) {
            // The library expects three samples per pixel, so it cannot read uncompressed 4:2:2 data.
            Some(uncompressed) if is_subsampled() => uncompressed
                .to_bytes()
                .chunks_exact(2 * area(size) as usize)
                .nth(self.page as usize)
                .map(ycbcr_422_to_rgb),
            _ => {
                let frame = object
                    .decode_pixel_data_frame(self.page)
                    .map_err(|error| unreadable("DICOM", error))?;
                render_frame(&object, &frame)
            }
        };
        let pixels = rgb
            .and_then(|rgb| RgbImage::from_raw(size.0, size.1, rgb))
            .ok_or_else(|| unsupported("this kind of DICOM image"))?;

        let mut metadata = page_metadata(self.page, number(NUMBER_OF_FRAMES).unwrap_or(1));
        for (name, tag) in EXPORTED_TAGS {
            if let Some(value) = text(&object, tag) {
                metadata.insert(name.to_owned(), value.into());
            }
        }
        Ok(DecoderOutput {
            metadata,
            ..DecoderOutput::from_pixels(pixels)
        })
    }
}

/// Returns the file in the form that the library reads: the magic number, the file meta information, and the data set.
///
/// Older scanners and archives write only the data set. The missing parts are then synthesized.
fn with_file_meta(file: &[u8]) -> Cow<'_, [u8]> {
    if has_dicom_preamble(file) {
        return Cow::Borrowed(&file[PREAMBLE_BYTES..]);
    }
    // The file meta information has the tags of group 2. If the file begins with it, only the magic number is missing.
    if file.starts_with(&[2, 0]) {
        return Cow::Owned([b"DICM", file].concat());
    }

    // Guess the transfer syntax: an explicit VR would be two capital letters after the first element's four-byte tag.
    let has_explicit_vr = file.get(4..6).is_some_and(|vr| vr.iter().all(u8::is_ascii_uppercase));
    let transfer_syntax = if has_explicit_vr {
        EXPLICIT_VR_LITTLE_ENDIAN
    } else {
        IMPLICIT_VR_LITTLE_ENDIAN
    };

    // Build three elements of group 2, each with the VR "UI" (unique identifier). Elements 2 and 3 identify the class
    // and the instance of the stored object, and get placeholders. Element 0x10 is the transfer syntax.
    let element = |number: u8, uid: &str| [&[2, 0, number, 0, b'U', b'I', uid.len() as u8, 0], uid.as_bytes()].concat();
    let meta = [element(2, "1.2\0"), element(3, "1.2\0"), element(0x10, transfer_syntax)].concat();
    let group_length = (meta.len() as u32).to_le_bytes();
    // The magic number is followed by element 0 of group 2, a four-byte integer ("UL") with the length of the group.
    Cow::Owned([b"DICM\x02\0\0\0UL\x04\0", &group_length[..], &meta, file].concat())
}

/// Returns the number of frames, which is 0 for reports and other files without an image, or `None` if the file is
/// unreadable.
pub(crate) fn frame_count(file: &[u8]) -> Option<u32> {
    let object = OpenFileOptions::new()
        .read_until(COLUMNS)
        .from_reader(&*with_file_meta(file))
        .ok()?;
    let count = object
        .get(NUMBER_OF_FRAMES)
        .and_then(|frames| frames.to_int().ok())
        .unwrap_or(1)
        .max(1);
    Some(if object.get(ROWS).is_some() { count } else { 0 })
}

/// Converts a frame in which each pair of pixels shares its chroma samples.
fn ycbcr_422_to_rgb(frame: &[u8]) -> Vec<u8> {
    let convert_pair = |&[left, right, cb, cr]: &[u8; 4]| [left, right].map(|luma| ycbcr_to_rgb([luma, cb, cr]));
    frame.as_chunks().0.iter().flat_map(convert_pair).flatten().collect()
}

/// Returns the trimmed string in `tag`, unless it is empty or too long.
fn text(object: &DefaultDicomObject, tag: Tag) -> Option<String> {
    let text = object.get(tag)?.to_str().ok()?.trim_matches([' ', '\0']).to_owned();
    (1..=MAX_TEXT_BYTES).contains(&text.len()).then_some(text)
}

/// Converts a frame to RGB, three bytes per pixel. Returns `None` if its pixel format is not supported.
fn render_frame(object: &DefaultDicomObject, frame: &DecodedPixelData<'_>) -> Option<Vec<u8>> {
    let samples = read_samples(frame, object.meta().transfer_syntax() == EXPLICIT_VR_BIG_ENDIAN)?;
    match (frame.photometric_interpretation(), frame.samples_per_pixel()) {
        (PhotometricInterpretation::PaletteColor, 1) => render_palette(object, samples),
        (_, 1) => Some(render_gray(object, frame, &samples)),
        (_, 3) => render_color(object, frame, &samples),
        _ => None,
    }
}

fn render_palette(object: &DefaultDicomObject, indices: Vec<i64>) -> Option<Vec<u8>> {
    let [red, green, blue] = [0, 1, 2].map(|channel| read_palette(object, channel));
    let tables = [red?, green?, blue?];
    let color = |index: i64| {
        tables
            .each_ref()
            .map(|(first_index, table)| *look_up(table, *first_index, index))
    };
    Some(indices.into_iter().flat_map(color).collect())
}

fn render_gray(object: &DefaultDicomObject, frame: &DecodedPixelData<'_>, samples: &[i64]) -> Vec<u8> {
    let to_gray = gray_transform(frame, samples, padding_predicate(object));
    let is_inverted = *frame.photometric_interpretation() == PhotometricInterpretation::Monochrome1
        || text(object, PRESENTATION_LUT_SHAPE).is_some_and(|shape| shape == "INVERSE");

    let to_byte = |sample: i64| {
        let gray = to_gray(sample);
        let brightness = if is_inverted { 1.0 - gray } else { gray };
        (255.0 * brightness).round() as u8
    };
    samples.iter().flat_map(|sample| [to_byte(*sample); 3]).collect()
}

fn render_color(object: &DefaultDicomObject, frame: &DecodedPixelData<'_>, samples: &[i64]) -> Option<Vec<u8>> {
    let pixel_count = samples.len() / 3;
    let shift = frame.bits_stored().min(frame.bits_allocated()).saturating_sub(8);
    let is_planar = frame.planar_configuration() != PlanarConfiguration::Standard;
    // The library does not convert RLE-compressed frames to RGB, so their color space is read from the file's tag.
    let is_rle_ycbcr =
        object.meta().transfer_syntax() == RLE_LOSSLESS && text(object, PHOTOMETRIC_INTERPRETATION)? != "RGB";
    let is_ycbcr = is_rle_ycbcr || *frame.photometric_interpretation() != PhotometricInterpretation::Rgb;

    let sample_index = |pixel: usize, channel: usize| {
        if is_planar {
            channel * pixel_count + pixel
        } else {
            3 * pixel + channel
        }
    };
    let to_rgb = |pixel: usize| {
        let stored_color = [0, 1, 2].map(|channel| (samples[sample_index(pixel, channel)] >> shift) as u8);
        if is_ycbcr {
            ycbcr_to_rgb(stored_color)
        } else {
            stored_color
        }
    };
    Some((0..pixel_count).flat_map(to_rgb).collect())
}

/// Returns the stored sample values. Bits above the stored bit depth may contain anything, and are discarded.
fn read_samples(frame: &DecodedPixelData<'_>, is_big_endian: bool) -> Option<Vec<i64>> {
    let (sample_bytes, bits) = match frame.bits_allocated() {
        // The library has already expanded each bit to a byte.
        1 => (1, 8),
        // The library decodes 32-bit big-endian samples incorrectly.
        32 if is_big_endian => return None,
        allocated @ (8 | 16 | 32) => (usize::from(allocated / 8), frame.bits_stored().clamp(1, allocated)),
        _ => return None,
    };
    let is_signed = frame.pixel_representation() == PixelRepresentation::Signed;
    let unused_bits = 64 - bits;

    let parse_sample = |bytes: &[u8]| {
        let value = bytes
            .iter()
            .rev()
            .fold(0u64, |value, byte| value << 8 | u64::from(*byte));
        // Shifting left and back again clears the unused bits, or fills them with the sign.
        let left_aligned = value << unused_bits;
        if is_signed {
            left_aligned as i64 >> unused_bits
        } else {
            (left_aligned >> unused_bits) as i64
        }
    };
    Some(frame.data().chunks_exact(sample_bytes).map(parse_sample).collect())
}

/// Returns a function that maps a sample to a gray level from 0 to 1.
///
/// It uses the file's window if there is one, else its VOI lookup table, else the range of the non-padding samples.
fn gray_transform<'a>(
    frame: &'a DecodedPixelData<'_>,
    samples: &[i64],
    is_padding: impl Fn(i64) -> bool,
) -> Box<dyn Fn(i64) -> f64 + 'a> {
    let rescale = frame
        .rescale()
        .ok()
        .and_then(|rescales| rescales.first().copied())
        .unwrap_or(Rescale::new(1.0, 0.0));
    let rescaled = move |sample: i64| rescale.apply(sample as f64);

    let window = frame.window().ok().flatten().and_then(|windows| windows.first());
    if let Some(window) = window.filter(|window| window.width > 0.0) {
        let function = frame
            .voi_lut_function()
            .ok()
            .flatten()
            .and_then(|functions| functions.first().copied());
        let transform = WindowLevelTransform::new(function.unwrap_or(VoiLutFunction::Linear), *window);
        return Box::new(move |sample| transform.apply(rescaled(sample), 1.0));
    }

    let table = frame
        .voi_lut_sequence()
        .ok()
        .flatten()
        .and_then(|tables| tables.first());
    if let Some(table) = table.filter(|table| !table.data.is_empty()) {
        let first_index = i64::from(table.min_pixel_value);
        let white = 2f64.powi(table.bits_stored.into()) - 1.0;
        return Box::new(move |sample| f64::from(*look_up(&table.data, first_index, rescaled(sample) as i64)) / white);
    }

    // Map the range of the rescaled samples to 0..=1. If the rescale slope is negative, the smallest sample has the
    // greatest rescaled value, so either end of the range may be black.
    let image_samples = || samples.iter().filter(|sample| !is_padding(**sample));
    let [start, end] =
        [image_samples().min(), image_samples().max()].map(|sample| rescaled(sample.copied().unwrap_or(0)));
    let black = start.min(end);
    let range = (start - end).abs().max(f64::MIN_POSITIVE);
    Box::new(move |sample| (rescaled(sample) - black) / range)
}

/// Returns a function that tells whether a sample is padding, which fills the corners outside the scanned area.
///
/// Files confuse signed and unsigned values in the padding tags, so values are compared by their low 16 bits.
fn padding_predicate(object: &DefaultDicomObject) -> impl Fn(i64) -> bool {
    let [value, limit] = [PIXEL_PADDING_VALUE, PIXEL_PADDING_RANGE_LIMIT]
        .map(|tag| object.get(tag)?.to_int::<i32>().ok().map(|number| number as i16));
    let range = value.map(|value| {
        let limit = limit.unwrap_or(value);
        value.min(limit)..=value.max(limit)
    });
    move |sample| range.as_ref().is_some_and(|range| range.contains(&(sample as i16)))
}

/// Returns the first mapped index and the non-empty lookup table for one channel of the palette.
fn read_palette(object: &DefaultDicomObject, channel: u16) -> Option<(i64, Vec<u8>)> {
    let descriptor_tag = Tag(0x0028, 0x1101 + channel);
    let data_tag = Tag(0x0028, 0x1201 + channel);
    let descriptor = object.get(descriptor_tag)?.to_multi_int::<i64>().ok()?;
    let &[entry_count, first_index, bits] = &descriptor[..] else {
        return None;
    };

    let data = object.get(data_tag)?.to_bytes().ok()?;
    let table: Vec<u8> = if data.len() as i64 == entry_count {
        data.to_vec()
    } else {
        // Entries are little-endian 16-bit words. Keep the high byte, unless the entries use only 8 bits.
        let words = data.as_chunks::<2>().0;
        words
            .iter()
            .map(|&[low, high]| if bits > 8 { high } else { low })
            .collect()
    };
    (!table.is_empty()).then_some((first_index, table))
}

/// Looks up `index` in the non-empty `table`, which starts at `first_index`. The index is clamped to the table.
fn look_up<T>(table: &[T], first_index: i64, index: i64) -> &T {
    let position = index.saturating_sub(first_index);
    &table[position.clamp(0, table.len() as i64 - 1) as usize]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn element(group: u16, number: u16, vr: &str, value: &[u8]) -> Vec<u8> {
        let length = if vr == "OW" {
            [&[0; 2][..], &(value.len() as u32).to_le_bytes()].concat()
        } else {
            (value.len() as u16).to_le_bytes().into()
        };
        [
            &group.to_le_bytes()[..],
            &number.to_le_bytes(),
            vr.as_bytes(),
            &length,
            value,
        ]
        .concat()
    }

    /// Builds a CT scan with two frames of four signed samples each, and a window from 0 to 100.
    fn file(photometric: &str) -> Vec<u8> {
        let number = |number, value: u16| element(0x28, number, "US", &value.to_le_bytes());
        let text = |group, number, vr, text: &str| element(group, number, vr, text.as_bytes());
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
            // Study date, modality and patient name.
            [
                text(8, 0x20, "DA", "20240501"),
                text(8, 0x60, "CS", "CT"),
                text(0x10, 0x10, "PN", "Doe^Jane"),
            ]
            .concat(),
            // Patient ID, body part and series.
            [
                text(0x10, 0x20, "LO", "4711"),
                text(0x18, 0x15, "CS", "HEAD"),
                text(0x20, 0xE, "UI", "1.4\0"),
            ]
            .concat(),
            // Samples per pixel, photometric interpretation, and the numbers of frames, rows and columns.
            [
                number(2, 1),
                text(0x28, 4, "CS", photometric),
                text(0x28, 8, "IS", "2 "),
                number(0x10, 1),
                number(0x11, 4),
            ]
            .concat(),
            // Bits allocated, bits stored, high bit, and pixel representation (signed).
            [
                number(0x100, 16),
                number(0x101, 12),
                number(0x102, 11),
                number(0x103, 1),
            ]
            .concat(),
            // Window center, window width, rescale intercept and rescale slope.
            [(0x1050, "50.5"), (0x1051, "101 "), (0x1052, "-1000 "), (0x1053, "1 ")]
                .map(|(n, x)| text(0x28, n, "DS", x))
                .concat(),
            element(0x7FE0, 0x10, "OW", &samples),
        ]
        .concat()
    }

    #[test]
    fn a_frame_is_windowed_and_its_metadata_has_no_patient_data() {
        for (photometric, expected) in [("MONOCHROME2 ", [0, 64, 191, 255]), ("MONOCHROME1 ", [255, 191, 64, 0])] {
            let file = file(photometric);
            let image = DecodeRequest {
                max_pixels: 4,
                min_short_side: 1,
                page: 1,
                reserve_memory: &mut |_| Ok(()),
            }
            .run(&file)
            .unwrap();
            assert_eq!(
                image.pixels.pixels().map(|pixel| pixel[1]).collect::<Vec<_>>(),
                expected
            );
            let expected_metadata = json!({ "format": "DICOM", "width": 4, "height": 1, "bytes": file.len(), "page": 2, "pages": 2,
                "modality": "CT", "body_part": "HEAD", "series": "1.4" });
            assert_eq!(
                (json!(image.metadata), frame_count(&file)),
                (expected_metadata, Some(2))
            );
        }
    }

    #[test]
    fn extreme_indexes_are_clamped_to_the_table() {
        let table = [10, 20, 30];
        assert_eq!(*look_up(&table, 5, 6), 20);
        assert_eq!(*look_up(&table, 5, i64::MIN), 10);
        assert_eq!(*look_up(&table, i64::MIN, 0), 30);
    }

    #[test]
    fn a_color_sample_has_at_most_the_allocated_bits() {
        let mut file = file("RGB ");
        // Replace the samples per pixel, the number of columns, and the stored bits.
        for (number, old_value, new_value) in [(2, 1, 3), (0x11, 4, 1), (0x101, 12, 100)] {
            let old_element = element(0x28, number, "US", &[old_value, 0]);
            let end = memchr::memmem::find(&file, &old_element).unwrap() + old_element.len();
            file[end - 2] = new_value;
        }

        let request = DecodeRequest {
            max_pixels: 4,
            min_short_side: 1,
            page: 1,
            reserve_memory: &mut |_| Ok(()),
        };
        // The high bytes of the samples 0, -2000 and 1025.
        assert_eq!(request.run(&file).unwrap().pixels.into_raw(), [0, 248, 4]);
    }

    #[test]
    fn a_file_needs_neither_its_preamble_nor_its_meta_information() {
        let file = file("MONOCHROME2 ");
        let data_set = memchr::memmem::find(&file, b"\x08\0\x20\0DA").unwrap();
        let pixels = |file| {
            DecodeRequest {
                max_pixels: 4,
                min_short_side: 1,
                page: 1,
                reserve_memory: &mut |_| Ok(()),
            }
            .run(file)
            .unwrap()
            .pixels
        };
        assert_eq!(
            [
                pixels(&file[PREAMBLE_BYTES + b"DICM".len()..]),
                pixels(&file[data_set..])
            ],
            [pixels(&file), pixels(&file)]
        );
    }
}
