//! Health and metrics of a server, for the admin port.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use omma_common::tls::PlaintextPolicy;
use parking_lot::RwLock;

use crate::metrics::Scrape;

/// A running server that reports its health.
pub trait HealthSource: Send + Sync {
    /// Describes the current startup step, or returns `None` once startup is complete.
    fn startup_step(&self) -> Option<String>;
    /// Returns why the server can neither serve nor forward requests, or `None` if it is ready.
    fn not_ready_reason(&self) -> Option<String>;
    /// Adds the server's metrics. May block for a moment.
    fn scrape(&self, out: &mut Scrape);
}

/// The health of one server, as the admin port reports it. It is created before the server, so that probes can report
/// startup progress. Clones share their state.
#[derive(Clone, Default)]
pub struct Probes(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// The startup step to report while there is no `source` yet.
    step: RwLock<String>,
    source: RwLock<Option<Weak<dyn HealthSource>>>,
    has_started: AtomicBool,
    is_stopping: AtomicBool,
    /// Where plaintext may come from. Only set if the server requires no credentials.
    open_to: OnceLock<PlaintextPolicy>,
}

impl std::fmt::Debug for Probes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Probes")
            .field("startup_step", &self.startup_step())
            .field("not_ready_reason", &self.not_ready_reason())
            .finish()
    }
}

impl Probes {
    /// Sets the startup step to report until [`Probes::set_health_source`] is called.
    pub fn set_startup_step(&self, step: impl Into<String>) {
        *self.0.step.write() = step.into();
    }

    /// Delegates health reporting to `source`. Only a weak reference is kept.
    pub fn set_health_source(&self, source: &Arc<dyn HealthSource>) {
        *self.0.source.write() = Some(Arc::downgrade(source));
    }

    /// Records that the server requires no credentials. `plaintext` says where it accepts unencrypted requests from.
    pub fn mark_open(&self, plaintext: PlaintextPolicy) {
        self.0.open_to.get_or_init(|| plaintext);
    }

    /// Returns whether the server would serve its data to `client` without credentials or encryption.
    pub(super) fn is_open_to(&self, client: IpAddr) -> bool {
        self.0.open_to.get().is_some_and(|plaintext| plaintext.allows(client))
    }

    /// Marks the server as shutting down, which fails the readiness probe.
    pub fn mark_stopping(&self) {
        self.0.is_stopping.store(true, Ordering::Release);
    }

    fn source(&self) -> Option<Arc<dyn HealthSource>> {
        self.0.source.read().as_ref().and_then(Weak::upgrade)
    }

    /// Describes the current startup step. Once startup has completed, this always returns `None`.
    pub fn startup_step(&self) -> Option<String> {
        if self.0.has_started.load(Ordering::Acquire) {
            return None;
        }
        let Some(source) = self.source() else {
            return Some(self.0.step.read().clone());
        };

        let current_step = source.startup_step();
        if current_step.is_none() {
            self.0.has_started.store(true, Ordering::Release);
        }
        current_step
    }

    /// Returns why the server can neither serve nor forward requests, or `None` if it is ready.
    pub fn not_ready_reason(&self) -> Option<String> {
        if self.0.is_stopping.load(Ordering::Acquire) {
            return Some("shutting down".to_owned());
        }
        match self.source() {
            Some(source) => self.startup_step().or_else(|| source.not_ready_reason()),
            // The server has either not been created yet, or has already been dropped.
            None => Some(self.startup_step().unwrap_or_else(|| "stopped".to_owned())),
        }
    }

    pub(super) fn scrape(&self, out: &mut Scrape) {
        if let Some(source) = self.source() {
            source.scrape(out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Server {
        is_starting: AtomicBool,
        is_ready: bool,
    }

    impl HealthSource for Server {
        fn startup_step(&self) -> Option<String> {
            self.is_starting.load(Ordering::Relaxed).then(|| "3 of 5".to_owned())
        }
        fn not_ready_reason(&self) -> Option<String> {
            (!self.is_ready).then(|| "no leader".to_owned())
        }
        fn scrape(&self, _: &mut Scrape) {}
    }

    #[test]
    fn a_server_starts_once_and_is_ready_until_it_stops() {
        let probes = Probes::default();
        probes.set_startup_step("opening");
        assert_eq!(probes.startup_step().as_deref(), Some("opening"));

        let server = Arc::new(Server {
            is_starting: AtomicBool::new(true),
            is_ready: true,
        });
        let source: Arc<dyn HealthSource> = server.clone();
        probes.set_health_source(&source);
        assert_eq!(probes.not_ready_reason().as_deref(), Some("3 of 5"));

        server.is_starting.store(false, Ordering::Relaxed);
        assert_eq!((probes.startup_step(), probes.not_ready_reason()), (None, None));

        server.is_starting.store(true, Ordering::Relaxed);
        assert_eq!(probes.startup_step(), None, "a completed startup stays complete");

        probes.mark_stopping();
        assert_eq!(
            (probes.startup_step(), probes.not_ready_reason().as_deref()),
            (None, Some("shutting down"))
        );
    }

    #[test]
    fn a_stopped_server_is_not_ready() {
        let probes = Probes::default();
        let source: Arc<dyn HealthSource> = Arc::new(Server {
            is_starting: AtomicBool::new(false),
            is_ready: false,
        });
        probes.set_health_source(&source);
        assert_eq!(probes.not_ready_reason().as_deref(), Some("no leader"));
        drop(source);
        assert_eq!(probes.not_ready_reason().as_deref(), Some("stopped"));
    }
}
