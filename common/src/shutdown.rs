//! A signal that ends a process in order.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Starts the shutdown, also when it is dropped.
#[derive(Debug)]
pub struct Trigger(watch::Sender<bool>);

/// Waits for the shutdown. Clones wait for the same one.
#[derive(Debug, Clone)]
pub struct Shutdown(watch::Receiver<bool>);

/// Creates a trigger and its receiver.
pub fn channel() -> (Trigger, Shutdown) {
    let (tx, rx) = watch::channel(false);
    (Trigger(tx), Shutdown(rx))
}

impl Trigger {
    /// Starts the shutdown.
    pub fn fire(&self) {
        self.0.send_replace(true);
    }
}

impl Shutdown {
    /// A shutdown that starts on SIGINT or SIGTERM.
    pub fn on_signals() -> Self {
        let (trigger, shutdown) = channel();
        let signals = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()));
        tokio::spawn(async move {
            // Without handlers, the signal's default action ends the process.
            let (Ok(mut term), Ok(mut int)) = signals else {
                return std::future::pending().await;
            };
            tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} }
            trigger.fire();
        });
        shutdown
    }

    /// Returns when the shutdown has begun.
    pub async fn begun(mut self) {
        // An error means that the trigger was dropped, which also starts the shutdown.
        let _ = self.0.wait_for(|fired| *fired).await;
    }

    /// Whether the shutdown has begun.
    pub fn has_begun(&self) -> bool {
        *self.0.borrow() || self.0.has_changed().is_err()
    }
}
