//! Runs auxiliary ONNX models, such as OCR models, on the CPU. Their input and output are float tensors.

use std::path::Path;

use omma_common::error::ApiError;
use ort::session::Session;
use ort::value::TensorRef;

use super::device::Device;
use super::runtime::Runtime;
use super::session::{ExecutionOptions, extract_floats, session_builder};
use crate::error::{BoxError, read_error, unusable_model};

/// Loads auxiliary models. Created by [`crate::Encoder::graph_loader`].
#[derive(Clone)]
pub struct GraphLoader(pub(crate) Runtime);

/// A session of a graph with one input, whose shape may change from run to run.
pub struct Graph {
    session: Session,
    name: String,
}

impl GraphLoader {
    /// Opens the ONNX graph in `file`. Each run uses `threads` threads. Blocks.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is not a valid graph.
    pub fn open(&self, file: &Path, threads: usize) -> Result<Graph, ApiError> {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let graph = std::fs::read(file).map_err(read_error(file))?;
        let open = || -> ort::Result<Session> {
            let builder = session_builder(
                &self.0,
                ExecutionOptions {
                    device: Device::Cpu,
                    threads,
                    precision: None,
                },
            )?;
            // Flush denormal floats to zero, because computing with them can make a graph three times as slow.
            builder
                .with_memory_pattern(false)?
                .with_flush_to_zero()?
                .commit_from_memory(&graph)
        };
        Ok(Graph {
            session: open().map_err(|error| unusable_model(&name, error))?,
            name,
        })
    }
}

impl Graph {
    /// Returns a custom metadata property of the model.
    pub fn metadata(&self, key: &str) -> Option<String> {
        self.session.metadata().ok()?.custom(key)
    }

    /// Runs the graph, and passes the shape and the values of its first output to `read`. Blocks.
    ///
    /// # Errors
    /// Fails if the graph does not accept the input, or has no float output.
    pub fn run<T>(
        &mut self,
        shape: [usize; 4],
        input: &[f32],
        read: impl FnOnce(&[i64], &[f32]) -> T,
    ) -> Result<T, ApiError> {
        let run = || -> Result<T, BoxError> {
            let outputs = self
                .session
                .run(ort::inputs![TensorRef::from_array_view((shape, input))?])?;
            let output = outputs.values().next().ok_or("it has no output")?;
            let (shape, values) = extract_floats(&output)?;
            Ok(read(shape, &values))
        };
        run().map_err(|error| unusable_model(&self.name, error))
    }
}
