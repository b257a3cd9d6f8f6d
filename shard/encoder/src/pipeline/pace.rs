//! Measures how fast a model runs on this node.

use std::time::{Duration, Instant};

use super::Infer;
use crate::error::Problem;

/// The weight of a new measurement.
const NEW: f64 = 0.25;
/// After so long without work, a model counts as fast as it has ever been. Otherwise one slow moment would keep all work away.
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// How fast a model runs on a node. Each view of a picture counts as one.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Speed {
    /// Seconds from the start of a picture's run to its end.
    pub latency: f64,
    /// Seconds between two pictures while the node has enough of them.
    pub interval: f64,
}

impl Speed {
    /// Times a lone picture of so many `numbers`, and a `batch`. Blocks.
    pub(crate) fn of(session: &mut dyn Infer, numbers: usize, batch: usize) -> Result<Self, Problem> {
        let mut time = |batch: usize| {
            let pictures = vec![0.0; batch * numbers];
            let begun = Instant::now();
            session.run(&pictures, batch).map(|_| begun.elapsed().as_secs_f64())
        };
        let latency = time(1)?;
        Ok(Self {
            latency,
            interval: if batch > 1 { time(batch)? } else { latency } / batch as f64,
        })
    }
}

/// A run that has ended.
pub(super) struct Run {
    pub(super) start: Instant,
    pub(super) end: Instant,
    pub(super) pictures: usize,
    /// The CPU has stood in for a GPU.
    pub(super) is_fallback: bool,
}

/// What runs the batches of a model.
#[derive(Clone, Copy)]
pub(super) enum Engine {
    /// So many sessions side by side.
    Cpu { sessions: usize },
    /// One batch after the other, each with room for so many pictures.
    Gpu { batch: usize },
}

/// The speed of one model in one pipeline. Pure.
pub(super) struct Pace {
    engine: Engine,
    recent: Speed,
    pub(super) best: Speed,
    /// Pictures in the runs that have not ended.
    running: usize,
    /// When a run last ended, or began on an idle engine.
    changed: Instant,
}

impl Pace {
    pub(super) fn new(engine: Engine, measured: Speed) -> Self {
        Self {
            engine,
            recent: measured,
            best: measured,
            running: 0,
            changed: Instant::now(),
        }
    }

    /// A run that takes long shows before it ends: a GPU may hang.
    pub(super) fn speed(&self, now: Instant) -> Speed {
        match now.saturating_duration_since(self.changed) {
            since if self.running > 0 => Speed {
                latency: self.recent.latency.max(since.as_secs_f64()),
                ..self.recent
            },
            since if since > FORGET_AFTER => self.best,
            _ => self.recent,
        }
    }

    /// How many pictures must end before a further one can begin, while so many are `queued`.
    pub(super) fn ahead(&self, queued: usize) -> usize {
        match self.engine {
            Engine::Cpu { sessions } => (self.running + queued + 1).saturating_sub(sessions),
            Engine::Gpu { .. } => self.running + queued,
        }
    }

    pub(super) fn begin(&mut self, pictures: usize, now: Instant) {
        if self.running == 0 {
            (self.recent, self.changed) = (self.speed(now), now);
        }
        self.running += pictures;
    }

    pub(super) fn end(
        &mut self,
        Run {
            start,
            end,
            pictures,
            is_fallback,
        }: Run,
    ) {
        let latency = (end - start).as_secs_f64();
        let alone = (end - start.max(self.changed).min(end)).as_secs_f64();
        let interval = match self.engine {
            Engine::Cpu { sessions } => latency / (pictures * sessions) as f64,
            Engine::Gpu { batch } if pictures == batch || is_fallback => alone / pictures as f64,
            // A full batch would have taken at least as long.
            Engine::Gpu { batch } => self.recent.interval.max(alone / batch as f64),
        };
        self.recent.latency += NEW * (latency - self.recent.latency);
        self.recent.interval += NEW * (interval - self.recent.interval);
        let best = if is_fallback { self.recent } else { self.best };
        self.best = Speed {
            latency: best.latency.min(self.recent.latency),
            interval: best.interval.min(self.recent.interval),
        };
        (self.running, self.changed) = (self.running - pictures, end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Two threads feed a GPU. Each waits for the batch of the other. Returns the end of the last one.
    fn feed(pace: &mut Pace, pictures: usize, each: Duration, is_fallback: bool) -> Instant {
        let mut now = pace.changed;
        pace.begin(pictures, now);
        for _ in 0..50 {
            pace.begin(pictures, now);
            now += each;
            pace.end(Run {
                start: now - 2 * each,
                end: now,
                pictures,
                is_fallback,
            });
        }
        pace.end(Run {
            start: now - each,
            end: now + each,
            pictures,
            is_fallback,
        });
        now + each
    }

    fn rate(speed: Speed) -> f64 {
        speed.interval.recip().round()
    }

    #[test]
    fn the_rate_of_a_gpu_is_that_of_full_batches_until_the_cpu_takes_over() {
        let mut pace = Pace::new(
            Engine::Gpu { batch: 32 },
            Speed {
                latency: 0.01,
                interval: 0.01,
            },
        );
        let now = feed(&mut pace, 32, 64 * MS, false);
        assert_eq!(rate(pace.speed(now)), 500.0);
        let now = feed(&mut pace, 1, 3 * MS, false);
        assert_eq!(rate(pace.speed(now)), 500.0);
        let now = feed(&mut pace, 32, 128 * MS, false);
        assert_eq!(
            [now, now + 2 * FORGET_AFTER].map(|at| rate(pace.speed(at))),
            [250.0, 500.0]
        );
        let now = feed(&mut pace, 2, 500 * MS, true);
        assert_eq!(rate(pace.speed(now + 2 * FORGET_AFTER)), 4.0);
    }

    #[test]
    fn a_run_that_hangs_makes_its_node_slow() {
        let mut pace = Pace::new(Engine::Cpu { sessions: 2 }, Speed::default());
        let now = Instant::now();
        pace.begin(1, now);
        assert_eq!(
            (pace.speed(now + 9000 * MS).latency, pace.ahead(0), pace.ahead(3)),
            (9.0, 0, 3)
        );
    }
}
