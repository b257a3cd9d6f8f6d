//! Reads Hugging Face's `preprocessor_config.json`.
//!
//! An unsupported key that affects the output is an error, because a model with slightly wrong input silently returns
//! worse embeddings. Other keys, such as class names and tokenizer settings, are ignored. Images are always converted
//! to RGB regardless of `do_convert_rgb`, because the models take three channels.

use omma_media::prepare::{Filter, Preprocessing, Resize};
use serde::Deserialize;

use super::exporter_configs;

#[derive(Deserialize)]
struct ConfigFile {
    do_resize: Option<bool>,
    size: Option<Size>,
    resample: Option<u64>,
    crop_pct: Option<f64>,
    do_center_crop: Option<bool>,
    crop_size: Option<Size>,
    do_rescale: Option<bool>,
    rescale_factor: Option<f64>,
    do_normalize: Option<bool>,
    image_mean: Option<Vec<f64>>,
    image_std: Option<Vec<f64>>,
    do_pad: Option<bool>,
    do_thumbnail: Option<bool>,
    do_flip_channel_order: Option<bool>,
    /// An open_clip key, which Jina's models use as well.
    interpolation: Option<String>,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(untagged)]
enum Size {
    Number(u32),
    /// Height and width.
    Pair([u32; 2]),
    #[serde(rename_all = "snake_case")]
    Sides {
        shortest_edge: Option<u32>,
        longest_edge: Option<u32>,
        height: Option<u32>,
        width: Option<u32>,
    },
}

/// The maximum side length in pixels, so that a typo cannot allocate terabytes.
const MAX_SIDE: u32 = 4096;
/// Hugging Face's ConvNext processor only crops if the model's input side is below this number of pixels.
const CONVNEXT_CROP_THRESHOLD: u32 = 384;

/// Parses a `preprocessor_config.json`. Error messages start with a verb, as in "has no size", because the caller
/// prepends the file name.
pub(crate) fn parse(json: &str) -> Result<Preprocessing, String> {
    let file: ConfigFile =
        serde_json::from_str(json).map_err(|error| format!("is not a valid preprocessor_config.json: {error}"))?;
    // Jina's models use this file name, but open_clip's keys.
    if file.resample.is_none() && file.interpolation.is_some() {
        return exporter_configs::parse_open_clip(json);
    }
    for (key, is_enabled) in [
        ("do_pad", file.do_pad),
        ("do_thumbnail", file.do_thumbnail),
        ("do_flip_channel_order", file.do_flip_channel_order),
    ] {
        if is_enabled == Some(true) {
            return Err(format!("asks for {key}, which is not supported"));
        }
    }

    let (resize, crop) = parse_resize_and_crop(&file)?;
    let filter = match (resize, file.resample) {
        (None, _) => Filter::Bicubic,
        (Some(_), Some(n)) => {
            Filter::from_pillow(n).ok_or_else(|| format!("has resample {n}; only 0 to 5 are supported"))?
        }
        (Some(_), None) => return Err("has no resample".into()),
    };
    let factor = match file.do_rescale {
        Some(false) => 1.0,
        _ => file.rescale_factor.unwrap_or(1.0 / 255.0),
    };
    let (mean, std) = match file.do_normalize {
        Some(false) => ([0.0; 3], [1.0; 3]),
        _ => (
            parse_channel_values(file.image_mean, "image_mean")?,
            parse_channel_values(file.image_std, "image_std")?,
        ),
    };
    validate(Preprocessing {
        resize,
        filter,
        crop,
        factor,
        mean,
        std,
        matches_pillow: false,
    })
}

/// Checks that the parameters are finite and the output size is fixed. Errors are worded like those of [`parse`].
pub(crate) fn validate(preprocessing: Preprocessing) -> Result<Preprocessing, String> {
    let Preprocessing { factor, mean, std, .. } = preprocessing;
    if !factor.is_finite() || mean.iter().chain(&std).any(|x| !x.is_finite()) || std.contains(&0.0) {
        return Err("has invalid numbers for rescaling or normalization".into());
    }
    match preprocessing.output_size() {
        None => Err("does not scale all images to one size: it needs a center crop, or a height and a width".into()),
        Some((width, height)) => {
            check_side(width, "size")?;
            check_side(height, "size")?;
            Ok(preprocessing)
        }
    }
}

/// Width and height.
type Rectangle = (u32, u32);

/// Returns the resize and crop steps that `file` specifies.
fn parse_resize_and_crop(file: &ConfigFile) -> Result<(Option<Resize>, Option<Rectangle>), String> {
    let crop = match (file.do_center_crop, file.crop_size) {
        (Some(false), _) | (None, None) => None,
        (_, Some(size)) => Some(parse_rectangle(size, "crop_size")?),
        (Some(true), None) => return Err("has do_center_crop but no crop_size".into()),
    };
    if file.do_resize == Some(false) {
        return Ok((None, crop));
    }

    let size = file.size.ok_or("has no size")?;
    let resize = match size {
        // If a crop follows, a single number is the length of the shorter side. Otherwise, it is the side of a square.
        Size::Number(n) if crop.is_some() => Resize::ShortestEdge(check_side(n, "size")?),
        Size::Sides {
            shortest_edge: Some(n),
            longest_edge: None,
            ..
        } => Resize::ShortestEdge(check_side(n, "size")?),
        Size::Sides {
            longest_edge: Some(_), ..
        } => {
            return Err("has a size with longest_edge, which is not supported".into());
        }
        other => {
            let (width, height) = parse_rectangle(other, "size")?;
            Resize::Exact { width, height }
        }
    };

    // ConvNext models set `crop_pct`. For a small input size, the image is resized to `size / crop_pct`, and its center
    // is cropped to `size`. For a large input size, the image is resized to a square regardless of its aspect ratio.
    match (file.crop_pct, resize, crop) {
        (Some(crop_pct), Resize::ShortestEdge(n), None) if crop_pct > 0.0 && crop_pct <= 1.0 => {
            let square = Resize::Exact { width: n, height: n };
            let larger = Resize::ShortestEdge(check_side((f64::from(n) / crop_pct) as u32, "size")?);
            Ok(if n < CONVNEXT_CROP_THRESHOLD {
                (Some(larger), Some((n, n)))
            } else {
                (Some(square), None)
            })
        }
        (Some(crop_pct), _, _) => Err(format!(
            "has crop_pct {crop_pct}, which is only supported with a shortest_edge alone"
        )),
        _ => Ok((Some(resize), crop)),
    }
}

fn parse_rectangle(size: Size, key: &str) -> Result<Rectangle, String> {
    match size {
        Size::Number(n) => Ok((check_side(n, key)?, check_side(n, key)?)),
        Size::Pair([h, w])
        | Size::Sides {
            height: Some(h),
            width: Some(w),
            ..
        } => Ok((check_side(w, key)?, check_side(h, key)?)),
        Size::Sides { .. } => Err(format!("has a {key} without height and width")),
    }
}

fn check_side(n: u32, key: &str) -> Result<u32, String> {
    if (1..=MAX_SIDE).contains(&n) {
        Ok(n)
    } else {
        Err(format!("has a {key} of {n}; 1 to {MAX_SIDE} are accepted"))
    }
}

fn parse_channel_values(values: Option<Vec<f64>>, key: &str) -> Result<[f64; 3], String> {
    let values = values.ok_or_else(|| format!("has no {key}"))?;
    values
        .try_into()
        .map_err(|n: Vec<f64>| format!("has {} numbers in {key}; 3 are needed", n.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMON_KEYS: &str = r#""resample": 3, "image_mean": [0.5,0.5,0.5], "image_std": [0.5,0.5,0.5]"#;

    fn parse_with(keys: &str) -> Result<Preprocessing, String> {
        parse(&format!("{{{keys}, {COMMON_KEYS}}}"))
    }

    #[test]
    fn parses_all_size_formats() {
        let clip =
            parse_with(r#""size": 224, "do_center_crop": true, "crop_size": 224, "feature_extractor_type": "x""#)
                .unwrap();
        assert_eq!(
            (clip.resize, clip.crop),
            (Some(Resize::ShortestEdge(224)), Some((224, 224)))
        );
        let vit = parse_with(r#""size": 224"#).unwrap();
        assert_eq!(
            (vit.resize, vit.crop),
            (
                Some(Resize::Exact {
                    width: 224,
                    height: 224
                }),
                None
            )
        );
        let siglip = parse_with(r#""size": {"height": 256, "width": 128}"#).unwrap();
        assert_eq!(
            siglip.resize,
            Some(Resize::Exact {
                width: 128,
                height: 256
            })
        );
        let dino = parse_with(r#""size": {"shortest_edge": 256}, "crop_size": {"height": 224, "width": 220}"#).unwrap();
        assert_eq!(
            (dino.resize, dino.crop),
            (Some(Resize::ShortestEdge(256)), Some((220, 224)))
        );
        let convnext = parse_with(r#""size": {"shortest_edge": 224}, "crop_pct": 0.875"#).unwrap();
        assert_eq!(
            (convnext.resize, convnext.crop),
            (Some(Resize::ShortestEdge(256)), Some((224, 224)))
        );
        assert!((clip.factor - 1.0 / 255.0).abs() < 1e-12);
    }

    #[test]
    fn errors_name_the_unsupported_key() {
        for (keys, expected) in [
            (r#""size": {"longest_edge": 512}"#, "longest_edge"),
            (r#""size": {"shortest_edge": 256}"#, "one size"),
            (r#""size": 224, "do_pad": true"#, "do_pad"),
            (r#""do_center_crop": true, "size": 3"#, "crop_size"),
            (r#""size": 0"#, "size of 0"),
            (r#""size": 1000000"#, "size of 1000000"),
        ] {
            let error = parse_with(keys).unwrap_err();
            assert!(error.contains(expected), "{keys}: {error}");
        }
        for (json, expected) in [
            (r#"{"size": 224, "resample": 9}"#, "resample 9"),
            (r#"{"size": 224, "resample": 3}"#, "image_mean"),
            (
                r#"{"size": 224, "resample": 3, "image_mean": [1], "image_std": [1,1,1]}"#,
                "1 numbers in image_mean",
            ),
            (
                r#"{"size": 224, "resample": 3, "image_mean": [1,1,1], "image_std": [1,0,1]}"#,
                "invalid numbers",
            ),
            ("{", "not a valid"),
            (r#"{"size": "big"}"#, "not a valid"),
        ] {
            let error = parse(json).unwrap_err();
            assert!(error.contains(expected), "{json}: {error}");
        }
    }
}
