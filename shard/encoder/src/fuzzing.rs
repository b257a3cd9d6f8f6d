//! Entry points for fuzzing the decoders and the preprocessing.

use std::sync::LazyLock;

use omma_decode::{DecodeRequest, DecodedImage};
use omma_resize::Resizer;

use super::Framing;
use super::model::{Model, ModelSource};

/// A small limit, so that the fuzzer tries many pictures per second.
const MAX_PIXELS: u64 = 1 << 18;

fn decode(bytes: &[u8], needed: u32) -> Option<DecodedImage> {
    DecodeRequest {
        max_pixels: MAX_PIXELS,
        min_short_side: needed,
        page: 0,
        reserve: &mut |_| Ok(()),
    }
    .run_with_evidence(bytes)
    .ok()
}

/// Decodes and preprocesses `bytes` for the built-in model. The input for the model must be finite.
///
/// # Panics
/// If it is not.
pub fn picture(bytes: &[u8]) {
    static MODEL: LazyLock<Option<Model>> = LazyLock::new(|| Model::read(&ModelSource::BuiltIn).ok());
    let Some(model) = MODEL.as_ref() else {
        panic!("the built-in model cannot be read")
    };
    let Some(picture) = decode(bytes, u32::MAX) else { return };
    let pixels = &picture.pixels;
    assert!(u64::from(pixels.width()) * u64::from(pixels.height()) <= MAX_PIXELS);
    let views = Framing::Views.views(&model.preprocessing, pixels.dimensions());
    // The last one touches the far edges.
    for view in views.first().into_iter().chain(views.last()) {
        let seen = model
            .preprocessing
            .pixels(&picture, *view, &mut Resizer::new())
            .unwrap_or_else(|problem| {
                panic!("{} x {} pixels: {problem}", pixels.width(), pixels.height());
            });
        let mut numbers = Vec::new();
        model.preprocessing.normalise(&seen, &mut numbers);
        assert!(numbers.iter().all(|x| x.is_finite()));
    }
}

/// Decodes a JPEG at full and at reduced size, for which the decoders differ. If both succeed, the sizes must match.
///
/// # Panics
/// If they do not match.
pub fn reduced_jpeg(bytes: &[u8]) {
    let read = |needed| decode(bytes, needed).map(|picture| picture.pixels.dimensions());
    if !bytes.starts_with(b"\xFF\xD8\xFF") {
        return;
    }
    if let (Some(whole), Some(part)) = (read(u32::MAX), read(1)) {
        let fits = |divisor| (whole.0.div_ceil(divisor), whole.1.div_ceil(divisor)) == part;
        assert!([1, 4, 8].into_iter().any(fits), "{whole:?} became {part:?}");
    }
}
