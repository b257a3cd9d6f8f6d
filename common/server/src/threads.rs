//! Runs blocking work off the async worker threads.

use std::any::Any;
use std::io;

use futures::future::BoxFuture;

/// Runs `work` on a thread that may block, in the current span. Panics if `work` panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let value = run_boxed(Box::new(move || Box::new(work()))).await;
    match value.downcast() {
        Ok(value) => *value,
        Err(_) => unreachable!("the value is the one that `work` returned"),
    }
}

type AnyValue = Box<dyn Any + Send>;

/// Tokio's task machinery is compiled again for each type of task, so all blocking work has one type.
fn run_boxed(work: Box<dyn FnOnce() -> AnyValue + Send>) -> BoxFuture<'static, AnyValue> {
    let span = tracing::Span::current();
    let task = tokio::task::spawn_blocking(move || span.in_scope(work));
    Box::pin(async move {
        match task.await {
            Ok(value) => value,
            // Blocking work is cancelled only when the runtime shuts down, which also ends this task.
            Err(error) if error.is_cancelled() => std::future::pending().await,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    })
}

/// Like [`blocking`], but holds `permit` until `work` finishes, even if the caller is cancelled.
pub async fn blocking_with_permit<T: Send + 'static>(
    permit: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}

/// Runs long `work` on a thread of its own. Unlike with [`blocking`], the process does not wait for it when it shuts
/// down.
///
/// # Errors
/// Fails if the thread cannot be started, or if `work` panics.
pub async fn detached<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    // The caller may have stopped waiting for the result.
    thread.spawn(move || drop(sender.send(work())))?;
    receiver.await.map_err(|_| io::Error::other("the thread has panicked"))
}
