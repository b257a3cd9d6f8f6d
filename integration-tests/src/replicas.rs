//! Reads from single replicas, directly from the shard nodes.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{Context, Result, ensure};
use omma_cluster::schema::{self, Schema};
use omma_proto::v1::{Consistency, GetClusterStatusResponse, NodeState, NodeStatus};
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto_internal::v1::placement_service_client::PlacementServiceClient;
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::{
    GetImagesRequest, GetMetadataRequest, GroupHits, GroupQuery, GroupRequestHeader, Metadata, ObserveNodeRequest,
    ObserveNodeResponse, SearchGroupRequest,
};

use crate::client::channel;
use crate::cluster::Cluster;
use crate::placement::group_of;

/// IDs per request.
const BATCH_SIZE: usize = 500;

/// Returns the state that a node reports to the metadata leader.
pub async fn observe_node(cluster: &Cluster, node: usize) -> Result<ObserveNodeResponse> {
    let mut client = PlacementServiceClient::new(channel(cluster.shard_address(node)?)?);
    Ok(client.observe_node(ObserveNodeRequest {}).await?.into_inner())
}

/// Returns the entry of shard node `node` in the cluster status.
pub fn node_status(cluster: &Cluster, status: &GetClusterStatusResponse, node: usize) -> Result<NodeStatus> {
    let address = cluster.shard_address(node)?;
    // A replaced node stays in the list for a while, with the same address.
    let is_match = |n: &&NodeStatus| n.address == address && n.state() != NodeState::Replaced;
    status
        .nodes
        .iter()
        .find(is_match)
        .cloned()
        .with_context(|| format!("{address} is not in the status"))
}

/// Fetches a node's copy of the metadata.
pub async fn node_metadata(cluster: &Cluster, node: usize) -> Result<Metadata> {
    let mut client = MetadataServiceClient::new(channel(cluster.shard_address(node)?)?);
    let response = client.get_metadata(GetMetadataRequest::default()).await?.into_inner();
    response
        .metadata
        .with_context(|| format!("shard node {node} has no metadata"))
}

/// Looks up `ids` on every running replica, and returns a description of each missing copy.
pub async fn find_missing(cluster: &Cluster, collection: &str, ids: &[String]) -> Result<Vec<String>> {
    let running = (0..cluster.nodes()).filter(|n| cluster.shard_process(*n).is_ok_and(|p| p.pid().is_some()));
    let metadata = node_metadata(cluster, running.clone().next().context("no node runs")?).await?;
    let by_group = ids_by_group(&metadata, ids)?;
    let mut lost = Vec::new();
    for node in running {
        let node_id = metadata
            .nodes
            .iter()
            .chain(&metadata.read_replicas)
            .find(|n| cluster.shard_address(node).is_ok_and(|a| a == n.address));
        let node_id = node_id
            .with_context(|| format!("shard node {node} is not in the metadata"))?
            .node_id;
        for (&group_id, ids) in &by_group {
            let group = metadata
                .groups
                .iter()
                .find(|group| group.group_id == group_id)
                .context("a group vanished")?;
            if !group.replicas.contains(&node_id) && !group.read_replicas.contains(&node_id) {
                continue;
            }
            let header = header(&metadata, collection, group_id)?;
            let present = stored_ids(cluster, node, &header, ids).await?;
            let absent = ids.iter().filter(|id| !present.contains(id.as_str()));
            lost.extend(absent.map(|id| format!("{id} (group {group_id}, shard node {node})")));
        }
    }
    Ok(lost)
}

/// Runs `query` on the replica of each shard group on `node`, which must host all groups.
pub async fn search_replicas(
    cluster: &Cluster,
    node: usize,
    collection: &str,
    query: &GroupQuery,
) -> Result<Vec<GroupHits>> {
    let metadata = node_metadata(cluster, node).await?;
    let mut hits = Vec::new();
    let mut client = ShardServiceClient::new(channel(cluster.shard_address(node)?)?);
    for group in metadata.groups.iter().filter(|group| group.group_id != 0) {
        let header = Some(header(&metadata, collection, group.group_id)?);
        let queries = vec![query.clone()];
        let request = SearchGroupRequest {
            header,
            queries,
            consistency: Consistency::Any.into(),
            ..Default::default()
        };
        hits.extend(client.search_group(request).await?.into_inner().hits);
    }
    Ok(hits)
}

fn ids_by_group<'i>(metadata: &Metadata, ids: &'i [String]) -> Result<BTreeMap<u32, Vec<&'i String>>> {
    let mut groups: BTreeMap<u32, Vec<&String>> = BTreeMap::new();
    for id in ids {
        groups.entry(group_of(metadata, id)?.group_id).or_default().push(id);
    }
    Ok(groups)
}

fn header(metadata: &Metadata, collection: &str, group_id: u32) -> Result<GroupRequestHeader> {
    let entries = metadata
        .collections
        .iter()
        .filter_map(|e| Some((e.collection.as_ref()?, e.last_field_id)));
    let by_name: HashMap<_, _> = entries.map(|entry| (entry.0.name.as_str(), entry)).collect();
    let (collection, last_field_id) = by_name
        .get(collection)
        .with_context(|| format!("no collection {collection} in the metadata"))?;
    Ok(GroupRequestHeader {
        group_id,
        epoch: metadata.epoch,
        ..schema::group_request_header(collection, *last_field_id)
    })
}

async fn stored_ids(
    cluster: &Cluster,
    node: usize,
    header: &GroupRequestHeader,
    ids: &[&String],
) -> Result<HashSet<String>> {
    let mut client = ShardServiceClient::new(channel(cluster.shard_address(node)?)?);
    let mut present = HashSet::new();
    for batch in ids.chunks(BATCH_SIZE) {
        let request = GetImagesRequest {
            header: Some(header.clone()),
            ids: batch.iter().map(|&id| id.clone()).collect(),
            field_ids: header.fields.iter().map(|field| field.id).collect(),
            consistency: Consistency::Any.into(),
            ..GetImagesRequest::default()
        };
        let response = client
            .get_images(request)
            .await
            .with_context(|| format!("querying shard node {node}"))?;
        for image in response.into_inner().images {
            for field in Schema::from(header).user_fields().filter(|field| field.is_vector()) {
                let dimension =
                    schema::values::whole_image_embedding(&image.values, field.id).map(|embedding| embedding.len());
                ensure!(
                    dimension == Some(field.dimension()),
                    "{} has an embedding of {dimension:?} dimensions for {}",
                    image.id,
                    field.name
                );
            }
            present.insert(image.id);
        }
    }
    Ok(present)
}
