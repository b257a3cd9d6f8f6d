//! Detects the memory limits of this process, and checks whether enough is free to accept new work.
//!
//! Indexes grow with the number of images, and a process that exceeds its limit is killed. A node therefore keeps a
//! *reserve* of free memory, equal to 20% of its current usage, and rejects new images if less is free. The reserve
//! covers writes in flight, checkpoints, and rebuilding an index segment.

mod limits;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_server::metrics::Scrape;
use parking_lot::Mutex;

pub use limits::Headroom;
use limits::Usage;

/// How long a measurement is cached, because taking one reads several files.
const MEASUREMENT_TTL: Duration = Duration::from_millis(100);
/// The reserve is the used memory divided by this, and at least [`MIN_RESERVE_BYTES`].
const RESERVE_DIVISOR: u64 = 5;
const MIN_RESERVE_BYTES: u64 = 64 << 20;

/// The error returned when too little memory is free. All sizes are in bytes. In the message, "it" is the node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("it has taken {} MiB, {cause} leaves {} MiB more, and {} must stay free", used >> 20, free >> 20, required >> 20)]
pub struct MemoryFull {
    used: u64,
    free: u64,
    required: u64,
    /// What imposes the limit, such as "its machine".
    cause: &'static str,
}

/// Returns how many more bytes this process can allocate within the limits of its machine and its container. Returns
/// `None` on systems other than Linux.
pub fn free_memory_bytes() -> Option<u64> {
    let usage = limits::usage(None, |path| std::fs::read_to_string(path).ok())?;
    Some(usage.min_headroom.free)
}

/// Measures the memory of this process.
///
/// This only works on Linux. On other systems, and with [`MemoryMonitor::default`], all checks pass.
#[derive(Debug, Clone, Default)]
pub struct MemoryMonitor(Option<Arc<MonitorState>>);

#[derive(Debug)]
struct MonitorState {
    max_bytes: Option<u64>,
    latest: Mutex<Measurement>,
}

#[derive(Debug)]
struct Measurement {
    time: Instant,
    usage: Option<Usage>,
}

fn measure(max_bytes: Option<u64>) -> Measurement {
    Measurement {
        time: Instant::now(),
        usage: limits::usage(max_bytes, |path| std::fs::read_to_string(path).ok()),
    }
}

impl MemoryMonitor {
    /// Creates a monitor whose limit is the lowest of `max_bytes`, the container's limit and the machine's memory.
    pub fn new(max_bytes: Option<u64>) -> Self {
        let latest = Mutex::new(measure(max_bytes));
        Self(Some(Arc::new(MonitorState { max_bytes, latest })))
    }

    fn usage(&self) -> Option<Usage> {
        let state = self.0.as_ref()?;
        let mut latest = state.latest.lock();
        if latest.time.elapsed() > MEASUREMENT_TTL {
            *latest = measure(state.max_bytes);
        }
        latest.usage
    }

    /// Returns the free memory under the limit that is closest to being reached.
    pub fn min_headroom(&self) -> Option<Headroom> {
        self.usage().map(|usage| usage.min_headroom)
    }

    /// Returns the lowest limit in bytes, regardless of how much is in use.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.usage().map(|usage| usage.limit_bytes)
    }

    /// Whether less memory is free than this process uses.
    pub(crate) fn is_half_full(&self) -> bool {
        self.usage().is_some_and(|usage| usage.min_headroom.free < usage.used)
    }

    /// Whether the free memory would still be at least 1.25 times the used memory after allocating `bytes`. The margin
    /// ensures that the allocation does not make [`Self::is_half_full`] true.
    pub(crate) fn has_ample_room_for(&self, bytes: usize) -> bool {
        let Some(usage) = self.usage() else { return true };
        let free_after = usage.min_headroom.free.saturating_sub(bytes as u64);
        let used_after = usage.used + bytes as u64;
        free_after >= used_after / 4 * 5
    }

    /// Returns the bytes that this process uses, and the bytes that it can still allocate before it rejects images.
    pub fn used_and_free(&self) -> Option<(u64, u64)> {
        self.usage().map(|usage| (usage.used, free_above_reserve(usage)))
    }

    /// Checks that new images may be stored.
    ///
    /// # Errors
    /// Fails if less than the reserve is free.
    pub fn check_room_for_images(&self) -> Result<(), MemoryFull> {
        let Some(usage) = self.usage() else { return Ok(()) };
        require_free(usage, reserve(usage))
    }

    /// Checks that deferrable work may temporarily allocate `bytes`, which may come out of the reserve.
    ///
    /// # Errors
    /// Fails if less than half of [`MIN_RESERVE_BYTES`] would remain free.
    pub(crate) fn check_room_for_maintenance(&self, bytes: usize) -> Result<(), MemoryFull> {
        let Some(usage) = self.usage() else { return Ok(()) };
        require_free(usage, bytes as u64 + MIN_RESERVE_BYTES / 2)
    }

    /// Checks that a job can allocate `bytes` without causing new images to be rejected.
    ///
    /// # Errors
    /// Fails if less than the reserve would remain free.
    pub fn check_room_for_job(&self, bytes: usize) -> Result<(), MemoryFull> {
        let Some(usage) = self.usage() else { return Ok(()) };
        require_free(usage, bytes as u64 + reserve(usage))
    }

    /// Writes the memory metrics, if the usage is known.
    pub fn scrape(&self, out: &mut Scrape) {
        let Some(usage) = self.usage() else { return };
        out.gauge(
            "omma_memory_limit_bytes",
            "Memory that this node may take.",
            &[],
            usage.limit_bytes as f64,
        );
        out.gauge(
            "omma_memory_free_bytes",
            "Free memory above the reserve; at 0, images are rejected.",
            &[],
            free_above_reserve(usage) as f64,
        );
    }
}

fn reserve(usage: Usage) -> u64 {
    MIN_RESERVE_BYTES.max(usage.used / RESERVE_DIVISOR)
}

fn free_above_reserve(usage: Usage) -> u64 {
    usage.min_headroom.free.saturating_sub(reserve(usage))
}

fn require_free(usage: Usage, required: u64) -> Result<(), MemoryFull> {
    let Headroom { free, cause } = usage.min_headroom;
    if free < required {
        return Err(MemoryFull {
            used: usage.used,
            free,
            required,
            cause,
        });
    }
    Ok(())
}
