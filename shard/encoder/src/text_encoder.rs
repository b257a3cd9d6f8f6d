//! Embeds texts with what the model has for it: a text tower, the built-in word table, or nothing.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

use super::error::no_encoder;
use super::layout::TextFiles;
use super::model::{Model, OnnxGraph};
use super::runtime::Runtime;
use super::session::{Execution, PictureSession};
use super::text_tower::TextTower;
use super::transformer::Tower;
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
        how: Execution,
        pictures: &PictureSession,
        dimension: u32,
    ) -> Self {
        let name = &model.name;
        if let Some((graph, files)) = tower(model, pictures) {
            return match TextTower::open(runtime, &graph, &files, how, pictures.shape, dimension as usize) {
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
                "the model {name} has no text tower, so pictures cannot be found by words. Search with a picture, or take a \
                 model that has one (`omma model list`). For an ONNX export, put its text_model.onnx and tokenizer.json beside \
                 the image tower and restart the node (stored collections stay valid)"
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

/// The text tower and its files. It is beside the image tower, or in the same file.
fn tower(model: &Model, pictures: &PictureSession) -> Option<(OnnxGraph, TextFiles)> {
    let directory = model.directory.as_deref()?;
    let files = match &model.graph {
        OnnxGraph::Built(transformer, _) if transformer.has_texts() => {
            let files = TextFiles::beside(directory, directory.join("model.safetensors"));
            return Some((OnnxGraph::Built(transformer.clone(), Tower::Texts), files));
        }
        OnnxGraph::File(graph) if !pictures.text_inputs.is_empty() => {
            TextFiles::find(directory).unwrap_or_else(|| TextFiles::beside(directory, graph.clone()))
        }
        _ => TextFiles::find(directory)?,
    };
    Some((OnnxGraph::File(files.graph.clone()), files))
}
