//! A signal for graceful shutdown.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Starts the shutdown when it is fired or dropped.
#[derive(Debug)]
pub struct Trigger(watch::Sender<bool>);

/// The receiving side of a shutdown signal. Clones observe the same signal.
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
    /// Creates a shutdown that starts on SIGINT or SIGTERM.
    pub fn on_signals() -> Self {
        let (trigger, shutdown) = channel();
        let sigterm = signal(SignalKind::terminate());
        let sigint = signal(SignalKind::interrupt());
        tokio::spawn(async move {
            // If the handlers could not be installed, a signal's default action ends the process. Wait forever in that
            // case, because returning would drop `trigger` and start the shutdown.
            let (Ok(mut sigterm), Ok(mut sigint)) = (sigterm, sigint) else {
                return std::future::pending().await;
            };
            tokio::select! { _ = sigterm.recv() => {}, _ = sigint.recv() => {} }
            trigger.fire();
        });
        shutdown
    }

    /// Waits until the shutdown has begun.
    pub async fn wait(mut self) {
        // An error means that the trigger was dropped, which also starts the shutdown.
        let _ = self.0.wait_for(|fired| *fired).await;
    }

    /// Whether the shutdown has begun.
    pub fn has_begun(&self) -> bool {
        // `has_changed` fails if the trigger was dropped, which also starts the shutdown.
        *self.0.borrow() || self.0.has_changed().is_err()
    }
}
