//! The state of one model that this node has loaded or is trying to load.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::retry::Backoff;
use omma_proto::v1::{Model, VectorSpace};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::loader::{InstalledModel, Loader, RunnableModel};

/// The delay before the first retry of a failed load.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// A model on this node. Dropping the entry aborts a running load and unloads the model.
pub(super) struct ModelEntry {
    /// The name and the files of the model.
    model: Model,
    /// The expiry time of a prepared model, which is loaded on trial before a client registers it in the metadata.
    pub(super) prepared_until: Option<Instant>,
    /// The result of the latest attempt that has finished.
    outcome: Arc<Mutex<Option<Result<InstalledModel, ApiError>>>>,
    /// The task of the latest attempt.
    task: Option<AbortHandle>,
    backoff: Backoff,
    retry_at: Option<Instant>,
}

impl ModelEntry {
    /// Creates an entry, and starts loading its model in the background.
    pub(super) fn start(loader: &Arc<Loader>, model: &Model, prepared_until: Option<Instant>) -> Self {
        let mut entry = Self {
            model: model.clone(),
            prepared_until,
            outcome: Arc::default(),
            task: None,
            backoff: Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY),
            retry_at: None,
        };
        entry.spawn_load(loader);
        entry
    }

    fn spawn_load(&mut self, loader: &Arc<Loader>) {
        let name = self.model.name.clone();
        let outcome = self.outcome.clone();
        let install = loader.clone().install(self.model.clone());
        let task = tokio::spawn(async move {
            let result = install.await;
            if let Err(error) = &result {
                tracing::warn!(model = name, %error, "a model is not loaded");
            }
            *outcome.lock() = Some(result);
        });
        self.task = Some(task.abort_handle());
    }

    /// Whether this entry is for a model with the same name and files.
    pub(super) fn matches(&self, model: &Model) -> bool {
        self.model.name == model.name && self.model.files == model.files
    }

    pub(super) fn model(&self) -> &Model {
        &self.model
    }

    /// Returns the loaded model, or the error of the latest attempt. Returns `None` until the first attempt has
    /// finished.
    pub(super) fn load_result(&self) -> Option<Result<RunnableModel, ApiError>> {
        let outcome = self.outcome.lock();
        match outcome.as_ref()? {
            Ok(installed) => Some(Ok(installed.model.clone())),
            Err(error) => Some(Err(error.clone())),
        }
    }

    /// Reconciles the entry of a model that is registered with the vector space `space`. Unloads the model if it has a
    /// different space on this node, and retries a failed load with backoff.
    pub(super) fn reconcile(&mut self, loader: &Arc<Loader>, space: &VectorSpace, now: Instant) {
        self.prepared_until = None;
        let is_idle = self.task.as_ref().is_none_or(AbortHandle::is_finished);
        match self.load_result() {
            Some(Ok(model)) if model.space().id == space.id => {}
            Some(Ok(model)) => {
                let message = format!(
                    "it has the vector space {} on this node, and {} in the cluster: give all nodes the same version",
                    model.space().id,
                    space.id
                );
                *self.outcome.lock() = Some(Err(ApiError::new(Reason::UnusableModel, message)));
            }
            _ if is_idle => {
                let retry_at = *self.retry_at.get_or_insert_with(|| now + self.backoff.next_delay());
                if now >= retry_at {
                    self.retry_at = None;
                    self.spawn_load(loader);
                }
            }
            _ => {}
        }
    }
}

impl Drop for ModelEntry {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}
