//! Measures the CPU time of a child process.

#![allow(unsafe_code)]

use std::time::Duration;

/// Returns the CPU time that the process with the ID `pid` has used, or zero once it has exited.
#[cfg(target_os = "linux")]
pub(crate) fn cpu_time(pid: u32) -> Duration {
    // SAFETY: `timespec` consists of integers, so all zeros is a valid value. Both output pointers outlive the calls,
    // and a failed call leaves its output unchanged.
    let time = unsafe {
        let mut clock = 0;
        let mut time = std::mem::zeroed::<libc::timespec>();
        if libc::clock_getcpuclockid(pid as libc::pid_t, &mut clock) == 0 {
            libc::clock_gettime(clock, &mut time);
        }
        time
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the wall-clock time since an arbitrary moment. It replaces CPU time, which is only measured on Linux.
#[cfg(not(target_os = "linux"))]
pub(crate) fn cpu_time(_pid: u32) -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}
