//! Selects the files of a Hugging Face model repository that Omma needs.
//!
//! Error messages continue the sentence "REPOSITORY cannot be used: …", so "it" refers to the repository.

use std::collections::{BTreeMap, BTreeSet};

use omma_common::models::is_safe_segment;
use serde::Deserialize;
use serde_json::Value;

use super::listing::HubFile;

pub(super) const CONFIG_FILE: &str = "config.json";
const WEIGHTS_FILE: &str = "model.safetensors";
const INDEX_FILE: &str = "model.safetensors.index.json";

#[derive(Deserialize)]
struct WeightsIndex {
    /// Maps each tensor name to the file that contains it.
    weight_map: BTreeMap<String, String>,
}

pub(super) fn find_file<'a>(listing: &'a [HubFile], path: &str) -> Result<&'a HubFile, String> {
    listing
        .iter()
        .find(|file| file.path == path)
        .ok_or_else(|| format!("it has no {path}"))
}

/// Returns the safetensors index file, if the weights are split into several files.
pub(super) fn find_weights_index(listing: &[HubFile]) -> Option<&HubFile> {
    let has_single_weights_file = find_file(listing, WEIGHTS_FILE).is_ok();
    if has_single_weights_file {
        return None;
    }
    find_file(listing, INDEX_FILE).ok()
}

/// Returns the files that the model needs, with the weights last. The error says why the model is unsupported.
///
/// `config` is the content of `config.json`. `index` is the content of the safetensors index, if the model has one.
pub(super) fn select_model_files(
    listing: &[HubFile],
    config: &str,
    index: Option<&str>,
) -> Result<Vec<HubFile>, String> {
    omma_encoder::check_architecture(config)?;
    let mut paths = vec![CONFIG_FILE, "preprocessor_config.json"];
    // A model with a text encoder also needs its tokenizer.
    if serde_json::from_str::<Value>(config).is_ok_and(|config| config.get("text_config").is_some()) {
        paths.push("tokenizer_config.json");
        if find_file(listing, "tokenizer.json").is_err() && find_file(listing, "vocab.json").is_ok() {
            paths.extend(["vocab.json", "merges.txt"]);
        } else {
            paths.push("tokenizer.json");
        }
    }
    let weight_paths = index.map(weight_files).transpose()?;
    match &weight_paths {
        Some(weight_paths) => paths.extend([INDEX_FILE].into_iter().chain(weight_paths.iter().map(String::as_str))),
        None => paths.push(WEIGHTS_FILE),
    }
    paths
        .into_iter()
        .map(|path| find_file(listing, path).cloned())
        .collect()
}

/// Returns the names of the weight files in `index`. They are untrusted and are used as paths, so they are validated.
fn weight_files(index: &str) -> Result<BTreeSet<String>, String> {
    let WeightsIndex { weight_map } =
        serde_json::from_str(index).map_err(|error| format!("its {INDEX_FILE} is not valid: {error}"))?;
    let weight_paths: BTreeSet<String> = weight_map.into_values().collect();
    match weight_paths
        .iter()
        .find(|path| !is_safe_segment(path) || !path.ends_with(".safetensors"))
    {
        Some(path) => Err(format!(
            "its {INDEX_FILE} names {path:?}, which is not a weight file in the same folder"
        )),
        None if weight_paths.is_empty() => Err(format!("its {INDEX_FILE} names no weights")),
        None => Ok(weight_paths),
    }
}
