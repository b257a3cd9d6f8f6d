//! Finds the ONNX Runtime library for `omma-shard --onnxruntime`.

use std::path::PathBuf;

use anyhow::{Context, Result};
use omma_common::fetch;

/// Environment variable with the path of an existing library.
const VARIABLE: &str = "OMMA_ONNXRUNTIME";

/// Path of the library: that in `OMMA_ONNXRUNTIME`, or the pinned one in the cache folder, which is downloaded if missing.
///
/// # Errors
/// If the library cannot be downloaded.
pub async fn onnxruntime() -> Result<PathBuf> {
    if let Some(given) = std::env::var_os(VARIABLE) {
        return Ok(given.into());
    }
    // May take minutes, because pip downloads it.
    let fetched = tokio::task::spawn_blocking(fetch::onnxruntime)
        .await
        .context("fetching panicked")?;
    fetched.context("the ONNX Runtime library")
}
