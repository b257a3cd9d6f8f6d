use image::codecs::jpeg::JpegEncoder;
use image::{Rgb, RgbImage};

use super::super::{JpegDecoder, Markers};
use super::*;

/// A progressive JPEG of 160 x 120 pixels in ten scans, as film scanners and websites make them.
const PROGRESSIVE: &[u8] = include_bytes!("../passes.jpg");
const TRAILER: &[u8] = b"\0\0\0\x18ftypmp42\0\0\0\0isommp42\xFF\xE1\x12\x34\xFF\xDA\0\x08moov\xFF\xC4";

fn baseline() -> Vec<u8> {
    let mut bytes = Vec::new();
    let image = RgbImage::from_fn(64, 48, |x, y| Rgb([(x * 4) as u8, (y * 5) as u8, (x * y) as u8]));
    image
        .write_with_encoder(JpegEncoder::new_with_quality(&mut bytes, 90))
        .unwrap();
    bytes
}

/// Decodes a JPEG. Returns `None` if it is incomplete.
fn pixels(jpeg: &[u8]) -> Option<Vec<u8>> {
    let (whole, _) = Markers::parse(jpeg).end.with_end_marker(jpeg)?;
    let decoder = JpegDecoder::new(&whole).ok()?;
    let mut pixels = vec![0; image::ImageDecoder::total_bytes(&decoder) as usize];
    image::ImageDecoder::read_image(decoder, &mut pixels).ok()?;
    Some(pixels)
}

#[test]
fn only_the_end_marker_may_be_missing() {
    for whole in [baseline(), PROGRESSIVE.to_vec()] {
        let expected = pixels(&whole).unwrap();
        let data = whole.len() - 2;
        for end in [data, data + 1] {
            assert!(pixels(&whole[..end]).as_ref() == Some(&expected), "{end}");
        }
        // The last bytes may be invisible: the last scans of a progressive JPEG hold the lowest bits.
        for end in (0..data).rev().step_by(7) {
            let same = pixels(&whole[..end]).is_none_or(|truncated| mean_difference(&truncated, &expected) < 5.0);
            assert!(same, "{end} of {}", whole.len());
        }
    }
}

/// Mean difference between the values.
fn mean_difference(a: &[u8], b: &[u8]) -> f64 {
    a.iter().zip(b).map(|(a, b)| f64::from(a.abs_diff(*b))).sum::<f64>() / a.len() as f64
}

#[test]
fn trailing_data_is_ignored() {
    for whole in [baseline(), PROGRESSIVE.to_vec()] {
        let expected = pixels(&whole);
        let data = &whole[..whole.len() - 2];
        for trailer in [
            TRAILER,
            b"SEFT",
            &baseline(),
            &baseline()[..300],
            PROGRESSIVE,
            &[0xFF, 0xE1, 0, 4, 1, 2, 0xFF, 0xD9],
        ] {
            assert!(pixels(&[data, trailer].concat()) == expected, "{trailer:?}");
            assert!(pixels(&[&whole, trailer].concat()) == expected, "{trailer:?}");
        }
    }
}

#[test]
fn scans_are_complete_once_each_component_has_its_last_bits() {
    let scan = |ids: &[u8], first, last, bits| {
        let ids: Vec<u8> = ids.iter().flat_map(|id| [*id, 0]).collect();
        [&[0, 0, ids.len() as u8 / 2], &ids[..], &[first, last, bits]].concat()
    };
    let is_complete = |progressive, headers: &[Vec<u8>]| {
        let mut scans = ScanCoverage::new(progressive, 2);
        for header in headers {
            scans.add(header).unwrap();
        }
        scans.is_complete()
    };
    assert!(
        is_complete(false, &[scan(&[1, 2], 0, 63, 0)])
            && is_complete(false, &[scan(&[1], 0, 63, 0), scan(&[2], 0, 63, 0)])
    );
    assert!(!is_complete(false, &[scan(&[1], 0, 63, 0)]));
    let dc_scan = scan(&[1, 2], 0, 0, 0);
    let ac_scans = [scan(&[1], 1, 63, 0), scan(&[2], 1, 63, 1)];
    let refined = scan(&[2], 1, 63, 0x10);
    assert!(!is_complete(true, &[&[dc_scan.clone()][..], &ac_scans].concat()));
    assert!(is_complete(
        true,
        &[&[dc_scan.clone()][..], &ac_scans, std::slice::from_ref(&refined)].concat()
    ));
    // The end of a scan of raw bits cannot be detected.
    let raw_bits = [scan(&[1, 2], 0, 0, 1), refined, scan(&[1, 2], 0, 0, 0x10)];
    assert!(!is_complete(true, &[&ac_scans[..], &raw_bits].concat()));
}

proptest::proptest! {
    #[test]
    fn the_end_of_a_damaged_jpeg_is_within_the_file(
        changes in proptest::collection::vec((0usize..4000, proptest::prelude::any::<u8>()), 0..9), end in 0usize..4000,
    ) {
        for mut jpeg in [baseline(), PROGRESSIVE.to_vec()] {
            for (offset, value) in &changes {
                let offset = offset % jpeg.len();
                jpeg[offset] = *value;
            }
            jpeg.truncate(end.max(4));
            if let DataEnd::Unmarked(offset) = Markers::parse(&jpeg).end {
                proptest::prop_assert!(offset <= jpeg.len());
            }
        }
    }
}
