//! The tokio runtime of a shard node.

use std::io;

use omma_common::cpu::core_count;
use tokio::runtime::{Builder, Runtime};

/// Builds a runtime with one worker for every two cores, but at least two.
///
/// Async tasks only pass messages: decoding, inference, searches, indexing and the Raft log run on dedicated threads.
/// More workers would only cause needless wakeups. With a single worker, searches would wait while it deserializes a
/// large upsert.
///
/// # Errors
/// Fails if the operating system cannot provide the runtime's resources.
pub fn runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    // Tokio's environment variable takes precedence.
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(core_count().div_ceil(2).max(2));
    }
    builder.enable_all().build()
}
