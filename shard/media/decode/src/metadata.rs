//! Reads the metadata of an image file from its Exif block, its XMP packets and its IPTC record.
//!
//! The modules `exif` and `iptc`, and [`parse_xmp`], each parse one standard into searchable values, and [`read`]
//! merges the results. Duplicate detection needs two more kinds of values: `evidence` measures the quality of the file,
//! and `digests` hashes its metadata.

mod digests;
pub(crate) mod evidence;
mod exif;
mod iptc;
mod png;

use omma_media::format::Format;
use omma_media::metadata::{FileMetadata, from_entries, parse_xmp, time_metadata};
use serde_json::Value;

use crate::decoders::jpeg::Markers;
use crate::decoders::tiff_directory::Tiff;

/// The number of bytes at each end of a file that are searched for metadata.
const SEARCHED_BYTES: usize = 512 << 10;
/// The TIFF tag that holds the XMP packet.
const XMP_TAG: u16 = 700;
/// The TIFF tag that holds the IPTC record.
const IPTC_TAG: u16 = 33723;

/// Reads and merges all metadata of a file.
///
/// `width` and `height` describe the upright image. `decoder_exif` is the Exif block that the decoder found, if any,
/// starting at its TIFF header.
pub(crate) fn read(
    file: &[u8],
    format: Format,
    (width, height): (u32, u32),
    decoder_exif: Option<&[u8]>,
) -> FileMetadata {
    let png_blocks = if format == Format::Png {
        png::extract_blocks(file)
    } else {
        Vec::new()
    };
    // The two byte ranges that are searched for metadata blocks.
    let (head, tail) = match format {
        Format::Png => (&png_blocks[..], &[][..]),
        // A DICOM file is not searched, because any part of it may contain patient data.
        Format::Dicom => (&[][..], &[][..]),
        // A search would find the metadata of an embedded image instead of the document's.
        Format::Pdf | Format::Svg => (&[][..], &[][..]),
        Format::Jpeg => (&file[..Markers::header_len(file)], &[][..]),
        _ => {
            let (head, rest) = file.split_at(file.len().min(SEARCHED_BYTES));
            (head, &rest[rest.len().saturating_sub(SEARCHED_BYTES)..])
        }
    };

    // TIFFs and raw files have the structure of an Exif block themselves.
    let tiff_file = matches!(format, Format::Tiff | Format::Raw).then_some(file);
    let tiff_tag = |tag| tiff_file.and_then(|file| Tiff::new(file)?.directories().first()?.bytes(tag));
    let embedded_exif = decoder_exif.or_else(|| exif::find(head)).or_else(|| exif::find(tail));
    let exif_blocks = [tiff_file, embedded_exif];

    // Earlier sources take precedence. As in the Metadata Working Group's guidelines, Exif is preferred for camera
    // data, and XMP for titles, captions and keywords.
    let mut metadata = FileMetadata::new();
    for block in exif_blocks.into_iter().flatten() {
        metadata = merge(metadata, exif::read_camera_data(block, (width, height)));
    }
    for bytes in [tiff_tag(XMP_TAG).unwrap_or_default(), head, tail] {
        metadata = merge(metadata, parse_xmp(bytes));
    }
    if let Some(record) = tiff_tag(IPTC_TAG).or_else(|| iptc::find(head)) {
        metadata = merge(metadata, iptc::read(record));
    }
    for block in exif_blocks.into_iter().flatten() {
        metadata = merge(metadata, exif::read_description(block));
    }
    if format == Format::Png {
        metadata = merge(metadata, time_metadata(None, png::creation_time(file)));
    }

    let format_name = if format == Format::Raw { "RAW" } else { format.name() };
    metadata.extend(from_entries([
        ("format", Some(format_name.into())),
        ("width", Some(width.into())),
        ("height", Some(height.into())),
        ("bytes", Some(file.len().into())),
    ]));
    metadata
}

/// Adds the values of `secondary` that `primary` lacks.
///
/// There are two exceptions. First, keyword lists are combined. Second, a real capture time in `secondary` replaces a
/// fallback time in `primary`. The key `taken` holds the time at which the photo was taken or, as a fallback, the time
/// at which it was created or digitized. The key `taken_source` is present only for such a fallback.
fn merge(mut primary: FileMetadata, mut secondary: FileMetadata) -> FileMetadata {
    let secondary_has_capture_time = secondary.contains_key("taken") && !secondary.contains_key("taken_source");
    if primary.contains_key("taken_source") && secondary_has_capture_time {
        primary.retain(|name, _| !name.starts_with("taken"));
    }
    // If `primary` keeps its time, the fallback marker of `secondary` must not be attached to that time.
    if primary.contains_key("taken") {
        secondary.retain(|name, _| name != "taken_source");
    }

    for (name, value) in secondary {
        let existing = primary.entry(name).or_insert_with(|| value.clone());
        if let Value::Array(items) = existing
            && let Value::Array(candidates) = value
        {
            let new_items: Vec<Value> = candidates.into_iter().filter(|item| !items.contains(item)).collect();
            items.extend(new_items);
        }
    }
    primary
}

#[cfg(test)]
mod tests {
    use omma_media::metadata::{description_metadata, parse_time};

    use super::*;

    #[test]
    fn a_capture_time_wins_over_a_creation_time_in_any_order() {
        let captured = || time_metadata(parse_time("1978"), parse_time("2020"));
        let created = || time_metadata(None, parse_time("2021"));
        for sources in [
            [captured(), created(), FileMetadata::new()],
            [created(), FileMetadata::new(), captured()],
        ] {
            assert_eq!(
                sources.into_iter().fold(FileMetadata::new(), merge),
                time_metadata(parse_time("1978"), None)
            );
        }
        let merged = merge(
            description_metadata(None, Some(" a "), ["x", "y"]),
            description_metadata(Some(""), Some("b"), ["y", "z"]),
        );
        assert_eq!(merged, description_metadata(None, Some("a"), ["x", "y", "z"]));
    }
}
