//! Per-collection metrics. They are computed on each scrape, so they disappear when their collection is deleted.

use omma_cluster::uid::HasUid;
use omma_proto_internal::v1::{Metadata, StoredCollection};
use omma_server::metrics::Scrape;

use crate::replicas::LocalReplica;

/// Writes the metrics of each collection, summed over this node's replicas to keep the number of series low. Only
/// leaders report stored data, so the sum over all nodes is the cluster total.
///
/// `replicas` are this node's replicas of the shard groups, the Raft groups that each store one partition of the
/// images.
pub(super) fn scrape(out: &mut Scrape, metadata: &Metadata, replicas: &[LocalReplica]) {
    let leaders: Vec<_> = replicas
        .iter()
        .filter(|replica| replica.raft.is_active_leader())
        .collect();
    for collection in metadata.collections.iter().flat_map(|entry| &entry.collection) {
        let mut gauge =
            |name, help, value: u64| out.gauge(name, help, &[("collection", &collection.name)], value as f64);

        let group_stats: Vec<_> = leaders
            .iter()
            .filter_map(|replica| replica.state.collection(collection.uid()))
            .collect();
        let sum = |count: fn(&StoredCollection) -> u64| group_stats.iter().map(|stats| count(stats)).sum();
        gauge(
            "omma_collection_images",
            "Images in the groups that this node leads.",
            sum(|stats| stats.image_count),
        );
        let help = "Size of the values of all fields in the groups that this node leads.";
        gauge(
            "omma_collection_stored_bytes",
            help,
            sum(|stats| stats.totals.values().map(|field| field.bytes).sum()),
        );
        let help = "Size of the events of subscriptions in the groups that this node leads.";
        gauge("omma_collection_event_bytes", help, sum(|stats| stats.event_bytes));

        let memory = replicas
            .iter()
            .map(|replica| replica.state.collection_memory_bytes(collection.uid()))
            .sum();
        gauge(
            "omma_collection_memory_bytes",
            "Memory of the indexes in all replicas on this node.",
            memory,
        );

        let recalls: Vec<_> = replicas
            .iter()
            .flat_map(|replica| replica.state.measured_recalls(collection.uid()))
            .collect();
        for field in &collection.fields {
            let field_recalls: Vec<_> = recalls
                .iter()
                .filter(|(id, _)| *id == field.id)
                .map(|(_, recall)| f64::from(*recall))
                .collect();
            if !field_recalls.is_empty() {
                let labels = [("collection", &*collection.name), ("field", &field.name)];
                let help = "Mean recall@10 that the indexes on this node have measured.";
                out.gauge(
                    "omma_collection_recall",
                    help,
                    &labels,
                    field_recalls.iter().sum::<f64>() / field_recalls.len() as f64,
                );
            }
        }
    }
}
