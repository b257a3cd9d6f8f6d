//! The audit log: which caller did what to which collection and images, and the outcome. It has image IDs and the
//! filters of writes, but never image files, embeddings or stored attributes.
//!
//! It uses the tracing target `audit`. Writes and denied requests are logged at `info`, and other reads at `debug`.
//! Entries for failed requests are rate-limited, because anyone could otherwise flood the log with invalid requests.
//! Nothing is logged if authentication is disabled.

mod details;

use std::net::SocketAddr;

use omma_common::error::{ApiError, Reason};
use omma_common::ids::truncate_collection_name;
use omma_nodes::error::PARTIALLY_APPLIED_KEY;
use omma_server::log_limit::{LogLimit, LogPermit};
use omma_server::serve::ConnectInfo;
use tonic::codegen::http::Request;

use self::details::Details;
pub(crate) use self::details::{Change, Effect};
use super::Caller;

/// The maximum size of the IDs on one line, before escaping. Container runtimes split log lines at 16 KiB.
const MAX_ID_BYTES_PER_LINE: usize = 6 << 10;

/// The audit entry of a request, or of one message of a stream. It is logged on drop, so that cancelled requests are
/// logged too. The default value logs nothing.
#[derive(Default)]
pub(crate) struct AuditEvent(Option<Box<Entry>>);

struct Entry {
    caller_name: String,
    namespace: Option<String>,
    address: Option<SocketAddr>,
    rpc: String,
    /// Whether the request is a routine read, which is only logged at `debug`.
    is_read: bool,
    /// Empty if the request does not refer to a collection.
    collection: String,
    /// `OK`, the error's reason, or [`CANCELLED`].
    outcome: &'static str,
    details: Details,
}

impl AuditEvent {
    /// Starts an entry, whose outcome is [`CANCELLED`] until a response is recorded.
    pub(crate) fn new(caller: &Caller, address: Option<SocketAddr>, rpc: &str, collection: &str) -> Self {
        let Some(caller_name) = caller.name.clone() else {
            return Self::default();
        };
        Self(Some(Box::new(Entry {
            caller_name,
            namespace: caller.namespace.as_ref().map(|namespace| namespace.name().to_owned()),
            address,
            rpc: rpc.to_owned(),
            is_read: false,
            collection: truncate_collection_name(collection).to_owned(),
            outcome: CANCELLED,
            details: Details::default(),
        })))
    }

    /// Marks the request as a routine read, which is logged at `debug` unless it is denied.
    pub(crate) fn record_read(&mut self) {
        if let Some(entry) = &mut self.0 {
            entry.is_read = true;
        }
    }

    /// Records what a write asks to change. `change` is only called if the entry is logged.
    pub(crate) fn record_write<'a>(&mut self, change: impl FnOnce() -> Option<Change<'a>>) {
        if let Some(entry) = &mut self.0 {
            entry.details = change().map(Details::from_change).unwrap_or_default();
        }
    }

    /// Logs the entry with the effect that the response reports, or with the request's error.
    pub(crate) fn finish(self, response: Result<Option<Effect<'_>>, &ApiError>) {
        let Some(mut entry) = self.0 else { return };
        let failure = match response {
            Ok(effect) => effect.and_then(|effect| entry.details.record_effect(effect)),
            Err(error) => {
                let mut keys = error.metadata.iter().map(|(key, _)| *key);
                entry.details.is_partially_applied = keys.any(|key| key == PARTIALLY_APPLIED_KEY);
                Some(error.reason)
            }
        };
        entry.outcome = failure.map_or("OK", Reason::name);
    }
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

impl Entry {
    /// Writes one line. `skipped` counts the entries that the rate limit has suppressed since the last logged entry.
    fn log(&self, ids: &[String], part: Option<usize>, skipped: Option<u64>) {
        let ids = (!ids.is_empty()).then(|| serde_json::Value::from(ids));
        tracing::info!(
            target: "audit",
            who = self.caller_name,
            namespace = self.namespace,
            address = self.address.map(|address| address.to_string()),
            rpc = self.rpc,
            collection = self.collection,
            outcome = self.outcome,
            resource = self.details.resource,
            purge = self.details.purge,
            lost_nodes = self.details.lost_nodes,
            filter = self.details.filter,
            job = self.details.job_id,
            count = self.details.image_count,
            changed = self.details.changed_count,
            failed = self.details.failed_count,
            part,
            ids = ids.map(tracing::field::display),
            skipped,
        );
    }
}

impl Drop for Entry {
    /// Logs the entry, or counts it as skipped if it is rate-limited.
    fn drop(&mut self) {
        let is_denied = [Reason::Unauthenticated, Reason::PermissionDenied]
            .map(Reason::name)
            .contains(&self.outcome);
        if !is_denied && self.is_read {
            tracing::debug!(
                target: "audit",
                who = self.caller_name,
                namespace = self.namespace,
                address = self.address.map(|address| address.to_string()),
                rpc = self.rpc,
                collection = self.collection,
                outcome = self.outcome,
            );
            return;
        }

        let limit = rate_limit_for(self.outcome).filter(|_| !self.details.is_partially_applied);
        let permit = match limit {
            Some(limit) => limit.try_acquire(),
            None => Some(LogPermit::default()),
        };
        let Some(LogPermit { skipped }) = permit else { return };

        // The rate-limited outcomes are those that changed nothing, so their IDs are of no interest.
        let ids = if limit.is_some() {
            &[]
        } else {
            self.details.ids.as_slice()
        };
        let longest_id = ids.iter().map(String::len).max().unwrap_or_default();
        let quotes_and_comma = r#""","#;
        let ids_per_line = MAX_ID_BYTES_PER_LINE / (longest_id + quotes_and_comma.len());
        if ids.len() <= ids_per_line {
            self.log(ids, None, skipped);
            return;
        }
        for (part, ids) in (1..).zip(ids.chunks(ids_per_line)) {
            self.log(ids, Some(part), skipped.filter(|_| part == 1));
        }
    }
}

/// Logs a request that was rejected before its body was read.
/// `caller` is `None` if authentication has failed.
pub(super) fn audit_rejection<B>(request: &Request<B>, caller: Option<&Caller>, error: &ApiError) {
    let caller_name = caller.and_then(|caller| caller.name.as_deref()).unwrap_or("unknown");
    let namespace = caller.and_then(|caller| caller.namespace.as_ref());
    // Dropping the entry writes it to the log.
    drop(Entry {
        caller_name: caller_name.to_owned(),
        namespace: namespace.map(|namespace| namespace.name().to_owned()),
        address: request.extensions().get::<ConnectInfo>().map(|info| info.address),
        rpc: request.uri().path().rsplit('/').next().unwrap_or_default().to_owned(),
        is_read: false,
        collection: String::new(),
        outcome: error.reason.name(),
        details: Details::default(),
    });
}
