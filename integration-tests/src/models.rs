//! Hands models to a cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use omma_client::{ModelFolder, Omma};
use omma_proto::v1::Model;

/// The folder of a model with a few thousand random weights: `siglip` and `clip` have text towers, `dinov2` has none.
pub fn tiny(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../shard/encoder/models/fixtures/publishers")
        .join(name)
}

/// All files that are directly in `folder`, with their digests.
///
/// # Errors
/// If they cannot be read.
pub fn files(folder: &Path) -> Result<ModelFolder> {
    let names = std::fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    Ok(ModelFolder::read(
        folder,
        names.flatten().filter_map(|file| file.file_name().into_string().ok()),
    )?)
}

/// Uploads the model in `folder`, and waits until the cluster has it as `name`.
///
/// # Errors
/// If the cluster refuses it.
pub async fn load(omma: &Omma, name: &str, folder: &Path) -> Result<Model> {
    let model = files(folder)?;
    omma.upload_model(&model, |_| {}).await?;
    Ok(omma.load_model(name, model.files(), |_| {}).await?)
}
