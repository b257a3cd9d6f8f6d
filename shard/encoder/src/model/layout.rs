//! Finds the files of a model in the layouts of Hugging Face's ONNX exports, of UForm, and of open_clip as Immich
//! exports it.

use std::path::{Path, PathBuf};

use omma_common::error::ApiError;

use super::exporter_configs;
use super::preprocessor_config;
use crate::error::{no_encoder, unreadable};
use crate::picture::preprocess::Preprocessing;

/// Possible places of the image tower, best first: a separate tower is preferred to a graph with several.
const GRAPHS: [&str; 8] = [
    "onnx/vision_model.onnx",
    "vision_model.onnx",
    "onnx/vision_model_fp16.onnx",
    "vision_model_fp16.onnx",
    "image_encoder.onnx",
    "visual/model.onnx",
    "onnx/model.onnx",
    "model.onnx",
];
/// Possible places of the text tower, best first. The folder `text` holds a text model from a repository of its own.
const TEXT_GRAPHS: [&str; 10] = [
    "onnx/text_model.onnx",
    "text_model.onnx",
    "onnx/text_model_fp16.onnx",
    "text_model_fp16.onnx",
    "onnx/text_model_quantized.onnx",
    "text_model_quantized.onnx",
    "text_encoder.onnx",
    "textual/model.onnx",
    "text/onnx/model.onnx",
    "text/model.onnx",
];
/// Hugging Face's preprocessing configuration.
pub(crate) const CONFIG: &str = "preprocessor_config.json";
/// open_clip's preprocessing configuration.
const OPEN_CLIP_CONFIG: &str = "visual/preprocess_cfg.json";
/// A configuration that contains UForm's preprocessing.
const MODEL_CONFIG: &str = "config.json";
/// The tokenizer.
const TOKENIZER: &str = "tokenizer.json";

/// The files of a text tower.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TextFiles {
    /// The file with the graph or the weights.
    pub graph: PathBuf,
    /// The file `tokenizer.json`, if there is one.
    pub tokenizer: Option<PathBuf>,
    /// Folders whose configuration files apply to the tower, the nearest first.
    pub folders: Vec<PathBuf>,
}

impl TextFiles {
    /// The text tower in `directory`, if there is one.
    pub(crate) fn find(directory: &Path) -> Option<Self> {
        Some(Self::beside(directory, first_of(directory, &TEXT_GRAPHS)?))
    }

    /// The text tower in `graph`, which is in `directory` or below it.
    pub(crate) fn beside(directory: &Path, graph: PathBuf) -> Self {
        // A text model from another repository has all its files in this folder.
        let own = directory.join("text");
        let root: &Path = if graph.starts_with(&own) { &own } else { directory };
        let inside = |folder: &&Path| folder.starts_with(root);
        let folders: Vec<PathBuf> = graph
            .ancestors()
            .skip(1)
            .take_while(inside)
            .map(Path::to_owned)
            .collect();
        let tokenizer = folders
            .iter()
            .map(|folder| folder.join(TOKENIZER))
            .find(|path| path.is_file());
        Self {
            graph,
            tokenizer,
            folders,
        }
    }
}

/// The image tower in `directory`.
pub(crate) fn graph(directory: &Path) -> Result<PathBuf, ApiError> {
    first_of(directory, &GRAPHS).ok_or_else(|| missing(directory, "model.onnx"))
}

fn first_of(directory: &Path, names: &[&str]) -> Option<PathBuf> {
    names
        .iter()
        .map(|name| directory.join(name))
        .find(|path| path.is_file())
}

fn missing(directory: &Path, file: &str) -> ApiError {
    no_encoder(format!(
        "the model directory {} has no {file}. Expected are a publisher's files (config.json, model.safetensors and \
         {CONFIG}), or an ONNX export: an image tower ({}) and {CONFIG}, or the configuration files of UForm or open_clip",
        directory.display(),
        GRAPHS.join(", ")
    ))
}

/// The preprocessing of the model in `directory`.
///
/// # Errors
/// If there is no configuration file, or it is not supported.
pub(crate) fn preprocessing(directory: &Path) -> Result<Preprocessing, ApiError> {
    type Parse = fn(&str) -> Option<Result<Preprocessing, String>>;
    let layouts: [(&str, Parse); 3] = [
        (CONFIG, |json| Some(preprocessor_config::parse(json))),
        (OPEN_CLIP_CONFIG, |json| Some(exporter_configs::open_clip(json))),
        (MODEL_CONFIG, exporter_configs::uform),
    ];
    for (name, parse) in layouts {
        let path = directory.join(name);
        if path.is_file()
            && let Some(parsed) = parse(&std::fs::read_to_string(&path).map_err(unreadable(&path))?)
        {
            return parsed.map_err(|problem| no_encoder(format!("{} {problem}", path.display())));
        }
    }
    Err(missing(directory, CONFIG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_tower_has_the_nearest_tokenizer() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        let put = |path: &str| {
            std::fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            std::fs::write(at(path), "").unwrap();
        };
        let found = || TextFiles::find(folder.path());
        assert_eq!(found(), None);
        put("text/onnx/model.onnx");
        put("tokenizer.json");
        let apart = found().unwrap();
        assert_eq!(
            (apart.tokenizer, apart.folders),
            (None, vec![at("text/onnx"), at("text")])
        );
        put("textual/model.onnx");
        assert_eq!(found().unwrap().tokenizer, Some(at("tokenizer.json")));
        put("textual/tokenizer.json");
        let immich = found().unwrap();
        assert_eq!(immich.tokenizer, Some(at("textual/tokenizer.json")));
        assert_eq!(immich.folders, [at("textual"), folder.path().to_owned()]);
    }
}
