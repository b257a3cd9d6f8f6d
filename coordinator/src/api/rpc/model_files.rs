//! Hands files to the shard nodes: those of models, and the weights of projections. The metadata only have their digests.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODEL_PART_BYTES;
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1 as pb;

use crate::cluster_map::ClusterMap;
use crate::context::Context;
use crate::error::CallError;
use crate::node_client::NodeRequest;

/// A node that takes longer to store a part, or to say how far it is with a model, counts as unreachable.
const NODE_TIMEOUT: Duration = Duration::from_secs(8);

/// The addresses of the shard nodes, ordered and each once: a node may have replaced another one at its address.
pub(crate) fn addresses(map: &ClusterMap) -> Vec<&str> {
    let all: BTreeSet<&str> = map.nodes.values().map(|node| node.address.as_str()).collect();
    all.into_iter().collect()
}

pub(crate) async fn call<R: NodeRequest>(
    context: &Context,
    address: &str,
    request: R,
) -> Result<R::Response, CallError> {
    context
        .cluster()
        .nodes
        .get(address)?
        .call(context.deadline.within(NODE_TIMEOUT), request)
        .await
}

/// Takes the weights out of a command, and returns the projections with them.
pub(super) fn take_projections(command: &mut Command) -> Vec<pb::Projection> {
    let fields = match command {
        Command::AddField(add) => add.field.as_mut_slice(),
        Command::CreateCollection(node::CreateCollection { collection: Some(new) })
        | Command::RestoreCollection(node::RestoreCollection {
            collection: Some(new), ..
        }) => &mut new.fields,
        _ => &mut [],
    };
    let take = |own: &mut pb::Projection| pb::Projection {
        weights: std::mem::take(&mut own.weights),
        ..own.clone()
    };
    fields
        .iter_mut()
        .filter_map(|field| field.projection.as_mut())
        .map(take)
        .collect()
}

/// Returns once a majority of the nodes have the weights of a projection.
pub(super) async fn store(context: &Context, projection: &pb::Projection) -> Result<(), ApiError> {
    let map = context.cluster().map().await?;
    let weights = &projection.weights;
    let digest = &projection.digest;
    let size_bytes = projection.size_bytes;
    let store = async |address: &str| {
        for (offset, data) in (0..)
            .step_by(MAX_MODEL_PART_BYTES)
            .zip(weights.chunks(MAX_MODEL_PART_BYTES))
        {
            let part = Some(pb::UploadModelFileRequest {
                digest: digest.clone(),
                size_bytes,
                offset,
                data: data.to_vec(),
            });
            let stored = call(
                context,
                address,
                node::StoreModelFileRequest {
                    part,
                    client: Some(context.client.0),
                },
            )
            .await;
            if stored.map_err(|failure| failure.error)?.received_bytes == size_bytes {
                return Ok(());
            }
        }
        Err(ApiError::new(
            Reason::NodeUnreachable,
            format!("the node {address} has not taken all of a projection"),
        ))
    };
    let addresses = addresses(&map);
    let failures = Vec::from_iter(
        join_all(addresses.iter().map(|address| store(address)).collect::<Vec<_>>())
            .await
            .into_iter()
            .filter_map(Result::err),
    );
    match failures.first() {
        Some(failure) if 2 * failures.len() >= addresses.len() => Err(failure.clone()),
        _ => Ok(()),
    }
}
