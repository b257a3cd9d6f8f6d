//! Replaces the embeddings of a large index by their codes, while it answers. Codes have another graph: until that is built,
//! searches scan them, which takes a few milliseconds.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{LiveIndex, rows_of};
use crate::codes::{Quantiser, code_bytes};
use crate::part::Part;
use crate::rows::Rows;

/// The fewest and the most rows whose mean becomes the centre of the codes. A poor centre doubles their errors.
const MIN_ROWS: usize = 128;
const SAMPLE: usize = 10_000;
/// An early changeover comes at this fraction of the usual size.
const EARLY: usize = 32;

/// The rows that a search of codes keeps, and the candidates that it returns beyond `k`, where another one would keep `ef`.
pub(super) fn search_size(k: usize, ef: usize) -> (usize, usize) {
    (3 * ef, (ef / 2).max(2 * k.min(500)))
}

impl LiveIndex {
    /// Whether it keeps codes, whose scores are only estimates.
    pub fn has_codes(&self) -> bool {
        self.parts()[0].rows.view().quantiser().is_some()
    }

    /// Changes over to codes if that is due, which takes seconds. [`LiveIndex::link`] calls this, and so must a caller that
    /// inserts much without it. Returns whether it did.
    pub fn shorten_if_large(&self) -> bool {
        self.shorten_if_it_saves(self.config.codes_above_bytes)
    }

    /// As [`LiveIndex::shorten_if_large`], but much sooner: for a process whose memory is getting short.
    pub fn shorten_early(&self) -> bool {
        self.shorten_if_it_saves(self.config.codes_above_bytes / EARLY)
    }

    /// If it has codes although it is clearly too small to need them: the bytes that an index of its embeddings would take.
    pub fn bytes_without_needless_codes(&self) -> Option<usize> {
        let rows: usize = self.parts().iter().map(|part| part.rows.len().saturating_sub(part.rows.removed())).sum();
        // Removed rows count towards the changeover, and may be a quarter of all.
        let is_small = rows * self.saved_per_row() < self.config.codes_above_bytes / 4 * 3;
        let layout = self.config.layout();
        (is_small && self.has_codes()).then(|| rows * (layout.row_bytes() + Rows::new(layout).engine_bytes()))
    }

    fn saved_per_row(&self) -> usize {
        let layout = self.config.layout();
        layout.row_bytes().saturating_sub(layout.of_codes(code_bytes(layout.dimension)).row_bytes())
    }

    fn shorten_if_it_saves(&self, bytes: usize) -> bool {
        // During a rebuild it has to wait.
        let Some(_successor) = self.successor.try_lock() else { return false };
        let (old, layout) = (self.parts(), self.config.layout());
        let rows = rows_of(&old);
        if rows < MIN_ROWS || rows * self.saved_per_row() < bytes || self.has_codes() {
            return false;
        }
        let no_rows = Rows::of_codes(layout, Arc::new(Quantiser::new(centre(&old, layout.dimension))));
        let mut new: Vec<Rows> = Vec::new();
        let mut catch_up = |old: &[Arc<Part>]| {
            new.resize_with(old.len(), || no_rows.emptied());
            for (view, new) in old.iter().map(|part| part.rows.view()).zip(&new) {
                (new.len()..view.len()).for_each(|row| _ = new.push(view.key(row), &view.embedding(row)));
            }
        };
        catch_up(&old);
        catch_up(&self.parts());
        let (_worker, mut parts) = (self.worker.lock(), self.parts.write());
        // The write lock keeps inserts and removals out.
        catch_up(&parts);
        for (view, new) in parts.iter().map(|part| part.rows.view()).zip(&new) {
            (0..view.len()).filter(|row| view.is_removed(*row)).for_each(|row| new.remove(view.key(row)));
        }
        self.linked_before.store(parts.iter().map(|part| part.graph.indexed_rows()).sum(), Ordering::Relaxed);
        *parts = Arc::new(new.into_iter().map(|rows| Arc::new(Part::new(&self.config, rows))).collect());
        tracing::info!(rows, "an index changes over to short codes, to save memory");
        true
    }
}

/// The mean of some of the embeddings.
fn centre(parts: &[Arc<Part>], dimension: usize) -> Vec<f32> {
    let (step, mut sum, mut count) = (rows_of(parts).div_ceil(SAMPLE), vec![0.0; dimension], 0.0);
    for view in parts.iter().map(|part| part.rows.view()) {
        for row in (0..view.len()).step_by(step) {
            sum.iter_mut().zip(view.embedding(row)).for_each(|(sum, own)| *sum += own);
            count += 1.0;
        }
    }
    sum.into_iter().map(|sum| sum / count).collect()
}
