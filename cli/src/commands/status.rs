//! `omma status`: shows nodes, models and shard groups.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use indicatif::DecimalBytes;
use omma_client::Omma;
use omma_client::proto::{GetClusterStatusResponse, GroupStatus, ModelStatus, NodeState, NodeStatus};
use omma_common::models::name_in_cluster;

use super::Context;
use super::collection::show;
use crate::exit::CliError;
use crate::json;
use crate::table::Table;
use crate::text::{duration, hex, proto_duration, thousands};

/// Most collections that are shown.
const COLLECTIONS: usize = 20;
/// How long the status waits for them: it is needed most when the cluster cannot answer.
const PATIENCE: Duration = Duration::from_secs(1);

pub(crate) async fn run(context: &Context) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let status = omma.status().await?;
    let collections = if context.output.json {
        String::new()
    } else {
        collections(&omma.with_timeout(PATIENCE)).await
    };
    context
        .output
        .result(|| serde_json::json!(status), || human(&status) + &collections)
}

/// The fields of the first collections, as far as the cluster tells them in time.
async fn collections(omma: &Omma) -> String {
    let mut listed = omma.list_collections().await.unwrap_or_default();
    let more = if listed.len() > COLLECTIONS {
        "`omma collection list` shows all collections.\n"
    } else {
        ""
    };
    listed.truncate(COLLECTIONS);
    let counted = listed
        .into_iter()
        .map(async |listed| omma.get_collection(&listed.name).await.unwrap_or(listed));
    let counted = join_all(counted).await;
    if counted.is_empty() {
        String::new()
    } else {
        format!("\n{}{more}", show::table(&counted))
    }
}

fn human(status: &GetClusterStatusResponse) -> String {
    let space = match &status.vector_space {
        Some(space) => format!("{} ({} numbers)", space.id, space.dimension),
        None => "unknown".to_owned(),
    };
    format!(
        "Cluster {}, epoch {}, coordinator {}\nVector space {space}\n{}{}{}\n{}\n{}{}",
        status.cluster_id,
        status.epoch,
        status.version,
        other_models(status),
        text_towers(&status.nodes),
        if status.moves_paused {
            "Moves are paused: `omma cluster resume` resumes them\n"
        } else {
            ""
        },
        nodes(status),
        models(status),
        groups(status)
    )
}

/// A line for each node whose model is not the cluster's.
fn other_models(status: &GetClusterStatusResponse) -> String {
    let line = |node: &NodeStatus| {
        let own = node.encoder.as_ref()?.vector_space.as_ref()?;
        let advice = "start it with the cluster's --model";
        (own != status.vector_space.as_ref()?).then(|| {
            format!(
                "WRONG MODEL: {} has the vector space {}; {advice}\n",
                node.address, own.id
            )
        })
    };
    status.nodes.iter().filter_map(line).collect()
}

/// A line about the text towers, if there are any. If they differ, the same words have different hits at each node.
fn text_towers(nodes: &[NodeStatus]) -> String {
    let encoders = nodes.iter().filter_map(|node| node.encoder.as_ref());
    let towers: BTreeSet<&str> = encoders
        .map(|encoder| encoder.text_tower.as_str())
        .filter(|name| !name.is_empty())
        .collect();
    match towers.into_iter().collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        [one] => format!("Text tower {one}\n"),
        several => format!("The text towers of the nodes differ: {}\n", several.join(", ")),
    }
}

fn nodes(status: &GetClusterStatusResponse) -> String {
    let mut columns = vec![
        "node",
        "address",
        "state",
        ">up",
        "device",
        "model",
        ">pictures/s",
        ">encoded",
        ">thumbnails",
    ];
    if status.nodes.iter().any(|node| !node.zone.is_empty()) {
        columns.push("zone");
    }
    let mut table = Table::new(&columns);
    let default = status.nodes.iter().find_map(default_model).map(|model| &model.name);
    for node in &status.nodes {
        let replicas = status.groups.iter().flat_map(|group| &group.replicas);
        let thumbnails = replicas
            .filter(|r| r.node_id == node.node_id)
            .map(|r| r.thumbnail_bytes)
            .sum();
        let encoder = node.encoder.clone().unwrap_or_default();
        table.row([
            short(node.node_id),
            node.address.clone(),
            state(node),
            if node.reachable {
                duration(proto_duration(node.uptime.as_ref()))
            } else {
                String::new()
            },
            encoder.device,
            encoder.model,
            default_model(node).map(rate).unwrap_or_default(),
            if node.encoder.is_some() {
                thousands(encoder.images_encoded)
            } else {
                String::new()
            },
            if node.reachable {
                DecimalBytes(thumbnails).to_string()
            } else {
                String::new()
            },
            node.zone.clone(),
        ]);
    }
    for node in &status.encoder_nodes {
        let own = node
            .models
            .iter()
            .find(|model| Some(&model.name) == default)
            .cloned()
            .unwrap_or_default();
        let encoded = thousands(
            node.models
                .iter()
                .fold(0, |sum, model| model.images_encoded.saturating_add(sum)),
        );
        let id = short(node.node_id);
        let state = "up, only encodes".into();
        let rate = rate(&own);
        table.row([
            id,
            node.name.clone(),
            state,
            String::new(),
            own.device,
            own.name,
            rate,
            encoded,
        ]);
    }
    table.render()
}

/// The model that a node was started with.
fn default_model(node: &NodeStatus) -> Option<&ModelStatus> {
    let name = name_in_cluster(&node.encoder.as_ref()?.model);
    node.models.iter().find(|model| model.name == name)
}

fn rate(model: &ModelStatus) -> String {
    match model.images_per_second {
        _ if !model.loaded => String::new(),
        slow @ ..10.0 => format!("{slow:.1}"),
        fast => thousands(fast.round() as u64),
    }
}

/// A row for each model on each node, unless the nodes have only the model that they were started with.
fn models(status: &GetClusterStatusResponse) -> String {
    let shard_nodes = status.nodes.iter().map(|node| (&node.address, &node.models));
    let nodes = Vec::from_iter(shard_nodes.chain(status.encoder_nodes.iter().map(|node| (&node.name, &node.models))));
    if nodes
        .iter()
        .all(|(_, models)| models.len() <= 1 && models.iter().all(|model| model.loaded))
    {
        return String::new();
    }
    let mut all = Vec::from_iter(
        nodes
            .iter()
            .flat_map(|(node, models)| models.iter().map(move |model| (model, node))),
    );
    all.sort_by_key(|(model, _)| &model.name);
    let mut table = Table::new(&["model", "node", "device", ">pictures/s", ">encoded", "state"]);
    for (model, node) in all {
        let state = match model.error.as_str() {
            _ if model.loaded => "loaded".to_owned(),
            "" => "NOT LOADED".to_owned(),
            problem => format!("NOT LOADED: {problem}"),
        };
        let cells = [
            &model.name,
            *node,
            &model.device,
            &rate(model),
            &thousands(model.images_encoded),
            &state,
        ];
        table.row(cells.map(String::clone));
    }
    table.render() + "\n"
}

fn groups(status: &GetClusterStatusResponse) -> String {
    let mut table = Table::new(&[
        "group",
        ">slots",
        "replicas",
        "replica",
        "role",
        ">applied",
        ">images",
        ">graph",
        ">unindexed",
        "digest",
    ]);
    for group in &status.groups {
        let name = if group.group_id == 0 {
            "metadata".into()
        } else {
            group.group_id.to_string()
        };
        // Only the first line of a group names it.
        let mut first = [name, group.slot_count.to_string(), agreement(group)];
        for replica in &group.replicas {
            let mut row = Vec::from(std::mem::take(&mut first));
            row.push(address(status, replica.node_id));
            if replica.reachable {
                row.extend([
                    json::name(replica.role()),
                    thousands(replica.applied_index),
                    thousands(replica.image_count),
                    thousands(replica.graph_count),
                    thousands(replica.unindexed_count),
                    hex(&replica.digest[..replica.digest.len().min(6)]),
                ]);
            } else {
                row.push("unreachable".into());
            }
            table.row(row);
        }
    }
    table.render()
}

fn agreement(group: &GroupStatus) -> String {
    match json::name(group.sync_state()).as_str() {
        _ if group.leader_node_id == 0 => "NO LEADER".into(),
        "different" => "DIFFERENT".into(),
        other => other.replace('_', " "),
    }
}

/// "up, draining"
fn state(node: &NodeStatus) -> String {
    let reached = if node.reachable { "up" } else { "unreachable" };
    match node.state() {
        NodeState::Active | NodeState::Unspecified => reached.to_owned(),
        state => format!("{reached}, {}", json::name(state)),
    }
}

/// Address of a node, or the end of its id if the cluster does not know it.
pub(super) fn address(status: &GetClusterStatusResponse, node_id: u64) -> String {
    let known = status.nodes.iter().find(|n| n.node_id == node_id);
    known.map_or_else(|| short(node_id), |n| n.address.clone())
}

/// Shortens a node id to its last digits, which usually differ between nodes.
fn short(node_id: u64) -> String {
    format!("…{:04x}", node_id & 0xffff)
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{EncoderStatus, ReplicaRole, ReplicaStatus, SyncState, VectorSpace};

    use super::*;

    #[test]
    fn problems_stand_out_in_the_status() {
        let replica = ReplicaStatus {
            node_id: 1,
            reachable: true,
            role: ReplicaRole::Leader.into(),
            applied_index: 1200,
            thumbnail_bytes: 20_470_000,
            ..Default::default()
        };
        let gone = ReplicaStatus {
            node_id: 2,
            ..Default::default()
        };
        let group = GroupStatus {
            group_id: 1,
            leader_node_id: 1,
            replicas: vec![replica, gone],
            sync_state: SyncState::Diverged.into(),
            ..Default::default()
        };
        let leaderless = GroupStatus {
            group_id: 2,
            replicas: vec![ReplicaStatus::default()],
            ..Default::default()
        };
        let space = |id: &str| {
            Some(VectorSpace {
                id: id.into(),
                dimension: 2,
            })
        };
        let status = GetClusterStatusResponse {
            vector_space: space("ours"),
            nodes: vec![NodeStatus {
                encoder: Some(EncoderStatus {
                    text_tower: "omma-text-1".into(),
                    vector_space: space("other"),
                    ..Default::default()
                }),
                models: vec![ModelStatus {
                    name: "big".into(),
                    error: "no memory".into(),
                    ..Default::default()
                }],
                node_id: 1,
                address: "a:1".into(),
                reachable: true,
                state: NodeState::Draining.into(),
                ..Default::default()
            }],
            groups: vec![group, leaderless],
            ..Default::default()
        };
        let text = human(&status);
        for part in [
            "DIFFERENT",
            "NO LEADER",
            "NOT LOADED: no memory",
            "WRONG MODEL: a:1",
            "unreachable",
            "a:1",
            "1,200",
            "leader",
            "up, draining",
            "omma-text-1",
            "20.47 MB",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
    }
}
