//! Estimates the memory that a model needs from the sizes of its weights, without reading them.

use std::path::Path;

use omma_common::error::ApiError;

use crate::error::unusable_model;
use crate::loaded::worker_count;
use crate::model::layout::{self, TextEncoderFiles};
use crate::model::{BUILT_IN_GRAPH, ModelSource, weights};
use crate::transformer::{Precision, Transformer};
use crate::{Device, EncoderConfig};

/// A parsed tokenizer takes up to this many times the bytes of its file.
const TOKENIZER_EXPANSION_FACTOR: u64 = 8;
/// The memory that ONNX Runtime needs for a model, in addition to its weights.
const SESSION_OVERHEAD_BYTES: u64 = 16 << 20;
/// The memory that one inference of an ONNX export is assumed to need.
const EXPORT_INFERENCE_BYTES: u64 = 32 << 20;
/// One inference of a transformer needs about a byte for this many weights, for each [`USUAL_PATCH_COUNT`] patches.
const WEIGHTS_PER_INFERENCE_BYTE: u64 = 8;
/// The most patches of an input of 224 pixels. A detector has up to nine times as many.
const USUAL_PATCH_COUNT: u64 = 256;
/// A model's inferences for queries, for writes and for jobs are limited separately. One that pauses keeps its memory.
const INFERENCES_PER_WORKER: u64 = 3;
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
    /// The memory for the intermediate results of one inference.
    inference_bytes: u64,
}

impl Footprint {
    /// Estimates the footprint from file sizes and headers. Blocks.
    pub(crate) fn estimate(source: &ModelSource, config: &EncoderConfig) -> Result<Self, ApiError> {
        let ModelSource::Directory(folder) = source else {
            return Ok(Self {
                image_encoder_bytes: BUILT_IN_GRAPH.len() as u64,
                inference_bytes: EXPORT_INFERENCE_BYTES,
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
                    inference_bytes: EXPORT_INFERENCE_BYTES,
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
        let [image_weight_count, _] = model.weight_counts();
        // The GPU self-test compares the GPU's embeddings with those of a 32-bit session on the CPU. While that session
        // loads, its weights are in memory twice.
        let gpu_test_bytes = if config.device == Device::Cpu {
            0
        } else {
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
        // Loading reports what is wrong with a malformed model.
        let input_size = layout::read_preprocessing(folder)
            .ok()
            .and_then(|steps| steps.output_size());
        let patch_count = input_size.and_then(|size| model.patch_count(size)).unwrap_or(0);
        Ok(Self {
            image_encoder_bytes,
            text_encoder_bytes,
            tokenizer_bytes,
            gpu_test_bytes,
            inference_bytes: (image_weight_count / WEIGHTS_PER_INFERENCE_BYTE)
                .saturating_mul(patch_count.div_ceil(USUAL_PATCH_COUNT).max(1)),
        })
    }

    /// Returns the peak memory in bytes. See [`EncoderConfig::workers`] for `workers`.
    pub(crate) fn peak_bytes(self, cores: usize, workers: usize) -> u64 {
        let inferences = worker_count(cores, workers) as u64 * INFERENCES_PER_WORKER;
        let weight_bytes = self.image_encoder_bytes.saturating_add(self.text_encoder_bytes);
        // Loading needs a second copy of the weights, and tests the model. It ends before the workers start.
        let loading_bytes = weight_bytes
            .saturating_add(self.gpu_test_bytes)
            .saturating_add(self.inference_bytes);
        let running_bytes = self.inference_bytes.saturating_mul(inferences);
        weight_bytes
            .saturating_add(SESSION_OVERHEAD_BYTES)
            .saturating_add(self.tokenizer_bytes * TOKENIZER_EXPANSION_FACTOR)
            .saturating_add(loading_bytes.max(running_bytes))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::tests::config;
    use crate::transformer::tests::modified_copy;

    #[test]
    fn the_peak_is_while_loading_or_while_queries_writes_and_jobs_all_run() {
        let footprint = Footprint {
            image_encoder_bytes: 100 << 20,
            inference_bytes: 10 << 20,
            ..Footprint::default()
        };
        assert_eq!(footprint.peak_bytes(64, 2) >> 20, 116 + 110);
        assert_eq!(footprint.peak_bytes(64, 8) >> 20, 116 + 240);
        assert_eq!(footprint.peak_bytes(8, 0), footprint.peak_bytes(64, 8));
    }

    #[test]
    fn the_memory_of_an_inference_grows_with_the_patches() {
        let inference_bytes = |side: u32| {
            let folder = modified_copy("siglip", "preprocessor_config.json", |bytes| {
                let mut settings: Value = serde_json::from_slice(bytes).unwrap();
                settings["size"] = json!({ "width": side, "height": side });
                *bytes = settings.to_string().into();
            });
            let source = ModelSource::Directory(folder.path().to_owned());
            Footprint::estimate(&source, &config()).unwrap().inference_bytes
        };
        assert!(inference_bytes(32) > 0);
        assert_eq!(inference_bytes(64), inference_bytes(32));
        assert_eq!(inference_bytes(512), 4 * inference_bytes(256));
    }
}
