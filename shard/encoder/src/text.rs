//! Embeds text with a model's text encoder, or with the built-in model's word table.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

mod colors;
mod encoder;
pub(crate) mod words;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};

use super::error::{BoxError, no_encoder};
use super::inference::runtime::Runtime;
use super::inference::session::ExecutionOptions;
use super::model::layout::TextEncoderFiles;
use super::model::{Model, OnnxGraph};
use super::pipeline::fair_queue::Flow;
use super::transformer::Modality;
use encoder::TextEncoder;
use words::{BagOfWordsEmbedder, MAX_TEXT_BYTES, TextEmbedding};

/// The way in which a model embeds text.
pub(super) enum TextEmbedder {
    Encoder(Box<TextEncoder>),
    /// A table of word vectors, which the built-in model has instead of a text encoder.
    WordTable(BagOfWordsEmbedder),
    /// The model cannot embed text, and every attempt fails with this error. Images are not affected.
    Missing(ApiError),
}

impl TextEmbedder {
    /// Creates the text embedder of `model`, whose image embeddings have the given `dimension`. `encoder` is the result
    /// of [`open_encoder`]: `None` if the model has no text encoder, and an error if the encoder failed to load.
    pub(super) fn new(model: &Model, encoder: Option<Result<TextEncoder, BoxError>>, dimension: u32) -> Self {
        let name = &model.name;
        if let Some(encoder) = encoder {
            return match encoder.and_then(|encoder| encoder.check_dimension(dimension as usize)) {
                Ok(encoder) => Self::Encoder(Box::new(encoder)),
                Err(error) => {
                    let error = error.to_string();
                    tracing::warn!(
                        model = name,
                        error,
                        "the text encoder cannot be used, so semantic search by text is disabled"
                    );
                    Self::Missing(no_encoder(format!(
                        "cannot search by text: the text encoder of the model {name} cannot be used: {error}"
                    )))
                }
            };
        }

        let words = if model.is_built_in() {
            BagOfWordsEmbedder::built_in(model.projection.clone())
        } else {
            None
        };
        match words {
            Some(words) => Self::WordTable(words),
            None => Self::Missing(no_encoder(format!(
                "the model {name} has no text encoder, so it cannot search by text. Search with an image, or add a \
                 model that has one (`omma model list`, `omma collection add-model`). An ONNX export needs its text_model.onnx and \
                 tokenizer.json beside the image encoder"
            ))),
        }
    }

    pub(super) async fn embed(&self, text: &str, flow: Flow, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        if text.len() > MAX_TEXT_BYTES {
            let message = format!(
                "the text has {} bytes; at most {MAX_TEXT_BYTES} are accepted",
                text.len()
            );
            return Err(ApiError::new(Reason::InvalidArgument, message));
        }

        match self {
            Self::Encoder(encoder) => Ok(TextEmbedding {
                embedding: Some(encoder.embed(text, flow, deadline).await?),
                ..TextEmbedding::default()
            }),
            Self::WordTable(words) => words.embed(text),
            Self::Missing(error) => Err(error.clone()),
        }
    }
}

/// Loads and tests the text encoder of `model`, or returns `None` if it has none. Blocks.
///
/// `graph_accepts_text` says that the image encoder's ONNX graph is known to contain the text encoder too.
pub(super) fn open_encoder(
    runtime: &Runtime,
    model: &Model,
    execution: ExecutionOptions,
    workers: usize,
    graph_accepts_text: bool,
) -> Option<Result<TextEncoder, BoxError>> {
    let (graph, files) = find_encoder(model, graph_accepts_text)?;
    let (width, height) = model.preprocessing.output_size()?;
    Some(TextEncoder::open(
        runtime,
        &graph,
        &files,
        execution,
        workers,
        [3, height as usize, width as usize],
    ))
}

/// Finds the text encoder and its files. The text encoder is either a separate file in the model's directory, or part
/// of the same file as the image encoder.
fn find_encoder(model: &Model, graph_accepts_text: bool) -> Option<(OnnxGraph, TextEncoderFiles)> {
    let directory = model.directory.as_deref()?;
    let files = match &model.graph {
        OnnxGraph::Safetensors(transformer, _) if transformer.has_text_encoder() => {
            let files = TextEncoderFiles::for_graph(directory, directory.join("model.safetensors"));
            return Some((OnnxGraph::Safetensors(transformer.clone(), Modality::Text), files));
        }
        OnnxGraph::File(graph) if graph_accepts_text => {
            TextEncoderFiles::find(directory).unwrap_or_else(|| TextEncoderFiles::for_graph(directory, graph.clone()))
        }
        _ => TextEncoderFiles::find(directory)?,
    };
    Some((OnnxGraph::File(files.graph.clone()), files))
}
