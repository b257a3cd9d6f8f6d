//! Converts pictures to sRGB by their colour profiles: the same numbers are other colours in Display P3, in Adobe RGB
//! or in print, and the model only knows sRGB.

use std::sync::Arc;

use moxcms::{ColorProfile, DataColorSpace, Layout, Transform8BitExecutor, TransformOptions};

use crate::hdr::{ToneMap, Transfer};

/// Largest profile in bytes; those of printers are smaller.
pub(super) const MAX_PROFILE_BYTES: usize = 4 << 20;
/// A profile that changes no value by more than this is treated as sRGB, since the difference is invisible.
const MAX_INVISIBLE_CHANGE: u8 = 4;

/// Conversion of a picture's colours to sRGB.
#[derive(Clone)]
pub enum SrgbConversion {
    /// From the RGB of a profile.
    Rgb(Arc<Transform8BitExecutor>),
    /// The new value of each gray value.
    Gray(Box<[u8; 256]>),
    /// From a high dynamic range.
    Hdr(Box<ToneMap>),
}

impl SrgbConversion {
    /// The conversion by `profile`, for a picture that is `gray` or has colours. `None` if nothing would change, or if
    /// the profile is invalid or for another kind of picture: the values are then taken as sRGB, as most programs do.
    pub(super) fn of(profile: &[u8], gray: bool) -> Option<Self> {
        Self::of_parsed(parse(profile)?, gray)
    }

    /// As [`SrgbConversion::of`], by the numbers that ITU-T H.273 gives to primaries and transfer functions. Viewers take all
    /// functions of an ordinary range for that of sRGB.
    pub(super) fn of_codes(primaries: u8, transfer: u8) -> Option<Self> {
        const BT_2020: u8 = 9;
        const DISPLAY_P3: u8 = 12;
        let hdr = |transfer| Some(Self::Hdr(Box::new(ToneMap::new(transfer, primaries == BT_2020))));
        match (primaries, transfer) {
            (_, 16) => hdr(Transfer::Pq),
            (_, 18) => hdr(Transfer::Hlg),
            (BT_2020, _) => Self::of_parsed(ColorProfile::new_bt2020(), false),
            (DISPLAY_P3, _) => Self::of_parsed(ColorProfile::new_display_p3(), false),
            _ => None,
        }
    }

    fn of_parsed(profile: ColorProfile, gray: bool) -> Option<Self> {
        match profile.color_space {
            DataColorSpace::Rgb => {
                let transform = to_srgb(&profile, Layout::Rgb)?;
                let probe: Vec<u8> = (0..216u8)
                    .flat_map(|n| [n % 6, n / 6 % 6, n / 36])
                    .map(|step| step * 51)
                    .collect();
                changes(&probe, &apply_transform(&transform, &probe, 1)?).then_some(Self::Rgb(transform))
            }
            DataColorSpace::Gray if gray => {
                let grays: [u8; 256] = std::array::from_fn(|gray| gray as u8);
                let converted = apply_transform(&to_srgb(&profile, Layout::Gray)?, &grays, 3)?;
                let table = Box::new(std::array::from_fn(|gray| converted[3 * gray + 1]));
                changes(&grays, &table[..]).then_some(Self::Gray(table))
            }
            _ => None,
        }
    }

    /// Converts `pixels`, three bytes each, to sRGB.
    pub fn apply(&self, pixels: &mut [u8]) {
        match self {
            Self::Gray(table) => pixels.iter_mut().for_each(|value| *value = table[usize::from(*value)]),
            Self::Hdr(tones) => tones.apply(pixels),
            Self::Rgb(transform) => {
                if let Some(converted) = apply_transform(transform, pixels, 1) {
                    pixels.copy_from_slice(&converted);
                }
            }
        }
    }
}

/// The conversion of CMYK, four bytes per pixel, to sRGB by `profile`; `None` if that is no CMYK profile.
pub(super) fn cmyk_to_srgb(profile: &[u8]) -> Option<Arc<Transform8BitExecutor>> {
    let profile = parse(profile).filter(|profile| profile.color_space == DataColorSpace::Cmyk)?;
    to_srgb(&profile, Layout::Rgba)
}

/// Converts a YCbCr colour, as JPEG stores it, to RGB. ITU-T T.871, 7.
pub(crate) fn ycbcr_to_rgb([y, cb, cr]: [u8; 3]) -> [u8; 3] {
    let (y, cb, cr) = (f32::from(y), f32::from(cb) - 128.0, f32::from(cr) - 128.0);
    let green = y - 0.344_136 * cb - 0.714_136 * cr;
    // The cast clamps to 0 and 255.
    [y + 1.402 * cr, green, y + 1.772 * cb].map(|value| (value + 0.5) as u8)
}

fn parse(profile: &[u8]) -> Option<ColorProfile> {
    if profile.len() > MAX_PROFILE_BYTES {
        None
    } else {
        ColorProfile::new_from_slice(profile).ok()
    }
}

fn to_srgb(profile: &ColorProfile, from: Layout) -> Option<Arc<Transform8BitExecutor>> {
    profile
        .create_transform_8bit(
            from,
            &ColorProfile::new_srgb(),
            Layout::Rgb,
            TransformOptions::default(),
        )
        .ok()
}

/// Applies `transform` to `values`. The output has `factor` times as many.
fn apply_transform(transform: &Arc<Transform8BitExecutor>, values: &[u8], factor: usize) -> Option<Vec<u8>> {
    let mut converted = vec![0; values.len() * factor];
    transform.transform(values, &mut converted).ok()?;
    Some(converted)
}

fn changes(before: &[u8], after: &[u8]) -> bool {
    before
        .iter()
        .zip(after)
        .any(|(before, after)| before.abs_diff(*after) > MAX_INVISIBLE_CHANGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn colours(profile: ColorProfile) -> Option<SrgbConversion> {
        SrgbConversion::of(&profile.encode().unwrap(), false)
    }

    fn converted_pixel(profile: ColorProfile, mut pixel: [u8; 3]) -> [u8; 3] {
        colours(profile).unwrap().apply(&mut pixel);
        pixel
    }

    #[test]
    fn ycbcr_becomes_rgb() {
        assert_eq!(
            (
                ycbcr_to_rgb([255, 128, 128]),
                ycbcr_to_rgb([76, 85, 255]),
                ycbcr_to_rgb([0, 0, 0])
            ),
            ([255; 3], [254, 0, 0], [0, 135, 0])
        );
    }

    #[test]
    fn srgb_needs_no_conversion() {
        assert!(colours(ColorProfile::new_srgb()).is_none());
        assert!(SrgbConversion::of(b"no profile", false).is_none());
    }

    #[test]
    fn other_colour_spaces_become_srgb() {
        // By definition, this red of Display P3 is outside sRGB, and gray is the same in both.
        let [red, green, blue] = converted_pixel(ColorProfile::new_display_p3(), [200, 60, 50]);
        assert!(red > 210 && green < 45 && blue < 45, "{red} {green} {blue}");
        assert!(
            converted_pixel(ColorProfile::new_display_p3(), [128; 3])
                .iter()
                .all(|value| value.abs_diff(128) < 3)
        );
        let [red, green, blue] = converted_pixel(ColorProfile::new_adobe_rgb(), [100, 200, 100]);
        assert!(
            red < 40 && green.abs_diff(201) < 6 && blue < 100,
            "{red} {green} {blue}"
        );
    }

    #[test]
    fn gray_profiles_are_applied() {
        let profile = ColorProfile::new_gray_with_gamma(1.0).encode().unwrap();
        let mut pixel = [55; 3];
        SrgbConversion::of(&profile, true).unwrap().apply(&mut pixel);
        assert!(pixel[0].abs_diff(128) < 4, "{pixel:?}");
        assert!(
            SrgbConversion::of(&profile, false).is_none(),
            "a picture with colours has no gray profile"
        );
    }

    proptest::proptest! {
        #[test]
        fn damaged_profiles_cause_no_panic(changes in proptest::collection::vec((0usize..600, proptest::prelude::any::<u8>()), 0..20)) {
            let mut profile = ColorProfile::new_display_p3().encode().unwrap();
            for (at, value) in changes {
                let at = at % profile.len();
                profile[at] = value;
            }
            if let Some(colours) = crate::decode::catch_panic(|| SrgbConversion::of(&profile, false)).flatten() {
                colours.apply(&mut [1, 2, 3, 4, 5, 6]);
            }
        }
    }
}
