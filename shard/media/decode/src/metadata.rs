//! Reads the metadata of an image file from its Exif block, its XMP packets and its IPTC record.
//!
//! The modules `exif`, `xmp` and `iptc` each parse one standard into searchable values, and [`read`] merges the
//! results. Duplicate detection needs two more kinds of values: `evidence` measures the quality of the file, and
//! `digests` hashes its metadata.

mod digests;
pub(crate) mod evidence;
mod exif;
mod iptc;
mod named_digests;
mod png;
mod xmp;

pub use named_digests::{DIGESTS_ATTRIBUTE, MetadataDigests};
use serde_json::Value;
pub(crate) use xmp::parse_xmp;
pub use xmp::read_xmp_sidecar;

use crate::decoders::jpeg::Markers;
use crate::decoders::tiff_directory::Tiff;
use crate::format::Format;

/// The metadata of a file, keyed by the names in `omma_common::file_attributes`. Times are RFC 3339 strings.
pub type FileMetadata = serde_json::Map<String, Value>;

/// The number of bytes at each end of a file that are searched for metadata.
const SEARCHED_BYTES: usize = 512 << 10;
/// Longer strings are ignored, except for titles and captions.
pub(crate) const MAX_TEXT_BYTES: usize = 128;
/// Longer captions are truncated.
const MAX_CAPTION_BYTES: usize = 1024;
/// Longer titles are truncated.
const MAX_TITLE_BYTES: usize = MAX_CAPTION_BYTES / 4;
const MAX_KEYWORDS: usize = 64;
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

/// Sets `taken` to the capture time. Without one, it falls back to the creation time and records that in
/// `taken_source`.
fn time_metadata(captured: Option<Value>, created: Option<Value>) -> FileMetadata {
    let source = (captured.is_none() && created.is_some()).then(|| "created".into());
    from_entries([("taken", captured.or(created)), ("taken_source", source)])
}

/// Trims, truncates and deduplicates the title, the caption and the keywords of an image.
fn description_metadata(
    title: Option<&str>,
    caption: Option<&str>,
    keywords: impl IntoIterator<Item = impl AsRef<str>>,
) -> FileMetadata {
    let trim = |text: &str| text.trim_matches(|c: char| c.is_whitespace() || c == '\0').to_owned();
    let truncate = |text: Option<&str>, max_bytes: usize| -> Option<Value> {
        let text = trim(text?);
        (!text.is_empty()).then(|| text[..text.floor_char_boundary(max_bytes)].into())
    };

    let mut unique_keywords = Vec::new();
    for keyword in keywords {
        let keyword = trim(keyword.as_ref());
        let has_valid_length = (1..=MAX_TEXT_BYTES).contains(&keyword.len());
        if unique_keywords.len() < MAX_KEYWORDS && has_valid_length && !unique_keywords.contains(&keyword) {
            unique_keywords.push(keyword);
        }
    }

    let caption = caption.filter(|text| !is_default_caption(text.trim()));
    from_entries([
        ("title", truncate(title, MAX_TITLE_BYTES)),
        ("caption", truncate(caption, MAX_CAPTION_BYTES)),
        (
            "keywords",
            (!unique_keywords.is_empty()).then(|| unique_keywords.into()),
        ),
    ])
}

/// Whether `caption` is a placeholder that some cameras write into every photo.
fn is_default_caption(caption: &str) -> bool {
    caption.ends_with("DIGITAL CAMERA") || ["SONY DSC", "SAMSUNG", "default", "Exif_JPEG_PICTURE"].contains(&caption)
}

/// Decodes text as UTF-8 or, if that fails, as Latin-1. Old files do not declare their encoding.
pub(crate) fn decode_text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}

/// Returns the one-based page number and the page count, or nothing for a single-page file. `page` is zero-based.
pub(crate) fn page_metadata(page: u32, count: u32) -> FileMetadata {
    let is_multi_page = count > 1;
    from_entries([
        ("page", is_multi_page.then_some((page + 1).into())),
        ("pages", is_multi_page.then_some(count.into())),
    ])
}

/// Collects the entries that have a value.
fn from_entries<const N: usize>(entries: [(&str, Option<Value>); N]) -> FileMetadata {
    entries
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}

/// Converts "2024:05:01 12:30:00", "2024-05-01T12:30+02:00", or a prefix of either, to an RFC 3339 string.
///
/// Most files do not record a time zone, so any offset is ignored and the local time is labeled as UTC. This keeps each
/// photo on its local calendar day. Returns `None` if the date is invalid. An invalid time of day becomes midnight.
pub fn parse_time(text: &str) -> Option<Value> {
    let text = text.trim();
    let (date, rest) = text.split_once([' ', 'T']).unwrap_or((text, ""));

    // For an old photo, only the year or the month may be known.
    let [year @ 1800..=2200, month @ 0..=12, day @ 0..=31] = parse_three_numbers(date) else {
        return None;
    };
    let month = month.max(1);
    let day = day.max(1);

    let clock = rest.split(['+', '-', 'Z']).next()?;
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let [hour, minute, second] = match parse_three_numbers(clock) {
        // Some phones write the hour after midnight as 24.
        [hour @ 0..=24, minute @ 0..=59, second @ 0..=59] => [hour % 24, minute, second],
        _ => [0; 3],
    };

    let fraction: String = fraction.chars().take_while(char::is_ascii_digit).take(6).collect();
    let dot = if fraction.is_empty() { "" } else { "." };
    Some(format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{dot}{fraction}Z").into())
}

/// Parses the components of a date or a time of day. The first invalid or missing component and all later ones are 0.
fn parse_three_numbers(text: &str) -> [u16; 3] {
    let mut numbers = [0; 3];
    let parsed = text
        .split([':', '-', '/'])
        .map_while(|part| part.trim().parse::<u16>().ok());
    for (component, number) in numbers.iter_mut().zip(parsed) {
        *component = number;
    }
    numbers
}

/// Combines make and model into a name such as "Apple iPhone 15" or "NIKON D750".
///
/// The make is omitted if the model already begins with it, and corporate suffixes are removed from it.
fn camera_name(make: Option<&str>, model: Option<&str>) -> Option<Value> {
    const CORPORATE_SUFFIXES: [&str; 8] = [
        "co",
        "company",
        "computer",
        "corp",
        "corporation",
        "imaging",
        "ltd",
        "optical",
    ];
    let model = model?.trim();
    let mut words: Vec<&str> = make
        .unwrap_or_default()
        .split([' ', ',', '.'])
        .filter(|word| !word.is_empty() && !CORPORATE_SUFFIXES.contains(&word.to_lowercase().as_str()))
        .collect();

    let lowercase_model = model.to_lowercase();
    if words
        .iter()
        .any(|word| lowercase_model.starts_with(&word.to_lowercase()))
    {
        words.clear();
    }
    words.push(model);
    (!model.is_empty()).then(|| words.join(" ").into())
}

/// Returns the location attributes for coordinates in degrees north and east.
///
/// The result is empty if a coordinate is missing or out of range, and for (0, 0), which cameras write without a GPS
/// fix.
pub fn location_metadata(latitude: Option<f64>, longitude: Option<f64>) -> FileMetadata {
    let Some((latitude, longitude)) = latitude.zip(longitude) else {
        return FileMetadata::new();
    };
    let is_in_range = latitude.abs() <= 90.0 && longitude.abs() <= 180.0;
    if !is_in_range || (latitude, longitude) == (0.0, 0.0) {
        return FileMetadata::new();
    }

    from_entries([
        ("has_place", Some(true.into())),
        ("place.latitude", Some(latitude.into())),
        ("place.longitude", Some(longitude.into())),
    ])
}

/// Converts degrees, minutes and seconds to decimal degrees, which are negative in the south and the west.
///
/// Minutes and seconds that are NaN count as unknown, and are skipped.
fn decimal_degrees(mut parts: impl Iterator<Item = f64>, direction: &str) -> Option<f64> {
    let degrees = parts.next()?;
    let fractions = parts
        .zip([60.0, 3600.0])
        .map(|(part, divisor)| part.abs() / divisor)
        .filter(|part| !part.is_nan());
    let magnitude = degrees.abs() + fractions.sum::<f64>();

    let is_negative = degrees < 0.0 || direction.starts_with(['S', 'W', 's', 'w']);
    Some(if is_negative { -magnitude } else { magnitude })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_the_local_time_of_the_camera() {
        for (text, expected) in [
            ("2024:05:01 12:30:00", "2024-05-01T12:30:00Z"),
            ("2024-05-01T12:30-07:00", "2024-05-01T12:30:00Z"),
            ("2024-05-01T12:30:00.25Z", "2024-05-01T12:30:00.25Z"),
            ("2024:05:01 24:30:00", "2024-05-01T00:30:00Z"),
            ("1999-12-31", "1999-12-31T00:00:00Z"),
            ("1978", "1978-01-01T00:00:00Z"),
            ("1978:06:00 99:99:99", "1978-06-01T00:00:00Z"),
        ] {
            assert_eq!(parse_time(text).unwrap(), expected, "{text}");
        }
        assert_eq!(
            ["0000:00:00 00:00:00", "    :  :     :  :  ", "24", ""].map(parse_time),
            [const { None }; 4]
        );
    }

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

    #[test]
    fn a_camera_name_contains_the_make_once() {
        for (make, model, name) in [
            ("Apple", "iPhone 15", "Apple iPhone 15"),
            ("NIKON CORPORATION", "NIKON D750", "NIKON D750"),
            ("EASTMAN KODAK COMPANY", "KODAK DX4530", "KODAK DX4530"),
            ("OLYMPUS IMAGING CORP.  ", "E-M5   ", "OLYMPUS E-M5"),
        ] {
            assert_eq!(camera_name(Some(make), Some(model)).unwrap(), name);
        }
    }
}
