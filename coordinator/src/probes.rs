//! The coordinator's probes and metrics on the admin port.
//!
//! The cluster map is the coordinator's cached copy of the cluster metadata: its nodes, shard groups and collections.

use std::collections::HashMap;

use omma_cluster::uid::HasUid;
use omma_nodes::cluster_map::ClusterMap;
use omma_server::admin::HealthSource;
use omma_server::metrics::Scrape;

use crate::context::Coordinator;

impl HealthSource for Coordinator {
    /// Always reports that startup is complete, because a coordinator has no data to load.
    fn startup_step(&self) -> Option<String> {
        None
    }

    /// A coordinator is ready while it has a cluster map and can reach any shard node. An unavailable shard group
    /// does not fail the readiness probe. It is reported in the responses to the requests that need the group.
    ///
    /// During a rolling upgrade, a new coordinator is not ready until all shard nodes are upgraded. Kubernetes
    /// therefore keeps the old coordinators until then.
    fn not_ready_reason(&self) -> Option<String> {
        self.cluster.disconnected_reason().or_else(|| {
            let is_outdated = !self.cluster.cached_map()?.is_upgraded();
            is_outdated
                .then(|| "a shard node runs an older version, or has not been reachable since its upgrade".into())
        })
    }

    fn scrape(&self, out: &mut Scrape) {
        let length = self.limiters.requests.used();
        let limit = self.limiters.requests.total();
        let labels = [("queue", "requests")];
        out.gauge(
            "omma_queue_length",
            "Number of queued or running entries.",
            &labels,
            length as f64,
        );
        out.gauge(
            "omma_queue_limit",
            "Queue length at which new entries are rejected.",
            &labels,
            limit as f64,
        );

        let delay = self.search_hedge.delay().as_secs_f64();
        out.gauge(
            "omma_hedge_delay_seconds",
            "Time to wait for a replica before sending a hedged request.",
            &[],
            delay,
        );

        let map = self.cluster.cached_map();
        let has_map = if map.is_some() { 1.0 } else { 0.0 };
        out.gauge(
            "omma_cluster_map_known",
            "1 if this coordinator has a cluster map.",
            &[],
            has_map,
        );
        let Some(map) = map else { return };
        out.gauge(
            "omma_cluster_map_version",
            "Version of the metadata in use.",
            &[],
            map.version as f64,
        );
        if let Some(age) = self.cluster.time_since_last_contact() {
            let help = "Time since a shard node last sent the cluster map.";
            out.gauge("omma_cluster_map_age_seconds", help, &[], age.as_secs_f64());
        }

        scrape_collections(out, &map, &self.event_poll.reader_counts());
        for node in map.nodes_and_read_replicas() {
            let Ok(client) = self.cluster.nodes.get(&node.address) else {
                continue;
            };
            let peer = node.node_id.to_string();
            let (requests, failures) = client.request_and_failure_counts();
            let labels = [("peer", &*peer)];
            let help = "Requests in flight to a shard node.";
            out.gauge("omma_node_requests_in_flight", help, &labels, client.in_flight() as f64);
            out.counter(
                "omma_node_requests_total",
                "Completed requests to a shard node.",
                &labels,
                requests as f64,
            );
            let help = "Requests that did not reach a shard node or were abandoned.";
            out.counter("omma_node_request_failures_total", help, &labels, failures as f64);
        }
    }
}

/// Writes the collection metrics. `reader_counts` maps each collection's UID to the number of requests and streams
/// that wait for events of its subscriptions. A subscription is a stored query that new images are matched against.
fn scrape_collections(out: &mut Scrape, map: &ClusterMap, reader_counts: &HashMap<u64, usize>) {
    out.gauge(
        "omma_collections",
        "Number of collections in the cluster.",
        &[],
        map.collections.len() as f64,
    );
    for collection in map.collections.values().map(|collection| &collection.entry) {
        let labels = [("collection", &*collection.name)];
        let uid = collection.uid;
        out.gauge(
            "omma_subscriptions",
            "Number of subscriptions of a collection.",
            &labels,
            map.subscriptions(collection.uid()).count() as f64,
        );
        let help = "Requests and streams that are reading or waiting for events on this coordinator.";
        out.gauge(
            "omma_subscription_readers",
            help,
            &labels,
            reader_counts.get(&uid).map_or(0.0, |count| *count as f64),
        );
    }
}
