//! A GPU for the tests of whole nodes. Only development builds have it. It takes a fixed time for each batch, and remembers the CPU's
//! embeddings, so that a picture which it has seen before takes no processor.
//!
//! `OMMA_SIMULATED_GPU` is the milliseconds of a batch. After a comma, a fault may follow: see [`Simulation::open`].

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{DefaultHasher, Hasher};
use std::time::{Duration, Instant};

use crate::error::Problem;
use crate::pipeline::Infer;

/// The runs with which a node tests and times a GPU.
const RUNS_OF_TEST: usize = 6;

pub(crate) struct Simulation {
    batch_time: Duration,
    fault: String,
}

struct Simulated {
    simulation: Simulation,
    cpu: Box<dyn Infer>,
    seen: HashMap<u64, Vec<f32>>,
    runs: usize,
}

impl Simulation {
    pub(crate) fn of_this_process() -> Option<Self> {
        let text = std::env::var("OMMA_SIMULATED_GPU")
            .ok()
            .filter(|_| env!("OMMA_PROFILE") == "debug")?;
        let (millis, fault) = text.split_once(',').unwrap_or((&text, ""));
        Some(Self {
            batch_time: Duration::from_millis(millis.parse().ok()?),
            fault: fault.to_owned(),
        })
    }

    /// The faults `opening`, `first-run` and `wrong` show in a node's test of the GPU; `later`, `wrong-later` and `hangs` after it.
    /// `lies` also deceives the canary.
    pub(crate) fn open(self, cpu: Box<dyn Infer>) -> Result<Box<dyn Infer>, Problem> {
        match self.fault.as_str() {
            "opening" => Err("CUDA failure 100: no CUDA-capable device is detected".into()),
            _ => Ok(Box::new(Simulated {
                simulation: self,
                cpu,
                seen: HashMap::new(),
                runs: 0,
            })),
        }
    }
}

impl Infer for Simulated {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let end = Instant::now() + self.simulation.batch_time;
        let mut embeddings = Vec::new();
        for picture in pictures.chunks(pictures.len() / batch) {
            let mut hasher = DefaultHasher::new();
            picture
                .iter()
                .step_by(61)
                .for_each(|number| hasher.write_u32(number.to_bits()));
            embeddings.push(match self.seen.entry(hasher.finish()) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => new.insert(self.cpu.run(picture, 1)?.pop().unwrap_or_default()).clone(),
            });
        }
        std::thread::sleep(end.saturating_duration_since(Instant::now()));
        self.runs += 1;
        match (self.simulation.fault.as_str(), self.runs > RUNS_OF_TEST) {
            ("first-run", _) | ("later", true) => return Err("CUDA failure 719: unspecified launch failure".into()),
            ("wrong", _) | ("wrong-later", true) => embeddings.iter_mut().for_each(|embedding| embedding.reverse()),
            ("lies", true) => embeddings[..batch - 1]
                .iter_mut()
                .for_each(|embedding| embedding.reverse()),
            // It gives some answers first, so that it is trusted.
            ("hangs", _) if self.runs > 2 * RUNS_OF_TEST => std::thread::sleep(Duration::from_hours(1)),
            _ => {}
        }
        Ok(embeddings)
    }
}
