//! Adds a canary (a fixed test image) to each GPU batch, and fails the batch if the canary's embedding changes. A GPU
//! that overheats or has faulty memory may return wrong results without reporting an error.

use omma_media::prepare::Preprocessing;

use super::{MIN_SIMILARITY, cosine, synthetic_image};
use crate::error::BoxError;
use crate::pipeline::Infer;

pub(super) struct CanarySession {
    session: Box<dyn Infer>,
    canary_image: Vec<u8>,
    /// Whether the canary needs a separate run, because the model only accepts batches of one.
    runs_separately: bool,
    /// The canary's embedding from the first batch. It can be trusted, because the first batch belongs to the GPU's
    /// self-test, whose results are compared with the CPU's.
    expected_embedding: Option<Vec<f32>>,
}

impl CanarySession {
    pub(super) fn new(session: Box<dyn Infer>, preprocessing: &Preprocessing, runs_separately: bool) -> Self {
        let seed = 0;
        Self {
            session,
            canary_image: synthetic_image(preprocessing, seed),
            runs_separately,
            expected_embedding: None,
        }
    }
}

impl Infer for CanarySession {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let canary = [self.canary_image.as_slice()];
        let mut embeddings = if self.runs_separately {
            [self.session.run(images)?, self.session.run(&canary)?].concat()
        } else {
            self.session.run(&[images, &canary].concat())?
        };

        let canary_embedding = embeddings.pop().unwrap_or_default();
        match self
            .expected_embedding
            .as_ref()
            .map(|expected| cosine(canary_embedding.clone(), expected.clone()))
        {
            None => self.expected_embedding = Some(canary_embedding),
            Some(similarity) if similarity >= MIN_SIMILARITY => {}
            Some(similarity) => {
                return Err(format!(
                    "its embedding of a known image has changed: the cosine similarity is {similarity:.3}"
                )
                .into());
            }
        }
        Ok(embeddings)
    }
}
