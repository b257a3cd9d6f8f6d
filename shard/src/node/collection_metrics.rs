//! The metrics of each collection. They are read when Prometheus asks, so they vanish with their collection.

use omma_common::metrics::Scrape;
use omma_proto::internal::v1::{Metadata, StoredCollection};

use super::LocalReplica;

/// Adds up the replicas of this node, so that the number of series does not grow with that of the shard groups. Only leaders count
/// what is stored: the sum over all nodes is then that of the cluster.
pub(super) fn scrape(out: &mut Scrape, metadata: &Metadata, shards: &[LocalReplica]) {
    let led = Vec::from_iter(shards.iter().filter(|shard| shard.replica.leads()));
    for collection in metadata
        .collections
        .iter()
        .filter(|entry| !entry.deleting)
        .flat_map(|entry| &entry.collection)
    {
        let mut gauge =
            |name, help, value: u64| out.gauge(name, help, &[("collection", &collection.name)], value as f64);
        let stored = Vec::from_iter(led.iter().filter_map(|shard| shard.state.collection(collection.uid)));
        let sum = |count: fn(&StoredCollection) -> u64| stored.iter().map(|one| count(one)).sum();
        gauge(
            "omma_collection_images",
            "Images in the groups that this node leads.",
            sum(|one| one.image_count),
        );
        let help = "Size of the values of all fields in the groups that this node leads.";
        gauge(
            "omma_collection_stored_bytes",
            help,
            sum(|one| one.totals.values().map(|field| field.bytes).sum()),
        );
        let help = "Size of the events of subscriptions in the groups that this node leads.";
        gauge("omma_collection_event_bytes", help, sum(|one| one.event_bytes));
        let memory = shards
            .iter()
            .map(|shard| shard.state.collection_memory_bytes(collection.uid))
            .sum();
        gauge(
            "omma_collection_memory_bytes",
            "Memory of the indexes in all replicas on this node.",
            memory,
        );
        let recalls = Vec::from_iter(shards.iter().flat_map(|shard| shard.state.recalls(collection.uid)));
        for field in &collection.fields {
            let own = Vec::from_iter(
                recalls
                    .iter()
                    .filter(|(id, _)| *id == field.id)
                    .map(|(_, recall)| f64::from(*recall)),
            );
            if !own.is_empty() {
                let labels = [("collection", &*collection.name), ("field", &field.name)];
                let help = "Mean recall@10 that the indexes on this node have measured.";
                out.gauge(
                    "omma_collection_recall",
                    help,
                    &labels,
                    own.iter().sum::<f64>() / own.len() as f64,
                );
            }
        }
    }
}
