//! Safe wrappers for libwebp's decoder, which is linked statically.

#![allow(unsafe_code)]

use std::ffi::c_int;
use std::mem::MaybeUninit;

use image::ColorType;
use libwebp_sys::{VP8StatusCode, WebPBitstreamFeatures, WebPDecodeRGBAInto, WebPDecodeRGBInto, WebPGetFeatures};

/// The value of `WebPBitstreamFeatures::format` for a lossy still image.
const FORMAT_LOSSY: c_int = 1;

/// Returns the width and height of a lossy still image, or `None` for any other file.
pub(super) fn lossy_still_size(file: &[u8]) -> Option<(u32, u32)> {
    let mut features = MaybeUninit::<WebPBitstreamFeatures>::zeroed();
    // SAFETY: libwebp reads at most `file.len()` bytes. The features consist of integers, for which zero is valid.
    let (status, features) = unsafe {
        let status = WebPGetFeatures(file.as_ptr(), file.len(), features.as_mut_ptr());
        (status, features.assume_init())
    };

    let is_lossy_still = status == VP8StatusCode::VP8_STATUS_OK && features.format == FORMAT_LOSSY;
    is_lossy_still.then_some((features.width as u32, features.height as u32))
}

/// Decodes a still image that is `width` pixels wide into `output`, and returns whether that succeeded. The pixels are
/// RGBA if `color_type` has an alpha channel, and RGB otherwise.
pub(super) fn decode_into(file: &[u8], width: u32, color_type: ColorType, output: &mut [u8]) -> bool {
    let decode = if color_type.has_alpha() {
        WebPDecodeRGBAInto
    } else {
        WebPDecodeRGBInto
    };
    let Ok(stride) = c_int::try_from(u64::from(width) * u64::from(color_type.bytes_per_pixel())) else {
        return false;
    };

    // SAFETY: libwebp gets the length of both buffers. It fails if the rows do not fit into `stride` and `output`.
    let pixels = unsafe { decode(file.as_ptr(), file.len(), output.as_mut_ptr(), output.len(), stride) };
    !pixels.is_null()
}
