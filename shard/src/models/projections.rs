//! The cluster's projections on this node. Their weights are files like those of models, and are kept in memory while they are listed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use omma_common::error::ApiError;
use omma_common::model_files::{self, Digest};
use omma_common::vector;
use omma_proto::v1::{ModelFile, Projection};
use parking_lot::Mutex;

use super::Loader;
use crate::metadata::fields::projections;
use crate::runtime::blocking;

/// How often missing files are asked for.
const TICK: Duration = Duration::from_secs(2);

pub(crate) struct Projections {
    loader: Arc<Loader>,
    loaded: Mutex<HashMap<Digest, Arc<[f32]>>>,
    /// Held while one is loaded.
    loading: tokio::sync::Mutex<()>,
}

impl Projections {
    pub(super) fn new(loader: Arc<Loader>) -> Self {
        Self {
            loader,
            loaded: Mutex::default(),
            loading: tokio::sync::Mutex::default(),
        }
    }

    /// The weights of a projection: from memory, from the disk, or from another node.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no node that answers has them.
    pub(crate) async fn get(&self, projection: &Projection) -> Result<Arc<[f32]>, ApiError> {
        let digest = model_files::digest("projection.digest", &projection.digest)?;
        let known = || self.loaded.lock().get(&digest).cloned();
        if let Some(matrix) = known() {
            return Ok(matrix);
        }
        let _loading = self.loading.lock().await;
        if let Some(matrix) = known() {
            return Ok(matrix);
        }
        let file = ModelFile {
            path: "projection".into(),
            digest: digest.into(),
            size_bytes: projection.size_bytes,
        };
        self.loader.provide(&file).await?;
        let files = self.loader.files.clone();
        let read = blocking(move || {
            let mut bytes = Vec::new();
            while let Some(part) = Some(files.read(digest, bytes.len() as u64)?).filter(|part| !part.is_empty()) {
                bytes.extend_from_slice(&part);
            }
            vector::from_bytes(&bytes).map_err(|problem| ApiError::field("projection", problem))
        });
        let matrix = Arc::<[f32]>::from(read.await?);
        self.loaded.lock().insert(digest, matrix.clone());
        Ok(matrix)
    }

    /// Follows the metadata as long as the node runs, so that each node has a copy of each file.
    pub(crate) async fn follow(&self) {
        loop {
            let listed: Vec<Projection> = projections(&self.loader.current()).cloned().collect();
            let digests: HashSet<&[u8]> = listed.iter().map(|projection| &projection.digest[..]).collect();
            self.loaded.lock().retain(|digest, _| digests.contains(&digest[..]));
            for projection in &listed {
                if let Err(reason) = self.get(projection).await {
                    tracing::debug!(%reason, "a projection has to wait");
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }
}
