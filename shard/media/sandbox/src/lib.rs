//! Processes untrusted input in a child process that has no access to files, the network or its parent's memory. This
//! crate uses no other crate of Omma.
//!
//! A [`Sandbox`] starts the current executable again as a child process. The child isolates itself (with seccomp on
//! Linux, and the system sandbox on macOS), and then handles one request at a time with a [`Worker`]. The parent limits
//! the child's time and, on Linux, its memory. It replaces the child after any failure.
//!
//! The parent only names a [`Protocol`], so its crate need not depend on the worker's code.
//!
//! The input may exploit a bug and take over the child, so callers must validate every response.
//!
//! # Example
//!
//! ```
//! use std::time::{Duration, Instant};
//!
//! use omma_sandbox::{Failure, Protocol, Sandbox, Task, Worker};
//!
//! /// Counts the occurrences of a byte in a file.
//! struct CountBytes;
//!
//! impl Protocol for CountBytes {
//!     const NAME: &'static str = "byte-counter";
//!     type Request = u8;
//!     type Response = usize;
//! }
//!
//! struct ByteCounter;
//!
//! impl Worker for ByteCounter {
//!     type Protocol = CountBytes;
//!
//!     fn start() -> Self {
//!         Self
//!     }
//!
//!     fn run(&mut self, needle: u8, file: &[u8], _reserve: &mut dyn FnMut(u64)) -> (usize, Vec<u8>) {
//!         let count = file.iter().filter(|&&byte| byte == needle).count();
//!         (count, Vec::new())
//!     }
//! }
//!
//! omma_sandbox::register!(ByteCounter);
//!
//! fn main() -> Result<(), Failure> {
//!     let mut sandbox = Sandbox::<CountBytes>::new();
//!     let (count, _payload) = sandbox.run(Task {
//!         request: &b'a',
//!         file: b"banana",
//!         // Whether `file` is the same as in the previous task.
//!         is_same_file: false,
//!         time_limit: Duration::from_secs(10),
//!         deadline: Instant::now() + Duration::from_secs(60),
//!         max_payload_bytes: 0,
//!         // Grant the worker as much memory as it asks for.
//!         reserve: &mut |bytes| Some(bytes),
//!     })?;
//!     assert_eq!(count, 3);
//!     Ok(())
//! }
//! ```

#![deny(unsafe_code)]

mod allocator;
mod child;
mod clock;
mod isolation;
mod parent;
mod protocol;
mod registry;
#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use allocator::ParentOnly;
#[doc(hidden)]
pub use child::serve_if_child;
pub use parent::{Failure, Sandbox, Task};

/// The messages that a parent exchanges with one kind of child process.
pub trait Protocol {
    /// The name of the child processes. It must be unique within the executable, and have at most 15 bytes.
    const NAME: &'static str;
    /// The parameters that the parent sends along with the input file.
    type Request: Serialize + DeserializeOwned;
    /// The result that the child returns along with a binary payload.
    type Response: Serialize + DeserializeOwned;
}

/// The code that handles requests in a child process. Each implementation must be passed to [`register!`].
pub trait Worker {
    /// The protocol that this worker serves.
    type Protocol: Protocol;

    /// Creates the worker. This runs before the child is isolated, so it may still open files and load libraries.
    fn start() -> Self;

    /// Handles one request, and returns the response and its binary payload.
    ///
    /// `reserve(bytes)` blocks until the parent allows the worker to use that much memory. Each call replaces the
    /// previous reservation.
    fn run(
        &mut self,
        request: <Self::Protocol as Protocol>::Request,
        file: &[u8],
        reserve: &mut dyn FnMut(u64),
    ) -> (<Self::Protocol as Protocol>::Response, Vec<u8>);
}

/// Enables every executable that links a [`Worker`] to act as that worker's child process.
///
/// The macro installs a constructor that takes over before `main`. A child therefore never reads the program's flags or
/// keys. An executable only has to link the crate that calls this macro.
#[macro_export]
macro_rules! register {
    ($worker:ty) => {
        #[used]
        #[allow(unsafe_code)]
        #[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
        #[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
        static BEFORE_MAIN: extern "C" fn() = {
            extern "C" fn serve() {
                $crate::serve_if_child::<$worker>();
            }
            serve
        };
    };
}
