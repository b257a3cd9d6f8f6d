//! Adds a canary (a fixed test image) to each GPU batch, and fails the batch if the canary's embedding changes. A GPU
//! that overheats or has faulty memory may return wrong results without reporting an error.

use super::{MIN_SIMILARITY, cosine, synthetic_image};
use crate::error::BoxError;
use crate::pipeline::Infer;

pub(crate) struct CanarySession {
    session: Box<dyn Infer>,
    canary_image: Vec<f32>,
    /// A batch followed by the canary. The buffer is reused, because the GPU is idle while a new one is allocated.
    input: Vec<f32>,
    /// Whether the canary needs a separate run, because the model only accepts batches of one.
    runs_separately: bool,
    /// The canary's embedding from the first batch. It can be trusted, because the first batch belongs to the GPU's
    /// self-test, whose results are compared with the CPU's.
    expected_embedding: Option<Vec<f32>>,
}

impl CanarySession {
    pub(crate) fn new(session: Box<dyn Infer>, shape: [usize; 3], runs_separately: bool) -> Self {
        let seed = 0;
        Self {
            session,
            canary_image: synthetic_image(shape, seed).collect(),
            input: Vec::new(),
            runs_separately,
            expected_embedding: None,
        }
    }
}

impl Infer for CanarySession {
    fn run(&mut self, images: &[f32], batch_size: usize) -> Result<Vec<Vec<f32>>, BoxError> {
        let mut embeddings = if self.runs_separately {
            [
                self.session.run(images, batch_size)?,
                self.session.run(&self.canary_image, 1)?,
            ]
            .concat()
        } else {
            self.input.clear();
            self.input.reserve_exact(images.len() + self.canary_image.len());
            self.input.extend_from_slice(images);
            self.input.extend_from_slice(&self.canary_image);
            self.session.run(&self.input, batch_size + 1)?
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
