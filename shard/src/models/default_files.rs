//! The files of the model that this node was started with. They stay in its folder, from which encoder nodes get them.

use std::fs::File;
use std::path::Path;

use omma_encoder::ModelSource;
use omma_proto::v1::ModelFile;
use tower::BoxError;

use super::{ModelFiles, Models};
use crate::runtime::blocking;

impl Models {
    /// None for a built-in model, or if they cannot be read. The first call reads them all.
    pub(crate) async fn default_files(&self, source: &ModelSource) -> Vec<ModelFile> {
        let ModelSource::Directory(folder) = source.clone() else {
            return Vec::new();
        };
        let (files, listed) = (self.files(), self.default_files.clone().lock_owned().await);
        // It goes on if the caller gives up.
        blocking(move || {
            let failed = |error: &BoxError| tracing::warn!(%error, "encoder nodes cannot get this node's --model");
            { listed }
                .get_or_insert_with(|| list(&folder, &files).inspect_err(failed).unwrap_or_default())
                .clone()
        })
        .await
    }
}

fn list(folder: &Path, files: &ModelFiles) -> Result<Vec<ModelFile>, BoxError> {
    let mut listed = Vec::new();
    for path in omma_encoder::model_files(folder)? {
        let mut hasher = blake3::Hasher::new();
        let digest = hasher.update_reader(File::open(&path)?)?.finalize();
        let within = path
            .strip_prefix(folder)?
            .components()
            .map(|part| part.as_os_str().to_string_lossy());
        let within = Vec::from_iter(within).join("/");
        listed.push(ModelFile {
            path: within,
            digest: digest.as_bytes().to_vec(),
            size_bytes: hasher.count(),
        });
        files.serve_from(digest.into(), path);
    }
    Ok(listed)
}
