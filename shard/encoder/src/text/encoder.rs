//! Embeds text with a model's text encoder. `settings` reads the configuration, `tokens` tokenizes the text, `session`
//! runs the graph, and `queue` schedules and caches the work.
//!
//! The text encoder is not part of the vector space, so collections stay valid when it is added or replaced. It has a
//! separate ID.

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
    /// Loads and tests the encoder. `image_shape` (channels, height, width) is needed if the graph also encodes images.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or if the test fails.
    pub(crate) fn open(
        runtime: &Runtime,
        graph: &OnnxGraph,
        files: &TextEncoderFiles,
        execution: ExecutionOptions,
        image_shape: [usize; 3],
    ) -> Result<Self, BoxError> {
        let tokenizer = files.tokenizer.as_ref().ok_or_else(|| {
            format!(
                "{} has no tokenizer.json beside it, which turns texts into tokens",
                files.graph.display()
            )
        })?;
        let tokenizer = std::fs::read(tokenizer).map_err(read_error(tokenizer))?;
        let mut settings = TextSettings::read(&files.folders)?;
        let table = if let OnnxGraph::Safetensors(model, _) = graph {
            Some(TokenTable(model.clone()))
        } else {
            None
        };
        if let Some(table) = &table {
            settings.max_tokens = table.max_tokens()?;
        }

        // Compute the digest before loading the graph: this also rejects references to files outside the model folder.
        let digest = graph.digest("text encoder")?;
        // Parse the tokenizer in parallel: for a large vocabulary, that takes as long as loading the graph.
        let (session, parsed) = std::thread::scope(|scope| {
            let parser = std::thread::Builder::new().spawn_scoped(scope, || tokens::parse(&tokenizer))?;
            let session = crate::inference::session::open_session(runtime, "text encoder", graph, execution);
            Ok::<_, BoxError>((
                session,
                parser.join().unwrap_or_else(|_| Err("its parser panicked".into())),
            ))
        })?;

        let mut session = TextSession::new(session?, settings.pooling, image_shape, table)?;
        let id = encoder_id(digest, &tokenizer, &settings.canonical_string(session.fixed_length));
        let tokenizer = TextTokenizer::new(
            parsed.map_err(tokens::invalid_tokenizer_error)?,
            settings,
            session.fixed_length,
        )?;
        let dimension = test_encoder(&mut session, &tokenizer)?;

        let tokenizer = Arc::new(tokenizer);
        let worker_tokenizer = Arc::clone(&tokenizer);
        let queue = TextQueue::start(dimension, move |text| {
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
    pub(crate) async fn embed(&self, text: &str, tenant: u64, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let text = self.tokenizer.settings.normalization.apply(text);
        if text.is_empty() {
            return Err(empty_text_error());
        }
        self.queue.embed(text, tenant, deadline).await
    }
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
fn test_encoder(session: &mut TextSession, tokenizer: &TextTokenizer) -> Result<usize, BoxError> {
    let TextSettings {
        max_tokens,
        is_fixed_length,
        ..
    } = tokenizer.settings;
    let mut short = tokenizer.tokenize("a photo")?;
    let vector = session.run(&short)?;
    session.run(&tokenizer.tokenize(&"a photo of ".repeat(max_tokens))?)?;
    if is_fixed_length || session.takes_mask() {
        return Ok(vector.len());
    }
    tokenizer.pad(&mut short);
    if cosine(&vector, &session.run(&short)?) < MIN_PADDING_COSINE {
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
