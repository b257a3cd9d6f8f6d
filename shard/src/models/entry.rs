//! One model that this node has loaded, or tries to load.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::retry::Backoff;
use omma_proto::v1::{Model, VectorSpace};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::loader::{Installed, Loaded, Loader};

/// The first and the longest pause before another attempt.
const RETRY_AFTER: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(60)];

/// Dropping it ends the attempt, and unloads the model.
pub(super) struct Entry {
    /// Its name and its files.
    wanted: Model,
    /// Until when it is kept although the metadata do not list it.
    pub(super) prepared_until: Option<Instant>,
    /// The result of the latest attempt that has ended.
    outcome: Arc<Mutex<Option<Result<Installed, ApiError>>>>,
    attempt: Option<AbortHandle>,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

impl Entry {
    /// Begins the first attempt.
    pub(super) fn start(loader: &Arc<Loader>, wanted: &Model, prepared_until: Option<Instant>) -> Self {
        let (wanted, backoff) = (wanted.clone(), Backoff::new(RETRY_AFTER[0], RETRY_AFTER[1]));
        let mut entry = Self {
            wanted,
            prepared_until,
            outcome: Arc::default(),
            attempt: None,
            backoff,
            retry_at: None,
        };
        entry.attempt(loader);
        entry
    }

    fn attempt(&mut self, loader: &Arc<Loader>) {
        let (name, outcome) = (self.wanted.name.clone(), self.outcome.clone());
        let install = loader.clone().install(self.wanted.clone());
        let task = tokio::spawn(async move {
            let installed = install
                .await
                .inspect_err(|error| tracing::warn!(model = name, %error, "a model is not loaded"));
            *outcome.lock() = Some(installed);
        });
        self.attempt = Some(task.abort_handle());
    }

    pub(super) fn is(&self, model: &Model) -> bool {
        self.wanted.name == model.name && self.wanted.files == model.files
    }

    pub(super) fn wanted(&self) -> &Model {
        &self.wanted
    }

    /// The model, or why the latest attempt has failed. `None` until the first attempt ends.
    pub(super) fn outcome(&self) -> Option<Result<Loaded, ApiError>> {
        Some(
            self.outcome
                .lock()
                .as_ref()?
                .as_ref()
                .map(|installed| installed.model.clone())
                .map_err(Clone::clone),
        )
    }

    /// The metadata list the model with `space`: unloads it if it has another one here, and tries again after a failure.
    pub(super) fn keep_loaded(&mut self, loader: &Arc<Loader>, space: &VectorSpace, now: Instant) {
        self.prepared_until = None;
        let has_ended = self.attempt.as_ref().is_none_or(AbortHandle::is_finished);
        match self.outcome() {
            Some(Ok(model)) if model.space().id == space.id => {}
            Some(Ok(model)) => {
                let message = format!(
                    "it has the vector space {} on this node, and {} in the cluster: give all nodes the same version",
                    model.space().id,
                    space.id
                );
                *self.outcome.lock() = Some(Err(ApiError::new(Reason::UnusableModel, message)));
            }
            _ if has_ended && now >= *self.retry_at.get_or_insert_with(|| now + self.backoff.next_wait()) => {
                self.retry_at = None;
                self.attempt(loader);
            }
            _ => {}
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.attempt.iter().for_each(AbortHandle::abort);
    }
}
