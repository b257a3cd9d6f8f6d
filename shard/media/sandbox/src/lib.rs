//! Runs work on strangers' bytes in a child process that has no files, no network and none of its parent's memory.
//!
//! A [`Sandbox`] starts this same program again as its `child`, which `confine`s itself and then answers one `message` after
//! the other. The `parent` limits its time and memory, trusts nothing that it says, and replaces it after any failure.

#![deny(unsafe_code)]

mod child;
mod clock;
mod confine;
mod message;
mod parent;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[doc(hidden)]
pub use child::serve_if_asked;
pub use parent::{Failure, Sandbox, Task};

/// Work for a child process. Name it in [`register!`].
pub trait Work {
    /// The name of its processes: unique in the program, and of at most 15 bytes.
    const NAME: &'static str;
    /// What the parent asks, beside the file.
    type Request: Serialize + DeserializeOwned;
    /// What the child answers, beside some bytes.
    type Reply: Serialize + DeserializeOwned;

    /// Prepares a child, which may still open files, such as libraries.
    fn start() -> Self;

    /// Answers a request. `reserve` waits until the work may use so many bytes of memory; it replaces an earlier reservation.
    fn run(&mut self, request: Self::Request, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Self::Reply, Vec<u8>);
}

/// Lets every program that contains a [`Work`] be its child process. The child takes over before `main`, so it never reads the
/// program's flags or keys, and no program, test or benchmark can forget the sandbox.
#[macro_export]
macro_rules! register {
    ($work:ty) => {
        #[used]
        #[allow(unsafe_code)]
        #[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
        #[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
        static BEFORE_MAIN: extern "C" fn() = {
            extern "C" fn serve() {
                $crate::serve_if_asked::<$work>();
            }
            serve
        };
    };
}

#[cfg(test)]
mod tests;
