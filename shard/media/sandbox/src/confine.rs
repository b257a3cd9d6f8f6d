//! Takes from this process all that a computation does not need. This needs no privileges.

#![allow(unsafe_code)]

use rustix::process::{Resource, Rlimit, setrlimit};

#[cfg(target_os = "linux")]
mod seccomp;

#[cfg(target_os = "linux")]
pub(crate) use seccomp::confine;

/// Lets go of what the process has inherited. From now on only its parent ends it.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(crate) fn detach(name: &str) {
    // A crash must not write somebody's picture to the disk.
    let _ = setrlimit(
        Resource::Core,
        Rlimit {
            current: Some(0),
            maximum: Some(0),
        },
    );
    // If the machine runs out of memory, Linux should end this process rather than its parent.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    // SAFETY: nothing else runs yet, so nothing owns a descriptor or expects a signal. The name outlives its call.
    unsafe {
        // Terminals and service managers send these to all processes, while the parent still finishes its requests.
        libc::signal(libc::SIGINT, libc::SIG_IGN);
        libc::signal(libc::SIGTERM, libc::SIG_IGN);
        #[cfg(target_os = "linux")]
        {
            libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0);
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::prctl(libc::PR_SET_NAME, format!("{name}\0").as_ptr());
        }
    }
}

/// Ends the process without the handlers of a program that has never begun.
pub(crate) fn exit() -> ! {
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(0) }
}

/// Bytes of addresses that the process uses; 0 if unknown.
pub(crate) fn address_space() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let size = status
        .lines()
        .find_map(|line| line.strip_prefix("VmSize:")?.trim().strip_suffix(" kB"));
    size.and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) << 10
}

/// Enters Apple's sandbox for pure computations. An error says why not.
#[cfg(target_os = "macos")]
pub(crate) fn confine() -> Result<(), String> {
    use std::ffi::{c_char, c_int};
    const NAMED_PROFILE: u64 = 1;
    unsafe extern "C" {
        fn sandbox_init(profile: *const c_char, flags: u64, error: *mut *mut c_char) -> c_int;
    }
    let mut error = std::ptr::null_mut();
    // SAFETY: this is its signature in sandbox.h, and both pointers outlive the call.
    match unsafe { sandbox_init(c"pure-computation".as_ptr(), NAMED_PROFILE, &mut error) } {
        0 => Ok(()),
        _ => Err("macOS refuses a sandbox".to_owned()),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
pub(crate) fn confine() -> Result<(), String> {
    Err("Omma has no sandbox for this operating system".to_owned())
}
