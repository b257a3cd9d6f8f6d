//! Converts images to sRGB according to their color profiles.
//!
//! The same pixel values mean different colors in Display P3, Adobe RGB or CMYK, and the model was trained on sRGB.

use std::sync::Arc;

use moxcms::{ColorProfile, DataColorSpace, Layout, Transform8BitExecutor, TransformOptions};
use omma_media::hdr::{ToneMap, Transfer};

/// The maximum size of an ICC profile. Even printer profiles are smaller.
pub(super) const MAX_PROFILE_BYTES: usize = 4 << 20;
/// A profile that changes no value by more than this is treated as sRGB, since the difference is invisible.
const MAX_INVISIBLE_CHANGE: u8 = 4;
// The number of bytes that a transform writes for each input byte.
const RGB_TO_RGB_SIZE_RATIO: usize = 1;
const GRAY_TO_RGB_SIZE_RATIO: usize = 3;

/// Conversion of an image's colors to sRGB.
#[derive(Clone)]
pub enum SrgbConversion {
    /// A transform from the RGB space of an ICC profile.
    Rgb(Arc<Transform8BitExecutor>),
    /// A lookup table for gray levels.
    Gray(Box<[u8; 256]>),
    /// Tone mapping from a high dynamic range.
    Hdr(Box<ToneMap>),
}

impl SrgbConversion {
    /// Builds the conversion for an ICC profile.
    ///
    /// Returns `None` if the conversion would have no visible effect, or if the profile is invalid or does not match
    /// the image's color type. The pixels are then treated as sRGB, as in most programs.
    pub(super) fn from_icc_profile(profile: &[u8], is_gray: bool) -> Option<Self> {
        Self::from_parsed_profile(parse_profile(profile)?, is_gray)
    }

    /// Builds the conversion for the color primaries and transfer function with these code points (ITU-T H.273).
    ///
    /// Like image viewers, this treats every non-HDR transfer function as the sRGB one.
    pub(super) fn from_cicp(primaries: u8, transfer: u8) -> Option<Self> {
        const BT_2020: u8 = 9;
        const DISPLAY_P3: u8 = 12;
        const PQ: u8 = 16;
        const HLG: u8 = 18;

        let hdr = |transfer| Some(Self::Hdr(Box::new(ToneMap::new(transfer, primaries == BT_2020))));
        let is_gray = false;
        match (primaries, transfer) {
            (_, PQ) => hdr(Transfer::Pq),
            (_, HLG) => hdr(Transfer::Hlg),
            (BT_2020, _) => Self::from_parsed_profile(ColorProfile::new_bt2020(), is_gray),
            (DISPLAY_P3, _) => Self::from_parsed_profile(ColorProfile::new_display_p3(), is_gray),
            _ => None,
        }
    }

    fn from_parsed_profile(profile: ColorProfile, is_gray: bool) -> Option<Self> {
        match profile.color_space {
            DataColorSpace::Rgb => {
                let transform = create_srgb_transform(&profile, Layout::Rgb)?;
                // A grid of 6 x 6 x 6 colors shows whether the transform has a visible effect. Each channel takes the
                // values from 0 to 255 in steps of 51.
                let test_colors: Vec<u8> = (0..216u8)
                    .flat_map(|n| [n % 6, n / 6 % 6, n / 36])
                    .map(|step| step * 51)
                    .collect();
                let converted = apply_transform(&transform, &test_colors, RGB_TO_RGB_SIZE_RATIO)?;
                differs_visibly(&test_colors, &converted).then_some(Self::Rgb(transform))
            }
            DataColorSpace::Gray if is_gray => {
                let grays: [u8; 256] = std::array::from_fn(|gray| gray as u8);
                let transform = create_srgb_transform(&profile, Layout::Gray)?;
                let converted = apply_transform(&transform, &grays, GRAY_TO_RGB_SIZE_RATIO)?;
                // The transform returns an RGB pixel for each gray level. Use its green channel as the new level.
                let table = Box::new(std::array::from_fn(|gray| converted[3 * gray + 1]));
                differs_visibly(&grays, &table[..]).then_some(Self::Gray(table))
            }
            _ => None,
        }
    }

    /// Converts RGB `pixels`, three bytes each, to sRGB in place.
    pub fn apply(&self, pixels: &mut [u8]) {
        match self {
            Self::Gray(table) => {
                for value in pixels {
                    *value = table[usize::from(*value)];
                }
            }
            Self::Hdr(tone_map) => tone_map.apply(pixels),
            Self::Rgb(transform) => {
                if let Some(converted) = apply_transform(transform, pixels, RGB_TO_RGB_SIZE_RATIO) {
                    pixels.copy_from_slice(&converted);
                }
            }
        }
    }
}

/// Builds a transform from CMYK, four bytes per pixel, to sRGB. Returns `None` if `profile` is not a CMYK profile.
pub(super) fn cmyk_to_srgb(profile: &[u8]) -> Option<Arc<Transform8BitExecutor>> {
    let profile = parse_profile(profile).filter(|profile| profile.color_space == DataColorSpace::Cmyk)?;
    // moxcms uses `Layout::Rgba` for the four channels of CMYK too.
    create_srgb_transform(&profile, Layout::Rgba)
}

/// Converts a YCbCr color, as JPEG stores it, to RGB. The formula is from ITU-T T.871, section 7.
pub(crate) fn ycbcr_to_rgb([y, cb, cr]: [u8; 3]) -> [u8; 3] {
    let y = f32::from(y);
    let cb = f32::from(cb) - 128.0;
    let cr = f32::from(cr) - 128.0;

    let green = y - 0.344_136 * cb - 0.714_136 * cr;
    // The cast clamps to 0 and 255.
    [y + 1.402 * cr, green, y + 1.772 * cb].map(|value| (value + 0.5) as u8)
}

fn parse_profile(profile: &[u8]) -> Option<ColorProfile> {
    if profile.len() > MAX_PROFILE_BYTES {
        None
    } else {
        ColorProfile::new_from_slice(profile).ok()
    }
}

fn create_srgb_transform(profile: &ColorProfile, from: Layout) -> Option<Arc<Transform8BitExecutor>> {
    profile
        .create_transform_8bit(
            from,
            &ColorProfile::new_srgb(),
            Layout::Rgb,
            TransformOptions::default(),
        )
        .ok()
}

/// Applies `transform` to `values`. The output has `size_ratio` bytes for each input byte.
fn apply_transform(transform: &Arc<Transform8BitExecutor>, values: &[u8], size_ratio: usize) -> Option<Vec<u8>> {
    let mut converted = vec![0; values.len() * size_ratio];
    transform.transform(values, &mut converted).ok()?;
    Some(converted)
}

fn differs_visibly(before: &[u8], after: &[u8]) -> bool {
    before
        .iter()
        .zip(after)
        .any(|(before, after)| before.abs_diff(*after) > MAX_INVISIBLE_CHANGE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conversion_for(profile: ColorProfile) -> Option<SrgbConversion> {
        SrgbConversion::from_icc_profile(&profile.encode().unwrap(), false)
    }

    fn converted_pixel(profile: ColorProfile, mut pixel: [u8; 3]) -> [u8; 3] {
        conversion_for(profile).unwrap().apply(&mut pixel);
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
        assert!(conversion_for(ColorProfile::new_srgb()).is_none());
        assert!(SrgbConversion::from_icc_profile(b"no profile", false).is_none());
    }

    #[test]
    fn other_color_spaces_are_converted_to_srgb() {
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
        SrgbConversion::from_icc_profile(&profile, true)
            .unwrap()
            .apply(&mut pixel);
        assert!(pixel[0].abs_diff(128) < 4, "{pixel:?}");
        assert!(
            SrgbConversion::from_icc_profile(&profile, false).is_none(),
            "a gray profile does not apply to a color image"
        );
    }

    proptest::proptest! {
        #[test]
        fn damaged_profiles_cause_no_panic(changes in proptest::collection::vec((0usize..600, proptest::prelude::any::<u8>()), 0..20)) {
            let mut profile = ColorProfile::new_display_p3().encode().unwrap();
            for (position, value) in changes {
                let position = position % profile.len();
                profile[position] = value;
            }
            if let Some(conversion) = crate::catch_panic(|| SrgbConversion::from_icc_profile(&profile, false)).flatten() {
                conversion.apply(&mut [1, 2, 3, 4, 5, 6]);
            }
        }
    }
}
