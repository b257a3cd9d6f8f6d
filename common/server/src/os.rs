//! Scheduler and allocator controls that the standard library lacks. They have no effect outside Linux.

#![allow(unsafe_code)]

use std::time::Duration;

/// The niceness added to job threads. Such a thread gets a quarter of a core when it competes with one normal thread,
/// and a seventh when it competes with two.
pub const JOB_NICENESS: i32 = 5;

/// Lowers the scheduling priority of the calling thread, and of the threads that it starts, to that of background jobs.
pub fn lower_to_job_priority() {
    if cfg!(target_os = "linux") {
        // This thread may have inherited long time slices from `yield_to_short_tasks`. Restore the default, because a
        // low-priority thread would have to pause for a long time after each long slice.
        set_time_slice(Duration::ZERO);
        let _ = rustix::process::nice(JOB_NICENESS);
    }
}

/// Requests long time slices for this thread and the threads that it starts. Their CPU share stays the same, but a
/// thread with the default slice, such as one that serves a search, preempts them when it wakes up. Requires Linux
/// 6.12.
pub fn yield_to_short_tasks() {
    set_time_slice(Duration::from_millis(20));
}

/// Sets the scheduler time slice of this thread, and keeps its niceness. Zero selects the kernel's default slice.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
fn set_time_slice(slice: Duration) {
    #[cfg(target_os = "linux")]
    if let Ok(sched_nice) = rustix::process::getpriority_process(None) {
        let attributes = libc::sched_attr {
            size: size_of::<libc::sched_attr>() as u32,
            sched_policy: 0,
            sched_flags: libc::SCHED_FLAG_KEEP_POLICY as u64,
            sched_nice,
            sched_priority: 0,
            sched_runtime: slice.as_nanos() as u64,
            sched_deadline: 0,
            sched_period: 0,
        };
        // SAFETY: `attributes.size` is correct, and `attributes` outlives the call. Thread ID 0 is the calling thread.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    }
}

/// Returns freed memory to the operating system. Otherwise, mimalloc and glibc's allocator, which C and C++ libraries
/// use, would retain much of the memory of an unloaded model.
pub fn return_free_memory() {
    mimalloc::collect(/* force */ true);
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `malloc_trim` takes the allocator's locks itself.
    unsafe {
        libc::malloc_trim(0);
    }
}
