//! Reads Exif data, which have the form of a TIFF. CIPA DC-008.

use super::{Facts, MAX_TEXT_BYTES, camera, decoded, degrees, named, place, taken, time};
use crate::decoders::raw::canon_directory;
use crate::decoders::tiff_directory::{Directory, Tiff};

const DESCRIPTION: u16 = 270;
const MAKE: u16 = 271;
const MODEL: u16 = 272;
const SOFTWARE: u16 = 305;
pub(super) const EXIF_DIRECTORY: u16 = 0x8769;
pub(super) const GPS_DIRECTORY: u16 = 0x8825;
/// When the picture was taken, and when it was digitised; each with the tag of its fraction of a second.
const TIMES: [(u16, u16); 2] = [(0x9003, 0x9291), (0x9004, 0x9292)];
/// The time, the aperture, and the bias.
const EXPOSURE: [u16; 3] = [0x829A, 0x829D, 0x9204];
const ISO: u16 = 0x8827;
/// The width and the height that the picture had when these data were written.
const SIDES: [u16; 2] = [0xA002, 0xA003];
/// The title, the comment and the keywords of Windows, and its rating.
const WINDOWS: [u16; 3] = [0x9C9B, 0x9C9C, 0x9C9E];
const RATING: u16 = 0x4746;
/// Each has its direction in the tag before it.
const LATITUDE: u16 = 2;
const LONGITUDE: u16 = 4;

/// The Exif data somewhere in `bytes`, from their TIFF header on.
pub(super) fn find(bytes: &[u8]) -> Option<&[u8]> {
    let mut found = memchr::memmem::find_iter(bytes, b"Exif\0\0").map(|at| &bytes[at + 6..]);
    found.find(|rest| rest.starts_with(b"MM\0*") || rest.starts_with(b"II*\0"))
}

/// The first directory, that of the Exif data, and that of the place. `file`: Exif data, a TIFF, or a camera's raw file.
fn directories(file: &[u8]) -> [Option<Directory<'_>>; 3] {
    match Tiff::of(file).and_then(|tiff| tiff.directories().first().copied()) {
        Some(first) => [Some(first), first.below(EXIF_DIRECTORY), first.below(GPS_DIRECTORY)],
        None => [b"CMT1", b"CMT2", b"CMT4"].map(|kind| canon_directory(file, kind)),
    }
}

/// What the camera has noted. `size`: of the picture.
pub(super) fn read(file: &[u8], size: (u32, u32)) -> Facts {
    let [first, exif, gps] = directories(file);
    let [taking, creating] = TIMES.map(|(tag, fraction)| {
        let whole = text(exif, tag).or_else(|| text(first, tag))?.trim();
        time(&format!("{whole}.{}", text(exif, fraction).unwrap_or_default().trim()))
    });
    let angle = |tag| degrees(gps?.fractions(tag), text(gps, tag - 1).unwrap_or_default());
    let [width, height] = SIDES.map(|tag| exif?.number(tag).filter(|side| *side > 0));
    let camera = camera(text(first, MAKE), text(first, MODEL));
    let is_native = width
        .zip(height)
        .filter(|_| camera.is_some())
        .map(|(w, h)| [(w, h), (h, w)].contains(&size));
    let mut facts = named([
        ("camera", camera),
        ("exposure", exif.and_then(exposure).map(Into::into)),
        (
            "software",
            text(first, SOFTWARE)
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(Into::into),
        ),
        (
            super::evidence::NATIVE,
            is_native.map(|is_native| u8::from(is_native).into()),
        ),
    ]);
    facts.extend(taken(taking, creating));
    facts.extend(place(angle(LATITUDE), angle(LONGITUDE)));
    facts
}

/// Such as "1/250 s, f/2.8, ISO 100, -1.0 EV".
fn exposure(exif: Directory<'_>) -> Option<String> {
    let [seconds, aperture, bias] = EXPOSURE.map(|tag| exif.fractions(tag).next().filter(|number| number.is_normal()));
    let parts = [
        seconds.map(|s| {
            if s < 0.3 {
                format!("1/{:.0} s", 1.0 / s)
            } else {
                format!("{s:.1} s")
            }
        }),
        aperture.map(|number| format!("f/{number:.1}")),
        exif.number(ISO)
            .filter(|speed| *speed > 0)
            .map(|speed| format!("ISO {speed}")),
        bias.map(|stops| format!("{stops:+.1} EV")),
    ];
    Some(Vec::from_iter(parts.into_iter().flatten()).join(", ")).filter(|text| !text.is_empty())
}

/// What people have written.
pub(super) fn words(file: &[u8]) -> Facts {
    let [Some(first), ..] = directories(file) else {
        return Facts::new();
    };
    let [title, comment, keywords] = WINDOWS.map(|tag| {
        let units = first.bytes(tag)?.as_chunks().0.iter().copied().map(u16::from_le_bytes);
        Some(String::from_utf16_lossy(&Vec::from_iter(
            units.take_while(|unit| *unit != 0),
        )))
    });
    let description = first
        .bytes(DESCRIPTION)
        .and_then(|bytes| bytes.split(|byte| *byte == 0).next())
        .map(decoded);
    let caption = description.filter(|text| !text.trim().is_empty()).or(comment);
    let mut facts = super::words(
        title.as_deref(),
        caption.as_deref(),
        keywords.unwrap_or_default().split(';'),
    );
    facts.extend(named([(
        "rating",
        first.number(RATING).filter(|stars| *stars <= 5).map(Into::into),
    )]));
    facts
}

fn text<'a>(directory: Option<Directory<'a>>, tag: u16) -> Option<&'a str> {
    str::from_utf8(directory?.bytes(tag)?.split(|byte| *byte == 0).next()?)
        .ok()
        .filter(|text| text.len() <= MAX_TEXT_BYTES)
}
