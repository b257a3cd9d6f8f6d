//! Loads test models into a cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use omma_client::{ModelFolder, Omma};
use omma_proto::v1::Model;

/// Returns the folder of a tiny model with random weights. `siglip` and `clip` have a text encoder, but `dinov2` does
/// not.
pub fn tiny(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../shard/encoder/models/fixtures/publishers")
        .join(name)
}

/// Lists the files directly in `folder`, and computes their digests.
pub fn files(folder: &Path) -> Result<ModelFolder> {
    let names = std::fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    Ok(ModelFolder::read(
        folder,
        names.flatten().filter_map(|file| file.file_name().into_string().ok()),
    )?)
}

/// Uploads the model in `folder`, and waits until the cluster has loaded it as `name`.
pub async fn load(omma: &Omma, name: &str, folder: &Path) -> Result<Model> {
    let model = files(folder)?;
    omma.upload_model(&model, |_| {}).await?;
    Ok(omma.load_model(name, model.files(), |_| {}).await?)
}
