//! An ONNX graph from floats to floats, for models that make no embeddings. It runs on the processor.

use std::path::Path;

use omma_common::error::ApiError;
use ort::session::Session;
use ort::value::TensorRef;

use super::device::Device;
use super::runtime::Runtime;
use super::session::{Execution, floats, options};
use crate::error::{Problem, unreadable, unusable_model};

/// Opens graphs: see [`crate::Encoder::graphs`].
#[derive(Clone)]
pub struct Graphs(pub(crate) Runtime);

/// A session of a graph with one input, whose shape may change from run to run.
pub struct Graph {
    session: Session,
    name: String,
}

impl Graphs {
    /// Opens the graph in a file, for runs with so many `threads`. Blocks.
    ///
    /// # Errors
    /// If it is unusable.
    pub fn open(&self, file: &Path, threads: usize) -> Result<Graph, ApiError> {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let graph = std::fs::read(file).map_err(unreadable(file))?;
        let open = || -> ort::Result<Session> {
            let builder = options(
                &self.0,
                Execution {
                    device: Device::Cpu,
                    threads,
                    precision: None,
                },
            )?;
            // Denormal numbers can make a graph three times as slow.
            builder
                .with_memory_pattern(false)?
                .with_flush_to_zero()?
                .commit_from_memory(&graph)
        };
        Ok(Graph {
            session: open().map_err(|problem| unusable_model(&name, problem))?,
            name,
        })
    }
}

impl Graph {
    /// An entry of its metadata.
    pub fn metadata(&self, key: &str) -> Option<String> {
        self.session.metadata().ok()?.custom(key)
    }

    /// Runs it, and lets `read` see the shape and the numbers of its first output. Blocks.
    ///
    /// # Errors
    /// If it does not take such an input.
    pub fn run<T>(
        &mut self,
        shape: [usize; 4],
        input: &[f32],
        read: impl FnOnce(&[i64], &[f32]) -> T,
    ) -> Result<T, ApiError> {
        let run = || -> Result<T, Problem> {
            let outputs = self
                .session
                .run(ort::inputs![TensorRef::from_array_view((shape, input))?])?;
            let output = outputs.values().next().ok_or("it has no output")?;
            let (shape, numbers) = floats(&output)?;
            Ok(read(shape, &numbers))
        };
        run().map_err(|problem| unusable_model(&self.name, problem))
    }
}
