//! A node's memory: its [`limits`], the [`shares`] of its parts, and what may still be taken.
//!
//! Indexes grow with the images, and a process that outgrows its limit is killed. So a node refuses images while less is free than a
//! fifth of what it has taken. That reserve is for the images that are under way, for checkpoints, and for the rebuild of a part.

mod limits;
mod shares;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::metrics::Scrape;
use parking_lot::Mutex;

pub(crate) use limits::Limit;
use limits::Usage;
pub(crate) use shares::{MIN_MEMORY_MIB, MemoryShares};

/// A measurement is used for this long: it reads several files.
const FRESH: Duration = Duration::from_millis(100);
/// The least reserve.
const MIN_RESERVE: u64 = 64 << 20;

/// Too little memory is free.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("it has taken {} MiB, {cause} leaves {} MiB more, and {} must stay free", taken >> 20, free >> 20, wanted >> 20)]
pub(crate) struct MemoryFull {
    taken: u64,
    free: u64,
    wanted: u64,
    cause: &'static str,
}

/// Measures the memory of this process. Only Linux tells; elsewhere all checks pass, as they do with the default.
#[derive(Debug, Clone, Default)]
pub struct Memory(Option<Arc<Gauge>>);

#[derive(Debug)]
struct Gauge {
    max_bytes: Option<u64>,
    last: Mutex<(Instant, Option<Usage>)>,
}

fn measure(max_bytes: Option<u64>) -> Option<Usage> {
    limits::usage(max_bytes, |path| std::fs::read_to_string(path).ok())
}

impl Memory {
    /// The process may take what its container and its machine allow, and at most `max_bytes`.
    pub(crate) fn new(max_bytes: Option<u64>) -> Self {
        Self(Some(Arc::new(Gauge {
            max_bytes,
            last: Mutex::new((Instant::now(), measure(max_bytes))),
        })))
    }

    fn usage(&self) -> Option<Usage> {
        let gauge = self.0.as_ref()?;
        let mut last = gauge.last.lock();
        if last.0.elapsed() > FRESH {
            *last = (Instant::now(), measure(gauge.max_bytes));
        }
        last.1
    }

    /// The limit that leaves the least.
    pub(crate) fn tightest(&self) -> Option<Limit> {
        self.usage().map(|usage| usage.tightest)
    }

    /// The lowest limit in bytes, whatever is taken.
    pub(crate) fn total(&self) -> Option<u64> {
        self.usage().map(|usage| usage.total)
    }

    /// Whether less is free than this process has taken.
    pub(crate) fn is_half_full(&self) -> bool {
        self.usage().is_some_and(|usage| usage.tightest.free < usage.taken)
    }

    /// Whether this process would be well short of [`Memory::is_half_full`] even with `bytes` more.
    pub(crate) fn has_plenty_for(&self, bytes: usize) -> bool {
        let bytes = bytes as u64;
        self.usage()
            .is_none_or(|usage| usage.tightest.free.saturating_sub(bytes) >= (usage.taken + bytes) / 4 * 5)
    }

    /// The bytes that this process has taken, and those that it may take until it refuses images.
    pub(crate) fn used_and_free(&self) -> Option<(u64, u64)> {
        self.usage()
            .map(|usage| (usage.taken, usage.tightest.free.saturating_sub(reserve(usage))))
    }

    /// Checks whether new images may be stored.
    pub(crate) fn check_for_images(&self) -> Result<(), MemoryFull> {
        self.usage().map_or(Ok(()), |usage| check(usage, reserve(usage)))
    }

    /// Checks whether work that can wait may take `bytes` for a while, also from the reserve.
    pub(crate) fn check_for_work(&self, bytes: usize) -> Result<(), MemoryFull> {
        self.usage()
            .map_or(Ok(()), |usage| check(usage, bytes as u64 + MIN_RESERVE / 2))
    }

    /// Checks whether `bytes` are free above the reserve, so that a job can take them and nobody's images are refused.
    pub(crate) fn check_for_job(&self, bytes: usize) -> Result<(), MemoryFull> {
        self.usage()
            .map_or(Ok(()), |usage| check(usage, bytes as u64 + reserve(usage)))
    }

    pub(crate) fn scrape(&self, out: &mut Scrape) {
        if let Some(usage) = self.usage() {
            let left = usage.tightest.free.saturating_sub(reserve(usage));
            out.gauge(
                "omma_memory_limit_bytes",
                "Memory that this node may take.",
                &[],
                usage.total as f64,
            );
            out.gauge(
                "omma_memory_free_bytes",
                "Free memory above the reserve; at 0, images are refused.",
                &[],
                left as f64,
            );
        }
    }
}

fn reserve(usage: Usage) -> u64 {
    MIN_RESERVE.max(usage.taken / 5)
}

fn check(
    Usage {
        taken,
        tightest: Limit { free, cause },
        ..
    }: Usage,
    wanted: u64,
) -> Result<(), MemoryFull> {
    if free < wanted {
        Err(MemoryFull {
            taken,
            free,
            wanted,
            cause,
        })
    } else {
        Ok(())
    }
}
