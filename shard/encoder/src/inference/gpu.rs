//! The GPU self-test. A GPU is only used if it reproduces the CPU's embeddings. Afterwards, `canary` keeps checking its
//! results, and `fallback` switches to the CPU if it fails.

mod canary;
mod fallback;
pub(crate) mod simulated;

use omma_common::vector::normalize;

pub(crate) use self::canary::CanarySession;
pub(crate) use self::fallback::{FallbackSession, SharedGpu};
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
pub(crate) struct GpuCandidate<'a> {
    /// Opens a session.
    pub open: &'a dyn Fn(Device, Option<Precision>) -> Result<Box<dyn Infer>, BoxError>,
    /// The precisions to try, in order. `None` stands for the fixed precision of an ONNX export.
    pub precisions: Vec<Option<Precision>>,
    /// Channels, height and width of an image.
    pub shape: [usize; 3],
    pub max_batch: usize,
}

/// Returns the precisions to try on a GPU. 32 bits are the fallback, because some models overflow 16 bits.
///
/// `is_transformer` means that Omma builds the model's graph from safetensors files, and can choose its precision. Any
/// other model is an ONNX export with a fixed precision, for which the result is `[None]`.
pub(crate) fn candidate_precisions(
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
    pub(crate) fn open_on(&self, gpu: Device) -> Result<(Box<dyn Infer>, GpuSelfTest), BoxError> {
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
            Ok(session
                .run(&synthetic_image(self.shape, seed).collect::<Vec<_>>(), 1)?
                .pop()
                .unwrap_or_default())
        };
        (0..TEST_IMAGE_COUNT).map(embed).collect()
    }

    /// Runs each batch size in ascending order, until the GPU runs out of memory. Returns the lowest similarity to
    /// `cpu_embeddings`, and the largest batch size that worked.
    fn test(&self, session: &mut dyn Infer, cpu_embeddings: &[Vec<f32>]) -> Result<(f32, usize), BoxError> {
        let mut min_similarity = 1.0f32;
        let mut max_batch = 0;
        for size in fallback::batch_sizes(self.max_batch) {
            let images: Vec<_> = (0..size)
                .flat_map(|index| synthetic_image(self.shape, index % TEST_IMAGE_COUNT))
                .collect();
            let embeddings = match session.run(&images, size) {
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
    ["out of memory", "Failed to allocate", "ALLOC_FAILED"]
        .iter()
        .any(|pattern| error.contains(pattern))
}

/// Returns an ONNX Runtime error message without its C++ source locations.
pub(super) fn summarize_error(error: &BoxError) -> String {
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

/// Generates a synthetic image tensor of sine waves, whose direction and wavelength depend on `seed` and the channel.
pub(crate) fn synthetic_image([channels, height, width]: [usize; 3], seed: usize) -> impl Iterator<Item = f32> {
    const BASE_RADIANS_PER_PIXEL: f32 = 0.03;
    (0..channels * height * width).map(move |index| {
        let x = index % width;
        let y = index / width % height;
        let channel = index / width / height;
        // Each seed and channel has its own wave. The wave's index serves as its angle, and also raises its frequency.
        let wave_index = (seed * channels + channel) as f32;
        let distance_along_wave = x as f32 * wave_index.cos() + y as f32 * wave_index.sin();
        (distance_along_wave * BASE_RADIANS_PER_PIXEL * (1.0 + wave_index)).sin()
    })
}

/// Returns the cosine similarity, or 0 if a vector is not finite or the dimensions differ.
pub(crate) fn cosine(mut a: Vec<f32>, mut b: Vec<f32>) -> f32 {
    let dimension = b.len();
    let normalized = normalize(&mut a, dimension).and_then(|()| normalize(&mut b, dimension));
    normalized.map_or(0.0, |()| a.iter().zip(b).map(|(a, b)| a * b).sum())
}

#[cfg(test)]
mod tests;
