//! Embeds texts with the text tower of a model: `settings` (from the model's files) → `tokens` → `session`.
//!
//! A text tower is not part of the vector space: collections stay valid when it is added or replaced. It has an
//! identifier of its own.

mod queue;
mod session;
mod settings;
mod tokens;

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::vector;

use super::words::nothing;
use crate::error::{Problem, unreadable};
use crate::inference::runtime::Runtime;
use crate::inference::session::Execution;
use crate::model::OnnxGraph;
use crate::model::layout::TextFiles;
use crate::transformer::TokenTable;
use queue::TextQueue;
use session::TextSession;
use settings::TextSettings;
use tokens::TextTokenizer;

/// Least cosine between the embeddings of a text with and without padding. Quantised models round differently.
const MIN_PADDING_COSINE: f32 = 0.95;

/// A text tower that has passed its test.
pub(crate) struct TextTower {
    /// `omma-text-` and a digest of graph, tokenizer and settings.
    pub name: String,
    dimension: usize,
    tokenizer: Arc<TextTokenizer>,
    queue: TextQueue,
}

impl TextTower {
    /// Loads and tests the tower. `picture` is channels, height and width of a picture, for graphs with both towers.
    ///
    /// # Errors
    /// What is wrong, as a sentence without its final period.
    pub(crate) fn open(
        runtime: &Runtime,
        graph: &OnnxGraph,
        files: &TextFiles,
        how: Execution,
        picture: [usize; 3],
    ) -> Result<Self, Problem> {
        let tokenizer = files.tokenizer.as_ref().ok_or_else(|| {
            format!(
                "{} has no tokenizer.json beside it, which turns texts into tokens",
                files.graph.display()
            )
        })?;
        let tokenizer = std::fs::read(tokenizer).map_err(unreadable(tokenizer))?;
        let mut settings = TextSettings::read(&files.folders)?;
        let table = if let OnnxGraph::Built(model, _) = graph {
            Some(TokenTable(model.clone()))
        } else {
            None
        };
        if let Some(table) = &table {
            settings.longest = table.positions()?;
        }
        // Comes first, because it refuses files that the runtime must not read.
        let digest = graph.digest("text tower")?;
        // A large vocabulary takes as long to parse as the graph to load.
        let (session, parsed) = std::thread::scope(|scope| {
            let parsing = std::thread::Builder::new().spawn_scoped(scope, || tokens::parse(&tokenizer))?;
            let session = crate::inference::session::build(runtime, "text tower", graph, how);
            Ok::<_, Problem>((
                session,
                parsing.join().unwrap_or_else(|_| Err("its parser panicked".into())),
            ))
        })?;
        let mut session = TextSession::new(session?, settings.pooling, picture, table)?;
        let name = name(digest, &tokenizer, &settings.canonical(session.length));
        let tokenizer = TextTokenizer::new(parsed.map_err(tokens::unusable)?, settings, session.length)?;
        let dimension = test_tower(&mut session, &tokenizer)?;
        let tokenizer = Arc::new(tokenizer);
        let own = Arc::clone(&tokenizer);
        let queue = TextQueue::start(dimension, move |text| {
            let mut vector = session.run(&own.tokens(text)?)?;
            vector::normalise(&mut vector, dimension).map_err(|e| format!("the text tower's output {e}"))?;
            Ok(vector)
        })?;
        Ok(Self {
            name,
            dimension,
            tokenizer,
            queue,
        })
    }

    /// Checks that its embeddings have the dimension of the pictures'.
    pub(crate) fn with_dimension(self, dimension: usize) -> Result<Self, Problem> {
        if self.dimension != dimension {
            return Err(format!(
                "its embeddings have {} numbers, and those of pictures {dimension}: the two towers are of different models",
                self.dimension
            )
            .into());
        }
        Ok(self)
    }

    /// The embedding of `text`, of unit length.
    pub(crate) async fn embed(&self, text: &str, tenant: u64, deadline: Deadline) -> Result<Vec<f32>, ApiError> {
        let text = self.tokenizer.settings.cleaning.apply(text);
        if text.is_empty() {
            return Err(nothing());
        }
        self.queue.embed(text, tenant, deadline).await
    }
}

fn name(graph: blake3::Hash, tokenizer: &[u8], settings: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(graph.as_bytes());
    hasher.update(blake3::hash(tokenizer).as_bytes());
    hasher.update(settings.as_bytes());
    format!("omma-text-{}", &hasher.finalize().to_hex()[..16])
}

/// Tests whether the tower accepts the shortest and the longest texts and, if texts are not padded to a fixed length,
/// whether padding has no effect. Returns the dimension of its embeddings.
fn test_tower(session: &mut TextSession, tokenizer: &TextTokenizer) -> Result<usize, Problem> {
    let TextSettings { longest, fixed, .. } = tokenizer.settings;
    let mut short = tokenizer.tokens("a photo")?;
    let vector = session.run(&short)?;
    session.run(&tokenizer.tokens(&"a photo of ".repeat(longest))?)?;
    if fixed || session.takes_mask() {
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
