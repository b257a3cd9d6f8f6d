//! A simulated GPU for integration tests, available only in development builds. Each batch takes a fixed time.
//! Embeddings are computed on the CPU and cached, so a repeated image costs no CPU time.
//!
//! Set `OMMA_SIMULATED_GPU` to `MILLISECONDS` or `MILLISECONDS,FAULT` to enable it. [`GpuSimulation::open`] lists the
//! faults.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{DefaultHasher, Hasher};
use std::time::{Duration, Instant};

use crate::error::BoxError;
use crate::pipeline::Infer;

/// The number of batches that a node runs when it loads a model, to check a GPU's results (the self-test) and speed.
const SELF_TEST_RUNS: usize = 6;
/// The cache key of an image is a hash of every n-th byte of its pixels, which is enough to tell images apart.
const CACHE_KEY_STRIDE: usize = 61;

pub(super) struct GpuSimulation {
    batch_time: Duration,
    fault: String,
}

struct SimulatedGpu {
    simulation: GpuSimulation,
    cpu: Box<dyn Infer>,
    cache: HashMap<u64, Vec<f32>>,
    run_count: usize,
}

impl GpuSimulation {
    pub(super) fn from_env() -> Option<Self> {
        if env!("OMMA_PROFILE") != "debug" {
            return None;
        }
        let text = std::env::var("OMMA_SIMULATED_GPU").ok()?;
        let (millis, fault) = text.split_once(',').unwrap_or((&text, ""));
        Some(Self {
            batch_time: Duration::from_millis(millis.parse().ok()?),
            fault: fault.to_owned(),
        })
    }

    /// Opens a simulated session, which computes its embeddings with `cpu`.
    ///
    /// | Fault | Effect |
    /// |---|---|
    /// | `opening` | The session cannot be opened |
    /// | `first-run` | Every batch fails, including those of the self-test |
    /// | `wrong` | Every embedding is wrong, including those of the self-test |
    /// | `later` | Batches fail after the self-test |
    /// | `wrong-later` | Embeddings are wrong after the self-test |
    /// | `lies` | Like `wrong-later`, but the canary (a test image that the node appends to each batch) stays correct |
    /// | `hangs` | Batches hang shortly after the self-test |
    pub(super) fn open(self, cpu: Box<dyn Infer>) -> Result<Box<dyn Infer>, BoxError> {
        match self.fault.as_str() {
            "opening" => Err("CUDA failure 100: no CUDA-capable device is detected".into()),
            _ => Ok(Box::new(SimulatedGpu {
                simulation: self,
                cpu,
                cache: HashMap::new(),
                run_count: 0,
            })),
        }
    }
}

impl Infer for SimulatedGpu {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let end = Instant::now() + self.simulation.batch_time;
        let mut embeddings = Vec::new();
        for image in images {
            let mut hasher = DefaultHasher::new();
            for value in image.iter().step_by(CACHE_KEY_STRIDE) {
                hasher.write_u8(*value);
            }
            embeddings.push(match self.cache.entry(hasher.finish()) {
                Entry::Occupied(entry) => entry.get().clone(),
                Entry::Vacant(entry) => entry.insert(self.cpu.run(&[image])?.pop().unwrap_or_default()).clone(),
            });
        }
        std::thread::sleep(end.saturating_duration_since(Instant::now()));

        self.run_count += 1;
        let is_after_self_test = self.run_count > SELF_TEST_RUNS;
        match (self.simulation.fault.as_str(), is_after_self_test) {
            ("first-run", _) | ("later", true) => return Err("CUDA failure 719: unspecified launch failure".into()),
            ("wrong", _) | ("wrong-later", true) => corrupt(&mut embeddings),
            // The canary is the last image of the batch.
            ("lies", true) => corrupt(&mut embeddings[..images.len() - 1]),
            // Respond correctly a few times first, so that other nodes start to send their images to this node.
            ("hangs", _) if self.run_count > 2 * SELF_TEST_RUNS => std::thread::sleep(Duration::from_hours(1)),
            _ => {}
        }
        Ok(embeddings)
    }
}

fn corrupt(embeddings: &mut [Vec<f32>]) {
    for embedding in embeddings {
        embedding.reverse();
    }
}
