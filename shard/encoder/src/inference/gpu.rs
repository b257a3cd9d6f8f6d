//! Chooses a GPU for a model's pictures, if there is one that gives the CPU's embeddings. `guard` then runs its batches.

mod canary;
mod guard;
pub(crate) mod simulated;

use omma_common::vector::normalise;

pub(crate) use self::canary::WithCanary;
pub(crate) use self::guard::{Guard, SharedGpu};
use super::device::Device;
use crate::error::Problem;
use crate::pipeline::Infer;
use crate::transformer::Precision;

/// Different pictures in a test.
const SAMPLES: usize = 4;
/// Least cosine between the embeddings of a sample on a GPU and on the CPU.
const MIN_AGREEMENT: f32 = 0.99;

/// How a GPU has passed the test with a model.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct GpuTest {
    /// `None` for an ONNX export, which has its own.
    pub precision: Option<Precision>,
    /// The lowest cosine between its embeddings and those of the CPU in floats.
    pub agreement: f32,
    /// Most pictures that it takes at once.
    pub batch: usize,
}

/// A model that may run on a GPU.
pub(crate) struct Candidate<'a> {
    /// Opens a session.
    pub open: &'a dyn Fn(Device, Option<Precision>) -> Result<Box<dyn Infer>, Problem>,
    /// To be tried in this order.
    pub precisions: Vec<Option<Precision>>,
    /// Channels, height and width of a picture.
    pub shape: [usize; 3],
    pub max_batch: usize,
}

/// The precisions to try on a GPU. Some models overflow 16 bits.
pub(crate) fn precisions(is_built: bool, asked: Option<Precision>) -> Result<Vec<Option<Precision>>, Problem> {
    match asked {
        _ if !is_built => Ok(vec![None]),
        None => Ok(vec![Some(Precision::Float16), Some(Precision::Float)]),
        Some(Precision::Int8) => Err("CUDA has no kernels for the precision int8: leave --model-precision out".into()),
        Some(_) => Ok(vec![asked]),
    }
}

impl Candidate<'_> {
    /// A session on `gpu` that has passed the test, or why there is none. Blocks.
    pub(crate) fn open_on(&self, gpu: Device) -> Result<(Box<dyn Infer>, GpuTest), Problem> {
        let mut expected = Vec::new();
        let mut failure = Problem::from("there is no precision to try");
        for precision in self.precisions.iter().copied() {
            let tested = (self.open)(gpu, precision).and_then(|mut session| {
                if expected.is_empty() {
                    expected = self.on_cpu()?;
                }
                Ok((self.test(session.as_mut(), &expected)?, session))
            });
            match tested {
                Ok(((agreement, batch), session)) => {
                    if Some(&precision) != self.precisions.first() {
                        tracing::warn!(problem = %failure, "the GPU computes in 32 bits, which is slower: 16 have failed");
                    }
                    return Ok((
                        session,
                        GpuTest {
                            precision,
                            agreement,
                            batch,
                        },
                    ));
                }
                Err(problem) => failure = problem,
            }
        }
        Err(failure)
    }

    fn on_cpu(&self) -> Result<Vec<Vec<f32>>, Problem> {
        let mut session = (self.open)(Device::Cpu, Some(Precision::Float))?;
        let embed = |number| {
            Ok(session
                .run(&Vec::from_iter(sample(self.shape, number)), 1)?
                .pop()
                .unwrap_or_default())
        };
        (0..SAMPLES).map(embed).collect()
    }

    /// Runs each size of batch, the smallest first, as far as the memory lasts. Returns the agreement and the largest size.
    fn test(&self, session: &mut dyn Infer, expected: &[Vec<f32>]) -> Result<(f32, usize), Problem> {
        let mut agreement = 1.0f32;
        let mut largest = 0;
        for size in guard::sizes(self.max_batch) {
            let pictures = Vec::from_iter((0..size).flat_map(|at| sample(self.shape, at % SAMPLES)));
            let embeddings = match session.run(&pictures, size) {
                Ok(embeddings) if embeddings.len() == size => embeddings,
                Ok(_) => return Err("its answer lacks pictures".into()),
                Err(problem) if largest > 0 && is_out_of_memory(&problem.to_string()) => break,
                Err(problem) => return Err(format!("a batch of {size} has failed: {}", gist(&problem)).into()),
            };
            let cosines = embeddings
                .into_iter()
                .zip(expected.iter().cycle())
                .map(|(own, cpu)| cosine(own, cpu.clone()));
            (agreement, largest) = (cosines.fold(agreement, f32::min), size);
            if agreement < MIN_AGREEMENT {
                return Err(format!("its embeddings are not those of the CPU: their cosine is {agreement:.3}").into());
            }
        }
        Ok((agreement, largest))
    }
}

fn is_out_of_memory(problem: &str) -> bool {
    ["out of memory", "Failed to allocate", "ALLOC_FAILED"]
        .iter()
        .any(|words| problem.contains(words))
}

/// An error of the runtime without its places in the C++ source.
pub(super) fn gist(problem: &Problem) -> String {
    let whole = problem.to_string();
    let start = [
        "CUDA failure",
        "CUDNN failure",
        "CUBLAS failure",
        "Failed to load library",
        "Failed to allocate",
    ];
    let rest = &whole[start.iter().find_map(|words| whole.find(words)).unwrap_or(0)..];
    rest.split(" ; ").next().unwrap_or(rest).trim().to_owned()
}

/// A picture of waves, whose direction and length differ for each number and color.
pub(crate) fn sample([channels, height, width]: [usize; 3], number: usize) -> impl Iterator<Item = f32> {
    (0..channels * height * width).map(move |at| {
        let x = at % width;
        let y = at / width % height;
        let wave = (number * channels + at / width / height) as f32;
        ((x as f32 * wave.cos() + y as f32 * wave.sin()) * 0.03 * (1.0 + wave)).sin()
    })
}

/// 0 if one of them is not finite, or if their dimensions differ.
pub(crate) fn cosine(mut a: Vec<f32>, mut b: Vec<f32>) -> f32 {
    let dimension = b.len();
    let both = normalise(&mut a, dimension).and_then(|()| normalise(&mut b, dimension));
    both.map_or(0.0, |()| a.iter().zip(b).map(|(a, b)| a * b).sum())
}

#[cfg(test)]
mod tests;
