//! Propagates dropped fields to the shard groups. Every upsert carries the current schema, so this task matters only
//! for collections that receive no writes.
//!
//! A *field* is a value that is stored for each image, such as an embedding. Dropping a field only changes the schema
//! in the cluster metadata. A shard group keeps the field's values until it learns the new schema.

use std::time::Duration;

use omma_cluster::schema::{self, Schema};
use omma_cluster::uid::HasUid;
use omma_common::ids::FieldId;
use omma_engine::images::schema_of;
use omma_metadata::MetadataStateMachine;

use crate::replicas::Replicas;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Periodically sends the current schema to each group that this node leads and that still stores a dropped field.
/// Never returns.
pub(crate) async fn run(metadata: &MetadataStateMachine, replicas: &Replicas) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let metadata = metadata.current();
        for replica in replicas.leader_replicas() {
            for entry in &metadata.collections {
                let Some(collection) = &entry.collection else { continue };
                // Field IDs are assigned in increasing order. A field above `last_field_id` is missing from the schema
                // because it is newer than this node's metadata, and not because it was dropped.
                let is_dropped =
                    |id: &FieldId| *id <= entry.last_field_id && Schema::from(collection).get(*id).is_none();
                let has_dropped_field = replica
                    .state
                    .collection(collection.uid())
                    .is_some_and(|group_state| schema_of(&group_state).fields.keys().any(is_dropped));
                if !has_dropped_field {
                    continue;
                }

                let header = schema::group_request_header(collection, entry.last_field_id);
                if let Err(reason) = replica.replicate_schema(&header).await {
                    tracing::debug!(group = replica.raft.group(), %reason, "cannot remove a dropped field yet");
                }
            }
        }
    }
}
