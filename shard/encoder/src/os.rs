//! Asks the scheduler and the allocator for what the standard library cannot. Outside Linux nothing happens.

#![allow(unsafe_code)]

use std::time::Duration;

/// Adds to the niceness of this thread, and of every thread and process that it starts from now on.
pub(crate) fn lower_priority(by: i32) {
    if cfg!(target_os = "linux") {
        // The usual slice: a long one would also mean long pauses.
        set_time_slice(Duration::ZERO);
        let _ = rustix::process::nice(by);
    }
}

/// From now on this thread, and every thread that it starts, asks for long time slices. Its share of the cores stays the same,
/// but a thread with the usual slice that wakes up, as for a search, takes the core at once. Needs Linux 6.12.
pub(crate) fn let_short_work_go_first() {
    set_time_slice(Duration::from_millis(20));
}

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
        // SAFETY: the attributes have the size that they state, and outlive the call. 0 is this thread.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    }
}

/// Returns freed memory to the operating system. glibc would keep much of a model's, and so would jemalloc, which the
/// container images preload.
pub fn return_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: both allocators take their locks themselves. `Control` is the documented type of jemalloc's `mallctl`, and a
    // purge reads and writes no values. 4096 stands for all arenas.
    unsafe {
        use std::ffi::{c_char, c_int, c_void};
        use std::ptr::null_mut;
        type Control = unsafe extern "C" fn(*const c_char, *mut c_void, *mut usize, *mut c_void, usize) -> c_int;
        let found = libc::dlsym(libc::RTLD_DEFAULT, c"mallctl".as_ptr());
        match std::mem::transmute::<*mut c_void, Option<Control>>(found) {
            Some(control) => control(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null_mut(), 0),
            None => libc::malloc_trim(0),
        };
    }
}

/// Lets this process keep some freed memory. Otherwise glibc returns each picture's buffers, and page faults take half of the
/// time of a comparison.
pub(crate) fn keep_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    for parameter in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: it takes the allocator's lock, and only sets a number.
        unsafe { libc::mallopt(parameter, 16 << 20) };
    }
}
