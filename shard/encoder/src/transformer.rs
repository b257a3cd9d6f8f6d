//! Runs a transformer from the files of its publisher, without an export: `config` (which architecture) and `safetensors`
//! (its weights) → `pictures` and `texts` (the towers), made of `layers` → `graph` (ONNX, in memory).

mod config;
mod graph;
mod layers;
mod onnx;
mod pictures;
mod quantize;
mod safetensors;
mod texts;

use std::path::Path;
use std::sync::Arc;

pub(crate) use config::Architecture;
use config::Config;
pub use config::check_architecture;
pub(crate) use graph::{BuiltGraph, WEIGHTS_FILE};
use layers::Layers;
pub use quantize::Precision;
use safetensors::Tensors;
pub(crate) use safetensors::weight_files;
pub(crate) use texts::TokenTable;

use super::error::{Problem, unreadable};

/// A model in its publisher's files. Its weights stay on disk until a graph is built.
#[derive(Debug)]
pub(crate) struct Transformer {
    config: Config,
    tensors: Tensors,
}

/// One half of a model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tower {
    /// For pictures of this width and height, in pixels.
    Pictures(u32, u32),
    Texts,
}

impl Transformer {
    /// Opens the model in `folder`; `None` if that has no weights in the format safetensors. Blocks.
    ///
    /// # Errors
    /// If the architecture is unknown, or a file is missing or damaged.
    pub(crate) fn open(folder: &Path) -> Result<Option<Arc<Self>>, Problem> {
        let Some(tensors) = Tensors::open(folder)? else {
            return Ok(None);
        };
        let path = folder.join("config.json");
        let config = Config::parse(&std::fs::read_to_string(&path).map_err(unreadable(&path))?)?;
        Ok(Some(Arc::new(Self { config, tensors })))
    }

    pub(crate) fn architecture(&self) -> Architecture {
        self.config.architecture
    }

    /// Whether it has a tower for texts.
    pub(crate) fn has_texts(&self) -> bool {
        self.architecture() != Architecture::Dinov2
    }

    /// The first number of a tensor, if the model has that.
    pub(crate) fn scalar(&self, name: &str) -> Option<f32> {
        self.tensors.read(name).ok()?.numbers.first().copied()
    }

    /// A digest of a tower's settings and weights, which is the same for every [`Precision`]. That of the text tower leaves
    /// out the table of tokens, which is never read as a whole. Blocks.
    pub(crate) fn digest(&self, tower: Tower) -> Result<blake3::Hash, Problem> {
        let is_of_texts = |name: &str| name.starts_with("text_");
        let (settings, is_used): (_, &dyn Fn(&str) -> bool) = match tower {
            Tower::Pictures(..) => (&self.config.pictures, &|name| {
                !is_of_texts(name) && !name.starts_with("logit_")
            }),
            Tower::Texts => (&self.config.texts, &|name| is_of_texts(name) && name != texts::TOKENS),
        };
        let mut hasher = blake3::Hasher::new();
        hasher.update(settings.canonical(self.architecture()).as_bytes());
        self.tensors.hash(is_used, &mut hasher)?;
        Ok(hasher.finalize())
    }

    /// Numbers in the graph for pictures, and in that for texts.
    pub(crate) fn weight_counts(&self) -> [u64; 2] {
        let of_texts = |name: &str| name.starts_with("text_") && name != texts::TOKENS;
        [
            self.tensors.count(|name| !name.starts_with("text_")),
            self.tensors.count(of_texts),
        ]
    }

    /// Reads the weights of a tower, and builds its graph. Blocks.
    ///
    /// # Errors
    /// If a tensor is missing, or has a shape that does not fit the architecture.
    pub(crate) fn graph(&self, tower: Tower, precision: Precision) -> Result<BuiltGraph, Problem> {
        let layers = Layers::new(self, tower, precision);
        let architecture = self.architecture();
        match tower {
            Tower::Pictures(width, height) => pictures::graph(layers, architecture, [height as usize, width as usize]),
            Tower::Texts => texts::graph(layers, architecture),
        }
    }
}

#[cfg(test)]
mod cuda_kernels;
#[cfg(test)]
mod tests;
