//! The audit log: which caller did what to which collection, and the outcome. It never contains images, attributes or
//! queries.
//!
//! It uses the tracing target `audit`: changes and denied calls at `info`, other reads at `debug`. Lines about failed
//! calls are limited, because failures cost the caller little. It is written only if callers need credentials.

use std::net::SocketAddr;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::shown_collection_name;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use tonic::codegen::http::Request;

/// One call, or one stream. Its line is written when this is dropped, even if the caller does not wait for the end.
pub(crate) struct AuditEvent<'a> {
    /// The caller's name; `None` if callers need no credentials.
    pub(crate) who: Option<&'a str>,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) rpc: &'a str,
    /// Whether the call only reads, and is frequent.
    pub(crate) is_read: bool,
    /// Empty if the call concerns no collection.
    pub(crate) collection: &'a str,
    /// `OK`, the error's reason, or [`CANCELLED`].
    pub(crate) outcome: &'a str,
}

/// The outcome of a call whose caller gave up: its effect is unknown.
pub(crate) const CANCELLED: &str = "CANCELLED";

/// Whether a change that failed with this reason may have taken effect.
pub(crate) fn may_have_taken_effect(reason: Reason) -> bool {
    matches!(reason, Reason::OutcomeUnknown | Reason::DeadlineExceeded)
}

/// The limit of lines for a failed outcome. Each reason has its own, so that none suppresses the others. `None`: the
/// call took effect, or may have.
fn limit_of_failures(outcome: &str) -> Option<&'static LogLimit> {
    static LIMITS: [LogLimit; Reason::ALL.len()] = [const { LogLimit::new() }; Reason::ALL.len()];
    let failed = |reason: &Reason| reason.name() == outcome && !may_have_taken_effect(*reason);
    Reason::ALL.iter().position(failed).map(|reason| &LIMITS[reason])
}

impl Drop for AuditEvent<'_> {
    /// Writes the line, or counts it as skipped.
    fn drop(&mut self) {
        let Self {
            who: Some(who),
            rpc,
            outcome,
            ..
        } = *self
        else {
            return;
        };
        let collection = shown_collection_name(self.collection);
        let address = self.address.map(|a| a.to_string()).unwrap_or_default();
        let is_denied = [Reason::Unauthenticated, Reason::PermissionDenied]
            .map(Reason::name)
            .contains(&outcome);
        if !is_denied && self.is_read {
            tracing::debug!(target: "audit", who, address, rpc, collection, outcome);
        } else if let Some(LogPermit { skipped }) =
            limit_of_failures(outcome).map_or(Some(LogPermit::default()), LogLimit::try_acquire)
        {
            tracing::info!(target: "audit", who, address, rpc, collection, outcome, skipped);
        }
    }
}

/// Logs a call that was refused before its message was read.
pub(super) fn audit_refused<B>(request: &Request<B>, who: Option<&str>, error: &ApiError) {
    drop(AuditEvent {
        who,
        address: request.extensions().get::<ConnectInfo>().map(|info| info.address),
        rpc: request.uri().path().rsplit('/').next().unwrap_or_default(),
        is_read: false,
        collection: "",
        outcome: error.reason.name(),
    });
}
