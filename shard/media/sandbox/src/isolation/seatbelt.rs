//! The profile that restricts a child on macOS, whose sandbox is called Seatbelt.
//!
//! The profile is written out, because macOS kills a process that asks for a predefined one, such as
//! `pure-computation`, if it was built with Xcode 27 or later. A forbidden call fails with `EPERM`.

use std::ffi::{CStr, c_char, c_int};

/// Memory, threads and the open socket to the parent need no rule. The exceptions follow Firefox's profile for its
/// media decoders, and Chromium's `common.sb`.
const PROFILE: &CStr = cr#"
(version 1)
(deny default)
; The default does not cover these. The first would reveal the parent's arguments and environment.
(deny process-info* nvram* iokit-get-properties file-map-executable)

; Naming threads, and aborting.
(allow process-info-pidinfo process-info-setcontrol (target self))
(allow signal (target self))

; Runtimes and codecs ask for the page size, the cores, their instructions and the system's version at first use.
(allow sysctl-read
  (sysctl-name-prefix "hw.")
  (sysctl-name "kern.osproductversion")
  (sysctl-name "kern.osrelease")
  (sysctl-name "kern.osversion")
  (sysctl-name "kern.usrstack64"))
"#;

/// Without the flag `SANDBOX_NAMED`, the first argument of `sandbox_init` is the text of a profile.
const NO_FLAGS: u64 = 0;

unsafe extern "C" {
    fn sandbox_init(profile: *const c_char, flags: u64, error: *mut *mut c_char) -> c_int;
    fn sandbox_free_error(error: *mut c_char);
}

/// Applies the profile irreversibly, to all threads. On failure, returns a message for the log.
pub(crate) fn enter_sandbox() -> Result<(), String> {
    let mut error = std::ptr::null_mut();
    // SAFETY: the declaration matches the one in sandbox.h, and both pointers outlive the call.
    if unsafe { sandbox_init(PROFILE.as_ptr(), NO_FLAGS, &mut error) } == 0 {
        return Ok(());
    }
    if error.is_null() {
        return Err("macOS rejected the sandbox profile".to_owned());
    }

    // SAFETY: `sandbox_init` has stored a null-terminated string, which is copied before it is freed.
    let reason = unsafe {
        let reason = CStr::from_ptr(error).to_string_lossy().into_owned();
        sandbox_free_error(error);
        reason
    };
    Err(format!("macOS rejected the sandbox profile ({})", reason.trim()))
}
