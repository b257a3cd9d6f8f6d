//! Finds the files of a model in its folder. Three layouts are supported: Hugging Face's ONNX exports, UForm, and
//! Immich's exports of open_clip.

use std::path::{Path, PathBuf};

use omma_common::error::ApiError;
use omma_media::prepare::Preprocessing;

use super::exporter_configs;
use super::preprocessor_config;
use crate::error::{no_encoder, read_error};

/// The possible paths of the image encoder, in order of preference. A graph with only the image encoder is preferred to
/// a graph that also contains the text encoder.
const IMAGE_GRAPH_PATHS: [&str; 8] = [
    "onnx/vision_model.onnx",
    "vision_model.onnx",
    "onnx/vision_model_fp16.onnx",
    "vision_model_fp16.onnx",
    "image_encoder.onnx",
    "visual/model.onnx",
    "onnx/model.onnx",
    "model.onnx",
];
/// The possible paths of the text encoder, in order of preference. The folder `text` holds a text model from a separate
/// repository.
const TEXT_GRAPH_PATHS: [&str; 10] = [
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
pub(crate) const HF_CONFIG: &str = "preprocessor_config.json";
/// open_clip's preprocessing configuration.
const OPEN_CLIP_CONFIG: &str = "visual/preprocess_cfg.json";
/// A configuration that contains UForm's preprocessing.
const UFORM_CONFIG: &str = "config.json";
const TOKENIZER: &str = "tokenizer.json";

/// The files of a text encoder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TextEncoderFiles {
    /// The file with the graph or the weights.
    pub graph: PathBuf,
    /// The file `tokenizer.json`, if there is one.
    pub tokenizer: Option<PathBuf>,
    /// The folders whose configuration files apply to the encoder: the graph's folder first, then its ancestors.
    pub folders: Vec<PathBuf>,
}

impl TextEncoderFiles {
    /// Finds the text encoder in `directory`, if there is one.
    pub(crate) fn find(directory: &Path) -> Option<Self> {
        Some(Self::for_graph(
            directory,
            first_existing(directory, &TEXT_GRAPH_PATHS)?,
        ))
    }

    /// Finds the files that belong to the text encoder in `graph`, which must be inside `directory`.
    pub(crate) fn for_graph(directory: &Path, graph: PathBuf) -> Self {
        // A text model from another Hugging Face repository has all its files in `text`. Do not search above that
        // folder, because the files there belong to the image model.
        let text_folder = directory.join("text");
        let root: &Path = if graph.starts_with(&text_folder) {
            &text_folder
        } else {
            directory
        };
        let is_inside = |folder: &&Path| folder.starts_with(root);
        let folders: Vec<PathBuf> = graph
            .ancestors()
            .skip(1)
            .take_while(is_inside)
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

/// Returns the path of the image encoder in `directory`.
pub(crate) fn find_image_graph(directory: &Path) -> Result<PathBuf, ApiError> {
    first_existing(directory, &IMAGE_GRAPH_PATHS).ok_or_else(|| missing_file_error(directory, "model.onnx"))
}

fn first_existing(directory: &Path, names: &[&str]) -> Option<PathBuf> {
    names
        .iter()
        .map(|name| directory.join(name))
        .find(|path| path.is_file())
}

fn missing_file_error(directory: &Path, file: &str) -> ApiError {
    no_encoder(format!(
        "the model directory {} has no {file}. Expected a safetensors checkpoint (config.json, model.safetensors and \
         {HF_CONFIG}), or an ONNX export: an image encoder ({}) and {HF_CONFIG}, or the configuration files of UForm \
         or open_clip",
        directory.display(),
        IMAGE_GRAPH_PATHS.join(", ")
    ))
}

/// Reads the preprocessing configuration of the model in `directory`.
///
/// # Errors
/// Fails if there is no configuration file, or it is not supported.
pub(crate) fn read_preprocessing(directory: &Path) -> Result<Preprocessing, ApiError> {
    // A parser returns `None` if the file belongs to another layout.
    type Parse = fn(&str) -> Option<Result<Preprocessing, String>>;
    let layouts: [(&str, Parse); 3] = [
        (HF_CONFIG, |json| Some(preprocessor_config::parse(json))),
        (OPEN_CLIP_CONFIG, |json| Some(exporter_configs::parse_open_clip(json))),
        (UFORM_CONFIG, exporter_configs::parse_uform),
    ];
    for (name, parse) in layouts {
        let path = directory.join(name);
        if path.is_file()
            && let Some(parsed) = parse(&std::fs::read_to_string(&path).map_err(read_error(&path))?)
        {
            return parsed.map_err(|error| no_encoder(format!("{} {error}", path.display())));
        }
    }
    Err(missing_file_error(directory, HF_CONFIG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_encoder_has_the_nearest_tokenizer() {
        let folder = tempfile::tempdir().unwrap();
        let resolve = |path: &str| folder.path().join(path);
        let create = |path: &str| {
            std::fs::create_dir_all(resolve(path).parent().unwrap()).unwrap();
            std::fs::write(resolve(path), "").unwrap();
        };
        let find = || TextEncoderFiles::find(folder.path());
        assert_eq!(find(), None);
        create("text/onnx/model.onnx");
        create("tokenizer.json");
        let separate = find().unwrap();
        assert_eq!(
            (separate.tokenizer, separate.folders),
            (None, vec![resolve("text/onnx"), resolve("text")])
        );
        create("textual/model.onnx");
        assert_eq!(find().unwrap().tokenizer, Some(resolve("tokenizer.json")));
        create("textual/tokenizer.json");
        let immich = find().unwrap();
        assert_eq!(immich.tokenizer, Some(resolve("textual/tokenizer.json")));
        assert_eq!(immich.folders, [resolve("textual"), folder.path().to_owned()]);
    }
}
