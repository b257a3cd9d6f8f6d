//! The coordinator's probes and metrics on the admin port.

use std::collections::HashMap;

use omma_common::admin::HealthSource;
use omma_common::metrics::Scrape;

use crate::cluster_map::ClusterMap;
use crate::context::Coordinator;

impl HealthSource for Coordinator {
    /// A coordinator has nothing to load.
    fn startup_step(&self) -> Option<String> {
        None
    }

    /// It is ready while it has a cluster map and a shard node answers. Each answer says which groups could not be
    /// reached.
    fn not_ready_reason(&self) -> Option<String> {
        self.cluster.disconnected_reason()
    }

    fn scrape(&self, out: &mut Scrape) {
        let length = self.clients.requests.used();
        let limit = self.clients.requests.total();
        let labels = [("queue", "requests")];
        out.gauge(
            "omma_queue_length",
            "Entries of a queue that wait or are in progress.",
            &labels,
            length as f64,
        );
        out.gauge(
            "omma_queue_limit",
            "Length at which the queue refuses more.",
            &labels,
            limit as f64,
        );
        let delay = self.search_hedge.now().as_secs_f64();
        out.gauge(
            "omma_hedge_delay_seconds",
            "Wait for one replica before a second one is asked.",
            &[],
            delay,
        );
        let map = self.cluster.known_map();
        let known = f64::from(u8::from(map.is_some()));
        out.gauge(
            "omma_cluster_map_known",
            "1 if this coordinator has a cluster map.",
            &[],
            known,
        );
        let Some(map) = map else { return };
        out.gauge(
            "omma_cluster_map_version",
            "Version of the metadata in use.",
            &[],
            map.version as f64,
        );
        if let Some(age) = self.cluster.age() {
            let help = "Time since a shard node last sent the cluster map.";
            out.gauge("omma_cluster_map_age_seconds", help, &[], age.as_secs_f64());
        }
        collections(out, &map, &self.events.readers());
        for (id, node) in &map.nodes {
            let Ok(client) = self.cluster.nodes.get(&node.address) else {
                continue;
            };
            let peer = id.to_string();
            let (calls, failures) = client.totals();
            let labels = [("peer", &*peer)];
            let help = "Running calls to a shard node.";
            out.gauge("omma_node_requests_in_flight", help, &labels, client.in_flight() as f64);
            out.counter(
                "omma_node_requests_total",
                "Calls to a shard node that ended.",
                &labels,
                calls as f64,
            );
            let help = "Calls to a shard node that did not reach it or were abandoned.";
            out.counter("omma_node_request_failures_total", help, &labels, failures as f64);
        }
    }
}

/// `readers` are those of events, by the uids of their collections.
fn collections(out: &mut Scrape, map: &ClusterMap, readers: &HashMap<u64, usize>) {
    let live = || {
        map.collections
            .values()
            .filter(|collection| !collection.deleting)
            .map(|collection| &collection.entry)
    };
    out.gauge(
        "omma_collections",
        "Collections of the cluster.",
        &[],
        live().count() as f64,
    );
    for collection in live() {
        let labels = [("collection", &*collection.name)];
        let uid = collection.uid;
        out.gauge(
            "omma_subscriptions",
            "Subscriptions of a collection.",
            &labels,
            map.subscriptions(uid).count() as f64,
        );
        let help = "Calls and streams that read or await events through this coordinator.";
        out.gauge(
            "omma_subscription_readers",
            help,
            &labels,
            readers.get(&uid).map_or(0.0, |count| *count as f64),
        );
    }
}
