//! Fetches the model that reads text, whose graphs are in two repositories.

use std::path::{Path, PathBuf};

use super::Repository;
use crate::exit::{CliError, blocking};

/// What users call it.
pub(crate) const NAME: &str = "ocr";
const FILES: [&str; 2] = ["inference.yml", "inference.onnx"];

/// Where it is unless the user names another folder. It may not exist.
pub(crate) fn folder() -> Option<PathBuf> {
    Some(omma_common::cache::folder()?.join("models/PaddlePaddle").join(NAME))
}

/// Fetches what `folder` lacks from `hub`, and checks the rest. `cache` is that of the hub's tools.
pub(crate) async fn fetch(hub: &str, cache: Option<&Path>, folder: &Path) -> Result<(), CliError> {
    for source in omma_ocr::DEFAULT_MODEL_SOURCES {
        let own = folder.join(source.subfolder);
        if own.exists() {
            let check =
                move || omma_encoder::check_fetched_model(&own).map_err(|damaged| CliError::Failed(damaged.message));
            blocking("checking the model's files", check).await??;
        } else {
            Repository::new(hub, source.repository, cache)?
                .with_files(&FILES)
                .fetch(source.commit, &own)
                .await?;
        }
    }
    Ok(())
}
