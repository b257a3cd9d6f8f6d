//! The files of the default model, which this node was started with.
//!
//! Unlike models that are added later, the default model is not copied into the node's model store. This node serves
//! its files from their original directory to encoder nodes, which run models for the cluster but store no images.

use std::fs::File;
use std::path::Path;

use omma_encoder::ModelSource;
use omma_proto::v1::ModelFile;
use omma_server::threads::blocking;
use tower::BoxError;

use super::{ModelFiles, Models};

impl Models {
    /// Returns the files of the default model, or an empty list if it is built in or cannot be read.
    ///
    /// The first call hashes all files, and later calls return the cached list.
    pub(crate) async fn default_files(&self, source: &ModelSource) -> Vec<ModelFile> {
        let ModelSource::Directory(directory) = source.clone() else {
            return Vec::new();
        };
        let files = self.files();
        let mut cached = self.default_files.clone().lock_owned().await;

        // The task owns the lock, so it finishes and fills the cache even if the caller is canceled.
        blocking(move || {
            let list = cached.get_or_insert_with(|| {
                hash_and_serve(&directory, &files).unwrap_or_else(|error| {
                    tracing::warn!(%error, "encoder nodes cannot get this node's --model");
                    Vec::new()
                })
            });
            list.clone()
        })
        .await
    }
}

/// Hashes the model files in `directory`, and makes them readable through `files`.
fn hash_and_serve(directory: &Path, files: &ModelFiles) -> Result<Vec<ModelFile>, BoxError> {
    let mut list = Vec::new();
    for path in omma_encoder::model_files(directory)? {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(File::open(&path)?)?;
        let digest = hasher.finalize();

        let components: Vec<_> = path
            .strip_prefix(directory)?
            .components()
            .map(|component| component.as_os_str().to_string_lossy())
            .collect();
        let relative_path = components.join("/");
        list.push(ModelFile {
            path: relative_path,
            digest: digest.as_bytes().to_vec(),
            size_bytes: hasher.count(),
        });
        files.add_external_file(digest.into(), path);
    }
    Ok(list)
}
