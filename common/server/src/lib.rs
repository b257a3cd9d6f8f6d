//! The plumbing of every Omma server: listeners, certificates, probes, metrics, logs and fair queues. It knows nothing
//! about images. It may use `omma-common`, `omma-cluster` and both protocol crates.
//!
//! | Purpose | Modules |
//! |---|---|
//! | Connections | [`serve`], [`tls`], [`security`], [`rpc`] |
//! | Admission | [`fair`], [`background`], [`single_flight`] |
//! | Threads and memory | [`threads`], [`os`] |
//! | Observability | [`admin`], [`mod@metrics`], [`telemetry`], [`log_limit`] |

#![deny(unsafe_code)]

pub mod admin;
pub mod background;
pub mod fair;
pub mod log_limit;
pub mod metrics;
pub mod os;
pub mod rpc;
pub mod security;
pub mod serve;
pub mod single_flight;
pub mod telemetry;
pub mod threads;
pub mod tls;
