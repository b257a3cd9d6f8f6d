//! Estimates the memory that a model needs from the sizes of its weights, without reading them.

use std::path::Path;

use omma_common::error::ApiError;

use super::layout::{self, TextFiles};
use super::{BUILT_IN, ModelSource, weights};
use crate::error::unusable_model;
use crate::loaded::share_cores;
use crate::transformer::{Precision, Transformer};
use crate::{Device, EncoderConfig};

/// A parsed tokenizer takes up to this many times the bytes of its file.
const TOKENIZER_FACTOR: u64 = 8;
/// Memory of a session beside its weights, in bytes.
const SESSION_BYTES: u64 = 16 << 20;

/// Bytes of the parts of a model.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// The weights of each tower, as a session holds them.
    pub pictures: u64,
    texts: u64,
    /// The tokenizer's file.
    tokenizer: u64,
    /// What the test of a GPU takes for a while.
    for_test: u64,
    is_transformer: bool,
}

impl Footprint {
    /// Blocks.
    pub(crate) fn of(source: &ModelSource, config: &EncoderConfig) -> Result<Self, ApiError> {
        let ModelSource::Directory(folder) = source else {
            return Ok(Self {
                pictures: BUILT_IN.len() as u64,
                ..Self::default()
            });
        };
        let size = |path: &Path| path.metadata().map_or(0, |file| file.len());
        let tokenizer = |files: &TextFiles| files.tokenizer.as_deref().map_or(0, size);
        let no_export = match layout::graph(folder) {
            Ok(graph) => {
                let texts = TextFiles::find(folder).unwrap_or_else(|| TextFiles::beside(folder, graph.clone()));
                let tokenizer = tokenizer(&texts);
                let texts = if tokenizer > 0 { weights::size(&texts.graph)? } else { 0 };
                return Ok(Self {
                    pictures: weights::size(&graph)?,
                    texts,
                    tokenizer,
                    ..Self::default()
                });
            }
            Err(error) => error,
        };
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let model = Transformer::open(folder)
            .map_err(|problem| unusable_model(&name, problem))?
            .ok_or(no_export)?;
        let width = if config.precision.is_none_or(|own| own == Precision::Int8) {
            1
        } else {
            4
        };
        // A GPU is tested against floats on the CPU.
        let for_test = if config.device == Device::Cpu {
            0
        } else {
            model.weight_counts()[0].saturating_mul(2 * 4)
        };
        let [pictures, texts] = model.weight_counts().map(|count| count.saturating_mul(width));
        let tokenizer = if model.has_texts() {
            size(&folder.join("tokenizer.json"))
        } else {
            0
        };
        Ok(Self {
            pictures,
            texts,
            tokenizer,
            for_test,
            is_transformer: true,
        })
    }

    /// Most memory at any time, in bytes: the sessions for requests, for jobs and for texts, and the weights once more
    /// while they are loaded. `workers`: see [`EncoderConfig::workers`].
    pub(crate) fn peak(self, cores: usize, workers: usize) -> u64 {
        let sessions = 2 * share_cores(cores, workers, self.is_transformer).0 as u64;
        let pictures = self
            .pictures
            .saturating_add(SESSION_BYTES)
            .saturating_mul(sessions + 1)
            .saturating_add(self.for_test);
        pictures
            .saturating_add(self.texts.saturating_mul(2))
            .saturating_add(self.tokenizer * TOKENIZER_FACTOR)
    }
}
