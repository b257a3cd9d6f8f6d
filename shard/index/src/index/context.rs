//! What the background work of an index needs from its caller.

use std::sync::LazyLock;

use omma_server::background::BackgroundBudget;

use crate::task::Task;
use crate::{IndexError, QuerySample};

/// Reads the exact vectors of a key, in the order in which they were inserted. Returns no vectors if the key has been
/// deleted from the store.
pub type ReadVectors<'a, E> = &'a dyn Fn(u64) -> Result<Vec<Vec<f32>>, E>;

/// The inputs of sealing, merging and calibration. `E` is the error type of the caller's store.
pub struct MaintenanceContext<'a, E> {
    /// Reads from the caller's store.
    pub read_vectors: ReadVectors<'a, E>,
    /// Slows the work down while the node serves searches.
    pub budget: &'a BackgroundBudget,
    /// Typical queries. Segments and calibrations that were made without this sample are redone. `None` leaves them as
    /// they are, so a caller may pass `None` while it is still loading the sample.
    pub query_sample: Option<&'a QuerySample>,
    /// Postpones work that further inserts would soon make obsolete. See [`crate::LiveIndex::is_bulk_loading`].
    pub is_bulk_loading: bool,
    /// Whether writes keep arriving, at any rate. Limits the share of time that recalibrations may take.
    pub is_receiving_writes: bool,
    /// Makes the index switch from HNSW to IVF, which needs far less memory, at a quarter of the usual size.
    pub is_memory_low: bool,
    /// Limits merges to this many vectors. A caller without the memory for a merge lowers it to get a smaller one.
    pub max_merge_size: usize,
    /// Restricts rebuilds to the segment that still holds this removed key, and makes its rebuild due. See
    /// [`crate::LiveIndex::removed_key_of_each_segment`].
    pub key_to_erase: Option<u64>,
}

impl<'a, E> MaintenanceContext<'a, E> {
    /// Returns a context without a query sample, for an idle node with enough memory.
    pub fn new(read_vectors: ReadVectors<'a, E>) -> Self {
        static IDLE_BUDGET: LazyLock<BackgroundBudget> = LazyLock::new(BackgroundBudget::default);
        Self {
            read_vectors,
            budget: &IDLE_BUDGET,
            query_sample: None,
            is_bulk_loading: false,
            is_receiving_writes: false,
            is_memory_low: false,
            max_merge_size: usize::MAX,
            key_to_erase: None,
        }
    }

    /// Whether the context has a query sample other than the one with the given digest.
    pub(super) fn replaces_sample(&self, digest: Option<u64>) -> bool {
        self.query_sample.is_some_and(|sample| !sample.matches(digest))
    }
}

impl<E: From<IndexError>> MaintenanceContext<'_, E> {
    /// Runs `work` as a throttled task on an index of the given dimension. Returns whether it ran to completion.
    pub(super) fn run_task(
        &self,
        dimension: usize,
        should_continue: &mut dyn FnMut() -> bool,
        work: impl FnOnce(&mut Task) -> Option<()>,
    ) -> Result<bool, E> {
        if self.query_sample.is_some_and(|sample| sample.dimension() != dimension) {
            return Err(IndexError::Config("the query sample has the wrong dimension").into());
        }

        let mut failure = None;
        let mut read_vectors = |key| match (self.read_vectors)(key) {
            Ok(vectors) => Some(vectors),
            Err(error) => {
                failure = Some(error);
                None
            }
        };
        let mut task = Task::new(dimension, self.budget, &mut read_vectors, should_continue);
        let is_complete = work(&mut task).is_some();
        task.finish();
        match failure {
            Some(error) => Err(error),
            None => Ok(is_complete),
        }
    }
}
