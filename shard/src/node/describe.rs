//! How a node describes itself: to peers, coordinators and the cluster status.

use omma_common::ids::METADATA_GROUP;
use omma_common::schema::built_in::THUMBNAIL;
use omma_proto::internal::v1::{
    self as internal, CollectionCount, DiscoverResponse, GetNodeStatusResponse, LeaderHint, ReplicaState,
};
use omma_proto::v1::{EncoderStatus, NodeStatus, ReplicaStatus, VectorSpace};
use prost::Message;

use super::Node;
use crate::group::GroupState;
use crate::images::StateStats;
use crate::metadata::feature_level::NEWEST;

impl Node {
    /// The vector space of the model that this node was started with.
    pub(crate) fn encoder_space(&self) -> VectorSpace {
        let info = self.encoder.default_model().info();
        VectorSpace {
            id: info.space_id.clone(),
            dimension: info.dimension,
        }
    }

    /// What is wrong if this node's model is not the one with which its cluster was formed.
    pub(crate) fn model_mismatch(&self) -> Option<String> {
        let own = self.encoder_space();
        let metadata = self.metadata.current();
        let clusters = metadata.encoder_space.as_ref().filter(|space| **space != own)?;
        Some(format!(
            "the model {} of the node {} has the vector space {}, and the cluster's model has {}: start the node with \
             the --model that the cluster was formed with; `omma collection add-model` adds other models",
            self.encoder.default_model().info().model,
            self.config.advertise,
            own.id,
            clusters.id
        ))
    }

    /// This node as the cluster map lists it.
    pub(crate) fn description(&self) -> internal::Node {
        let address = self.config.advertise.clone();
        let zone = self.config.flags.zone.clone();
        internal::Node {
            node_id: self.node_id,
            address,
            zone,
            ..internal::Node::default()
        }
    }

    fn encoder_status(&self) -> EncoderStatus {
        let info = self.encoder.default_model().info();
        let counters = self.encoder.counters();
        EncoderStatus {
            model: info.model.clone(),
            vector_space: Some(self.encoder_space()),
            device: self.encoder.default_model().device().to_string(),
            runtime: info.runtime.clone(),
            images_encoded: counters.images,
            batches: counters.batches,
            text_encoder: info.text_tower.clone(),
        }
    }

    /// The answer to nodes that look for a cluster.
    pub(crate) async fn discovery(&self) -> DiscoverResponse {
        DiscoverResponse {
            node_id: self.node_id,
            address: self.config.advertise.clone(),
            cluster_id: self.metadata.current().cluster_id.clone(),
            encoder: Some(self.encoder_status()),
            zone: self.config.flags.zone.clone(),
            // If this is unknown, peers must not form another cluster.
            forming: self.metadata_replica.is_initialized().await.unwrap_or(true),
            feature_level: NEWEST,
        }
    }

    /// This node's part of the cluster status.
    pub(crate) fn status(&self) -> GetNodeStatusResponse {
        let node = NodeStatus {
            node_id: self.node_id,
            address: self.config.advertise.clone(),
            reachable: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime: prost_types::Duration::try_from(self.started.elapsed()).ok(),
            encoder: Some(self.encoder_status()),
            zone: self.config.flags.zone.clone(),
            models: self.models.status(&self.metadata.current()),
            ..NodeStatus::default()
        };
        let metadata = StateStats {
            digest: digest_of(&self.metadata.current()),
            ..StateStats::default()
        };
        let mut replicas = vec![self.replica_state(&self.metadata_replica.status(), metadata)];
        replicas.extend(
            self.local_replicas()
                .iter()
                .map(|shard| self.replica_state(&shard.replica.status(), shard.state.stats())),
        );
        let encoder_nodes = self.encoder_nodes.lock().values().cloned().collect();
        GetNodeStatusResponse {
            node: Some(node),
            replicas,
            collections: Vec::new(),
            encoder_nodes,
        }
    }

    /// What this node's replicas have of one collection. It costs no more if there are others.
    pub(crate) fn status_of_collection(&self, uid: u64) -> GetNodeStatusResponse {
        let mut status = GetNodeStatusResponse::default();
        for shard in self.local_replicas() {
            let state = shard.replica.status();
            status.replicas.push(self.replica_state(
                &state,
                StateStats {
                    applied: state.applied,
                    ..StateStats::default()
                },
            ));
            status.collections.extend(shard.state.collection(uid).map(|stored| {
                CollectionCount {
                    group_id: state.group,
                    collection_uid: uid,
                    image_count: stored.image_count,
                    field_counts: stored
                        .totals
                        .iter()
                        .map(|(id, totals)| (*id, totals.image_count))
                        .collect(),
                    digest: stored.digest.clone(),
                    thumbnail_bytes: stored.totals.get(&THUMBNAIL).map_or(0, |totals| totals.bytes),
                    memory_bytes: shard.state.collection_memory_bytes(uid),
                    recalls: shard.state.recalls(uid).into_iter().collect(),
                }
            }));
        }
        status
    }

    /// The leaders of this node's groups, as far as it knows.
    pub(crate) fn leader_hints(&self) -> Vec<LeaderHint> {
        let hint = |state: GroupState| LeaderHint {
            group_id: state.group,
            leader_node_id: state.leader.unwrap_or(0),
            term: state.term,
        };
        self.replicas().iter().map(|replica| hint(replica.status())).collect()
    }

    fn replica_state(&self, state: &GroupState, stats: StateStats) -> ReplicaState {
        // Counts and digest belong to the index at which they were read.
        let applied_index = if state.group == METADATA_GROUP {
            state.applied
        } else {
            stats.applied
        };
        let status = ReplicaStatus {
            node_id: self.node_id,
            reachable: true,
            role: state.role as i32,
            last_log_index: state.last_log,
            committed_index: state.committed,
            applied_index,
            image_count: stats.images,
            digest: stats.digest,
            graph_count: stats.graph,
            unindexed_count: stats.unindexed,
            tombstone_count: stats.tombstones,
            checkpoint_index: stats.checkpoint,
            received_count: stats.received,
            thumbnail_bytes: stats.thumbnail_bytes,
        };
        ReplicaState {
            group_id: state.group,
            term: state.term,
            leader_node_id: state.leader.unwrap_or(0),
            status: Some(status),
            slot_move: stats.slot_move,
        }
    }
}

/// The digest of the whole metadata.
pub(super) fn digest_of(metadata: &internal::Metadata) -> Vec<u8> {
    blake3::hash(&metadata.encode_to_vec()).as_bytes()[..16].to_vec()
}
