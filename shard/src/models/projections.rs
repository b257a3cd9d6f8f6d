//! The cluster's projections on this node. Their numbers are files like those of models, and are kept in memory while they are listed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::model_files::{self, Digest};
use omma_common::{regions, vector};
use omma_index::dot;
use omma_proto::v1::{ModelFile, Projection};
use parking_lot::Mutex;

use super::Loader;
use crate::metadata::vectors::projections;
use crate::runtime::blocking;

/// How often missing files are asked for.
const TICK: Duration = Duration::from_secs(2);

/// See [`Projection::numbers`].
pub(crate) struct Matrix(Vec<f32>);

impl Matrix {
    /// Projects the embeddings in `bytes`, which have this `dimension`, and keeps their boxes. Blocks on computation.
    pub(crate) fn apply(&self, bytes: &[u8], dimension: usize) -> Result<Bytes, ApiError> {
        let unfit = || ApiError::new(Reason::Internal, "an embedding does not fit its projection");
        let (centre, rows) = self.0.split_at_checked(dimension).filter(|_| dimension > 0).ok_or_else(unfit)?;
        let (numbers, mut all) = (vector::from_bytes(bytes).map_err(|_| unfit())?, Vec::new());
        for (place, embedding) in regions::embeddings(&numbers, dimension) {
            let centred: Vec<f32> = embedding.iter().zip(centre).map(|(own, mean)| own - mean).collect();
            let mut projected: Vec<f32> = rows.chunks_exact(dimension).map(|row| dot(row, &centred)).collect();
            // The centre itself has no direction, but its image must be stored.
            if vector::normalise(&mut projected, rows.len() / dimension).is_err() {
                projected.fill((dimension as f32 / rows.len() as f32).sqrt());
            }
            match place {
                Some(place) => regions::push(&mut all, place, &projected),
                None => all = projected,
            }
        }
        if all.is_empty() { Err(unfit()) } else { Ok(vector::to_bytes(&all)) }
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        vector::to_bytes(&self.0)
    }
}

pub(crate) struct Projections {
    loader: Arc<Loader>,
    loaded: Mutex<HashMap<Digest, Arc<Matrix>>>,
    /// Held while one is loaded.
    loading: tokio::sync::Mutex<()>,
}

impl Projections {
    pub(super) fn new(loader: Arc<Loader>) -> Self {
        Self { loader, loaded: Mutex::default(), loading: tokio::sync::Mutex::default() }
    }

    /// The numbers of a projection: from memory, from the disk, or from another node.
    ///
    /// # Errors
    /// `MODEL_NOT_READY` if no node that answers has them.
    pub(crate) async fn get(&self, projection: &Projection) -> Result<Arc<Matrix>, ApiError> {
        let digest = model_files::digest("projection.digest", &projection.digest)?;
        let known = || self.loaded.lock().get(&digest).cloned();
        if let Some(matrix) = known() {
            return Ok(matrix);
        }
        let _loading = self.loading.lock().await;
        if let Some(matrix) = known() {
            return Ok(matrix);
        }
        let file = ModelFile { path: "projection".into(), digest: digest.into(), size_bytes: projection.size_bytes };
        self.loader.provide(&file).await?;
        let files = self.loader.files.clone();
        let read = blocking(move || {
            let mut bytes = Vec::new();
            while let Some(part) = Some(files.read(digest, bytes.len() as u64)?).filter(|part| !part.is_empty()) {
                bytes.extend_from_slice(&part);
            }
            vector::from_bytes(&bytes).map_err(|problem| ApiError::field("projection", problem))
        });
        let matrix = Arc::new(Matrix(read.await?));
        self.loaded.lock().insert(digest, matrix.clone());
        Ok(matrix)
    }

    /// Follows the metadata as long as the node runs, so that each node has a copy of each file.
    pub(crate) async fn follow(&self) {
        loop {
            let listed: Vec<Projection> = projections(&self.loader.metadata.current()).cloned().collect();
            self.loaded.lock().retain(|digest, _| listed.iter().any(|projection| projection.digest == digest));
            for projection in &listed {
                if let Err(reason) = self.get(projection).await {
                    tracing::debug!(%reason, "a projection has to wait");
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use omma_common::boxes::WHOLE;

    use super::*;

    #[test]
    fn each_view_is_centred_multiplied_and_scaled() {
        let matrix = Matrix(vec![0.0, 0.0, 1.0, 3.0, 0.0, 0.0, 0.0, 0.0, -4.0]);
        let of = |numbers: &[f32]| {
            matrix.apply(&vector::to_bytes(numbers), 3).map(|bytes| vector::from_bytes(&bytes).unwrap())
        };
        let (mut numbers, mut expected) = (vec![1.0, 0.0, 0.0], vec![0.6, 0.8]);
        regions::push(&mut numbers, WHOLE, &[0.0, 0.0, 1.0]);
        regions::push(&mut expected, WHOLE, &[0.5f32.sqrt(); 2]);
        assert_eq!(of(&numbers).unwrap(), expected);
        assert!(of(&[1.0, 0.0]).is_err() && matrix.apply(&[], 0).is_err());
    }
}
