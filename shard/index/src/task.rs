//! The environment of long-running, single-threaded work, such as building an IVF segment.

use omma_server::background::{BackgroundBudget, Batch};

use crate::validate;

/// Gives background work access to the exact vectors, throttles it, and lets its caller cancel it.
///
/// Methods return `None` if the work must stop, because it was canceled or because a read failed. Functions that take a
/// task propagate this with `?`. The read error stays with the caller, so that these functions are not generic.
pub(crate) struct Task<'a> {
    dimension: usize,
    read_vectors: &'a mut dyn FnMut(u64) -> Option<Vec<Vec<f32>>>,
    should_continue: &'a mut dyn FnMut() -> bool,
    budget: &'a BackgroundBudget,
    /// `None` only during [`Task::yield_now`].
    batch: Option<Batch<'a>>,
}

impl<'a> Task<'a> {
    pub(crate) fn new(
        dimension: usize,
        budget: &'a BackgroundBudget,
        read_vectors: &'a mut dyn FnMut(u64) -> Option<Vec<Vec<f32>>>,
        should_continue: &'a mut dyn FnMut() -> bool,
    ) -> Self {
        Self {
            dimension,
            read_vectors,
            should_continue,
            budget,
            batch: Some(budget.start_batch(1)),
        }
    }

    pub(crate) fn dimension(&self) -> usize {
        self.dimension
    }

    /// Reads the exact vectors of `key`. Invalid vectors are omitted, as they were when the key was inserted.
    pub(crate) fn read_vectors(&mut self, key: u64) -> Option<Vec<Vec<f32>>> {
        let mut vectors = (self.read_vectors)(key)?;
        vectors.retain(|vector| validate(vector, self.dimension).is_ok());
        Some(vectors)
    }

    /// Sleeps if searches need the CPU, and checks for cancellation. Should be called every few tens of milliseconds.
    pub(crate) fn yield_now(&mut self) -> Option<()> {
        self.pause();
        let should_continue = (self.should_continue)();
        self.batch = Some(self.budget.start_batch(1));
        should_continue.then_some(())
    }

    /// Ends the task, and sleeps if searches need the CPU.
    pub(crate) fn finish(mut self) {
        self.pause();
    }

    fn pause(&mut self) {
        if let Some(batch) = self.batch.take() {
            self.budget.pause_after(batch);
        }
    }
}
