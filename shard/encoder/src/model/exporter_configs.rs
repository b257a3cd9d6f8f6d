//! Parses the preprocessing configurations of open_clip, Jina and UForm, whose keys differ from Hugging Face's.

use omma_media::prepare::{Filter, Preprocessing, Resize};
use serde::Deserialize;

use super::preprocessor_config::validate;

/// open_clip's `preprocess_cfg.json`; jina's `preprocessor_config.json` has the same keys.
#[derive(Deserialize)]
struct OpenClip {
    size: Size,
    mean: [f64; 3],
    std: [f64; 3],
    interpolation: String,
    resize_mode: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Size {
    Square(u32),
    /// Height and width.
    Sides([u32; 2]),
}

/// UForm's `config.json`, with a section for each encoder.
#[derive(Deserialize)]
struct Uform {
    image_encoder: UformImage,
}

#[derive(Deserialize)]
struct UformImage {
    image_size: u32,
    normalization_means: [f64; 3],
    normalization_deviations: [f64; 3],
}

/// Parses an open_clip configuration. Error messages have no subject, because the caller prepends the file name.
pub(crate) fn parse_open_clip(json: &str) -> Result<Preprocessing, String> {
    let file: OpenClip =
        serde_json::from_str(json).map_err(|error| format!("is not a valid configuration of open_clip: {error}"))?;
    let (height, width) = match file.size {
        Size::Square(side) => (side, side),
        Size::Sides([height, width]) => (height, width),
    };
    let (resize, crop) = match file.resize_mode.as_deref().unwrap_or("shortest") {
        "shortest" if height == width => (Resize::ShortestEdge(height), Some((height, height))),
        "squash" => (Resize::Exact { width, height }, None),
        mode => {
            return Err(format!(
                "has resize_mode {mode} for {height} x {width}, which is not supported"
            ));
        }
    };
    let filter = match file.interpolation.as_str() {
        "bicubic" => Filter::Bicubic,
        "bilinear" => Filter::Bilinear,
        other => {
            return Err(format!(
                "has interpolation {other}; only bicubic and bilinear are supported"
            ));
        }
    };
    validate(Preprocessing {
        resize: Some(resize),
        filter,
        crop,
        factor: 1.0 / 255.0,
        mean: file.mean,
        std: file.std,
        matches_pillow: false,
    })
}

/// Parses a UForm configuration. Returns `None` if `json` belongs to another kind of model.
pub(crate) fn parse_uform(json: &str) -> Option<Result<Preprocessing, String>> {
    let Uform { image_encoder: image } = serde_json::from_str(json).ok()?;
    Some(validate(Preprocessing {
        resize: Some(Resize::ShortestEdge(image.image_size)),
        filter: Filter::Bicubic,
        crop: Some((image.image_size, image.image_size)),
        factor: 1.0 / 255.0,
        mean: image.normalization_means,
        std: image.normalization_deviations,
        matches_pillow: false,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NORMALIZATION_KEYS: &str = r#""mean": [0.5, 0.5, 0.5], "std": [0.25, 0.25, 0.25]"#;

    #[test]
    fn parses_open_clip_configs() {
        let parse = |keys: &str| parse_open_clip(&format!("{{{keys}, {NORMALIZATION_KEYS}}}"));
        let clip = parse(r#""size": [224, 224], "mode": "RGB", "interpolation": "bicubic", "fill_color": 0"#).unwrap();
        assert_eq!(
            (clip.resize, clip.crop),
            (Some(Resize::ShortestEdge(224)), Some((224, 224)))
        );
        assert_eq!(
            (clip.filter, clip.mean, clip.std),
            (Filter::Bicubic, [0.5; 3], [0.25; 3])
        );
        let siglip = parse(r#""size": 256, "interpolation": "bilinear", "resize_mode": "squash""#).unwrap();
        let square = Some(Resize::Exact {
            width: 256,
            height: 256,
        });
        assert_eq!(
            (siglip.resize, siglip.crop, siglip.filter),
            (square, None, Filter::Bilinear)
        );
        for (keys, expected) in [
            (r#""size": 224, "interpolation": "random""#, "random"),
            (
                r#""size": 224, "interpolation": "bicubic", "resize_mode": "longest""#,
                "longest",
            ),
            (r#""size": 0, "interpolation": "bicubic""#, "0"),
            (r#""interpolation": "bicubic""#, "size"),
        ] {
            let error = parse(keys).unwrap_err();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }

    #[test]
    fn parses_uform_configs() {
        let json = r#"{"image_encoder": {"dim": 384, "image_size": 224, "normalization_means": [0.4, 0.5, 0.6],
            "normalization_deviations": [0.1, 0.2, 0.3]}, "text_encoder": {}}"#;
        let parsed = parse_uform(json).unwrap().unwrap();
        assert_eq!(
            (parsed.resize, parsed.crop),
            (Some(Resize::ShortestEdge(224)), Some((224, 224)))
        );
        assert_eq!((parsed.mean, parsed.std), ([0.4, 0.5, 0.6], [0.1, 0.2, 0.3]));
        assert_eq!(parse_uform(r#"{"model_type": "clip"}"#), None);
    }
}
