//! The slow-query log: who sent a query that took at least `--slow-query-ms`, what it asked for, and where the time
//! went.

use std::sync::Arc;
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::telemetry;
use omma_nodes::node_latency::NodeLatency;
use omma_proto::v1::SearchTimings;
use omma_server::log_limit::{LogLimit, LogPermit};
use parking_lot::Mutex;

use super::query_summary::QuerySummary;
use super::request::PublicRequest;
use crate::access::{CANCELLED, Namespace};
use crate::context::Context;
use crate::metrics::SLOW_QUERIES;

/// Times a request, and logs it on drop if it is a slow query. The slowest queries never complete: they are dropped
/// when their deadline passes or their client gives up.
pub(super) struct QueryTimer<'a> {
    context: &'a Context,
    collection: &'a str,
    request: &'a dyn PublicRequest,
    /// How long the request waited for its client's share of the coordinator.
    queue_time: Duration,
    pub(super) node_latency: Arc<Mutex<NodeLatency>>,
    outcome: Option<&'static str>,
    timings: SearchTimings,
}

impl<'a> QueryTimer<'a> {
    pub(super) fn new(context: &'a Context, collection: &'a str, request: &'a dyn PublicRequest) -> Self {
        Self {
            context,
            collection,
            request,
            queue_time: context.started_at.elapsed(),
            node_latency: Arc::default(),
            outcome: None,
            timings: SearchTimings::default(),
        }
    }

    /// Records the request's error, or the timings of its response.
    pub(super) fn record_outcome(&mut self, outcome: Result<Option<SearchTimings>, &ApiError>) {
        self.outcome = Some(outcome.err().map_or("OK", |error| error.reason.name()));
        self.timings = outcome.ok().flatten().unwrap_or_default();
    }

    fn log(&self, summary: &QuerySummary, latency: Duration, skipped: Option<u64>) {
        let caller = &self.context.caller;
        let outcome = match self.outcome {
            Some(outcome) => outcome,
            None if self.context.deadline.has_passed() => Reason::DeadlineExceeded.name(),
            None => CANCELLED,
        };
        let nodes = self.node_latency.lock();
        let slowest = nodes.slowest.as_ref();
        let stage_millis = |duration: Option<prost_types::Duration>| duration?.try_into().ok().map(millis);

        tracing::info!(
            target: "slow_query",
            total_ms = millis(latency),
            rpc = summary.rpc,
            collection = self.collection,
            outcome,
            who = caller.name.as_deref(),
            tenant = caller.tenant.as_deref(),
            namespace = caller.namespace.as_ref().map(Namespace::name),
            address = self.context.address.map(|address| address.to_string()),
            query = summary.options,
            filter = summary.filter,
            queue_ms = millis(self.queue_time),
            encode_ms = stage_millis(self.timings.encode),
            fan_out_ms = stage_millis(self.timings.fan_out),
            merge_ms = stage_millis(self.timings.merge),
            rerank_ms = stage_millis(self.timings.rerank),
            node_requests = nodes.request_count,
            slowest_node = slowest.map(|request| request.address.as_str()),
            slowest_node_rpc = slowest.map(|request| request.rpc),
            slowest_node_ms = slowest.map(|request| millis(request.latency)),
            trace_id = telemetry::trace_id(),
            skipped,
        );
    }
}

impl Drop for QueryTimer<'_> {
    fn drop(&mut self) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let latency = self.context.started_at.elapsed();
        if millis(latency) < self.context.coordinator.limits.slow_query_ms {
            return;
        }
        let Some(summary) = self.request.describe().into_query() else {
            return;
        };

        SLOW_QUERIES.inc();
        if let Some(LogPermit { skipped }) = LOG_LIMIT.try_acquire() {
            self.log(&summary, latency, skipped);
        }
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
