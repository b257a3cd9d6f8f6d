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
    /// When to unload a *prepared* model, which is loaded to check that it works before a client registers it in the
    /// cluster metadata. `None` once the model is registered.
    pub(super) prepared_until: Option<Instant>,
    /// The result of the latest load attempt that has finished.
    last_load_result: Arc<Mutex<Option<Result<InstalledModel, ApiError>>>>,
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
            last_load_result: Arc::default(),
            task: None,
            backoff: Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY),
            retry_at: None,
        };
        entry.spawn_load(loader);
        entry
    }

    fn spawn_load(&mut self, loader: &Arc<Loader>) {
        let name = self.model.name.clone();
        let last_load_result = self.last_load_result.clone();
        let install = loader.clone().install(self.model.clone());
        let task = tokio::spawn(async move {
            let result = install.await;
            if let Err(error) = &result {
                tracing::warn!(model = name, %error, "a model is not loaded");
            }
            *last_load_result.lock() = Some(result);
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
        let last_load_result = self.last_load_result.lock();
        match last_load_result.as_ref()? {
            Ok(installed) => Some(Ok(installed.model.clone())),
            Err(error) => Some(Err(error.clone())),
        }
    }

    /// Reconciles the entry with the cluster metadata, where the model is registered with the vector space `space`. A
    /// vector space identifies a model's weights and preprocessing, so a model that has a different space on this node
    /// would compute incompatible embeddings, and is unloaded. A failed load is retried with backoff.
    pub(super) fn reconcile(&mut self, loader: &Arc<Loader>, space: &VectorSpace, now: Instant) {
        self.prepared_until = None;
        let is_load_finished = self.task.as_ref().is_none_or(AbortHandle::is_finished);
        match self.load_result() {
            Some(Ok(model)) if model.space().id == space.id => {}
            Some(Ok(model)) => {
                let message = format!(
                    "it has the vector space {} on this node, and {} in the cluster: give all nodes the same version",
                    model.space().id,
                    space.id
                );
                *self.last_load_result.lock() = Some(Err(ApiError::new(Reason::UnusableModel, message)));
            }
            _ if is_load_finished => {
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
