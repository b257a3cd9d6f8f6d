//! Tells shard groups which named vectors their collections have. Every put does that; this is for the time between puts.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::{FIRST_VECTOR, VectorId};
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{CollectionEntry, PutRecord, PutRecords};

use super::{LocalReplica, Node};
use crate::group::Role;
use crate::images::command::vector_set;

const TICK: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Lets the groups that this node leads remove the vectors that the metadata no longer have. Runs as long as the node.
pub(super) async fn remove_dropped(node: &Node) {
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        for shard in node.local_replicas().iter().filter(|shard| shard.replica.status().role == Role::Leader) {
            for entry in metadata.collections.iter().filter(|entry| entry.last_vector_id > FIRST_VECTOR) {
                let Some(collection) = &entry.collection else { continue };
                let is_dropped =
                    |id: &VectorId| *id <= entry.last_vector_id && collection.vectors.iter().all(|v| v.id != *id);
                if shard.state.collection(collection.uid).is_some_and(|stored| stored.vectors.keys().any(is_dropped))
                    && let Err(reason) = put(shard, entry, Vec::new()).await
                {
                    tracing::debug!(group = shard.replica.group(), %reason, "a dropped vector has to wait");
                }
            }
        }
    }
}

/// Proposes `records` together with the vectors of their collection. Returns the effect of each, and the log index.
pub(super) async fn put(
    shard: &LocalReplica,
    entry: &CollectionEntry,
    mut records: Vec<PutRecord>,
) -> Result<(Vec<i32>, u64), ApiError> {
    let collection = entry.collection.clone().unwrap_or_default();
    records.iter_mut().for_each(|record| crate::images::sixteen_bits::round(record, &collection.vectors));
    let vectors = Some(vector_set(&collection.vectors, entry.last_vector_id));
    let put = PutRecords { vectors, records, quantization: collection.quantization, ..PutRecords::default() };
    let (outcome, index) =
        shard.propose("", collection.uid, Command::Put(put), Deadline::after(PROPOSAL_TIMEOUT)).await?;
    Ok((outcome.effects, index))
}
