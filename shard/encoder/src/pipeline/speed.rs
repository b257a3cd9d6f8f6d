//! Measures how fast a model runs on this node. Nodes use these estimates to send each image to the fastest node.

use std::time::{Duration, Instant};

use super::Infer;
use crate::error::BoxError;

/// The weight of a new measurement in the moving averages.
const SMOOTHING_FACTOR: f64 = 0.25;
/// After this much idle time, the estimate is reset to the best speed seen. Otherwise, this node would look slow after
/// one slow run, receive no more work, and so never be measured again.
const RESET_TIMEOUT: Duration = Duration::from_secs(5);

/// How fast a model runs on a node. If several crops of an image are embedded, each counts as a separate image.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Speed {
    /// The duration of one inference run, in seconds.
    pub latency: f64,
    /// The seconds per image at full load: the inverse of the throughput.
    pub seconds_per_image: f64,
}

impl Speed {
    /// Times a single image and a batch of `batch` images. `input_len` is the number of bytes per image. Blocks.
    pub(crate) fn measure(session: &mut dyn Infer, input_len: usize, batch: usize) -> Result<Self, BoxError> {
        let image = vec![0; input_len];
        let mut time = |batch: usize| {
            let images = vec![image.as_slice(); batch];
            let start = Instant::now();
            session.run(&images).map(|_| start.elapsed().as_secs_f64())
        };
        let latency = time(1)?;
        let batch_seconds = if batch > 1 { time(batch)? } else { latency };
        Ok(Self {
            latency,
            seconds_per_image: batch_seconds / batch as f64,
        })
    }
}

/// A finished inference run.
pub(super) struct Run {
    pub(super) start: Instant,
    pub(super) end: Instant,
    pub(super) images: usize,
    /// The mean number of CPU threads that shared the work.
    pub(super) threads: f64,
    /// Whether it ran on the CPU because the GPU has failed.
    pub(super) is_fallback: bool,
}

/// The kind of device that runs a model.
#[derive(Clone, Copy)]
pub(super) enum Engine {
    /// The CPU runs several sessions in parallel.
    Cpu { sessions: usize },
    /// A GPU runs one batch at a time, of up to `batch` images.
    Gpu { batch: usize },
}

/// Tracks the speed of one model, either for requests or for background jobs.
pub(super) struct SpeedTracker {
    engine: Engine,
    /// The moving averages over recent runs.
    recent_speed: Speed,
    /// The fastest values that the moving averages have reached.
    pub(super) best: Speed,
    /// The number of images in unfinished runs.
    running_images: usize,
    /// When a run last ended, or began on an idle engine.
    updated_at: Instant,
}

impl SpeedTracker {
    pub(super) fn new(engine: Engine, initial_speed: Speed) -> Self {
        Self {
            engine,
            recent_speed: initial_speed,
            best: initial_speed,
            running_images: 0,
            updated_at: Instant::now(),
        }
    }

    /// Returns the current estimate. An unfinished run raises the latency as time passes, so that a hung GPU is
    /// noticed.
    pub(super) fn speed(&self, now: Instant) -> Speed {
        match now.saturating_duration_since(self.updated_at) {
            elapsed if self.running_images > 0 => Speed {
                latency: self.recent_speed.latency.max(elapsed.as_secs_f64()),
                ..self.recent_speed
            },
            elapsed if elapsed > RESET_TIMEOUT => self.best,
            _ => self.recent_speed,
        }
    }

    /// Returns how many images must finish before a new one can start, if `queued_images` are already waiting.
    pub(super) fn images_ahead(&self, queued_images: usize) -> usize {
        match self.engine {
            // Each session runs one image. Count the images, including the new one, that exceed the number of sessions.
            Engine::Cpu { sessions } => (self.running_images + queued_images + 1).saturating_sub(sessions),
            Engine::Gpu { .. } => self.running_images + queued_images,
        }
    }

    pub(super) fn begin_run(&mut self, images: usize, now: Instant) {
        if self.running_images == 0 {
            self.recent_speed = self.speed(now);
            self.updated_at = now;
        }
        self.running_images += images;
    }

    pub(super) fn end_run(
        &mut self,
        Run {
            start,
            end,
            images,
            threads,
            is_fallback,
        }: Run,
    ) {
        let latency = (end - start).as_secs_f64();
        // The part of the run after the previous run ended. On a GPU, this excludes the wait for the previous batch.
        let exclusive_time = (end - start.max(self.updated_at).min(end)).as_secs_f64();
        let seconds_per_image = match self.engine {
            // At full load, each run has only one thread.
            Engine::Cpu { sessions } => latency * threads / (images * sessions) as f64,
            Engine::Gpu { batch } if images == batch || is_fallback => exclusive_time / images as f64,
            // A partial batch does not show the speed at full load. A full batch would have taken at least as long, so
            // this run only gives a lower bound on the time per image. It may raise the estimate, but not lower it.
            Engine::Gpu { batch } => self.recent_speed.seconds_per_image.max(exclusive_time / batch as f64),
        };

        self.recent_speed.latency += SMOOTHING_FACTOR * (latency - self.recent_speed.latency);
        self.recent_speed.seconds_per_image +=
            SMOOTHING_FACTOR * (seconds_per_image - self.recent_speed.seconds_per_image);
        // After a GPU failure, forget the best speed, which the CPU cannot reach.
        let best = if is_fallback { self.recent_speed } else { self.best };
        self.best = Speed {
            latency: best.latency.min(self.recent_speed.latency),
            seconds_per_image: best.seconds_per_image.min(self.recent_speed.seconds_per_image),
        };
        self.running_images -= images;
        self.updated_at = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Simulates two threads that feed a GPU, each waiting for the other's batch. Returns when the last batch ends.
    fn feed(tracker: &mut SpeedTracker, images: usize, batch_time: Duration, is_fallback: bool) -> Instant {
        let mut now = tracker.updated_at;
        tracker.begin_run(images, now);
        for _ in 0..50 {
            tracker.begin_run(images, now);
            now += batch_time;
            tracker.end_run(Run {
                start: now - 2 * batch_time,
                end: now,
                images,
                threads: 1.0,
                is_fallback,
            });
        }
        tracker.end_run(Run {
            start: now - batch_time,
            end: now + batch_time,
            images,
            threads: 1.0,
            is_fallback,
        });
        now + batch_time
    }

    fn images_per_second(speed: Speed) -> f64 {
        speed.seconds_per_image.recip().round()
    }

    #[test]
    fn gpu_throughput_is_based_on_full_batches_until_the_cpu_takes_over() {
        let mut tracker = SpeedTracker::new(
            Engine::Gpu { batch: 32 },
            Speed {
                latency: 0.01,
                seconds_per_image: 0.01,
            },
        );
        let now = feed(&mut tracker, 32, 64 * MS, false);
        assert_eq!(images_per_second(tracker.speed(now)), 500.0);
        let now = feed(&mut tracker, 1, 3 * MS, false);
        assert_eq!(images_per_second(tracker.speed(now)), 500.0);
        let now = feed(&mut tracker, 32, 128 * MS, false);
        assert_eq!(
            [now, now + 2 * RESET_TIMEOUT].map(|time| images_per_second(tracker.speed(time))),
            [250.0, 500.0]
        );
        let now = feed(&mut tracker, 2, 500 * MS, true);
        assert_eq!(images_per_second(tracker.speed(now + 2 * RESET_TIMEOUT)), 4.0);
    }

    #[test]
    fn a_run_that_is_spread_over_idle_cores_does_not_inflate_the_throughput() {
        let on_one_core = Speed {
            latency: 0.08,
            seconds_per_image: 0.01,
        };
        let mut tracker = SpeedTracker::new(Engine::Cpu { sessions: 8 }, on_one_core);
        let start = Instant::now();
        tracker.begin_run(1, start);
        tracker.end_run(Run {
            start,
            end: start + 10 * MS,
            images: 1,
            threads: 8.0,
            is_fallback: false,
        });
        assert_eq!(images_per_second(tracker.best), 100.0);
    }

    #[test]
    fn a_run_that_hangs_makes_its_node_slow() {
        let mut tracker = SpeedTracker::new(Engine::Cpu { sessions: 2 }, Speed::default());
        let now = Instant::now();
        tracker.begin_run(1, now);
        assert_eq!(
            (
                tracker.speed(now + 9000 * MS).latency,
                tracker.images_ahead(0),
                tracker.images_ahead(3)
            ),
            (9.0, 0, 3)
        );
    }
}
