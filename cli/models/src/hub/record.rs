//! The file in a downloaded model's folder that records its source and digests.

use std::collections::BTreeMap;
use std::path::Path;

use omma_encoder::MODEL_MANIFEST_FILE;
use omma_terminal::exit::CliError;
use serde::{Deserialize, Serialize};

/// Where the files in a model folder came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownloadRecord {
    /// The repository's name, `OWNER/NAME`.
    pub repository: String,
    /// The commit hash.
    pub revision: String,
    /// Maps each file name to its digest.
    pub(crate) files: BTreeMap<String, String>,
}

impl DownloadRecord {
    /// Returns `None` if `folder` has no valid record.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(MODEL_MANIFEST_FILE)).ok()?).ok()
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), CliError> {
        let path = folder.join(MODEL_MANIFEST_FILE);
        std::fs::write(&path, format!("{:#}\n", serde_json::json!(self))).map_err(CliError::write_error(&path))
    }
}
