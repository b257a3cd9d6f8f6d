//! Measures the time that a child has had for a task.

#![allow(unsafe_code)]

use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Which time counts towards the limit of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// All of it.
    Wall,
    /// Only that in which the child runs: one of a low priority may be kept waiting for any time. Outside Linux, all of it.
    Processor,
}

impl Clock {
    /// The time of `process` since an arbitrary moment.
    pub(crate) fn now(self, process: u32) -> Duration {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        match self {
            Self::Processor if cfg!(target_os = "linux") => processor_time(process),
            _ => START.elapsed(),
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn processor_time(_: u32) -> Duration {
    Duration::ZERO
}

/// Zero once the process has gone.
#[cfg(target_os = "linux")]
fn processor_time(process: u32) -> Duration {
    // SAFETY: the time consists of integers, and both results outlive the calls. An error leaves them as they are.
    let time = unsafe {
        let (mut clock, mut time) = (0, std::mem::zeroed::<libc::timespec>());
        if libc::clock_getcpuclockid(process as libc::pid_t, &mut clock) == 0 {
            libc::clock_gettime(clock, &mut time);
        }
        time
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
