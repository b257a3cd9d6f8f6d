//! Says what a model's scores mean. docs/internals/quality.md has the measurements behind these numbers.

use std::io::ErrorKind;
use std::path::Path;

use serde::Deserialize;

use super::{Model, OnnxGraph};
use crate::error::{Problem, unreadable};

/// In a model's folder, the scales in this file replace those that are known of the architecture.
const FILE: &str = "calibration.json";
/// The least difference between the two scores of a scale; parts of a query are divided by it.
const MIN_SPAN: f32 = 0.001;

const BUILT_IN: Calibration = Calibration {
    pictures: Some(ScoreScale {
        unrelated: 0.19,
        alike: 0.5,
    }),
    texts: Some(ScoreScale {
        unrelated: 0.0,
        alike: 0.2,
    }),
};
/// The built-in model with fewer dimensions, whose scores of pictures are lower.
const COMPACT: Calibration = Calibration {
    pictures: Some(ScoreScale {
        unrelated: 0.02,
        alike: 0.4,
    }),
    ..BUILT_IN
};
const DINOV2_PICTURES: ScoreScale = ScoreScale {
    unrelated: 0.02,
    alike: 0.35,
};
const SIGLIP_PICTURES: ScoreScale = ScoreScale {
    unrelated: 0.48,
    alike: 0.68,
};
/// In logits. Those of matching pictures are below 0, too: SigLIP has learned that one picture in thousands belongs to a
/// text, and a word fits many.
const SIGLIP_TEXTS: ScoreScale = ScoreScale {
    unrelated: -15.6,
    alike: -6.6,
};

/// What a model's scores mean, for each kind of query; `None` if that is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Calibration {
    /// For pictures and stored images as queries.
    pub pictures: Option<ScoreScale>,
    /// For texts as queries.
    pub texts: Option<ScoreScale>,
}

/// Two scores, from -1 to 1, that give all others their meaning.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScoreScale {
    /// The usual score of images that have nothing to do with the query.
    pub unrelated: f32,
    /// The lowest score of images that match. Greater than `unrelated`.
    pub alike: f32,
}

impl ScoreScale {
    fn is_valid(&self) -> bool {
        self.unrelated >= -1.0 && self.alike <= 1.0 && self.alike - self.unrelated >= MIN_SPAN
    }
}

impl Calibration {
    /// The calibration of `model`. Blocks.
    ///
    /// # Errors
    /// If the model's folder has a calibration file that cannot be used.
    pub(crate) fn of(model: &Model) -> Result<Self, Problem> {
        let Some(folder) = &model.directory else {
            return Ok(if model.projection.is_some() { COMPACT } else { BUILT_IN });
        };
        let path = folder.join(FILE);
        let own = match std::fs::read(&path) {
            Ok(json) => Self::parse(&json).map_err(|problem| format!("its {FILE} is not valid: {problem}"))?,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(unreadable(&path)(error).into()),
            Err(_) => Self::default(),
        };
        let known = match model.is_built_in() {
            true => BUILT_IN,
            false => Self::of_architecture(&model_type(folder).unwrap_or_default(), logit_terms(model)),
        };
        Ok(Self {
            pictures: own.pictures.or(known.pictures),
            texts: own.texts.or(known.texts),
        })
    }

    fn parse(json: &[u8]) -> Result<Self, Problem> {
        let calibration: Self = serde_json::from_slice(json)?;
        match calibration
            .pictures
            .iter()
            .chain(&calibration.texts)
            .all(ScoreScale::is_valid)
        {
            true => Ok(calibration),
            false => Err(format!("scores are from -1 to 1, and alike must exceed unrelated by {MIN_SPAN}").into()),
        }
    }

    /// `logit_terms`: the tensors `logit_scale` and `logit_bias`, if the model has them.
    fn of_architecture(model_type: &str, logit_terms: Option<(f32, f32)>) -> Self {
        let texts = logit_terms.map(|(scale, bias)| {
            let score = |logit: f32| (logit - bias) / scale.exp();
            ScoreScale {
                unrelated: score(SIGLIP_TEXTS.unrelated),
                alike: score(SIGLIP_TEXTS.alike),
            }
        });
        match model_type {
            "siglip" | "siglip2" | "siglip_vision_model" => Self {
                pictures: Some(SIGLIP_PICTURES),
                texts: texts.filter(ScoreScale::is_valid),
            },
            "dinov2" => Self {
                pictures: Some(DINOV2_PICTURES),
                texts: None,
            },
            _ => Self::default(),
        }
    }
}

/// The architecture by Hugging Face's name, which ONNX exports have, too.
fn model_type(folder: &Path) -> Option<String> {
    let config: serde_json::Value = serde_json::from_slice(&std::fs::read(folder.join("config.json")).ok()?).ok()?;
    Some(config.get("model_type")?.as_str()?.to_owned())
}

fn logit_terms(model: &Model) -> Option<(f32, f32)> {
    let OnnxGraph::Built(transformer, _) = &model.graph else {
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
        let texts = |terms| Calibration::of_architecture("siglip", terms).texts;
        // Those of google/siglip2-base-patch16-224.
        let ScoreScale { unrelated, alike } = texts(Some((4.724_453, -16.771_725))).unwrap();
        assert!(
            (unrelated - 0.01).abs() < 0.001 && (alike - 0.09).abs() < 0.001,
            "{unrelated} to {alike}"
        );
        for useless in [None, Some((0.0, 0.0)), Some((f32::NAN, -10.0)), Some((100.0, -10.0))] {
            assert_eq!(texts(useless), None, "{useless:?}");
        }
    }

    #[test]
    fn a_folder_is_calibrated_by_its_file_or_else_its_architecture() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(
            Calibration::of(&Model::read(&ModelSource::BuiltInCompact).unwrap()).unwrap(),
            COMPACT
        );
        let built_in = Model::read(&ModelSource::BuiltIn).unwrap();
        let copy = Model {
            directory: Some(folder.path().to_owned()),
            ..built_in
        };
        assert_eq!(Calibration::of(&copy).unwrap(), BUILT_IN);
        let model = Model {
            digest: blake3::hash(b"another"),
            ..copy
        };
        let with = |name: &str, json: &str| {
            std::fs::write(folder.path().join(name), json).unwrap();
            Calibration::of(&model)
        };
        assert_eq!(
            with("config.json", r#"{"model_type": "resnet"}"#).unwrap(),
            Calibration::default()
        );
        assert_eq!(
            with("config.json", r#"{"model_type": "dinov2"}"#).unwrap().pictures,
            Some(DINOV2_PICTURES)
        );
        let own = with(FILE, r#"{"texts": {"unrelated": 0.1, "alike": 0.25}}"#).unwrap();
        assert_eq!(
            own,
            Calibration {
                pictures: Some(DINOV2_PICTURES),
                texts: Some(ScoreScale {
                    unrelated: 0.1,
                    alike: 0.25
                })
            }
        );
        for bad in [
            "",
            r#"{"text": {"unrelated": 0.1, "alike": 0.25}}"#,
            r#"{"texts": {"alike": 0.25}}"#,
            r#"{"texts": {"unrelated": 0.25, "alike": 0.25}}"#,
            r#"{"pictures": {"unrelated": 20, "alike": 50}}"#,
        ] {
            assert!(with(FILE, bad).unwrap_err().to_string().contains(FILE), "{bad}");
        }
    }
}
