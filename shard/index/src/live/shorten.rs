//! Replaces the embeddings of a large index by their codes, while it answers. The graph stays as it is.

use std::sync::Arc;

use super::LiveIndex;
use crate::IndexError;
use crate::codes::Quantiser;
use crate::rows::{Rows, View};

/// The fewest and the most rows whose mean becomes the centre of the codes. A poor centre doubles their errors.
const MIN_ROWS: usize = 128;
const SAMPLE: usize = 10_000;

/// The rows that a search of codes keeps, and the candidates that it returns beyond `k`, where another one would keep `ef`.
pub(super) fn search_size(k: usize, ef: usize) -> (usize, usize) {
    (2 * ef, (ef / 2).max(2 * k.min(500)))
}

impl LiveIndex {
    /// Whether it keeps codes, whose scores are only estimates.
    pub fn has_codes(&self) -> bool {
        self.current().rows.view().quantiser().is_some()
    }

    /// Changes over to codes if that is due, which takes seconds. [`LiveIndex::link`] calls this, and so must a caller that
    /// inserts much without it.
    pub fn shorten_if_large(&self) -> Result<(), IndexError> {
        // During a rebuild it has to wait.
        let Some(_successor) = self.successor.try_lock() else { return Ok(()) };
        let old = self.current();
        let view = old.rows.view();
        if view.quantiser().is_some()
            || view.len() < MIN_ROWS
            || view.len() * view.layout.row_bytes() <= self.config.codes_above_bytes
        {
            return Ok(());
        }
        let rows = Rows::of_codes(view.layout, Quantiser::new(centre(&view)));
        let copy = |from: usize, view: &View| {
            (from..view.len()).for_each(|row| _ = rows.push(view.key(row), &view.embedding(row)))
        };
        copy(0, &view);
        let (_worker, mut generation) = (self.worker.lock(), self.generation.write());
        // The write lock keeps inserts and removals out.
        copy(view.len(), &old.rows.view());
        *generation = Arc::new(old.hand_on(rows)?);
        tracing::info!(rows = view.len(), "an index has become large, and keeps short codes from now on");
        Ok(())
    }
}

/// The mean of some of the embeddings.
fn centre(view: &View) -> Vec<f32> {
    let sample = (0..view.len()).step_by(view.len().div_ceil(SAMPLE));
    let (mut mean, count) = (vec![0.0; view.layout.dimension], sample.len() as f32);
    sample.for_each(|row| mean.iter_mut().zip(view.embedding(row)).for_each(|(mean, own)| *mean += own / count));
    mean
}
