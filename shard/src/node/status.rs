//! Builds the status reports that coordinators request from this node.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use omma_cluster::schema::built_in::THUMBNAIL;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::METADATA_GROUP;
use omma_engine::images::StateStats;
use omma_proto::v1::{NodeStatus, ReplicaStatus};
use omma_proto_internal::v1::{GetNodeStatusResponse, LeaderHint, ReplicaCollectionStats, ReplicaState};
use omma_raft::group::{RaftStatus, Replica};

use super::Node;

/// The node ID that is reported for a group whose leader is unknown.
const UNKNOWN_LEADER: u64 = 0;

impl Node {
    /// Returns this node's part of the cluster status.
    pub(crate) fn status(&self) -> GetNodeStatusResponse {
        let node = NodeStatus {
            node_id: self.cluster.node_id,
            address: self.config.advertise.clone(),
            reachable: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime: prost_types::Duration::try_from(self.started_at.elapsed()).ok(),
            encoder: Some(self.cluster.encoder_status()),
            zone: self.config.flags.zone.clone(),
            models: self.models.status(&self.cluster.metadata.current()),
            flag_conflicts: self.cluster.flag_conflicts(),
            ..NodeStatus::default()
        };

        let metadata_stats = StateStats {
            digest: self.cluster.metadata.digest().digest.to_vec(),
            ..StateStats::default()
        };
        let mut replicas = vec![self.replica_state(&self.replicas.metadata(), metadata_stats)];
        replicas.extend(
            self.replicas
                .shard_replicas()
                .iter()
                .map(|replica| self.replica_state(&replica.raft, replica.state.stats())),
        );

        let encoder_nodes = self.inference.encoder_nodes.lock().values().cloned().collect();
        GetNodeStatusResponse {
            node: Some(node),
            replicas,
            collections: Vec::new(),
            encoder_nodes,
            is_disk_full: self.config.disk_space.check_room_for_images().is_err(),
            is_memory_full: self.config.images.memory.check_room_for_images().is_err(),
            completed_erasure_id: self.eraser.completed_id(),
            erasure_activity: self.eraser.activity(),
        }
    }

    /// Returns the statistics of one collection in this node's replicas. Unlike [`Self::status`], this does not get
    /// slower as the number of collections grows.
    pub(crate) fn collection_status(&self, uid: CollectionUid) -> GetNodeStatusResponse {
        let mut status = GetNodeStatusResponse::default();
        for replica in self.replicas.shard_replicas() {
            let state = replica.raft.status();
            status.replicas.push(self.replica_state(
                &replica.raft,
                StateStats {
                    applied_index: state.applied_index,
                    ..StateStats::default()
                },
            ));
            if let Some(stored_collection) = replica.state.collection(uid) {
                status.collections.push(ReplicaCollectionStats {
                    group_id: state.group,
                    collection_uid: uid.0,
                    image_count: stored_collection.image_count,
                    field_counts: stored_collection
                        .totals
                        .iter()
                        .map(|(id, totals)| (*id, totals.image_count))
                        .collect(),
                    digest: stored_collection.digest.clone(),
                    thumbnail_bytes: stored_collection
                        .totals
                        .get(&THUMBNAIL)
                        .map_or(0, |totals| totals.bytes),
                    memory_bytes: replica.state.collection_memory_bytes(uid),
                    recalls: replica.state.measured_recalls(uid).into_iter().collect(),
                });
            }
        }
        status
    }

    /// Returns the last known leader of each group that has a replica on this node.
    pub(crate) fn leader_hints(&self) -> Vec<LeaderHint> {
        let hint = |state: RaftStatus| LeaderHint {
            group_id: state.group,
            leader_node_id: state.leader.unwrap_or(UNKNOWN_LEADER),
            term: state.term,
        };
        self.replicas
            .raft_replicas()
            .iter()
            .map(|replica| hint(replica.status()))
            .collect()
    }

    fn replica_state(&self, replica: &Replica, stats: StateStats) -> ReplicaState {
        let state = replica.status();
        // For a shard group, report the log index at which `stats` were read, so that it matches their counts and
        // digest. The stats of the metadata group have no log index, so use Raft's.
        let applied_index = if state.group == METADATA_GROUP {
            state.applied_index
        } else {
            stats.applied_index
        };
        let status = ReplicaStatus {
            node_id: self.cluster.node_id,
            reachable: true,
            role: state.role as i32,
            last_log_index: state.last_log_index.0,
            committed_index: state.commit_index.0,
            applied_index: applied_index.0,
            image_count: stats.image_count,
            digest: stats.digest,
            graph_count: stats.indexed_image_count,
            unindexed_count: stats.unindexed_count,
            tombstone_count: stats.tombstone_count,
            checkpoint_index: stats.checkpoint_log_index.0,
            received_count: stats.snapshot_records_received,
            thumbnail_bytes: stats.thumbnail_bytes,
        };
        ReplicaState {
            group_id: state.group,
            term: state.term,
            leader_node_id: state.leader.unwrap_or(UNKNOWN_LEADER),
            status: Some(status),
            slot_move: stats.slot_move,
            voter_node_ids: state.voters,
            is_active_leader: replica.is_active_leader(),
        }
    }
}
