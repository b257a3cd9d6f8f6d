//! Embeds text with a model's text encoder. `settings` reads the configuration, `tokens` tokenizes the text, `session`
//! runs the ONNX graph, and `queue` schedules and caches the work.
//!
//! Stored embeddings are tied to a vector space ID, which is a digest of the image encoder and its preprocessing. The
//! text encoder has a separate ID, so it can be added or replaced without invalidating the stored embeddings.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

mod clip_tokenizer;
mod queue;
mod session;
mod settings;
mod tokens;

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::vector;

use super::words::empty_text_error;
use crate::error::{BoxError, read_error};
use crate::inference::runtime::Runtime;
use crate::inference::session::ExecutionOptions;
use crate::model::OnnxGraph;
use crate::model::layout::TextEncoderFiles;
use crate::pipeline::fair_queue::Flow;
use crate::transformer::TokenTable;
use queue::TextQueue;
use session::TextSession;
use settings::TextSettings;
use tokens::TextTokenizer;

/// The minimum cosine similarity between the embeddings of a text with and without padding. It allows for the rounding
/// errors of quantized models.
const MIN_PADDING_COSINE: f32 = 0.95;

/// A loaded text encoder that has passed its self-test.
pub(crate) struct TextEncoder {
    /// The encoder's ID: `omma-text-`, followed by a digest of its graph, tokenizer and settings.
    pub id: String,
    dimension: usize,
    tokenizer: Arc<TextTokenizer>,
    queue: TextQueue,
}

impl TextEncoder {
    /// Loads and tests the encoder, which embeds up to `workers` texts at once. `image_shape` (channels, height, width) is
    /// needed if the graph also encodes images.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or if the test fails.
    pub(crate) fn open(
        runtime: &Runtime,
        graph: &OnnxGraph,
        files: &TextEncoderFiles,
        execution: ExecutionOptions,
        workers: usize,
        image_shape: [usize; 3],
    ) -> Result<Self, BoxError> {
        let tokenizer = read_tokenizer(graph, files)?;
        let mut settings = TextSettings::read(&files.folders)?;
        // A graph that is built from safetensors takes token embeddings, which are looked up in a table on disk.
        let token_table = if let OnnxGraph::Safetensors(model, _) = graph {
            Some(TokenTable(model.clone()))
        } else {
            None
        };
        if let Some(token_table) = &token_table {
            settings.max_tokens = token_table.max_tokens()?;
        }

        // Computing the digest fails if the graph refers to files outside the model folder. It must therefore happen
        // before ONNX Runtime loads the graph and opens those files.
        let digest = graph.digest("text encoder")?;
        // Parse the tokenizer in parallel: for a large vocabulary, that takes as long as loading the graph.
        let (session, parsed_tokenizer) = std::thread::scope(|scope| {
            let parser = std::thread::Builder::new().spawn_scoped(scope, || tokens::parse(&tokenizer))?;
            let session = crate::inference::session::open_session(runtime, "text encoder", graph, execution);
            Ok::<_, BoxError>((
                session,
                parser.join().unwrap_or_else(|_| Err("its parser panicked".into())),
            ))
        })?;

        let session = TextSession::new(session?, settings.pooling, image_shape, token_table)?;
        let id = encoder_id(digest, &tokenizer, &settings.canonical_string(session.fixed_length));
        let tokenizer = TextTokenizer::new(
            parsed_tokenizer.map_err(tokens::invalid_tokenizer_error)?,
            settings,
            session.fixed_length,
        )?;
        let dimension = run_self_test(&session, &tokenizer)?;

        let tokenizer = Arc::new(tokenizer);
        let worker_tokenizer = Arc::clone(&tokenizer);
        let queue = TextQueue::start(dimension, workers, execution.threads, move |text| {
            let mut vector = session.run(&worker_tokenizer.tokenize(text)?)?;
            vector::normalize(&mut vector, dimension).map_err(|error| format!("the text encoder's output {error}"))?;
            Ok(vector)
        })?;
        Ok(Self {
            id,
            dimension,
            tokenizer,
            queue,
        })
    }

    /// Checks that the text embeddings have the same dimension as the image embeddings.
    pub(crate) fn check_dimension(self, dimension: usize) -> Result<Self, BoxError> {
        if self.dimension != dimension {
            return Err(format!(
                "its embeddings have {} dimensions, but image embeddings have {dimension}: the encoders belong to different models",
                self.dimension
            )
            .into());
        }
        Ok(self)
    }

    /// Returns the normalized embedding of `text`.
    pub(crate) async fn embed(&self, text: &str, flow: Flow, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let text = self.tokenizer.settings.normalization.apply(text);
        if text.is_empty() {
            return Err(empty_text_error());
        }
        self.queue.embed(text, flow, deadline).await
    }
}

/// Returns the encoder's tokenizer in the format of `tokenizer.json`.
fn read_tokenizer(graph: &OnnxGraph, files: &TextEncoderFiles) -> Result<Vec<u8>, BoxError> {
    if let Some(path) = &files.tokenizer {
        return Ok(std::fs::read(path).map_err(read_error(path))?);
    }
    if let OnnxGraph::Safetensors(model, _) = graph
        && model.architecture().has_clip_text_encoder()
        && let Some(folder) = files.graph.parent()
        && folder.join(clip_tokenizer::VOCABULARY_FILE).is_file()
    {
        return clip_tokenizer::convert(folder);
    }

    let graph_path = files.graph.display();
    Err(format!("{graph_path} has no tokenizer.json beside it, which turns texts into tokens").into())
}

fn encoder_id(graph: blake3::Hash, tokenizer: &[u8], settings: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(graph.as_bytes());
    hasher.update(blake3::hash(tokenizer).as_bytes());
    hasher.update(settings.as_bytes());
    format!("omma-text-{}", &hasher.finalize().to_hex()[..16])
}

/// Tests the encoder with a short text and a text of the maximum length, and returns the embedding dimension.
///
/// If the graph has neither a fixed length nor an attention mask, also checks that padding does not change the result.
fn run_self_test(session: &TextSession, tokenizer: &TextTokenizer) -> Result<usize, BoxError> {
    let TextSettings {
        max_tokens,
        is_fixed_length,
        ..
    } = tokenizer.settings;
    let mut short_text_tokens = tokenizer.tokenize("a photo")?;
    let vector = session.run(&short_text_tokens)?;
    session.run(&tokenizer.tokenize(&"a photo of ".repeat(max_tokens))?)?;
    if is_fixed_length || session.takes_mask() {
        return Ok(vector.len());
    }
    tokenizer.pad(&mut short_text_tokens);
    if cosine(&vector, &session.run(&short_text_tokens)?) < MIN_PADDING_COSINE {
        return Err(
            "its embeddings depend on the padding, and no file says how long texts must be: \
                    config.json is missing, or the graph was exported without its causal mask"
                .into(),
        );
    }
    Ok(vector.len())
}

fn cosine(a: &[f32], b: &[f32]) -> f32 {
    let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>();
    dot(a, b) / (dot(a, a) * dot(b, b)).sqrt().max(f32::MIN_POSITIVE)
}

#[cfg(test)]
mod tests;
