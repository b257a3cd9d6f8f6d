//! Tells shard groups which fields their collections have. Every put does that; this is for the time between puts.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_common::schema::{self, Schema};
use omma_proto::internal::v1::GroupRequestHeader;
use omma_proto::internal::v1::image_command::Command;

use super::propose::put_of;
use super::{LocalReplica, Node};
use crate::group::Role;
use crate::group::state_machine::StateError;
use crate::images::schema_of;

const TICK: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Lets the groups that this node leads remove the fields that the metadata no longer have. Runs as long as the node.
pub(super) async fn remove_dropped(node: &Node) {
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        for shard in node
            .local_replicas()
            .iter()
            .filter(|shard| shard.replica.status().role == Role::Leader)
        {
            for entry in &metadata.collections {
                let Some(collection) = &entry.collection else { continue };
                let is_dropped =
                    |id: &FieldId| *id <= entry.last_field_id && Schema::from(collection).get(*id).is_none();
                if shard
                    .state
                    .collection(collection.uid)
                    .is_some_and(|stored| schema_of(&stored).fields.keys().any(is_dropped))
                    && let Err(reason) = shard
                        .announce_schema(&schema::header(collection, entry.last_field_id))
                        .await
                {
                    tracing::debug!(group = shard.replica.group(), %reason, "a dropped field has to wait");
                }
            }
        }
    }
}

impl LocalReplica {
    /// Tells the group of a schema. From then on it refuses puts that were prepared without one of its fields.
    pub(crate) async fn announce_schema(&self, header: &GroupRequestHeader) -> Result<(), ApiError> {
        let put = Command::Upsert(put_of(header, Vec::new()));
        self.propose("", header.collection_uid, put, Deadline::after(PROPOSAL_TIMEOUT))
            .await
            .map(drop)
    }
}

impl Node {
    /// The header of a request about a collection, as this node knows it now.
    pub(crate) fn header_of(&self, uid: u64) -> Result<GroupRequestHeader, StateError> {
        let metadata = self.metadata.current();
        let mut all = metadata
            .collections
            .iter()
            .filter_map(|entry| Some((entry.collection.as_ref()?, entry.last_field_id)));
        let (collection, last_field_id) = all
            .find(|(collection, _)| collection.uid == uid)
            .ok_or(StateError::Dropped)?;
        Ok(GroupRequestHeader {
            cluster_id: metadata.cluster_id.clone(),
            ..schema::header(collection, last_field_id)
        })
    }
}
