//! Derives a model with a smaller input size from a downloaded model. Both share the weight files through hard links.

use std::path::Path;

use omma_terminal::exit::CliError;
use serde_json::{Value, json};

use super::{DownloadRecord, cache, create_and_lock_folder};

const PREPROCESSOR_CONFIG: &str = "preprocessor_config.json";

/// Creates `folder` as a copy of the model in `original`, with an input size of `side` × `side` pixels.
///
/// `record` lists the original's files and their digests. Returns the record of the copy, which omits the modified
/// preprocessor configuration, because that file no longer matches its published digest.
pub(crate) async fn create_resized(
    original: &Path,
    mut record: DownloadRecord,
    side: u32,
    folder: &Path,
) -> Result<DownloadRecord, CliError> {
    let staging_folder = folder.with_added_extension("unfinished");
    let _lock = create_and_lock_folder(&staging_folder)?;
    record.files.remove(PREPROCESSOR_CONFIG);
    for file in record.files.keys() {
        let destination = staging_folder.join(file);
        cache::link_or_copy(&original.join(file), &destination)
            .await
            .map_err(CliError::write_error(&destination))?;
    }

    let original_config_path = original.join(PREPROCESSOR_CONFIG);
    let destination = staging_folder.join(PREPROCESSOR_CONFIG);
    let parse_result = std::fs::read(&original_config_path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    let mut config: serde_json::Map<String, Value> =
        parse_result.map_err(CliError::read_error(&original_config_path))?;
    config.insert("size".into(), json!({ "height": side, "width": side }));
    std::fs::write(&destination, format!("{:#}\n", Value::Object(config)))
        .map_err(CliError::write_error(&destination))?;
    record.write(&staging_folder)?;
    std::fs::rename(&staging_folder, folder).map_err(CliError::write_error(folder))?;
    Ok(record)
}
