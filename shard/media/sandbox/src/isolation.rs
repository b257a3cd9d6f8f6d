//! Sandboxes the current process, so that it can do little more than compute. Setting up the sandbox does not require
//! root privileges.

#![allow(unsafe_code)]

use rustix::process::{Resource, Rlimit, setrlimit};

#[cfg(target_os = "macos")]
mod seatbelt;
#[cfg(target_os = "linux")]
mod seccomp;

#[cfg(target_os = "macos")]
pub(crate) use seatbelt::enter_sandbox;
#[cfg(target_os = "linux")]
pub(crate) use seccomp::enter_sandbox;

/// Disables core dumps, and ignores termination signals so that only the parent stops this process.
///
/// On Linux, it also closes inherited file descriptors, sets the process name, and arranges for the process to be
/// killed when its parent exits. It must be called before any other code runs.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(crate) fn prepare_process(name: &str) {
    // A core dump would write a user's image to disk.
    let no_core_dumps = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let _ = setrlimit(Resource::Core, no_core_dumps);

    // If the machine runs out of memory, the OOM killer should choose this process rather than its parent.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");

    // SAFETY: no other code has run yet, so nothing owns a file descriptor or expects a signal. The name is terminated
    // with a null byte, and outlives the call that reads it.
    unsafe {
        // Terminals and service managers send these signals to the whole process group, but the parent still needs its
        // children to finish the requests in flight.
        libc::signal(libc::SIGINT, libc::SIG_IGN);
        libc::signal(libc::SIGTERM, libc::SIG_IGN);
        #[cfg(target_os = "linux")]
        {
            // Close every file descriptor except standard input, output and error (0 to 2).
            libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0);
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::prctl(libc::PR_SET_NAME, format!("{name}\0").as_ptr());
        }
    }
}

/// Exits without running exit handlers. A sandbox process is a second instance of its parent's executable that does all
/// its work before `main`, so the handlers belong to a program that never started.
pub(crate) fn exit_immediately() -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(0) }
}

/// Returns the size of this process's virtual address space in bytes, or 0 if it is unknown.
pub(crate) fn address_space_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kibibytes = status
        .lines()
        .find_map(|line| line.strip_prefix("VmSize:")?.trim().strip_suffix(" kB"))
        .and_then(|size| size.parse::<u64>().ok())
        .unwrap_or(0);
    kibibytes << 10
}

/// Always fails, because no sandbox is implemented for this operating system.
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
pub(crate) fn enter_sandbox() -> Result<(), String> {
    Err("Omma has no sandbox for this operating system".to_owned())
}
