//! This node's copy of the weight matrices of fields. Some fields of a collection compute their values from an image's
//! embedding and such a matrix: learned projections, tags, and positions on the 2D embedding map.
//!
//! The matrices are stored and distributed like model files, and are cached in memory for as long as a field uses them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use omma_cluster::model_files::{self, Digest};
use omma_common::error::ApiError;
use omma_common::vector;
use omma_metadata::fields::all_weights;
use omma_proto::v1::{ModelFile, Weights};
use omma_server::threads::blocking;
use parking_lot::Mutex;

use super::{Loader, ModelFiles};

/// How often missing weights are requested from other nodes.
const SYNC_INTERVAL: Duration = Duration::from_secs(2);

/// A cache of field weights, by digest.
pub(crate) struct WeightsCache {
    loader: Arc<Loader>,
    by_digest: Mutex<HashMap<Digest, Arc<[f32]>>>,
    /// Serializes loading, so that concurrent requests do not load the same weights twice.
    load_lock: tokio::sync::Mutex<()>,
}

impl WeightsCache {
    pub(super) fn new(loader: Arc<Loader>) -> Self {
        Self {
            loader,
            by_digest: Mutex::default(),
            load_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the data of the weights that `reference` identifies: from memory, from the disk, or from another node.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no reachable node has them.
    pub(crate) async fn get(&self, reference: &Weights) -> Result<Arc<[f32]>, ApiError> {
        let digest = model_files::parse_digest("weights.digest", &reference.digest)?;
        let cached = || self.by_digest.lock().get(&digest).cloned();
        if let Some(weights) = cached() {
            return Ok(weights);
        }

        let _guard = self.load_lock.lock().await;
        if let Some(weights) = cached() {
            return Ok(weights);
        }

        let file = ModelFile {
            path: "weights".into(),
            digest: digest.into(),
            size_bytes: reference.size_bytes,
        };
        self.loader.ensure_local(&file).await?;
        let files = self.loader.files.clone();
        let weights: Arc<[f32]> = blocking(move || read_weights(&files, digest)).await?.into();
        self.by_digest.lock().insert(digest, weights.clone());
        Ok(weights)
    }

    /// Runs forever. Loads all weights that the cluster metadata refers to, so that every node has a copy, and evicts
    /// the cached weights that no field uses anymore.
    pub(crate) async fn run_reconciler(&self) {
        loop {
            let in_use: Vec<Weights> = all_weights(&self.loader.current_metadata()).cloned().collect();
            let digests: HashSet<&[u8]> = in_use.iter().map(|reference| &reference.digest[..]).collect();
            self.by_digest.lock().retain(|digest, _| digests.contains(&digest[..]));

            for reference in &in_use {
                if let Err(reason) = self.get(reference).await {
                    tracing::debug!(%reason, "a field's weights are not available yet");
                }
            }
            tokio::time::sleep(SYNC_INTERVAL).await;
        }
    }
}

/// Reads a whole file of weights. Blocks.
fn read_weights(files: &ModelFiles, digest: Digest) -> Result<Vec<f32>, ApiError> {
    let mut bytes = Vec::new();
    loop {
        let part = files.read(digest, bytes.len() as u64)?;
        if part.is_empty() {
            break;
        }
        bytes.extend_from_slice(&part);
    }
    vector::from_bytes(&bytes).map_err(|problem| ApiError::invalid_field("weights", problem))
}
