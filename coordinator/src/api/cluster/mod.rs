//! Handlers for cluster administration: status, nodes, models, and the progress of rebalancing and resharding.

pub(super) mod erasure;
mod health;
pub(super) mod models;
mod moves;
pub(super) mod nodes;
pub(super) mod recovery;
pub(super) mod replication;
pub(super) mod status;

use omma_common::error::ApiError;
use omma_proto::v1 as pb;

use crate::context::Context;

pub(crate) async fn cluster_status(
    context: Context,
    _: pb::GetClusterStatusRequest,
) -> Result<pb::GetClusterStatusResponse, ApiError> {
    let map = context.cluster().map().await?;
    let fetch = || status::fetch_all_statuses(context.cluster(), &map);
    let responses = health::settled_statuses(&map, context.deadline.remaining(), fetch).await;
    Ok(pb::GetClusterStatusResponse {
        cluster_id: map.cluster_id.clone(),
        epoch: map.epoch,
        nodes: status::node_statuses(&map, &map.nodes, &responses),
        read_replicas: status::node_statuses(&map, &map.read_replicas, &responses),
        replication_factor: map.replication_factor,
        encoder_nodes: status::encoder_nodes(&responses),
        groups: status::group_statuses(&map, &responses),
        vector_space: map.encoder_space.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        moves_paused: map.moves_paused,
        target_group_count: map.target_groups,
        health: Some(health::assess(&map, &responses)),
    })
}
