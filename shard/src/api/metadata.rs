//! The metadata service: the cluster map, the collections, and joining the cluster.
//!
//! The *metadata group* is the Raft group that stores the cluster's nodes, collections and replica placement. Its
//! leader is the *metadata leader*. A *feature level* is a version number for the behavior of metadata commands. The
//! cluster raises its level only when all nodes support the new one, which makes rolling upgrades safe.

use omma_cluster::generation::GENERATION_HEADER;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_metadata::read_replicas::MAX_READ_REPLICAS;
use omma_metadata::readers::Update;
use omma_metadata::{feature_level, saved_responses};
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::metadata_service_server::MetadataService;
use omma_proto_internal::v1::{
    self as proto, DiscoverRequest, DiscoverResponse, GetMetadataRequest, GetMetadataResponse, JoinRequest,
    JoinResponse, Metadata, MetadataCommand, MetadataRejection, ProposeMetadataRequest, ProposeMetadataResponse,
    PutNode,
};
use omma_raft::group::Barrier;
use tonic::{Request, Response};

use super::errors::{self, cluster_forming};
use super::shard_api::{ApiResult, RpcResult};
use crate::cluster::{Cluster, peers};
use crate::node::Node;
use crate::sources;

impl MetadataService for Node {
    async fn get_metadata(&self, request: Request<GetMetadataRequest>) -> RpcResult<GetMetadataResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let (headers, _, request) = request.into_parts();
        if request.min_version > 0 {
            let mut changes = self.cluster.metadata.watch();
            let catch_up = async {
                let wait = changes.wait_for(|metadata| metadata.version >= request.min_version);
                drop(wait.await);
            };
            deadline.run("waiting for newer metadata", catch_up).await?;
        }
        if request.linearizable {
            let generation = headers.get(GENERATION_HEADER);
            self.cluster
                .check_generation(generation.map(|value| value.as_bytes()))?;
            self.replicas
                .metadata()
                .read_barrier(Barrier::Linearizable, deadline)
                .await?;
        }

        let metadata = self.cluster.metadata.current();
        if metadata.cluster_id.is_empty() {
            return Err(cluster_forming().into());
        }

        let mut response = GetMetadataResponse {
            // If the coordinator is handling a retry, this is the response that the first attempt got.
            saved_response: request
                .saved_response_for
                .as_ref()
                .and_then(|request| saved_responses::find(&metadata, request)),
            leaders: self.leader_hints(),
            // The score calibration of each loaded model, and whether the model supports text queries.
            model_traits: self.models.traits_by_vector_space(),
            ..GetMetadataResponse::default()
        };
        match self.cluster.metadata.update_for(&request) {
            Update::Unchanged => {}
            Update::Changes(changes) => response.changes = Some(changes),
            Update::Whole(metadata) => {
                response.metadata = Some(*metadata);
                // The types of computed fields, such as OCR, that users can add to a collection.
                response.sources = sources::user_addable_sources();
            }
        }
        Ok(Response::new(response))
    }

    async fn propose_metadata(&self, request: Request<ProposeMetadataRequest>) -> RpcResult<ProposeMetadataResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let ProposeMetadataRequest {
            command,
            quotas,
            client,
            dry_run,
        } = request.into_inner();
        let mut command = command.ok_or_else(|| errors::missing_field("command"))?;
        check_command(&command)?;
        // Replicas of the first release would drop this field, and so differ from the others.
        if let Some(Command::DeleteCollection(deletion)) = &mut command.command
            && !feature_level::is_upgraded(&self.cluster.metadata.current())
        {
            deletion.deleted_by.clear();
        }

        // Coordinators send quotas with the commands of clients. The cluster's own commands have no quotas.
        let outcome = match quotas {
            Some(quotas) => {
                self.admission
                    .propose_for_client(client, command, quotas, dry_run, deadline)
                    .await?
            }
            None => self.cluster.propose(command, deadline).await?,
        };
        Ok(Response::new(ProposeMetadataResponse { outcome: Some(outcome) }))
    }

    async fn discover(&self, _: Request<DiscoverRequest>) -> RpcResult<DiscoverResponse> {
        Ok(Response::new(self.cluster.discover_response().await))
    }

    async fn join(&self, request: Request<JoinRequest>) -> RpcResult<JoinResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let request = request.into_inner();
        let metadata = self.cluster.metadata.current();
        check_join(&metadata, &request)?;
        let command = if let Some(node) = request.read_replica {
            // A read replica repeats its request every few seconds, which must not grow the log.
            let replica = self.replicas.metadata();
            replica.read_barrier(Barrier::Linearizable, deadline).await?;
            if self.cluster.metadata.current().read_replicas.contains(&node) {
                let cluster_id = metadata.cluster_id.clone();
                return Ok(Response::new(JoinResponse { cluster_id }));
            }
            check_listener(&self.cluster, &node).await?;
            Command::PutReadReplica(node)
        } else {
            let node = request.node.ok_or_else(|| errors::missing_field("node"))?;
            check_address(&self.cluster, &metadata, &node).await?;
            Command::PutNode(PutNode { node: Some(node) })
        };

        // The placement controller later adds the new node to the metadata group as a learner.
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        let Some(Outcome::Rejection(rejection)) = self.cluster.propose(command, deadline).await?.outcome else {
            return Ok(Response::new(JoinResponse {
                cluster_id: metadata.cluster_id.clone(),
            }));
        };

        let (reason, message) = match MetadataRejection::try_from(rejection).unwrap_or_default() {
            MetadataRejection::NodeRemoved => {
                let message = "this node was removed from the cluster or replaced: to use it again, stop it, empty its \
                               data folder and start it as a new node";
                (Reason::NodeRemoved, message.to_owned())
            }
            MetadataRejection::TooManyReadReplicas => (
                Reason::QuotaExceeded,
                format!("the cluster already has the maximum of {MAX_READ_REPLICAS} read replicas"),
            ),
            rejection => (
                Reason::InvalidArgument,
                format!("the metadata leader rejected the node: {rejection:?}"),
            ),
        };
        Err(ApiError::new(reason, message).into())
    }
}

/// Rejects commands that only the metadata leader itself may propose, because they are dangerous. For example, a
/// replica stops if the feature level is raised above what it supports.
fn check_command(command: &MetadataCommand) -> ApiResult<()> {
    match command.command {
        Some(Command::RaiseFeatureLevel(_) | Command::FormCluster(_)) => {
            Err(ApiError::invalid_field("command", "may be sent by shard nodes only"))
        }
        _ => Ok(()),
    }
}

/// A new node at a known address replaces the node that was registered there. Before that happens, this checks that the
/// new node is really the one listening at the address, and that the old one has not merely moved.
async fn check_address(cluster: &Cluster, metadata: &Metadata, node: &proto::Node) -> ApiResult<()> {
    let is_displaced = |member: &&proto::Node| member.address == node.address && member.node_id != node.node_id;
    let displaced: Vec<_> = metadata.nodes.iter().filter(is_displaced).collect();
    if displaced.is_empty() {
        return Ok(());
    }

    for member in displaced.iter().filter(|member| member.state() != NodeState::Replaced) {
        if let Some(new_address) = cluster
            .addresses
            .get(member.node_id)
            .filter(|address| *address != node.address)
            && let Ok(peer) = peers::discover(&cluster.dialer, &new_address, DiscoverRequest {}).await
            && peer.node_id == member.node_id
        {
            let message = format!(
                "{} is still registered for node {}, which has moved to {new_address}: if two nodes have swapped \
                 addresses, give one of them an unused address first",
                node.address, member.node_id
            );
            return Err(ApiError::new(Reason::AddressInUse, message));
        }
    }

    check_listener(cluster, node).await
}

/// Checks that `node` is the one that responds at its address.
async fn check_listener(cluster: &Cluster, node: &proto::Node) -> ApiResult<()> {
    let (reason, message) = match peers::discover(&cluster.dialer, &node.address, DiscoverRequest {}).await {
        Ok(peer) if peer.node_id == node.node_id => return Ok(()),
        Ok(peer) => {
            let actual_id = peer.node_id;
            let address = &node.address;
            let new_id = node.node_id;
            let message = format!(
                "node {actual_id} is listening at {address}, not node {new_id}: give each node its own --advertise"
            );
            (Reason::AddressInUse, message)
        }
        Err(status) => {
            let message = format!("cannot check which node is at {}: {}", node.address, status.message());
            (Reason::NodeUnreachable, message)
        }
    };
    Err(ApiError::new(reason, message))
}

/// Rejects a node that belongs to another cluster, runs an outdated version, or uses a different default model.
fn check_join(metadata: &Metadata, request: &JoinRequest) -> ApiResult<()> {
    let cluster_id = &metadata.cluster_id;
    let requested_id = &request.cluster_id;
    if cluster_id.is_empty() {
        return Err(cluster_forming());
    }
    if !requested_id.is_empty() && requested_id != cluster_id {
        let message = format!("this is cluster {cluster_id}, not {requested_id}: check the peer list");
        return Err(ApiError::new(Reason::WrongCluster, message));
    }
    if request.feature_level < metadata.feature_level {
        let message = "the node's version is too old for this cluster: run the same version as the other nodes";
        return Err(ApiError::new(Reason::WrongCluster, message));
    }
    if request.encoder_space != metadata.encoder_space {
        let expected = metadata.encoder_space.clone().unwrap_or_default().id;
        let actual = request.encoder_space.clone().unwrap_or_default().id;
        let message = format!(
            "the cluster's encoder is {expected:?}, but the node's is {actual:?}: start it with the same --model"
        );
        return Err(ApiError::new(Reason::VectorSpaceMismatch, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::VectorSpace;
    use omma_proto_internal::v1::{RaiseFeatureLevel, SetMovesPaused};

    use super::*;

    #[test]
    fn only_nodes_raise_the_feature_level() {
        let error_reason = |command| {
            check_command(&MetadataCommand {
                command: Some(command),
                request: None,
            })
            .err()
            .map(|error| error.reason)
        };
        assert_eq!(
            error_reason(Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level: 1 })),
            Some(Reason::InvalidArgument)
        );
        assert_eq!(
            error_reason(Command::SetMovesPaused(SetMovesPaused { paused: true })),
            None
        );
    }

    #[test]
    fn a_node_joins_only_with_the_same_cluster_and_encoder_and_a_known_feature_level() {
        let space = Some(VectorSpace {
            id: "s".into(),
            dimension: 4,
        });
        let cluster = Metadata {
            cluster_id: "c".into(),
            encoder_space: space.clone(),
            ..Metadata::default()
        };
        let reason = |metadata: &Metadata, id: &str, space: &Option<VectorSpace>| {
            let request = JoinRequest {
                cluster_id: id.into(),
                encoder_space: space.clone(),
                node: None,
                read_replica: None,
                feature_level: 0,
            };
            check_join(metadata, &request).err().map(|error| error.reason)
        };
        assert_eq!(reason(&cluster, "", &space), None);
        assert_eq!(reason(&cluster, "c", &space), None);
        assert_eq!(reason(&cluster, "d", &space), Some(Reason::WrongCluster));
        assert_eq!(
            reason(
                &Metadata {
                    feature_level: 5,
                    ..cluster.clone()
                },
                "",
                &space
            ),
            Some(Reason::WrongCluster)
        );
        assert_eq!(reason(&cluster, "c", &None), Some(Reason::VectorSpaceMismatch));
        assert_eq!(reason(&Metadata::default(), "", &space), Some(Reason::ClusterForming));
    }
}
