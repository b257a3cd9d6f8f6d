//! Cluster membership: joining the cluster, communicating with peers, and moving replicas and slots between nodes.
//!
//! Each image ID hashes to one of 4,096 *slots*, and each slot belongs to one shard group. The *metadata group* is the
//! Raft group that stores the cluster's nodes, collections and replica placement.

pub(crate) mod bootstrap;
pub(crate) mod fence;
mod flag_conflicts;
mod observe;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod proposals;
pub(crate) mod read_replica;
pub(crate) mod reconcile;
pub(crate) mod recovery;
pub(crate) mod remote_collection;
pub(crate) mod replica_safety;
pub(crate) mod slot_moves;

use std::sync::Arc;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_encoder::Encoder;
use omma_engine::StateError;
use omma_metadata::MetadataStateMachine;
use omma_metadata::feature_level::MAX_FEATURE_LEVEL;
use omma_proto::v1::{EncoderStatus, VectorSpace};
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::{self as internal, DigestAtIndex, DiscoverResponse, GroupRequestHeader};
use omma_raft::group::AddressBook;
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;
use parking_lot::Mutex;
use tonic::transport::Channel;

use self::fence::FenceStore;
use self::peers::Connections;
use crate::config::ShardConfig;
use crate::replicas::Replicas;

/// This node's view of the cluster, and its connections to the other nodes.
pub(crate) struct Cluster {
    pub(crate) config: Arc<ShardConfig>,
    /// The ID of this node.
    pub(crate) node_id: NodeId,
    pub(crate) metadata: MetadataStateMachine,
    /// The replicas on this node.
    pub(crate) replicas: Arc<Replicas>,
    /// The local encoder, whose default model must match the cluster's.
    pub(crate) encoder: Encoder,
    pub(crate) addresses: AddressBook,
    pub(crate) dialer: PeerDialer,
    pub(crate) connections: Connections,
    pub(crate) fence: Arc<FenceStore>,
    /// The reason why the last attempt to join or form a cluster failed.
    pub(crate) join_error: Mutex<Option<String>>,
}

impl Cluster {
    /// Returns the vector space of this node's default model: an ID that is derived from the model's weights and
    /// preprocessing, and the dimension. Embeddings are only comparable within one vector space.
    pub(crate) fn default_vector_space(&self) -> VectorSpace {
        let info = self.encoder.default_model().info();
        VectorSpace {
            id: info.space_id.clone(),
            dimension: info.dimension,
        }
    }

    /// Returns an error message if this node's default model differs from the one that the cluster was formed with.
    pub(crate) fn model_mismatch(&self) -> Option<String> {
        let local_space = self.default_vector_space();
        let metadata = self.metadata.current();
        let cluster_space = metadata.encoder_space.as_ref().filter(|space| **space != local_space)?;
        Some(format!(
            "the model {} of the node {} has the vector space {}, and the cluster's model has {}: start the node with \
             the --model that the cluster was formed with; `omma collection add-model` adds other models",
            self.encoder.default_model().info().model,
            self.config.advertise,
            local_space.id,
            cluster_space.id
        ))
    }

    /// Returns this node's entry for the cluster map.
    pub(crate) fn local_node_entry(&self) -> internal::Node {
        let address = self.config.advertise.clone();
        let zone = self.config.flags.zone.clone();
        internal::Node {
            node_id: self.node_id,
            address,
            zone,
            ..internal::Node::default()
        }
    }

    pub(crate) fn encoder_status(&self) -> EncoderStatus {
        let info = self.encoder.default_model().info();
        let counters = self.encoder.counters();
        EncoderStatus {
            model: info.model.clone(),
            vector_space: Some(self.default_vector_space()),
            device: self.encoder.default_model().device().to_string(),
            runtime: info.runtime_path.clone(),
            images_encoded: counters.images,
            batches: counters.batches,
            text_encoder: info.text_encoder_id.clone(),
        }
    }

    /// Returns the response for nodes that are looking for a cluster.
    pub(crate) async fn discover_response(&self) -> DiscoverResponse {
        DiscoverResponse {
            node_id: self.node_id,
            address: self.config.advertise.clone(),
            cluster_id: self.metadata.current().cluster_id.clone(),
            encoder: Some(self.encoder_status()),
            zone: self.config.flags.zone.clone(),
            // If the Raft state cannot be read, claim that a cluster is forming, so that peers do not form a second
            // one.
            forming: self.replicas.metadata().is_initialized().await.unwrap_or(true),
            feature_level: MAX_FEATURE_LEVEL,
            fence: Some(self.fence.current()),
            is_read_replica: self.is_read_replica(),
        }
    }

    /// Returns a client that uses the pooled connection to `node`.
    pub(crate) fn shard_client(&self, node: &internal::Node) -> Result<ShardServiceClient<Channel>, String> {
        // Drop the connections to nodes that have left the cluster.
        self.connections.retain(&self.metadata.current().nodes);
        self.connections.shard_client(&self.dialer, node)
    }

    /// Builds a request header for a collection from the current metadata.
    pub(crate) fn collection_header(&self, uid: CollectionUid) -> Result<GroupRequestHeader, StateError> {
        let metadata = self.metadata.current();
        let (collection, last_field_id) = metadata
            .collections
            .iter()
            .filter_map(|entry| Some((entry.collection.as_ref()?, entry.last_field_id)))
            .find(|(collection, _)| collection.uid() == uid)
            .ok_or(StateError::CollectionDropped)?;
        Ok(GroupRequestHeader {
            cluster_id: metadata.cluster_id.clone(),
            live_at_version: metadata.version,
            ..omma_cluster::schema::group_request_header(collection, last_field_id)
        })
    }

    /// Returns the hashes of the local replica's state at recent log indexes, which peers compare to detect divergence.
    /// Returns `None` if this node has no replica of `group`. The metadata group has only its current hash, with the
    /// metadata version in place of the log index.
    pub(crate) async fn digest_history(&self, group: GroupId) -> Option<Vec<DigestAtIndex>> {
        if group == METADATA_GROUP {
            let metadata = self.metadata.clone();
            return Some(vec![blocking(move || metadata.digest()).await]);
        }

        let replica = self.replicas.get(group)?;
        Some(blocking(move || replica.state.digest_history()).await)
    }
}
