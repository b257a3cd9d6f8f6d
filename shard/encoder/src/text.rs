//! Embeds texts with what the model has for it: a text tower, the built-in word table, or nothing.

mod tower;
pub(crate) mod words;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

use super::error::{Problem, no_encoder};
use super::inference::runtime::Runtime;
use super::inference::session::Execution;
use super::model::layout::TextFiles;
use super::model::{Model, OnnxGraph};
use super::transformer::Tower;
use tower::TextTower;
use words::{MAX_TEXT_BYTES, TextEmbedding, Words};

/// Embeds texts.
pub(super) enum TextEncoder {
    Tower(Box<TextTower>),
    Words(Words),
    /// No texts can be embedded; each one gets this error. Pictures are not affected.
    Missing(ApiError),
}

impl TextEncoder {
    /// The text encoder of `model`, whose pictures have embeddings of `dimension` numbers. `tower` is from [`open_tower`].
    pub(super) fn new(model: &Model, tower: Option<Result<TextTower, Problem>>, dimension: u32) -> Self {
        let name = &model.name;
        if let Some(tower) = tower {
            return match tower.and_then(|tower| tower.with_dimension(dimension as usize)) {
                Ok(tower) => Self::Tower(Box::new(tower)),
                Err(problem) => {
                    let problem = problem.to_string();
                    tracing::warn!(
                        model = name,
                        problem,
                        "the text tower cannot be used: no search by words"
                    );
                    Self::Missing(no_encoder(format!(
                        "pictures cannot be found by words: the text tower of the model {name} cannot be used: {problem}"
                    )))
                }
            };
        }
        match model
            .is_built_in()
            .then(|| Words::built_in(model.projection.clone()))
            .flatten()
        {
            Some(words) => Self::Words(words),
            None => Self::Missing(no_encoder(format!(
                "the model {name} has no text tower, so pictures cannot be found by words. Search with a picture, or add a \
                 model that has one (`omma model list`, `omma collection add-model`). An ONNX export needs its text_model.onnx and \
                 tokenizer.json beside the image tower"
            ))),
        }
    }

    pub(super) async fn embed(&self, text: &str, tenant: u64, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        if text.len() > MAX_TEXT_BYTES {
            let message = format!(
                "the text has {} bytes; at most {MAX_TEXT_BYTES} are accepted",
                text.len()
            );
            return Err(ApiError::new(Reason::InvalidArgument, message));
        }
        match self {
            Self::Tower(tower) => Ok(TextEmbedding {
                embedding: Some(tower.embed(text, tenant, deadline).await?),
                ..TextEmbedding::default()
            }),
            Self::Words(words) => words.embed(text),
            Self::Missing(error) => Err(error.clone()),
        }
    }
}

/// Loads and tests the text tower of `model`; `None` if it has none. `shares_graph`: whether the graph for pictures is
/// known to take texts, too. Blocks.
pub(super) fn open_tower(
    runtime: &Runtime,
    model: &Model,
    how: Execution,
    shares_graph: bool,
) -> Option<Result<TextTower, Problem>> {
    let (graph, files) = tower(model, shares_graph)?;
    let (width, height) = model.preprocessing.output()?;
    Some(TextTower::open(
        runtime,
        &graph,
        &files,
        how,
        [3, height as usize, width as usize],
    ))
}

/// The text tower and its files. It is beside the image tower, or in the same file.
fn tower(model: &Model, shares_graph: bool) -> Option<(OnnxGraph, TextFiles)> {
    let directory = model.directory.as_deref()?;
    let files = match &model.graph {
        OnnxGraph::Built(transformer, _) if transformer.has_texts() => {
            let files = TextFiles::beside(directory, directory.join("model.safetensors"));
            return Some((OnnxGraph::Built(transformer.clone(), Tower::Texts), files));
        }
        OnnxGraph::File(graph) if shares_graph => {
            TextFiles::find(directory).unwrap_or_else(|| TextFiles::beside(directory, graph.clone()))
        }
        _ => TextFiles::find(directory)?,
    };
    Some((OnnxGraph::File(files.graph.clone()), files))
}
