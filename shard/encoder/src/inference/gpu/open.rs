//! Opens the sessions of a model on a GPU.

use super::canary::CanarySession;
use super::fallback::batch_sizes;
use super::simulated::GpuSimulation;
use super::{GpuCandidate, GpuSelfTest, candidate_precisions, summarize_error};
use crate::error::BoxError;
use crate::inference::runtime::Runtime;
use crate::inference::session::{ExecutionOptions, ImageSession};
use crate::model::{Model, OnnxGraph, weights};
use crate::pipeline::Infer;
use crate::{Device, Precision};

/// A larger ONNX export has only one session, because a copy of its weights for each batch size might not fit on the
/// GPU.
const MAX_COPIED_WEIGHT_BYTES: u64 = 256 << 20;

const NO_CUDA_MESSAGE: &str =
    "this ONNX Runtime is not built for CUDA: \"GPUs\" in the manual says how to get one that is";

pub(crate) fn may_have_gpu(runtime: &Runtime) -> bool {
    runtime.has_cuda() || GpuSimulation::from_env().is_some()
}

/// A model that is already open on the CPU, and is to run on a GPU.
pub(crate) struct GpuModel<'a> {
    pub runtime: &'a Runtime,
    pub model: &'a Model,
    pub cpu_session: &'a ImageSession,
    /// Selects the GPU, and the precision if one is configured.
    pub execution: ExecutionOptions,
    pub max_batch: usize,
}

impl GpuModel<'_> {
    /// Opens and tests the model. The error says why no GPU can be used. Blocks.
    pub(crate) fn open(&self) -> Result<(Box<dyn Infer>, GpuSelfTest), BoxError> {
        if !may_have_gpu(self.runtime) {
            return Err(NO_CUDA_MESSAGE.into());
        }
        if self.execution.device == Device::Cpu {
            return Err("--device is cpu".into());
        }

        let candidate = GpuCandidate {
            open: &|device, precision| self.open_untested(device, precision),
            precisions: candidate_precisions(self.model.is_transformer(), self.execution.precision)?,
            preprocessing: &self.model.preprocessing,
            max_batch: self.max_batch,
        };
        candidate.open_on(self.execution.device)
    }

    pub(super) fn open_untested(
        &self,
        device: Device,
        precision: Option<Precision>,
    ) -> Result<Box<dyn Infer>, BoxError> {
        let execution = ExecutionOptions {
            device,
            precision,
            ..self.execution
        };
        let session: Box<dyn Infer> = match GpuSimulation::from_env() {
            _ if device == Device::Cpu => {
                return Ok(Box::new(ImageSession::open(self.runtime, self.model, execution)?));
            }
            Some(simulation) => simulation.open(Box::new(self.cpu_session.share()))?,
            None => Box::new(self.open_sessions(execution).map_err(|error| explain(&error))?),
        };
        // A model that only accepts batches of one has no room for the canary.
        let runs_separately = self.max_batch == 1;
        Ok(Box::new(CanarySession::new(
            session,
            &self.model.preprocessing,
            runs_separately,
        )))
    }

    fn open_sessions(&self, execution: ExecutionOptions) -> Result<SessionPerSize, BoxError> {
        let count = match &self.model.graph {
            // Omma builds these graphs without convolutions.
            OnnxGraph::Safetensors(..) => 1,
            OnnxGraph::File(path) if weights::total_bytes(path)? > MAX_COPIED_WEIGHT_BYTES => 1,
            OnnxGraph::File(_) | OnnxGraph::Bytes(_) => batch_sizes(self.max_batch).len(),
        };
        let sessions = (0..count).map(|_| self.cpu_session.reopen_for_bytes(self.runtime, self.model, execution));
        Ok(SessionPerSize {
            sessions: sessions.collect::<Result<_, _>>()?,
            sizes: Vec::new(),
        })
    }
}

/// Returns the reason why a session could not be opened.
fn explain(error: &BoxError) -> String {
    let summary = summarize_error(error);
    // CUDA also reports an old driver if it finds none.
    if summary.contains("driver version is insufficient")
        && let Err(error) = ort::util::preload_dylib("libcuda.so.1")
    {
        let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
        return format!("the NVIDIA driver's library is not in LD_LIBRARY_PATH or a system folder ({cause})");
    }
    summary
}

/// Runs each batch size on a session of its own. ONNX Runtime keeps a convolution's cuDNN plan only for its latest
/// shape, so a single session would plan all convolutions again whenever the size changes.
struct SessionPerSize {
    sessions: Vec<ImageSession>,
    /// The batch size of each session that has run. The last session also takes all further sizes.
    sizes: Vec<usize>,
}

impl Infer for SessionPerSize {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        if !self.sizes.contains(&images.len()) && self.sizes.len() < self.sessions.len() {
            self.sizes.push(images.len());
        }
        let index = self.sizes.iter().position(|size| *size == images.len());
        let last = self.sessions.len() - 1;
        self.sessions[index.unwrap_or(last)].run(images)
    }
}
