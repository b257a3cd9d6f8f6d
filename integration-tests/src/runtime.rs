//! Finds the ONNX Runtime library for `omma-shard --onnxruntime`.

use std::path::PathBuf;

use anyhow::{Context, Result};

/// Environment variable with the path of an existing library.
const LIBRARY_VARIABLE: &str = "OMMA_ONNXRUNTIME";

/// Returns the path in `OMMA_ONNXRUNTIME` if it is set. Otherwise returns the pinned library in the cache folder, and
/// downloads it if necessary.
pub async fn onnxruntime() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os(LIBRARY_VARIABLE) {
        return Ok(path.into());
    }
    // May take minutes, because pip downloads it.
    let result = tokio::task::spawn_blocking(omma_fetch::onnxruntime)
        .await
        .context("fetching panicked")?;
    result.context("cannot download the ONNX Runtime library")
}
