//! Reads a model's files: the built-in model, a safetensors checkpoint, or an ONNX export.

pub(crate) mod calibration;
mod exporter_configs;
pub(crate) mod files;
pub(crate) mod integrity;
pub(crate) mod layout;
mod preprocessor_config;
pub(crate) mod projection;
pub(crate) mod weights;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::models;
use omma_media::prepare::Preprocessing;

use super::error::{no_encoder, unusable_model};
use super::transformer::{Modality, Transformer};
use projection::Projection;

/// EfficientNet-Lite0 without its classifier; see the README beside it.
pub(crate) const BUILT_IN_GRAPH: &[u8] = include_bytes!("../models/efficientnet-lite0/model.onnx");
const BUILT_IN_CONFIG: &str = include_str!("../models/efficientnet-lite0/preprocessor_config.json");
/// The name of the built-in model.
pub const BUILT_IN_NAME: &str = "efficientnet-lite0";
/// The name of the built-in model with 512 dimensions.
const COMPACT_NAME: &str = "efficientnet-lite0-512";
/// The matrix that reduces the built-in model's embeddings to 512 dimensions.
const COMPACT_PROJECTION: &[u8] = include_bytes!("../models/efficientnet-lite0/projection.bin");

/// Which model to use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ModelSource {
    /// EfficientNet-Lite0, which is part of the executable.
    #[default]
    BuiltIn,
    /// The built-in model projected from 1280 to 512 dimensions. It has a separate vector space.
    BuiltInCompact,
    /// A folder with an image encoder and its preprocessing, and optionally a text encoder.
    Directory(PathBuf),
}

impl ModelSource {
    /// Returns the built-in model with this name, if there is one.
    pub fn built_in(name: &str) -> Option<Self> {
        match name {
            BUILT_IN_NAME => Some(Self::BuiltIn),
            COMPACT_NAME => Some(Self::BuiltInCompact),
            _ => None,
        }
    }

    /// Parses `--model`: the name of a built-in model, a folder, or the name of a model that `omma model get` has
    /// fetched.
    pub fn resolve(model: PathBuf) -> Self {
        if let Some(name) = model.to_str() {
            if let Some(source) = Self::built_in(name) {
                return source;
            }
            // An existing path takes precedence over a downloaded model of the same name.
            if let Some(download_folder) = models::folder(name)
                && !model.exists()
                && download_folder.is_dir()
            {
                return Self::Directory(download_folder);
            }
        }
        Self::Directory(model)
    }
}

/// The source of an ONNX graph.
#[derive(Debug, Clone)]
pub(super) enum OnnxGraph {
    /// Serialized ONNX.
    Bytes(&'static [u8]),
    /// A file, with optional weights beside it.
    File(PathBuf),
    /// Built from a safetensors checkpoint when the model is loaded.
    Safetensors(Arc<Transformer>, Modality),
}

impl OnnxGraph {
    /// Returns the BLAKE3 digest of the graph and its weights. Blocks.
    ///
    /// # Errors
    /// Fails if the graph refers to weight files outside its folder, or a file cannot be read.
    pub(super) fn digest(&self, model: &str) -> Result<blake3::Hash, ApiError> {
        match self {
            Self::Bytes(bytes) => Ok(blake3::hash(bytes)),
            Self::File(path) => weights::digest(path),
            Self::Safetensors(transformer, modality) => transformer
                .digest(*modality)
                .map_err(|error| unusable_model(model, error)),
        }
    }
}

/// A model before it is loaded into a session.
#[derive(Debug, Clone)]
pub(super) struct Model {
    /// Name for messages and logs.
    pub name: String,
    /// The image encoder.
    pub graph: OnnxGraph,
    /// The BLAKE3 digest of the graph and its external weights.
    pub digest: blake3::Hash,
    /// Preprocessing of the images.
    pub preprocessing: Preprocessing,
    /// Projection of the embeddings to fewer dimensions, if there is one.
    pub projection: Option<Arc<Projection>>,
    /// The model's folder, unless it is built in.
    pub directory: Option<PathBuf>,
}

impl Model {
    /// Reads and checks the model's files. The graph's operators are only checked when a session is opened. Blocks.
    pub(super) fn read(source: &ModelSource) -> Result<Self, ApiError> {
        match source {
            ModelSource::BuiltIn => Self::built_in(BUILT_IN_NAME, None),
            ModelSource::BuiltInCompact => {
                let projection = Projection::read(COMPACT_PROJECTION);
                let projection = projection.ok_or_else(|| unusable_model(COMPACT_NAME, "its projection is damaged"))?;
                Self::built_in(COMPACT_NAME, Some(Arc::new(projection)))
            }
            ModelSource::Directory(directory) => Self::read_directory(directory),
        }
    }

    fn built_in(name: &str, projection: Option<Arc<Projection>>) -> Result<Self, ApiError> {
        Ok(Self {
            name: name.to_owned(),
            graph: OnnxGraph::Bytes(BUILT_IN_GRAPH),
            digest: blake3::hash(BUILT_IN_GRAPH),
            preprocessing: preprocessor_config::parse(BUILT_IN_CONFIG).map_err(|error| unusable_model(name, error))?,
            projection,
            directory: None,
        })
    }

    fn read_directory(directory: &Path) -> Result<Self, ApiError> {
        if !directory.is_dir() {
            return Err(no_encoder(format!(
                "there is no folder {}, and no model of this name was downloaded: `omma model list` shows the available \
                 models, and `omma model get NAME` downloads one",
                directory.display()
            )));
        }
        files::verify_digests(directory)?;

        let name = directory
            .canonicalize()
            .ok()
            .and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
        let name = name.unwrap_or_else(|| directory.display().to_string());
        let (graph, preprocessing) = match layout::find_image_graph(directory) {
            Ok(graph) => (OnnxGraph::File(graph), layout::read_preprocessing(directory)?),
            // There is no ONNX export, so look for a safetensors checkpoint.
            Err(missing_graph_error) => {
                let transformer = Transformer::open(directory).map_err(|error| unusable_model(&name, error))?;
                let transformer = transformer.ok_or(missing_graph_error)?;
                let mut preprocessing = layout::read_preprocessing(directory)?;
                preprocessing.matches_pillow = transformer.object_dimension().is_some();
                let (width, height) = preprocessing.output_size().unwrap_or_default();
                (
                    OnnxGraph::Safetensors(transformer, Modality::Image(width, height)),
                    preprocessing,
                )
            }
        };
        Ok(Self {
            digest: graph.digest(&name)?,
            name,
            graph,
            preprocessing,
            projection: None,
            directory: Some(directory.to_owned()),
        })
    }

    /// Whether the model is a transformer whose graph is built from a safetensors checkpoint.
    pub(super) fn is_transformer(&self) -> bool {
        matches!(self.graph, OnnxGraph::Safetensors(..))
    }

    /// Returns the dimension of a detector's object embeddings, or `None` if the model is not a detector.
    pub(super) fn object_dimension(&self) -> Option<usize> {
        match &self.graph {
            OnnxGraph::Safetensors(transformer, _) => transformer.object_dimension(),
            OnnxGraph::Bytes(_) | OnnxGraph::File(_) => None,
        }
    }

    /// Whether this is the built-in model, or a copy of it.
    pub(super) fn is_built_in(&self) -> bool {
        self.digest == blake3::hash(BUILT_IN_GRAPH)
    }

    /// Fails if the text encoder refers to files outside its folder. Callers skip this check for the node's default
    /// model, which instead loads with text search disabled if its text encoder has this problem.
    pub(super) fn check_text_files(&self) -> Result<(), ApiError> {
        let text_files = self.directory.as_deref().and_then(layout::TextEncoderFiles::find);
        text_files.map_or(Ok(()), |text_files| weights::list_files(&text_files.graph).map(drop))
    }

    /// Whether both models compute the same image embeddings.
    pub(super) fn is_same_space(&self, other: &Self) -> bool {
        // The embedding output and the dimension are unknown until a session is open. Both follow from the graph, whose
        // digest is part of the ID, so comparing IDs with the same placeholder values gives the same result.
        self.space_id("", 0) == other.space_id("", 0)
    }

    /// Returns the ID of the vector space. Only embeddings with the same ID can be compared. `embedding_output`
    /// describes which output is used, and how it is pooled.
    pub(super) fn space_id(&self, embedding_output: &str, dimension: u32) -> String {
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.digest.as_bytes());
        for text in [self.preprocessing.canonical_string().as_str(), embedding_output] {
            hasher.update(&(text.len() as u64).to_le_bytes());
            hasher.update(text.as_bytes());
        }
        hasher.update(&dimension.to_le_bytes());
        if let Some(projection) = &self.projection {
            hasher.update(projection.digest.as_bytes());
        }

        let prefix = match self.object_dimension() {
            Some(_) => models::DETECTOR_PREFIX,
            None => models::EMBEDDING_MODEL_PREFIX,
        };
        format!("{prefix}{}", &hasher.finalize().to_hex()[..16])
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;
    use crate::model::layout::HF_CONFIG;

    #[test]
    fn the_built_in_model_is_the_one_that_its_readme_describes() {
        let digest: String = Sha256::digest(BUILT_IN_GRAPH)
            .iter()
            .map(|b| format!("{b:02x}"))
            .collect();
        let readme = include_str!("../models/efficientnet-lite0/README.md");
        assert!(readme.contains(&digest), "{digest} is not in the README");
    }

    #[test]
    fn a_model_is_resolved_by_name_or_folder() {
        let resolve = |model: &str| ModelSource::resolve(model.into());
        assert_eq!(
            (resolve("efficientnet-lite0"), resolve("efficientnet-lite0-512")),
            (ModelSource::BuiltIn, ModelSource::BuiltInCompact)
        );
        assert_eq!(
            resolve("./efficientnet-lite0"),
            ModelSource::Directory("./efficientnet-lite0".into())
        );
    }

    #[test]
    fn a_copy_of_the_built_in_model_is_the_same_space() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("model.onnx"), BUILT_IN_GRAPH).unwrap();
        std::fs::write(folder.path().join(HF_CONFIG), BUILT_IN_CONFIG).unwrap();
        let built_in = Model::read(&ModelSource::BuiltIn).unwrap();
        let copy = Model::read(&ModelSource::Directory(folder.path().to_owned())).unwrap();
        assert_eq!(built_in.space_id("r", 1280), copy.space_id("r", 1280));
        assert!(built_in.is_built_in() && copy.is_built_in());
        assert_ne!(built_in.space_id("r", 1280), copy.space_id("r", 1279));
        assert_ne!(built_in.space_id("r", 1280), copy.space_id("q", 1280));
        // A conventionally named weights file is part of the model.
        std::fs::write(folder.path().join("model.onnx_data"), "weights").unwrap();
        let other = Model::read(&ModelSource::Directory(folder.path().to_owned())).unwrap();
        assert_ne!(built_in.space_id("r", 1280), other.space_id("r", 1280));
        assert!(!other.is_built_in());
    }

    #[test]
    fn errors_name_the_missing_file() {
        let folder = tempfile::tempdir().unwrap();
        let read = || Model::read(&ModelSource::Directory(folder.path().to_owned())).unwrap_err();
        assert!(read().to_string().contains("has no model.onnx"), "{}", read());
        std::fs::create_dir(folder.path().join("onnx")).unwrap();
        std::fs::write(folder.path().join("onnx/vision_model.onnx"), BUILT_IN_GRAPH).unwrap();
        assert!(
            read().to_string().contains("has no preprocessor_config.json"),
            "{}",
            read()
        );
        std::fs::write(folder.path().join(HF_CONFIG), "{}").unwrap();
        assert!(
            read().to_string().contains("preprocessor_config.json has no size"),
            "{}",
            read()
        );
    }
}
