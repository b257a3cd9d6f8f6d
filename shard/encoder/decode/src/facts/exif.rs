//! Reads time, camera and place from Exif data, which have the form of a TIFF. CIPA DC-008.

use super::{Facts, MAX_TEXT_BYTES, camera, degrees, named, place, time};
use crate::decoders::raw::canon_directory;
use crate::decoders::tiff_directory::{Directory, Tiff};

const MAKE: u16 = 271;
const MODEL: u16 = 272;
const EXIF_DIRECTORY: u16 = 0x8769;
const GPS_DIRECTORY: u16 = 0x8825;
/// When the picture was taken, and when it was digitised.
const TIMES: [u16; 2] = [0x9003, 0x9004];
/// Each has its direction in the tag before it.
const LATITUDE: u16 = 2;
const LONGITUDE: u16 = 4;

/// The Exif data somewhere in `bytes`, from their TIFF header on.
pub(super) fn find(bytes: &[u8]) -> Option<&[u8]> {
    let mut found = memchr::memmem::find_iter(bytes, b"Exif\0\0").map(|at| &bytes[at + 6..]);
    found.find(|rest| rest.starts_with(b"MM\0*") || rest.starts_with(b"II*\0"))
}

/// `file`: Exif data, a TIFF, or a camera's raw file.
pub(super) fn read(file: &[u8]) -> Facts {
    let [first, exif, gps] = match Tiff::of(file).and_then(|tiff| tiff.directories().first().copied()) {
        Some(first) => [Some(first), first.below(EXIF_DIRECTORY), first.below(GPS_DIRECTORY)],
        None => [b"CMT1", b"CMT2", b"CMT4"].map(|kind| canon_directory(file, kind)),
    };
    let taken = TIMES.iter().find_map(|tag| time(text(exif, *tag).or_else(|| text(first, *tag))?));
    let angle = |tag| degrees(gps?.fractions(tag), text(gps, tag - 1).unwrap_or_default());
    let mut facts = named([("taken", taken), ("camera", camera(text(first, MAKE), text(first, MODEL)))]);
    facts.extend(place(angle(LATITUDE), angle(LONGITUDE)));
    facts
}

fn text<'a>(directory: Option<Directory<'a>>, tag: u16) -> Option<&'a str> {
    str::from_utf8(directory?.bytes(tag)?.split(|byte| *byte == 0).next()?)
        .ok()
        .filter(|text| text.len() <= MAX_TEXT_BYTES)
}
