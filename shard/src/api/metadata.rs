//! The metadata service: the cluster map, the collections, and joining the cluster.

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::tls::Dialer;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::metadata_service_server::MetadataService;
use omma_proto::internal::v1::{
    self as proto, DiscoverRequest, DiscoverResponse, GetMetadataRequest, GetMetadataResponse, JoinRequest,
    JoinResponse, Metadata, MetadataCommand, MetadataRejection, ProposeMetadataRequest, ProposeMetadataResponse,
    PutNode,
};
use tonic::{Request, Response};

use super::errors::{self, cluster_forming};
use super::shard_api::{ApiResult, RpcResult};
use crate::features;
use crate::group::Barrier;
use crate::metadata::answers;
use crate::node::{Node, peers};

#[tonic::async_trait]
impl MetadataService for Node {
    async fn get_metadata(&self, request: Request<GetMetadataRequest>) -> RpcResult<GetMetadataResponse> {
        let deadline = Deadline::of(request.metadata());
        let request = request.into_inner();
        if request.linearizable {
            self.metadata_replica
                .read_barrier(Barrier::Linearizable, deadline)
                .await?;
        }
        let metadata = self.metadata.current();
        if metadata.cluster_id.is_empty() {
            return Err(cluster_forming().into());
        }
        let other = !request.known_cluster_id.is_empty() && request.known_cluster_id != metadata.cluster_id;
        let newer = other || metadata.version > request.known_version;
        Ok(Response::new(GetMetadataResponse {
            metadata: newer.then(|| for_coordinators(&metadata, request.backup_of)),
            sources: if newer { features::addable() } else { Vec::new() },
            answer: request
                .saved_response_for
                .and_then(|request| answers::find(&metadata, &request)),
            leaders: self.leader_hints(),
            traits: self.models.traits(),
        }))
    }

    async fn propose_metadata(&self, request: Request<ProposeMetadataRequest>) -> RpcResult<ProposeMetadataResponse> {
        let deadline = Deadline::of(request.metadata());
        let ProposeMetadataRequest {
            command,
            quotas,
            client,
            dry_run,
        } = request.into_inner();
        let command = command.ok_or_else(|| errors::missing("command"))?;
        check_command(&command)?;
        let outcome = match quotas {
            Some(quotas) => {
                self.propose_for_client(client, command, quotas, dry_run, deadline)
                    .await?
            }
            None => self.propose(command, deadline).await?,
        };
        Ok(Response::new(ProposeMetadataResponse { outcome: Some(outcome) }))
    }

    async fn discover(&self, _: Request<DiscoverRequest>) -> RpcResult<DiscoverResponse> {
        Ok(Response::new(self.discovery().await))
    }

    async fn join(&self, request: Request<JoinRequest>) -> RpcResult<JoinResponse> {
        let deadline = Deadline::of(request.metadata());
        let request = request.into_inner();
        let metadata = self.metadata.current();
        check_join(&metadata, &request)?;
        let node = request.node.ok_or_else(|| errors::missing("node"))?;
        check_address(&self.dialer, &metadata, &node).await?;
        // The metadata leader sees the new node and makes it a learner.
        let put = MetadataCommand {
            command: Some(Command::PutNode(PutNode { node: Some(node) })),
            request: None,
        };
        let Some(Outcome::Rejection(why)) = self.propose(put, deadline).await?.outcome else {
            return Ok(Response::new(JoinResponse {
                cluster_id: metadata.cluster_id.clone(),
            }));
        };
        let (reason, text) = match MetadataRejection::try_from(why).unwrap_or_default() {
            MetadataRejection::NodeRemoved => {
                let text = "this node was removed from the cluster, or another has taken its place: to use it again, stop \
                            it, empty its data folder and start it as a new node";
                (Reason::NodeRemoved, text.to_owned())
            }
            why => (
                Reason::InvalidArgument,
                format!("the metadata leader refused the node: {why:?}"),
            ),
        };
        Err(ApiError::new(reason, text).into())
    }
}

/// The metadata without their large parts, which only shard nodes need, and the backup of the collection `backup_of`.
fn for_coordinators(metadata: &Metadata, backup_of: u64) -> Metadata {
    let mut metadata = Metadata {
        requests: Vec::new(),
        saved_responses: Vec::new(),
        ..metadata.clone()
    };
    metadata
        .subscriptions
        .iter_mut()
        .filter(|entry| entry.collection_uid != backup_of)
        .for_each(|entry| entry.embedding.clear());
    metadata
}

/// Only the metadata leader may raise the feature level: too high a level would stop every replica.
fn check_command(command: &MetadataCommand) -> ApiResult<()> {
    match command.command {
        Some(Command::RaiseFeatureLevel(_) | Command::FormCluster(_)) => {
            Err(ApiError::field("command", "may be sent by shard nodes only"))
        }
        _ => Ok(()),
    }
}

/// A new node at a known address replaces the node that the cluster knows there. It must be the node that answers at this
/// address now.
async fn check_address(dialer: &Dialer, metadata: &Metadata, node: &proto::Node) -> ApiResult<()> {
    if !metadata
        .nodes
        .iter()
        .any(|n| n.address == node.address && n.node_id != node.node_id)
    {
        return Ok(());
    }
    let (reason, text) = match peers::discover(dialer, &node.address, DiscoverRequest {}).await {
        Ok(there) if there.node_id == node.node_id => return Ok(()),
        Ok(there) => {
            let here = there.node_id;
            let address = &node.address;
            let new = node.node_id;
            let text = format!("node {here} answers at {address}, not node {new}: give each node its own --advertise");
            (Reason::AddressInUse, text)
        }
        Err(status) => {
            let text = format!("cannot check who is at {}: {}", node.address, status.message());
            (Reason::NodeUnreachable, text)
        }
    };
    Err(ApiError::new(reason, text))
}

/// Refuses a node of another cluster, of too old a version, or with another encoder.
fn check_join(metadata: &Metadata, request: &JoinRequest) -> ApiResult<()> {
    let ours = &metadata.cluster_id;
    let theirs = &request.cluster_id;
    if ours.is_empty() {
        return Err(cluster_forming());
    }
    if !theirs.is_empty() && theirs != ours {
        let text = format!("this is cluster {ours}, not {theirs}: check the peer list");
        return Err(ApiError::new(Reason::WrongCluster, text));
    }
    if request.feature_level < metadata.feature_level {
        let text = "the node's version is too old for this cluster: run the same version as the other nodes";
        return Err(ApiError::new(Reason::WrongCluster, text));
    }
    if request.encoder_space != metadata.encoder_space {
        let [ours, theirs] =
            [&metadata.encoder_space, &request.encoder_space].map(|space| space.clone().unwrap_or_default().id);
        let text = format!("the cluster's encoder is {ours:?}, the node's {theirs:?}: start it with the same --model");
        return Err(ApiError::new(Reason::VectorSpaceMismatch, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::{RaiseFeatureLevel, SetMovesPaused};
    use omma_proto::v1::VectorSpace;

    use super::*;

    #[test]
    fn only_nodes_raise_the_feature_level() {
        let of = |command| {
            check_command(&MetadataCommand {
                command: Some(command),
                request: None,
            })
            .err()
            .map(|e| e.reason)
        };
        assert_eq!(
            of(Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level: 1 })),
            Some(Reason::InvalidArgument)
        );
        assert_eq!(of(Command::SetMovesPaused(SetMovesPaused { paused: true })), None);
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
        let reason = |m: &Metadata, id: &str, space: &Option<VectorSpace>| {
            let request = JoinRequest {
                cluster_id: id.into(),
                encoder_space: space.clone(),
                node: None,
                feature_level: 0,
            };
            check_join(m, &request).err().map(|e| e.reason)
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
