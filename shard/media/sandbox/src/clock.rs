//! Measures the CPU time of a child process.

#![allow(unsafe_code)]

use std::time::Duration;

/// Returns the CPU time that `process` has used, or zero once it has exited.
#[cfg(target_os = "linux")]
pub(crate) fn cpu_time(process: u32) -> Duration {
    // SAFETY: the time consists of integers, and both results outlive the calls. An error leaves them as they are.
    let time = unsafe {
        let mut clock = 0;
        let mut time = std::mem::zeroed::<libc::timespec>();
        if libc::clock_getcpuclockid(process as libc::pid_t, &mut clock) == 0 {
            libc::clock_gettime(clock, &mut time);
        }
        time
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the wall-clock time since an arbitrary moment. It stands in for CPU time, which is only read on Linux.
#[cfg(not(target_os = "linux"))]
pub(crate) fn cpu_time(_process: u32) -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}
