//! Uploads model files and field weights to the shard nodes. The cluster metadata only stores their digests.
//!
//! A field's weights are a matrix from which shard nodes compute the field's value, given an image's embedding.
//! Learned projections, automatic tags and the 2D embedding map have such weights.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODEL_CHUNK_BYTES;
use omma_nodes::cluster_map::ClusterMap;
use omma_nodes::error::NodeRequestError;
use omma_nodes::node_client::NodeRequest;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::metadata_command::Command;

use crate::context::Context;

/// A node that takes longer to store a chunk, or to report its progress in loading a model, counts as unreachable.
const NODE_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the sorted, distinct addresses of the shard nodes. The cluster map can list an address twice:
/// for a node that was replaced, and for the node that replaced it.
pub(crate) fn node_addresses(map: &ClusterMap) -> Vec<&str> {
    let distinct_addresses: BTreeSet<&str> = map.nodes.values().map(|node| node.address.as_str()).collect();
    distinct_addresses.into_iter().collect()
}

/// Sends `request` once to the node at `address`, with a timeout of [`NODE_TIMEOUT`].
pub(crate) async fn send_to_node<R: NodeRequest>(
    context: &Context,
    address: &str,
    request: R,
) -> Result<R::Response, NodeRequestError> {
    context
        .cluster()
        .nodes
        .get(address)?
        .send(context.deadline.capped_at(NODE_TIMEOUT), request)
        .await
}

/// Moves the data of all field weights out of a command, so that it is not written to the Raft log.
pub(super) fn take_weights(command: &mut Command) -> Vec<pb::Weights> {
    let fields = match command {
        Command::ReplaceMap(replace) => {
            let layouts = replace.settings.iter_mut().flat_map(|settings| &mut settings.layout);
            return layouts.map(take_data).collect();
        }
        Command::AddField(add_field) => add_field.field.as_mut_slice(),
        Command::CreateCollection(node::CreateCollection {
            collection: Some(collection),
        })
        | Command::RestoreCollection(node::RestoreCollection {
            collection: Some(collection),
            ..
        }) => &mut collection.fields,
        _ => &mut [],
    };

    fields
        .iter_mut()
        .filter_map(pb::Field::weights_mut)
        .map(take_data)
        .collect()
}

fn take_data(weights: &mut pb::Weights) -> pb::Weights {
    pb::Weights {
        data: std::mem::take(&mut weights.data),
        ..weights.clone()
    }
}

/// Uploads weights to all shard nodes. Fails unless a majority of them store the weights.
pub(super) async fn upload_weights(context: &Context, weights: &pb::Weights) -> Result<(), ApiError> {
    let map = context.cluster().map().await?;
    let addresses = node_addresses(&map);
    let uploads: Vec<_> = addresses
        .iter()
        .map(|address| upload_to_node(context, address, weights))
        .collect();

    let errors: Vec<ApiError> = join_all(uploads).await.into_iter().filter_map(Result::err).collect();
    let success_count = addresses.len() - errors.len();
    let has_majority = success_count > addresses.len() / 2;
    match errors.first() {
        Some(error) if !has_majority => Err(error.clone()),
        _ => Ok(()),
    }
}

async fn upload_to_node(context: &Context, address: &str, weights: &pb::Weights) -> Result<(), ApiError> {
    for (index, chunk) in weights.data.chunks(MAX_MODEL_CHUNK_BYTES).enumerate() {
        let part = pb::UploadModelFileRequest {
            digest: weights.digest.clone(),
            size_bytes: weights.size_bytes,
            offset: (index * MAX_MODEL_CHUNK_BYTES) as u64,
            data: chunk.to_vec(),
        };
        let request = node::StoreModelFileRequest {
            chunk: Some(part),
            client: Some(context.client.0),
        };
        let response = send_to_node(context, address, request)
            .await
            .map_err(|failure| failure.error)?;
        if response.received_bytes == weights.size_bytes {
            return Ok(());
        }
    }
    Err(ApiError::new(
        Reason::NodeUnreachable,
        format!("the node {address} did not store all of the field's weights"),
    ))
}
