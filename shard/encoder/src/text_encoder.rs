//! Embeds texts with what the model has for it: a text tower, the built-in word table, or nothing.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::models::SENTENCES_ADVICE;

use super::device::Device;
use super::error::no_encoder;
use super::layout::TextFiles;
use super::model::{Model, OnnxGraph};
use super::runtime::Runtime;
use super::session::PictureSession;
use super::text_tower::TextTower;
use super::words::{MAX_TEXT_BYTES, TextEmbedding, Words};

/// Embeds texts.
pub(super) enum TextEncoder {
    Tower(Box<TextTower>),
    Words(Words),
    /// No texts can be embedded; each one gets this error. Pictures are not affected.
    Missing(ApiError),
}

impl TextEncoder {
    /// Opens the text encoder of `model`. `pictures` is its image tower, with embeddings of `dimension` numbers. Blocks
    /// while it loads and tests the text tower.
    pub(super) fn open(
        runtime: &Runtime,
        model: &Model,
        device: Device,
        pictures: &PictureSession,
        dimension: u32,
    ) -> Self {
        let name = &model.name;
        if let Some(files) = files(model, pictures) {
            return match TextTower::open(runtime, &files, device, pictures.shape, dimension as usize) {
                Ok(tower) => Self::Tower(Box::new(tower)),
                Err(problem) => {
                    let problem = problem.to_string();
                    tracing::warn!(model = name, problem, "the text tower cannot be used: no search by words");
                    Self::Missing(no_encoder(format!(
                        "pictures cannot be found by words: the text tower of the model {name} cannot be used: {problem}"
                    )))
                }
            };
        }
        match model.is_built_in().then(|| Words::built_in(model.projection.clone())).flatten() {
            Some(words) => Self::Words(words),
            None => Self::Missing(no_encoder(format!(
                "the model {name} has no text tower, so pictures cannot be found by words. If it is an ONNX export that \
                 lacks only its text_model.onnx and tokenizer.json, add them and restart the node (stored collections stay \
                 valid). Otherwise {SENTENCES_ADVICE}"
            ))),
        }
    }

    pub(super) async fn embed(&self, text: &str, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        if text.len() > MAX_TEXT_BYTES {
            let message = format!("the text has {} bytes; at most {MAX_TEXT_BYTES} are accepted", text.len());
            return Err(ApiError::new(Reason::InvalidArgument, message));
        }
        match self {
            Self::Tower(tower) => {
                Ok(TextEmbedding { embedding: tower.embed(text, deadline).await?, ..TextEmbedding::default() })
            }
            Self::Words(words) => words.embed(text),
            Self::Missing(error) => Err(error.clone()),
        }
    }
}

/// The files of the text tower, which is beside the image tower or in the same graph.
fn files(model: &Model, pictures: &PictureSession) -> Option<TextFiles> {
    let directory = model.directory.as_deref()?;
    TextFiles::find(directory).or_else(|| match &model.graph {
        OnnxGraph::File(graph) if !pictures.text_inputs.is_empty() => Some(TextFiles::beside(directory, graph.clone())),
        _ => None,
    })
}
