//! Reads what a file knows about its picture: from its `exif` data and its `xmp` packets.

mod exif;
mod xmp;

use serde_json::Value;
pub use xmp::read_xmp;

use crate::decoders::jpeg::Markers;
use crate::decoders::tiff_directory::Tiff;
use crate::format::Format;

/// Values by the names that `omma_common::file_attributes` lists. Times are texts of RFC 3339.
pub type Facts = serde_json::Map<String, Value>;

/// Bytes at each end of a file in which its metadata are looked for.
const SEARCHED_BYTES: usize = 512 << 10;
/// Longer texts are ignored.
pub(crate) const MAX_TEXT_BYTES: usize = 128;
/// The tag of a TIFF that has its XMP packet.
const XMP: u16 = 700;

/// `size`: of the upright picture. `exif`: what the decoder has found, from its TIFF header on.
pub(crate) fn read(file: &[u8], format: Format, (width, height): (u32, u32), exif: Option<&[u8]>) -> Facts {
    let (start, end) = match format {
        // Nothing in it is known to be free of a patient's data.
        Format::Dicom => (&[][..], &[][..]),
        Format::Jpeg => (&file[..Markers::header_bytes(file)], &[][..]),
        _ => {
            let (start, rest) = file.split_at(file.len().min(SEARCHED_BYTES));
            (start, &rest[rest.len().saturating_sub(SEARCHED_BYTES)..])
        }
    };
    let own = Some(file).filter(|_| matches!(format, Format::Tiff | Format::Raw));
    let listed = own.and_then(|file| Tiff::of(file)?.directories().first()?.bytes(XMP));
    // What comes later wins.
    let mut facts: Facts = [end, start, listed.unwrap_or_default()].into_iter().flat_map(read_xmp).collect();
    let found = exif.or_else(|| exif::find(start)).or_else(|| exif::find(end));
    facts.extend([found, own].into_iter().flatten().flat_map(exif::read));
    let name = if format == Format::Raw { "RAW" } else { format.name() };
    let basics =
        [("format", name.into()), ("width", width.into()), ("height", height.into()), ("bytes", file.len().into())];
    facts.extend(named(basics.map(|(name, value)| (name, Some(value)))));
    facts
}

/// Says which of several pages a picture is. `page` counts from 0.
pub(crate) fn pages(page: u32, count: u32) -> Facts {
    named([("page", page + 1), ("pages", count)].map(|(name, number)| (name, (count > 1).then(|| number.into()))))
}

fn named<const N: usize>(values: [(&str, Option<Value>); N]) -> Facts {
    values.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Reads "2024:05:01 12:30:00", "2024-05-01T12:30+02:00" and their beginnings. The time is that on the camera's clock, whose zone
/// most files do not name, so all are taken for UTC: a day is then the photographer's.
fn time(text: &str) -> Option<Value> {
    let (day, rest) = text.trim().split_once([' ', 'T']).unwrap_or((text.trim(), ""));
    let numbers = |text: &str| text.split([':', '-', '/']).map_while(|part| part.parse().ok()).collect::<Vec<u16>>();
    let &[year @ 1800..=2200, month @ 1..=12, day @ 1..=31] = &numbers(day)[..] else { return None };
    let clock = numbers(rest.split(['.', '+', '-', 'Z']).next()?);
    let [hour, minute, second] = [0, 1, 2].map(|at| clock.get(at).copied().unwrap_or(0));
    Some(format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z").into())
}

/// "Apple iPhone 15" and "NIKON D750": some models name their maker, and some makers their legal form.
fn camera(make: Option<&str>, model: Option<&str>) -> Option<Value> {
    const LEGAL: [&str; 8] = ["co", "company", "computer", "corp", "corporation", "imaging", "ltd", "optical"];
    let model = model?.trim();
    let words = make.unwrap_or_default().split([' ', ',', '.']).filter(|word| !word.is_empty());
    let mut words: Vec<_> = words.filter(|word| !LEGAL.contains(&word.to_lowercase().as_str())).collect();
    if words.iter().any(|word| model.to_lowercase().starts_with(&word.to_lowercase())) {
        words.clear();
    }
    words.push(model);
    (!model.is_empty()).then(|| words.join(" ").into())
}

/// Degrees north and east. Cameras without a signal write zeros.
fn place(latitude: Option<f64>, longitude: Option<f64>) -> Facts {
    let is_real =
        |(north, east): &(f64, f64)| north.abs() <= 90.0 && east.abs() <= 180.0 && (*north, *east) != (0.0, 0.0);
    let place = latitude.zip(longitude).filter(is_real);
    named([
        ("place.latitude", place.map(|place| place.0.into())),
        ("place.longitude", place.map(|place| place.1.into())),
    ])
}

/// Adds degrees, minutes and seconds, which are negative towards the south and the west.
fn degrees(parts: impl Iterator<Item = f64>, direction: &str) -> Option<f64> {
    let sum = parts.zip([1.0, 60.0, 3600.0]).map(|(part, divisor)| part / divisor).reduce(|sum, part| sum + part)?;
    Some(if direction.starts_with(['S', 'W']) { -sum } else { sum })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_on_the_cameras_clock() {
        for text in ["2024:05:01 12:30:00", "2024-05-01T12:30-07:00", "2024-05-01T12:30:00.25Z"] {
            assert_eq!(time(text).unwrap(), "2024-05-01T12:30:00Z", "{text}");
        }
        assert_eq!(time("1999-12-31").unwrap(), "1999-12-31T00:00:00Z");
        assert_eq!(["0000:00:00 00:00:00", "    :  :     :  :  ", "2024", ""].map(time), [const { None }; 4]);
    }

    #[test]
    fn a_camera_names_its_maker_once() {
        for (make, model, name) in [
            ("Apple", "iPhone 15", "Apple iPhone 15"),
            ("NIKON CORPORATION", "NIKON D750", "NIKON D750"),
            ("EASTMAN KODAK COMPANY", "KODAK DX4530", "KODAK DX4530"),
            ("OLYMPUS IMAGING CORP.  ", "E-M5   ", "OLYMPUS E-M5"),
        ] {
            assert_eq!(camera(Some(make), Some(model)).unwrap(), name);
        }
    }
}
