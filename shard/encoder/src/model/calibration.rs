//! Calibrates similarity scores. A cosine of 0.5 is a match for one model and noise for another, so each model has
//! a score scale: the typical score of an unrelated image, and the lowest score of a match.
//!
//! docs/reference/benchmarks.md has the measurements behind these numbers.

use std::io::ErrorKind;
use std::path::Path;

use serde::Deserialize;

use super::{Model, OnnxGraph};
use crate::error::{BoxError, read_error};

/// An optional file in a model's folder, which overrides the default scales of its architecture.
const CALIBRATION_FILE: &str = "calibration.json";
/// The minimum difference between the two scores of a scale. A search divides by this difference to normalize its
/// weights, so the difference must not be close to zero.
const MIN_SCORE_GAP: f32 = 0.001;

/// The calibration of the built-in model, EfficientNet-Lite0.
const BUILT_IN: Calibration = Calibration {
    images: Some(ScoreScale {
        unrelated: 0.19,
        match_threshold: 0.5,
    }),
    texts: Some(ScoreScale {
        unrelated: 0.0,
        match_threshold: 0.2,
    }),
};
/// The calibration of the built-in model's compact variant, which is projected to 512 dimensions.
const COMPACT: Calibration = Calibration {
    images: Some(ScoreScale {
        unrelated: 0.02,
        match_threshold: 0.4,
    }),
    ..BUILT_IN
};
const DINOV2_IMAGE_SCALE: ScoreScale = ScoreScale {
    unrelated: 0.02,
    match_threshold: 0.35,
};
const SIGLIP_IMAGE_SCALE: ScoreScale = ScoreScale {
    unrelated: 0.48,
    match_threshold: 0.68,
};
/// SigLIP's text scale, in logits. Even matching images have negative logits, because SigLIP was trained with one
/// matching image among thousands, whereas a short query matches many.
const SIGLIP_TEXT_LOGITS: ScoreScale = ScoreScale {
    unrelated: -15.6,
    match_threshold: -6.6,
};

/// The score scales of a model for each kind of query. A scale is `None` if it is unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Calibration {
    /// The scale for image queries.
    pub images: Option<ScoreScale>,
    /// The scale for text queries.
    pub texts: Option<ScoreScale>,
}

/// Two reference scores, from -1 to 1, against which other scores are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScoreScale {
    /// The typical score of an image that is unrelated to the query.
    pub unrelated: f32,
    /// The lowest score of images that match. Greater than `unrelated`.
    pub match_threshold: f32,
}

impl ScoreScale {
    fn is_valid(&self) -> bool {
        self.unrelated >= -1.0 && self.match_threshold <= 1.0 && self.match_threshold - self.unrelated >= MIN_SCORE_GAP
    }
}

impl Calibration {
    /// Returns the calibration of `model`. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the model's folder has a calibration file that cannot be used.
    pub(crate) fn for_model(model: &Model) -> Result<Self, BoxError> {
        let Some(folder) = &model.directory else {
            // Only the built-in models have no folder, and only the compact variant has a projection.
            return Ok(if model.projection.is_some() { COMPACT } else { BUILT_IN });
        };
        let path = folder.join(CALIBRATION_FILE);
        let overrides = match std::fs::read(&path) {
            Ok(json) => Self::parse(&json).map_err(|error| format!("its {CALIBRATION_FILE} is not valid: {error}"))?,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(read_error(&path)(error).into()),
            Err(_) => Self::default(),
        };
        // The folder may hold a copy of the built-in model.
        let defaults = if model.is_built_in() {
            BUILT_IN
        } else {
            Self::for_architecture(&model_type(folder).unwrap_or_default(), logit_parameters(model))
        };
        Ok(Self {
            images: overrides.images.or(defaults.images),
            texts: overrides.texts.or(defaults.texts),
        })
    }

    fn parse(json: &[u8]) -> Result<Self, BoxError> {
        let calibration: Self = serde_json::from_slice(json)?;
        let mut scales = calibration.images.iter().chain(&calibration.texts);
        if !scales.all(ScoreScale::is_valid) {
            return Err(format!(
                "scores are from -1 to 1, and match_threshold must exceed unrelated by {MIN_SCORE_GAP}"
            )
            .into());
        }
        Ok(calibration)
    }

    /// Returns the defaults for an architecture. `logit_parameters` holds the model's `logit_scale` and `logit_bias`,
    /// if it has them.
    fn for_architecture(model_type: &str, logit_parameters: Option<(f32, f32)>) -> Self {
        let texts = logit_parameters.map(|(scale, bias)| {
            // SigLIP computes `logit = cosine * exp(scale) + bias`. Solve that for the cosine.
            let logit_to_score = |logit: f32| (logit - bias) / scale.exp();
            ScoreScale {
                unrelated: logit_to_score(SIGLIP_TEXT_LOGITS.unrelated),
                match_threshold: logit_to_score(SIGLIP_TEXT_LOGITS.match_threshold),
            }
        });
        match model_type {
            "siglip" | "siglip2" | "siglip_vision_model" => Self {
                images: Some(SIGLIP_IMAGE_SCALE),
                texts: texts.filter(ScoreScale::is_valid),
            },
            "dinov2" => Self {
                images: Some(DINOV2_IMAGE_SCALE),
                texts: None,
            },
            _ => Self::default(),
        }
    }
}

/// Returns Hugging Face's `model_type`, which ONNX exports include as well.
fn model_type(folder: &Path) -> Option<String> {
    let config: serde_json::Value = serde_json::from_slice(&std::fs::read(folder.join("config.json")).ok()?).ok()?;
    Some(config.get("model_type")?.as_str()?.to_owned())
}

fn logit_parameters(model: &Model) -> Option<(f32, f32)> {
    let OnnxGraph::Safetensors(transformer, _) = &model.graph else {
        return None;
    };
    transformer.scalar("logit_scale").zip(transformer.scalar("logit_bias"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ModelSource;

    #[test]
    fn siglip_is_calibrated_by_its_own_logits() {
        let texts = |logit_parameters| Calibration::for_architecture("siglip", logit_parameters).texts;
        // The logit scale and bias of google/siglip2-base-patch16-224.
        let ScoreScale {
            unrelated,
            match_threshold: threshold,
        } = texts(Some((4.724_453, -16.771_725))).unwrap();
        assert!(
            (unrelated - 0.01).abs() < 0.001 && (threshold - 0.09).abs() < 0.001,
            "{unrelated} to {threshold}"
        );
        for invalid in [None, Some((0.0, 0.0)), Some((f32::NAN, -10.0)), Some((100.0, -10.0))] {
            assert_eq!(texts(invalid), None, "{invalid:?}");
        }
    }

    #[test]
    fn a_folder_is_calibrated_by_its_file_or_else_its_architecture() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(
            Calibration::for_model(&Model::read(&ModelSource::BuiltInCompact).unwrap()).unwrap(),
            COMPACT
        );
        let built_in = Model::read(&ModelSource::BuiltIn).unwrap();
        let copy = Model {
            directory: Some(folder.path().to_owned()),
            ..built_in
        };
        assert_eq!(Calibration::for_model(&copy).unwrap(), BUILT_IN);
        let model = Model {
            digest: blake3::hash(b"another"),
            ..copy
        };
        let with_file = |name: &str, json: &str| {
            std::fs::write(folder.path().join(name), json).unwrap();
            Calibration::for_model(&model)
        };
        assert_eq!(
            with_file("config.json", r#"{"model_type": "resnet"}"#).unwrap(),
            Calibration::default()
        );
        assert_eq!(
            with_file("config.json", r#"{"model_type": "dinov2"}"#).unwrap().images,
            Some(DINOV2_IMAGE_SCALE)
        );
        let overrides = with_file(
            CALIBRATION_FILE,
            r#"{"texts": {"unrelated": 0.1, "match_threshold": 0.25}}"#,
        )
        .unwrap();
        assert_eq!(
            overrides,
            Calibration {
                images: Some(DINOV2_IMAGE_SCALE),
                texts: Some(ScoreScale {
                    unrelated: 0.1,
                    match_threshold: 0.25
                })
            }
        );
        for bad in [
            "",
            r#"{"text": {"unrelated": 0.1, "match_threshold": 0.25}}"#,
            r#"{"texts": {"match_threshold": 0.25}}"#,
            r#"{"texts": {"unrelated": 0.25, "match_threshold": 0.25}}"#,
            r#"{"images": {"unrelated": 20, "match_threshold": 50}}"#,
        ] {
            assert!(
                with_file(CALIBRATION_FILE, bad)
                    .unwrap_err()
                    .to_string()
                    .contains(CALIBRATION_FILE),
                "{bad}"
            );
        }
    }
}
