//! Adds a known picture to each batch of a GPU, and fails the batch if its embedding has changed. A card that overheats or has bad
//! memory may go on without any error.

use super::{MIN_AGREEMENT, cosine, sample};
use crate::error::Problem;
use crate::pipeline::Infer;

pub(crate) struct WithCanary {
    session: Box<dyn Infer>,
    picture: Vec<f32>,
    /// The graph takes only batches of one.
    runs_apart: bool,
    /// That of the first batch, which the test of the GPU compares with the CPU.
    embedding: Option<Vec<f32>>,
}

impl WithCanary {
    pub(crate) fn new(session: Box<dyn Infer>, shape: [usize; 3], runs_apart: bool) -> Self {
        Self {
            session,
            picture: sample(shape, 0).collect(),
            runs_apart,
            embedding: None,
        }
    }
}

impl Infer for WithCanary {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let mut embeddings = match self.runs_apart {
            true => [self.session.run(pictures, batch)?, self.session.run(&self.picture, 1)?].concat(),
            false => self.session.run(&[pictures, &self.picture].concat(), batch + 1)?,
        };
        let now = embeddings.pop().unwrap_or_default();
        match self.embedding.as_ref().map(|first| cosine(now.clone(), first.clone())) {
            None => self.embedding = Some(now),
            Some(MIN_AGREEMENT..) => {}
            Some(low) => {
                return Err(format!("its embedding of a known picture has changed, to a cosine of {low:.3}").into());
            }
        }
        Ok(embeddings)
    }
}
