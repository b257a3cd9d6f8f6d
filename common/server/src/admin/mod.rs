//! The admin port: metrics and probes over plain HTTP, for monitoring. It has no authentication, so it names
//! collections and tenants only to the readers that [`MetricsNames`] allows.
//!
//! | path | 200 when |
//! |---|---|
//! | `/metrics` | always: Prometheus's text format |
//! | `/startupz` | startup is complete: the data on disk is loaded and applied |
//! | `/livez` | the event loop responds |
//! | `/readyz` | the process can serve or forward requests; independent of the rest of the cluster |
//! | `/buildz` | always: the version |

mod http;
mod probes;

use std::net::SocketAddr;

use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub use probes::{HealthSource, Probes};

/// The value of `--admin-listen` that disables the admin port.
pub const OFF: &str = "off";

/// Who gets the metrics that name collections and tenants.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum MetricsNames {
    /// Only those who may also read this server's data without credentials.
    #[default]
    Auto,
    /// Everyone who can reach the admin port.
    Everyone,
}

/// The admin port cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {0} for metrics and probes: {1}; choose another --admin-listen, or off")]
pub struct AdminError(String, std::io::Error);

/// An open admin port. It is closed when this is dropped.
#[derive(Debug)]
#[must_use = "the port is closed when this is dropped"]
pub struct Admin {
    address: SocketAddr,
    _tasks: JoinSet<()>,
}

impl Admin {
    /// Serves the health checks and metrics of `probes` at the address `listen`. Port 0 selects a free port. Returns
    /// `None` if `listen` is [`OFF`] or empty. `probes` has one entry for each server that runs in this process.
    ///
    /// # Errors
    /// Fails if the address cannot be bound.
    pub async fn serve(listen: &str, probes: Vec<Probes>, names: MetricsNames) -> Result<Option<Self>, AdminError> {
        crate::tls::register_reload_metrics();
        if matches!(listen, OFF | "") {
            return Ok(None);
        }

        let bind_error = |error| AdminError(listen.to_owned(), error);
        let listener = TcpListener::bind(listen).await.map_err(bind_error)?;
        let address = listener.local_addr().map_err(bind_error)?;
        tracing::info!(%address, "admin port: /metrics, /startupz, /livez, /readyz, /buildz");

        let mut tasks = JoinSet::new();
        tasks.spawn(http::serve(listener, probes, names));
        tasks.spawn(http::watch_event_loop());
        Ok(Some(Self { address, _tasks: tasks }))
    }

    /// The address of the port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
