//! Selects the files of a repository that Omma needs.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::models::is_safe_segment;
use serde::Deserialize;
use serde_json::Value;

use super::listing::HubFile;

pub(super) const CONFIG: &str = "config.json";
const WEIGHTS: &str = "model.safetensors";
const INDEX: &str = "model.safetensors.index.json";

#[derive(Deserialize)]
struct Index {
    /// Maps each tensor name to the file that contains it.
    weight_map: BTreeMap<String, String>,
}

pub(super) fn find<'a>(listing: &'a [HubFile], path: &str) -> Result<&'a HubFile, String> {
    listing
        .iter()
        .find(|file| file.path == path)
        .ok_or_else(|| format!("it has no {path}"))
}

/// Returns the safetensors index file, if the weights are split into several files.
pub(super) fn index(listing: &[HubFile]) -> Option<&HubFile> {
    find(listing, INDEX).ok().filter(|_| find(listing, WEIGHTS).is_err())
}

/// Returns the files that the model needs, with the weights last, or the reason why the model is unsupported. `config`
/// and `index` are the contents of [`CONFIG`] and of the file that [`index`] returns.
pub(super) fn select(listing: &[HubFile], config: &str, index: Option<&str>) -> Result<Vec<HubFile>, String> {
    omma_encoder::check_architecture(config)?;
    let mut paths = vec![CONFIG, "preprocessor_config.json"];
    if serde_json::from_str::<Value>(config).is_ok_and(|config| config.get("text_config").is_some()) {
        paths.extend(["tokenizer_config.json", "tokenizer.json"]);
    }
    let parts = index.map(weight_files).transpose()?;
    match &parts {
        Some(parts) => paths.extend([INDEX].into_iter().chain(parts.iter().map(String::as_str))),
        None => paths.push(WEIGHTS),
    }
    paths.into_iter().map(|path| find(listing, path).cloned()).collect()
}

/// Returns the names of the weight files in `index`. They are untrusted and are used as paths, so they are validated.
fn weight_files(index: &str) -> Result<BTreeSet<String>, String> {
    let Index { weight_map } =
        serde_json::from_str(index).map_err(|error| format!("its {INDEX} is not valid: {error}"))?;
    let parts: BTreeSet<String> = weight_map.into_values().collect();
    match parts
        .iter()
        .find(|part| !is_safe_segment(part) || !part.ends_with(".safetensors"))
    {
        Some(part) => Err(format!(
            "its {INDEX} names {part:?}, which is not a weight file in the same folder"
        )),
        None if parts.is_empty() => Err(format!("its {INDEX} names no weights")),
        None => Ok(parts),
    }
}
