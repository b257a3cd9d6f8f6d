//! Estimates the memory that a model needs from the sizes of its weights, without reading them.

use std::path::Path;

use omma_common::error::ApiError;

use crate::error::unusable_model;
use crate::loaded::allocate_cores;
use crate::model::layout::{self, TextEncoderFiles};
use crate::model::{BUILT_IN_GRAPH, ModelSource, weights};
use crate::transformer::{Precision, Transformer};
use crate::{Device, EncoderConfig};

/// A parsed tokenizer takes up to this many times the bytes of its file.
const TOKENIZER_EXPANSION_FACTOR: u64 = 8;
/// The memory that an ONNX Runtime session needs in addition to its weights.
const SESSION_OVERHEAD_BYTES: u64 = 16 << 20;
const BYTES_PER_INT8: u64 = 1;
const BYTES_PER_FLOAT: u64 = 4;

/// The sizes of a model's components.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// The in-memory size of the image encoder's weights.
    pub image_encoder_bytes: u64,
    /// The in-memory size of the text encoder's weights.
    text_encoder_bytes: u64,
    /// The size of the tokenizer file.
    tokenizer_bytes: u64,
    /// The memory that the GPU self-test needs temporarily.
    gpu_test_bytes: u64,
    /// Whether the model is a safetensors checkpoint rather than an ONNX export. This affects the number of sessions.
    is_transformer: bool,
}

impl Footprint {
    /// Estimates the footprint from file sizes and headers. Blocks.
    pub(crate) fn estimate(source: &ModelSource, config: &EncoderConfig) -> Result<Self, ApiError> {
        let ModelSource::Directory(folder) = source else {
            return Ok(Self {
                image_encoder_bytes: BUILT_IN_GRAPH.len() as u64,
                ..Self::default()
            });
        };

        let file_size = |path: &Path| path.metadata().map_or(0, |file| file.len());
        let missing_graph_error = match layout::find_image_graph(folder) {
            Ok(graph) => {
                // Without a separate text encoder, the image encoder's graph may accept text as well. Either way, the
                // text encoder only counts if there is a tokenizer for it.
                let text_files = TextEncoderFiles::find(folder)
                    .unwrap_or_else(|| TextEncoderFiles::for_graph(folder, graph.clone()));
                let tokenizer_bytes = text_files.tokenizer.as_deref().map_or(0, file_size);
                let text_encoder_bytes = if tokenizer_bytes > 0 {
                    weights::total_bytes(&text_files.graph)?
                } else {
                    0
                };
                return Ok(Self {
                    image_encoder_bytes: weights::total_bytes(&graph)?,
                    text_encoder_bytes,
                    tokenizer_bytes,
                    ..Self::default()
                });
            }
            Err(error) => error,
        };

        // There is no ONNX export, so look for a safetensors checkpoint.
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let model = Transformer::open(folder)
            .map_err(|error| unusable_model(&name, error))?
            .ok_or(missing_graph_error)?;
        let bytes_per_weight = if config.precision.is_none_or(|precision| precision == Precision::Int8) {
            BYTES_PER_INT8
        } else {
            BYTES_PER_FLOAT
        };
        // The GPU self-test compares the GPU's embeddings with those of a 32-bit session on the CPU. While that session
        // loads, its weights are in memory twice.
        let gpu_test_bytes = if config.device == Device::Cpu {
            0
        } else {
            let [image_weight_count, _] = model.weight_counts();
            image_weight_count.saturating_mul(2 * BYTES_PER_FLOAT)
        };
        let [image_encoder_bytes, text_encoder_bytes] = model
            .weight_counts()
            .map(|count| count.saturating_mul(bytes_per_weight));
        let tokenizer_bytes = if model.has_text_encoder() {
            file_size(&folder.join("tokenizer.json"))
        } else {
            0
        };
        Ok(Self {
            image_encoder_bytes,
            text_encoder_bytes,
            tokenizer_bytes,
            gpu_test_bytes,
            is_transformer: true,
        })
    }

    /// Returns the peak memory in bytes: the sessions for requests, jobs and text, plus another copy of the weights
    /// during loading. See [`EncoderConfig::workers`] for `workers`.
    pub(crate) fn peak_bytes(self, cores: usize, workers: usize) -> u64 {
        let (sessions_per_pipeline, _) = allocate_cores(cores, workers, self.is_transformer);
        // Requests and background jobs have separate pipelines.
        let sessions = 2 * sessions_per_pipeline as u64;
        // Each encoder needs one extra copy of its weights while loading: `sessions + 1` copies of the image encoder,
        // and two copies of the text encoder, which has a single session.
        let image_session_bytes = self
            .image_encoder_bytes
            .saturating_add(SESSION_OVERHEAD_BYTES)
            .saturating_mul(sessions + 1)
            .saturating_add(self.gpu_test_bytes);
        image_session_bytes
            .saturating_add(self.text_encoder_bytes.saturating_mul(2))
            .saturating_add(self.tokenizer_bytes * TOKENIZER_EXPANSION_FACTOR)
    }
}
