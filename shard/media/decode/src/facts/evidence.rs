//! Collects what tells an original from its copies, which `omma_common::duplicates::Merits` weighs.

use image::RgbImage;
use image::metadata::Orientation;
use memchr::memmem;
use omma_forensics::{Compression, Steps, is_of_libjpeg, is_page_of_text, quality_of, spectrum, tint};
use omma_resize::{Pixels, read_part};
use xxhash_rust::xxh3::xxh3_64;

use super::{Facts, named};
use crate::decode::{Decoded, WORKING_MEMORY, area};
use crate::decoders::jpeg::{self, Markers};
use crate::format::Format;

/// 1 if the picture has the size that its camera has noted, and 0 if it has another.
pub(super) const NATIVE: &str = "evidence.native";
/// Rows that are read of a camera's own file. They cost little, and show whether it was saved again.
const TOP_ROWS: u32 = 128;
/// How the films begin that phones append to their photos.
const FILMS: [&[u8]; 3] = [b"ftypmp4", b"ftypisom", b"ftypqt  "];

/// `decoded`: not yet upright. `known`: what the metadata say.
pub(crate) fn of(file: &[u8], format: Format, decoded: &Decoded, known: &Facts) -> Facts {
    let steps = if format == Format::Jpeg {
        jpeg::luma_steps(file)
    } else {
        None
    };
    let is_lossless = matches!(format, Format::Png | Format::Bmp | Format::Tiff);
    let content = if format == Format::Jpeg {
        &file[Markers::header_bytes(file)..]
    } else {
        decoded.pixels.as_raw()
    };
    let traits = traits(file, format, decoded);
    let mut facts = named([
        (
            "quality",
            steps
                .map(|steps| quality_of(&steps))
                .or(is_lossless.then_some(100))
                .map(Into::into),
        ),
        ("traits", (!traits.is_empty()).then(|| traits.into())),
        ("evidence.pixels", Some((xxh3_64(content) as i64).into())),
        (
            "evidence.own_steps",
            steps.filter(|steps| !is_of_libjpeg(steps)).map(|_| 1.into()),
        ),
        ("evidence.tint", Some(tint_of(decoded).into())),
        (
            "evidence.upright",
            (decoded.orientation != Orientation::NoTransforms).then(|| 1.into()),
        ),
    ]);
    let steps = steps.unwrap_or([1; 10]);
    facts.extend(match decoded.reduced {
        None => measures(view(&decoded.pixels), Some(centre(decoded.pixels.dimensions())), &steps),
        Some((size, _)) => of_large_jpeg(file, size, known.get(NATIVE) == Some(&1.into()), &steps).unwrap_or_default(),
    });
    facts
}

/// What a file has beside the pixels that are compared.
fn traits(file: &[u8], format: Format, decoded: &Decoded) -> Vec<&'static str> {
    let (header, rest) = file.split_at(if format == Format::Jpeg {
        Markers::header_bytes(file)
    } else {
        file.len().min(64)
    });
    let has = |bytes: &[u8], mark: &[u8]| memmem::find(bytes, mark).is_some();
    let is_of_phone = matches!(format, Format::Jpeg | Format::Heic | Format::Avif);
    let is_sequence =
        is_of_phone && format != Format::Jpeg && [b"avis", b"msf1"].iter().any(|brand| has(header, *brand));
    let found = [
        ("animation", is_sequence),
        (
            "film",
            is_of_phone
                && memmem::find_iter(rest, b"ftyp").any(|at| FILMS.iter().any(|film| rest[at..].starts_with(film))),
        ),
        // A second view, a depth map or a gain map, by CIPA DC-007.
        ("attachments", format == Format::Jpeg && has(header, b"MPF\0")),
        ("text", is_page_of_text(view(&decoded.pixels))),
    ];
    decoded
        .traits
        .iter()
        .copied()
        .chain(found.into_iter().filter_map(|(name, is_so)| is_so.then_some(name)))
        .collect()
}

/// Of a grid of pixels in sRGB, in one number.
fn tint_of(Decoded { pixels, colours, .. }: &Decoded) -> i64 {
    const GRID: u32 = 96;
    let at = |n: u32, side: u32| (u64::from(2 * n + 1) * u64::from(side) / u64::from(2 * GRID)) as u32;
    let mut grid = RgbImage::from_fn(GRID, GRID, |x, y| {
        pixels[(at(x, pixels.width()), at(y, pixels.height()))]
    });
    colours.iter().for_each(|colours| colours.apply(&mut grid));
    tint(&grid).iter().fold(0, |all, mean| all << 16 | i64::from(*mean))
}

pub(crate) fn view(pixels: &RgbImage) -> Pixels<'_> {
    Pixels {
        width: pixels.width(),
        height: pixels.height(),
        bytes: pixels.as_raw(),
    }
}

/// The middle half of each side, which shows the same in all copies, however they are turned or scaled.
fn centre((width, height): (u32, u32)) -> [u32; 4] {
    [width / 4, height / 4, width / 2, height / 2]
}

fn measures(pixels: Pixels<'_>, centre: Option<[u32; 4]>, steps: &Steps) -> Facts {
    let Compression {
        earlier_quality,
        ruled_out,
        parities,
        chroma_energy,
    } = Compression::of(pixels, steps);
    let levels = centre.and_then(|centre| spectrum(pixels, centre));
    named([
        ("evidence.earlier_quality", earlier_quality.map(Into::into)),
        ("evidence.ruled_out", Some(ruled_out.into())),
        ("evidence.parities", Some((parities as i64).into())),
        ("evidence.chroma", Some(chroma_energy.into())),
        (
            "evidence.spectrum",
            levels.map(|levels| format!("{:032x}", u128::from_be_bytes(levels)).into()),
        ),
    ])
}

/// Measures a part of a JPEG that was decoded at a reduced size. `None` if that would take more than a decoder's working memory.
fn of_large_jpeg(file: &[u8], size: (u32, u32), is_native: bool, steps: &Steps) -> Option<Facts> {
    let ([left, top, width, height], markers) = (centre(size), Markers::of(file));
    let memory = |rows: u32| 4 * area((size.0, rows)) + markers.extra_bytes((size.0, rows));
    let has_centre = !is_native && memory(top + height) <= WORKING_MEMORY;
    // The part begins at a corner of the blocks.
    let (aside, above) = (left % 32, top % 32);
    let part = if has_centre {
        [left - aside, top - above, width + aside, height + above]
    } else {
        [0, 0, size.0, TOP_ROWS]
    };
    let rows = Some(part[1] + part[3]).filter(|rows| memory(*rows) <= WORKING_MEMORY)?;
    let ((w, h), bytes) = read_part(&jpeg::top(file, rows)?, part).filter(|(read, _)| *read == (part[2], part[3]))?;
    Some(measures(
        Pixels {
            width: w,
            height: h,
            bytes: &bytes,
        },
        has_centre.then_some([aside, above, width, height]),
        steps,
    ))
}
