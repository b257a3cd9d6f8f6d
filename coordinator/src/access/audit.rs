//! The audit log: which caller did what to which collection, and the outcome. It never contains images, attributes or
//! queries.
//!
//! It uses the tracing target `audit`. Writes and denied requests are logged at `info`, and other reads at `debug`.
//! Entries for failed requests are rate-limited, because anyone could otherwise flood the log with invalid requests.
//! Nothing is logged if authentication is disabled.

use std::net::SocketAddr;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::truncate_collection_name;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use tonic::codegen::http::Request;

/// The audit entry of a request or stream. It is logged on drop, so that cancelled requests are logged too.
pub(crate) struct AuditEvent<'a> {
    /// The caller's name, or `None` if authentication is disabled.
    pub(crate) caller_name: Option<&'a str>,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) rpc: &'a str,
    /// Whether the request is a routine read, which is only logged at `debug`.
    pub(crate) is_read: bool,
    /// Empty if the request does not refer to a collection.
    pub(crate) collection: &'a str,
    /// `OK`, the error's reason, or [`CANCELLED`].
    pub(crate) outcome: &'a str,
}

/// The outcome of a request that the client cancelled. It may or may not have taken effect.
pub(crate) const CANCELLED: &str = "CANCELLED";

/// Whether a change that failed with this reason may have taken effect.
pub(crate) fn may_have_taken_effect(reason: Reason) -> bool {
    matches!(reason, Reason::OutcomeUnknown | Reason::DeadlineExceeded)
}

/// Returns the rate limit for entries with this outcome. Each error reason has a separate limit, so that a flood of one
/// error cannot hide other errors. Requests that may have taken effect are always logged.
fn rate_limit_for(outcome: &str) -> Option<&'static LogLimit> {
    static LIMITS: [LogLimit; Reason::ALL.len()] = [const { LogLimit::new() }; Reason::ALL.len()];
    let is_match = |reason: &Reason| reason.name() == outcome && !may_have_taken_effect(*reason);
    Reason::ALL.iter().position(is_match).map(|index| &LIMITS[index])
}

impl Drop for AuditEvent<'_> {
    /// Logs the entry, or counts it as skipped if it is rate-limited.
    fn drop(&mut self) {
        let Self {
            caller_name: Some(caller_name),
            rpc,
            outcome,
            ..
        } = *self
        else {
            return;
        };

        let collection = truncate_collection_name(self.collection);
        let address = self.address.map(|address| address.to_string()).unwrap_or_default();
        let is_denied = [Reason::Unauthenticated, Reason::PermissionDenied]
            .map(Reason::name)
            .contains(&outcome);
        if !is_denied && self.is_read {
            tracing::debug!(target: "audit", who = caller_name, address, rpc, collection, outcome);
            return;
        }

        let permit = match rate_limit_for(outcome) {
            Some(limit) => limit.try_acquire(),
            None => Some(LogPermit::default()),
        };
        // `skipped` counts the entries that the rate limit has suppressed since the last logged entry.
        if let Some(LogPermit { skipped }) = permit {
            tracing::info!(target: "audit", who = caller_name, address, rpc, collection, outcome, skipped);
        }
    }
}

/// Logs a request that was rejected before its body was read.
pub(super) fn audit_rejection<B>(request: &Request<B>, caller_name: Option<&str>, error: &ApiError) {
    // Dropping the event writes it to the log.
    drop(AuditEvent {
        caller_name,
        address: request.extensions().get::<ConnectInfo>().map(|info| info.address),
        rpc: request.uri().path().rsplit('/').next().unwrap_or_default(),
        is_read: false,
        collection: "",
        outcome: error.reason.name(),
    });
}
