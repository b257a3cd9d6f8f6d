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

/// Runs `work` on a thread that may block, in the current span. Panics if `work` panics.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let span = tracing::Span::current();
    match tokio::task::spawn_blocking(move || span.in_scope(work)).await {
        Ok(value) => value,
        // Blocking work is cancelled only when the runtime shuts down, which also ends this task.
        Err(error) if error.is_cancelled() => std::future::pending().await,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// Runs long `work` on a thread of its own. Unlike with [`blocking`], the process does not wait for it when it shuts
/// down.
///
/// # Errors
/// Fails if the thread cannot be started, or if `work` panics.
pub(crate) async fn detached<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    // The caller may have stopped waiting for the result.
    thread.spawn(move || drop(sender.send(work())))?;
    receiver.await.map_err(|_| io::Error::other("the thread has panicked"))
}

/// Like [`blocking`], but holds `permit` until `work` finishes, even if the caller is cancelled.
pub(crate) async fn blocking_with_permit<T: Send + 'static>(
    permit: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}
