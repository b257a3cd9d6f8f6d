//! Makes a model that sees smaller pictures from a fetched one. Both share their weights on the disk.

use std::path::Path;

use serde_json::{Value, json};

use super::{Record, cache, lock};
use crate::exit::CliError;

const PREPROCESSOR: &str = "preprocessor_config.json";

/// Creates `folder` with the model in `original`, for pictures of `side` × `side` pixels.
pub(crate) async fn resized(original: &Path, mut record: Record, side: u32, folder: &Path) -> Result<Record, CliError> {
    let unfinished = folder.with_added_extension("unfinished");
    let _lock = lock(&unfinished)?;
    record.files.remove(PREPROCESSOR);
    for file in record.files.keys() {
        let to = unfinished.join(file);
        cache::link_or_copy(&original.join(file), &to)
            .await
            .map_err(CliError::writing(&to))?;
    }
    let from = original.join(PREPROCESSOR);
    let to = unfinished.join(PREPROCESSOR);
    let read = std::fs::read(&from).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    let mut steps: serde_json::Map<String, Value> = read.map_err(CliError::reading(&from))?;
    steps.insert("size".into(), json!({ "height": side, "width": side }));
    std::fs::write(&to, format!("{:#}\n", Value::Object(steps))).map_err(CliError::writing(&to))?;
    record.write(&unfinished)?;
    std::fs::rename(&unfinished, folder).map_err(CliError::writing(folder))?;
    Ok(record)
}
