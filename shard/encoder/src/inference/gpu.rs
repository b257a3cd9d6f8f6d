//! The GPU self-test. A GPU is only used if it reproduces the CPU's embeddings. Afterwards, `canary` keeps checking its
//! results, and `fallback` switches to the CPU if it fails. `open` assembles a model's sessions.

mod canary;
mod fallback;
mod open;
mod simulated;

use omma_common::vector::normalize;
use omma_media::prepare::Preprocessing;

pub(crate) use self::fallback::{FallbackSession, SharedGpu};
pub(crate) use self::open::{GpuModel, may_have_gpu};
use super::device::Device;
use crate::error::BoxError;
use crate::pipeline::Infer;
use crate::transformer::Precision;

/// The number of distinct images in the self-test.
const TEST_IMAGE_COUNT: usize = 4;
/// The minimum cosine similarity between the GPU's and the CPU's embedding of a test image.
const MIN_SIMILARITY: f32 = 0.99;

/// The result of a successful GPU self-test.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct GpuSelfTest {
    /// The precision in use. `None` for an ONNX export, whose precision is fixed.
    pub precision: Option<Precision>,
    /// The lowest cosine similarity between the GPU's embeddings and the CPU's 32-bit embeddings.
    pub min_similarity: f32,
    /// The largest batch size that fits in GPU memory.
    pub max_batch_size: usize,
}

/// A model that may run on a GPU.
struct GpuCandidate<'a> {
    /// Opens a session.
    open: &'a dyn Fn(Device, Option<Precision>) -> Result<Box<dyn Infer>, BoxError>,
    /// The precisions to try, in order. `None` stands for the fixed precision of an ONNX export.
    precisions: Vec<Option<Precision>>,
    preprocessing: &'a Preprocessing,
    max_batch: usize,
}

/// Returns the precisions to try on a GPU. 32 bits are the fallback, because some models overflow 16 bits.
///
/// `is_transformer` means that Omma builds the model's graph from safetensors files, and can choose its precision. Any
/// other model is an ONNX export with a fixed precision, for which the result is `[None]`.
fn candidate_precisions(
    is_transformer: bool,
    requested: Option<Precision>,
) -> Result<Vec<Option<Precision>>, BoxError> {
    match requested {
        _ if !is_transformer => Ok(vec![None]),
        None => Ok(vec![Some(Precision::Float16), Some(Precision::Float)]),
        Some(Precision::Int8) => Err("CUDA has no kernels for the precision int8: omit --model-precision".into()),
        Some(_) => Ok(vec![requested]),
    }
}

impl GpuCandidate<'_> {
    /// Opens a session on `gpu` with the first precision that passes the self-test. Blocks.
    fn open_on(&self, gpu: Device) -> Result<(Box<dyn Infer>, GpuSelfTest), BoxError> {
        let mut cpu_embeddings = Vec::new();
        let mut last_error = BoxError::from("there is no precision to try");
        for precision in self.precisions.iter().copied() {
            let result = (self.open)(gpu, precision).and_then(|mut session| {
                // Compute the CPU's embeddings only once, and only after a GPU session could be opened.
                if cpu_embeddings.is_empty() {
                    cpu_embeddings = self.cpu_embeddings()?;
                }
                Ok((self.test(session.as_mut(), &cpu_embeddings)?, session))
            });
            match result {
                Ok(((min_similarity, max_batch_size), session)) => {
                    if Some(&precision) != self.precisions.first() {
                        tracing::warn!(
                            error = %last_error,
                            "16-bit inference failed on the GPU, falling back to the slower 32 bits"
                        );
                    }
                    return Ok((
                        session,
                        GpuSelfTest {
                            precision,
                            min_similarity,
                            max_batch_size,
                        },
                    ));
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn cpu_embeddings(&self) -> Result<Vec<Vec<f32>>, BoxError> {
        let mut session = (self.open)(Device::Cpu, Some(Precision::Float))?;
        let embed = |seed| {
            let image = synthetic_image(self.preprocessing, seed);
            Ok(session.run(&[&image])?.pop().unwrap_or_default())
        };
        (0..TEST_IMAGE_COUNT).map(embed).collect()
    }

    /// Runs each batch size in ascending order, until the GPU runs out of memory. Returns the lowest similarity to
    /// `cpu_embeddings`, and the largest batch size that worked.
    fn test(&self, session: &mut dyn Infer, cpu_embeddings: &[Vec<f32>]) -> Result<(f32, usize), BoxError> {
        let mut min_similarity = 1.0f32;
        let mut max_batch = 0;
        let images: [_; TEST_IMAGE_COUNT] = std::array::from_fn(|seed| synthetic_image(self.preprocessing, seed));
        for size in fallback::batch_sizes(self.max_batch) {
            let batch: Vec<&[u8]> = images.iter().map(Vec::as_slice).cycle().take(size).collect();
            let embeddings = match session.run(&batch) {
                Ok(embeddings) if embeddings.len() == size => embeddings,
                Ok(_) => return Err("it returned the wrong number of embeddings".into()),
                Err(error) if max_batch > 0 && is_out_of_memory(&error.to_string()) => break,
                Err(error) => return Err(format!("a batch of {size} has failed: {}", summarize_error(&error)).into()),
            };

            let cosines = embeddings
                .into_iter()
                .zip(cpu_embeddings.iter().cycle())
                .map(|(gpu, cpu)| cosine(gpu, cpu.clone()));
            min_similarity = cosines.fold(min_similarity, f32::min);
            max_batch = size;
            if min_similarity < MIN_SIMILARITY {
                return Err(format!(
                    "its embeddings differ from the CPU's: the cosine similarity is {min_similarity:.3}"
                )
                .into());
            }
        }
        Ok((min_similarity, max_batch))
    }
}

fn is_out_of_memory(error: &str) -> bool {
    // cuBLAS says `ALLOC_FAILED`, and cuDNN 9 says `DEVICE_ALLOCATION_FAILED`.
    [
        "out of memory",
        "Failed to allocate",
        "ALLOC_FAILED",
        "DEVICE_ALLOCATION_FAILED",
    ]
    .iter()
    .any(|pattern| error.contains(pattern))
}

/// Returns an ONNX Runtime error message without its C++ source locations.
fn summarize_error(error: &BoxError) -> String {
    let message = error.to_string();
    let markers = [
        "CUDA failure",
        "CUDNN failure",
        "CUBLAS failure",
        "Failed to load library",
        "Failed to allocate",
    ];
    // The useful part starts at one of the markers, and ends before the details that follow " ; ".
    let start = markers.iter().find_map(|marker| message.find(marker)).unwrap_or(0);
    let rest = &message[start..];
    rest.split(" ; ").next().unwrap_or(rest).trim().to_owned()
}

/// Generates the RGB pixels of sine waves, whose direction and wavelength depend on `seed` and the channel.
pub(crate) fn synthetic_image(preprocessing: &Preprocessing, seed: usize) -> Vec<u8> {
    const BASE_RADIANS_PER_PIXEL: f32 = 0.03;
    let (width, _) = preprocessing.output_size().unwrap_or_default();
    let value = |index: usize| {
        let x = index / 3 % width as usize;
        let y = index / 3 / width as usize;
        // Each seed and channel has its own wave. The wave's index serves as its angle, and also raises its frequency.
        let wave_index = (seed * 3 + index % 3) as f32;
        let distance_along_wave = x as f32 * wave_index.cos() + y as f32 * wave_index.sin();
        (128.0 + 100.0 * (distance_along_wave * BASE_RADIANS_PER_PIXEL * (1.0 + wave_index)).sin()) as u8
    };
    (0..preprocessing.output_len()).map(value).collect()
}

/// Returns the cosine similarity, or 0 if a vector is not finite or the dimensions differ.
pub(crate) fn cosine(mut a: Vec<f32>, mut b: Vec<f32>) -> f32 {
    let dimension = b.len();
    let normalized = normalize(&mut a, dimension).and_then(|()| normalize(&mut b, dimension));
    normalized.map_or(0.0, |()| a.iter().zip(b).map(|(a, b)| a * b).sum())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod stub_cuda;
#[cfg(test)]
mod tests;
