//! Reads the metadata of an image file from its `exif` data, its `xmp` packets and its `iptc` record. `evidence` and `digests`
//! add what is needed to judge duplicates.

mod digests;
pub(crate) mod evidence;
mod exif;
mod iptc;
mod notes;
mod png;
mod xmp;

pub use notes::{NOTES, Notes};
use serde_json::Value;
pub(crate) use xmp::parse_xmp;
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
/// Captions are cut to so many bytes, and titles to a quarter of it.
const MAX_CAPTION_BYTES: usize = 1024;
/// The tags of a TIFF that have its XMP packet and its IPTC record.
const XMP: u16 = 700;
const IPTC: u16 = 33723;

/// `size`: of the upright picture. `exif`: what the decoder has found, from its TIFF header on.
pub(crate) fn read(file: &[u8], format: Format, (width, height): (u32, u32), exif: Option<&[u8]>) -> Facts {
    let of_png = if format == Format::Png {
        png::unpacked(file)
    } else {
        Vec::new()
    };
    let (start, end) = match format {
        Format::Png => (&of_png[..], &[][..]),
        // Nothing in it is known to be free of a patient's data.
        Format::Dicom => (&[][..], &[][..]),
        // They would be those of some picture inside.
        Format::Pdf | Format::Svg => (&[][..], &[][..]),
        Format::Jpeg => (&file[..Markers::header_bytes(file)], &[][..]),
        _ => {
            let (start, rest) = file.split_at(file.len().min(SEARCHED_BYTES));
            (start, &rest[rest.len().saturating_sub(SEARCHED_BYTES)..])
        }
    };
    let own = Some(file).filter(|_| matches!(format, Format::Tiff | Format::Raw));
    let listed = |tag| own.and_then(|file| Tiff::of(file)?.directories().first()?.bytes(tag));
    let found = exif.or_else(|| exif::find(start)).or_else(|| exif::find(end));
    let of_exif = || [own, found].into_iter().flatten();
    // The order of the Metadata Working Group's guidelines: Exif knows best what the camera did, and XMP what people wrote.
    let sources = of_exif()
        .map(|exif| exif::read(exif, (width, height)))
        .chain([listed(XMP).unwrap_or_default(), start, end].map(parse_xmp))
        .chain(listed(IPTC).or_else(|| iptc::find(start)).map(iptc::read))
        .chain(of_exif().map(exif::words))
        .chain((format == Format::Png).then(|| taken(None, png::creation_time(file))));
    let mut facts = sources.fold(Facts::new(), filled);
    let name = if format == Format::Raw { "RAW" } else { format.name() };
    let basics = [
        ("format", name.into()),
        ("width", width.into()),
        ("height", height.into()),
        ("bytes", file.len().into()),
    ];
    facts.extend(named(basics.map(|(name, value)| (name, Some(value)))));
    facts
}

/// Adds what is not known yet. Keywords add up, and a time of taking replaces one of creating or digitising.
fn filled(mut known: Facts, mut more: Facts) -> Facts {
    if known.contains_key("taken_source") && more.contains_key("taken") && !more.contains_key("taken_source") {
        known.retain(|name, _| !name.starts_with("taken"));
    }
    more.retain(|name, _| name != "taken_source" || !known.contains_key("taken"));
    for (name, value) in more {
        match (known.entry(name).or_insert_with(|| value.clone()), value) {
            (Value::Array(all), Value::Array(more)) => {
                let new = Vec::from_iter(more.into_iter().filter(|one| !all.contains(one)));
                all.extend(new);
            }
            _ => continue,
        }
    }
    known
}

/// The time of `taking`, or else that of `creating` the file, which is marked as such.
fn taken(taking: Option<Value>, creating: Option<Value>) -> Facts {
    let source = (taking.is_none() && creating.is_some()).then(|| "created".into());
    named([("taken", taking.or(creating)), ("taken_source", source)])
}

/// What people have written about a picture.
fn words(title: Option<&str>, caption: Option<&str>, keywords: impl IntoIterator<Item = impl AsRef<str>>) -> Facts {
    const MAX_KEYWORDS: usize = 64;
    let trimmed = |text: &str| text.trim_matches(|c: char| c.is_whitespace() || c == '\0').to_owned();
    let cut = |text: Option<&str>, most: usize| {
        let text = trimmed(text?);
        (!text.is_empty()).then(|| text[..text.floor_char_boundary(most)].into())
    };
    let mut all = Vec::new();
    for keyword in keywords.into_iter().map(|keyword| trimmed(keyword.as_ref())) {
        if all.len() < MAX_KEYWORDS && (1..=MAX_TEXT_BYTES).contains(&keyword.len()) && !all.contains(&keyword) {
            all.push(keyword);
        }
    }
    named([
        ("title", cut(title, MAX_CAPTION_BYTES / 4)),
        (
            "caption",
            cut(caption.filter(|text| !is_advertisement(text.trim())), MAX_CAPTION_BYTES),
        ),
        ("keywords", (!all.is_empty()).then(|| all.into())),
    ])
}

/// Some cameras put their name where the caption belongs.
fn is_advertisement(caption: &str) -> bool {
    caption.ends_with("DIGITAL CAMERA") || ["SONY DSC", "SAMSUNG", "default", "Exif_JPEG_PICTURE"].contains(&caption)
}

/// Old files do not name their encoding. What is no UTF-8 is mostly Latin-1.
pub(crate) fn decoded(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}

/// Says which of several pages a picture is. `page` counts from 0.
pub(crate) fn pages(page: u32, count: u32) -> Facts {
    named([("page", page + 1), ("pages", count)].map(|(name, number)| (name, (count > 1).then(|| number.into()))))
}

fn named<const N: usize>(values: [(&str, Option<Value>); N]) -> Facts {
    values
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}

/// Reads "2024:05:01 12:30:00", "2024-05-01T12:30+02:00" and their beginnings. The time is that on the camera's clock, whose zone
/// most files do not name, so all are taken for UTC: a day is then the photographer's.
pub fn time(text: &str) -> Option<Value> {
    let (day, rest) = text.trim().split_once([' ', 'T']).unwrap_or((text.trim(), ""));
    let numbers = |text: &str| {
        let mut numbers = text
            .split([':', '-', '/'])
            .map_while(|part| part.trim().parse::<u16>().ok());
        [(); 3].map(|()| numbers.next().unwrap_or(0))
    };
    // Of an old photo, only the year or the month may be known.
    let [year @ 1800..=2200, month @ 0..=12, day @ 0..=31] = numbers(day) else {
        return None;
    };
    let clock = rest.split(['+', '-', 'Z']).next()?;
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    // Some phones call the hour after midnight 24.
    let [hour, minute, second] = Some(numbers(clock))
        .filter(|[h, m, s]| *h <= 24 && *m.max(s) < 60)
        .unwrap_or_default();
    let fraction = String::from_iter(fraction.chars().take_while(char::is_ascii_digit).take(6));
    let (month, day, hour, dot) = (
        month.max(1),
        day.max(1),
        hour % 24,
        if fraction.is_empty() { "" } else { "." },
    );
    Some(format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{dot}{fraction}Z").into())
}

/// "Apple iPhone 15" and "NIKON D750": some models name their maker, and some makers their legal form.
fn camera(make: Option<&str>, model: Option<&str>) -> Option<Value> {
    const LEGAL: [&str; 8] = [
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
    let words = make
        .unwrap_or_default()
        .split([' ', ',', '.'])
        .filter(|word| !word.is_empty());
    let mut words: Vec<_> = words
        .filter(|word| !LEGAL.contains(&word.to_lowercase().as_str()))
        .collect();
    if words
        .iter()
        .any(|word| model.to_lowercase().starts_with(&word.to_lowercase()))
    {
        words.clear();
    }
    words.push(model);
    (!model.is_empty()).then(|| words.join(" ").into())
}

/// Degrees north and east. Cameras without a signal write zeros.
pub fn place(latitude: Option<f64>, longitude: Option<f64>) -> Facts {
    let is_real =
        |(north, east): &(f64, f64)| north.abs() <= 90.0 && east.abs() <= 180.0 && (*north, *east) != (0.0, 0.0);
    let place = latitude.zip(longitude).filter(is_real);
    named([
        ("has_place", place.map(|_| true.into())),
        ("place.latitude", place.map(|place| place.0.into())),
        ("place.longitude", place.map(|place| place.1.into())),
    ])
}

/// Adds degrees, minutes and seconds, which are negative towards the south and the west. Unknown minutes and seconds are NaN.
fn degrees(mut parts: impl Iterator<Item = f64>, direction: &str) -> Option<f64> {
    let whole = parts.next()?;
    let rest = parts
        .zip([60.0, 3600.0])
        .map(|(part, divisor)| part.abs() / divisor)
        .filter(|part| !part.is_nan());
    let sum = whole.abs() + rest.sum::<f64>();
    Some(if whole < 0.0 || direction.starts_with(['S', 'W', 's', 'w']) {
        -sum
    } else {
        sum
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_on_the_cameras_clock() {
        for (text, expected) in [
            ("2024:05:01 12:30:00", "2024-05-01T12:30:00Z"),
            ("2024-05-01T12:30-07:00", "2024-05-01T12:30:00Z"),
            ("2024-05-01T12:30:00.25Z", "2024-05-01T12:30:00.25Z"),
            ("2024:05:01 24:30:00", "2024-05-01T00:30:00Z"),
            ("1999-12-31", "1999-12-31T00:00:00Z"),
            ("1978", "1978-01-01T00:00:00Z"),
            ("1978:06:00 99:99:99", "1978-06-01T00:00:00Z"),
        ] {
            assert_eq!(time(text).unwrap(), expected, "{text}");
        }
        assert_eq!(
            ["0000:00:00 00:00:00", "    :  :     :  :  ", "24", ""].map(time),
            [const { None }; 4]
        );
    }

    #[test]
    fn a_time_of_taking_beats_one_of_creating_wherever_each_is() {
        let (taking, creating) = (|| taken(time("1978"), time("2020")), || taken(None, time("2021")));
        for sources in [
            [taking(), creating(), Facts::new()],
            [creating(), Facts::new(), taking()],
        ] {
            assert_eq!(
                sources.into_iter().fold(Facts::new(), filled),
                taken(time("1978"), None)
            );
        }
        let all = filled(
            words(None, Some(" a "), ["x", "y"]),
            words(Some(""), Some("b"), ["y", "z"]),
        );
        assert_eq!(all, words(None, Some("a"), ["x", "y", "z"]));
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
