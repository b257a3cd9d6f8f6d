//! Records which workers this executable links.
//!
//! An executable without the requested worker would run its `main` as the child. A test executable would then run its
//! tests again, and start further children without end.

use std::io;
use std::sync::{Mutex, PoisonError};

static WORKER_NAMES: Mutex<Vec<&str>> = Mutex::new(Vec::new());

pub(crate) fn add(worker_name: &'static str) {
    let mut names = WORKER_NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    names.push(worker_name);
}

/// Fails unless this executable can act as a child for the named worker.
pub(crate) fn require(worker_name: &str) -> io::Result<()> {
    let names = WORKER_NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    if names.contains(&worker_name) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "this executable lacks the worker {worker_name}: link the crate that registers it, with `use CRATE as _;`"
    )))
}
