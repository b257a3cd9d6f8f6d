//! Builds ONNX graphs in memory from safetensors checkpoints, so that transformers run without an ONNX export.
//!
//! `config` identifies the architecture, and `safetensors` reads the weights. `vision` and `text` assemble the two
//! encoders from `layers` or, in 8 bits, from `fused` blocks. `graph` serializes the result. `detector` has everything
//! that is specific to object detection.

mod config;
mod detector;
mod fused;
mod graph;
mod layers;
mod precision;
mod safetensors;
mod text;
mod vision;

use std::path::Path;
use std::sync::Arc;

pub(crate) use config::Architecture;
use config::Config;
pub use config::check_architecture;
pub(crate) use fused::{PRODUCT_INPUT, PRODUCT_OUTPUT, Step, product_graph};
pub(crate) use graph::{BuiltGraph, STEP_DOMAIN, STEP_INDEX, STEP_OPERATOR, WEIGHTS_FILE};
use layers::EncoderBuilder;
pub(crate) use layers::OutputTokens;
use omma_kernels::{Library, Multiplier};
pub use precision::Precision;
use safetensors::Tensors;
pub(crate) use safetensors::weight_files;
pub(crate) use text::TokenTable;

use super::error::{BoxError, read_error};

/// A safetensors checkpoint. Its weights stay on disk until a graph is built.
#[derive(Debug)]
pub(crate) struct Transformer {
    config: Config,
    tensors: Tensors,
}

/// Selects the image encoder or the text encoder of a model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Modality {
    /// The image encoder, for inputs of this width and height in pixels.
    Image(u32, u32),
    Text,
}

impl Transformer {
    /// Opens the model in `folder`. Returns `None` if the folder has no safetensors weights. Does blocking I/O.
    ///
    /// # Errors
    /// Fails if the architecture is unknown, or a file is missing or damaged.
    pub(crate) fn open(folder: &Path) -> Result<Option<Arc<Self>>, BoxError> {
        let Some(mut tensors) = Tensors::open(folder)? else {
            return Ok(None);
        };
        let path = folder.join("config.json");
        let config = Config::parse(&std::fs::read_to_string(&path).map_err(read_error(&path))?)?;
        if config.architecture == Architecture::OwlVit {
            tensors.strip_prefix(detector::BACKBONE_PREFIX);
        }
        Ok(Some(Arc::new(Self { config, tensors })))
    }

    pub(crate) fn architecture(&self) -> Architecture {
        self.config.architecture
    }

    /// Whether the model has a text encoder.
    pub(crate) fn has_text_encoder(&self) -> bool {
        self.architecture() != Architecture::Dinov2
    }

    /// Returns the first value of a tensor, if the model has it.
    pub(crate) fn scalar(&self, name: &str) -> Option<f32> {
        self.tensors.read(name).ok()?.values.first().copied()
    }

    /// Returns a digest of an encoder's settings and weights, which is the same for every [`Precision`]. It excludes
    /// the token embedding table, which is large and is only ever read a few rows at a time. Does blocking I/O.
    pub(crate) fn digest(&self, modality: Modality) -> Result<blake3::Hash, BoxError> {
        // In Hugging Face checkpoints, the text encoder's tensors begin with `text_`. The tensors that begin with
        // `logit_` only scale similarity scores, and belong to neither encoder. The rest is the image encoder.
        let is_text_tensor = |name: &str| name.starts_with("text_");
        let (settings, belongs_to_encoder): (_, &dyn Fn(&str) -> bool) = match modality {
            Modality::Image(..) => (&self.config.vision, &|name| {
                !is_text_tensor(name) && !name.starts_with("logit_")
            }),
            Modality::Text => (&self.config.text, &|name| {
                is_text_tensor(name) && name != text::TOKEN_EMBEDDINGS
            }),
        };
        let mut hasher = blake3::Hasher::new();
        hasher.update(settings.canonical_string(self.architecture()).as_bytes());
        self.tensors.hash(belongs_to_encoder, &mut hasher)?;
        Ok(hasher.finalize())
    }

    /// Returns the number of parameters in the image encoder's and in the text encoder's graph.
    pub(crate) fn weight_counts(&self) -> [u64; 2] {
        let is_in_text_graph = |name: &str| name.starts_with("text_") && name != text::TOKEN_EMBEDDINGS;
        [
            self.tensors.count_values(|name| !name.starts_with("text_")),
            self.tensors.count_values(is_in_text_graph),
        ]
    }

    /// Returns the number of patches into which the image encoder cuts an input of this width and height, or `None` if
    /// the weights are malformed.
    pub(crate) fn patch_count(&self, (width, height): (u32, u32)) -> Option<u64> {
        let [_, _, patch_size, _] = self.tensors.shape(&vision::patch_kernel(self.architecture())).ok()?;
        let patches = |side: u32| u64::from(side).checked_div(patch_size as u64);
        Some(patches(width)? * patches(height)?)
    }

    /// Reads the weights of an encoder, and builds its graph. `library` has the integer product for 8-bit blocks. Does
    /// blocking I/O.
    ///
    /// # Errors
    /// Fails if a tensor is missing, or has a shape that does not fit the architecture.
    pub(crate) fn build_graph(
        &self,
        modality: Modality,
        precision: Precision,
        library: &dyn Library,
    ) -> Result<BuiltGraph, BoxError> {
        let multiplier = (precision == Precision::Int8).then(|| Multiplier::choose(library));
        let layers = EncoderBuilder::new(self, modality, precision, multiplier.transpose()?);
        let architecture = self.architecture();
        match modality {
            Modality::Image(width, height) => {
                vision::build_graph(layers, architecture, [height as usize, width as usize])
            }
            Modality::Text => text::build_graph(layers, architecture),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
