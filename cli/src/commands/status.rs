//! `omma status`: shows the cluster's health, zones, nodes, models and shard groups.
//!
//! A shard group is a Raft group that owns some of the slots into which image IDs are hashed. Shard nodes host its
//! replicas. Encoder nodes store nothing, and only compute embeddings.
//!
//! The epoch is the version of the cluster's topology, and a move transfers a replica to another node, or slots to
//! another group.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::DecimalBytes;
use omma_cli_common::text::{duration_from_proto, format_duration, format_thousands, hex};
use omma_client::Omma;
use omma_client::proto::{
    ClusterHealth, GetClusterStatusResponse, GroupStatus, HealthState, ModelStatus, NodeState, NodeStatus, ReplicaRole,
    ReplicaStatus, SyncState,
};
use omma_common::ids::METADATA_GROUP;
use omma_common::models::name_in_cluster;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::json;
use omma_terminal::table::{Column, Table};

use super::collection::show;

/// The maximum number of collections to show.
const MAX_COLLECTIONS: usize = 20;
/// The timeout for fetching collections. It is short, because `omma status` must also work on an unhealthy cluster.
const COLLECTIONS_TIMEOUT: Duration = Duration::from_secs(1);
/// Each replica reports a digest of its data. If replicas have diverged, the table shows this many leading bytes.
const DIGEST_PREFIX_BYTES: usize = 6;

pub(crate) async fn run(context: &Context) -> Result<(), CliError> {
    let omma = context.connect().await?;
    print_status(context, &omma).await
}

/// Prints the status, and fails unless the cluster is healthy.
pub(super) async fn print_status(context: &Context, omma: &Omma) -> Result<(), CliError> {
    let status = omma.status().await?;
    let state = status.health.as_ref().map(ClusterHealth::state).unwrap_or_default();
    let collections = if context.output.json {
        String::new()
    } else {
        collection_table(&omma.with_timeout(COLLECTIONS_TIMEOUT)).await
    };
    let print_result = context
        .output
        .print_result(|| serde_json::json!(status), || render_text(&status) + &collections);

    // An unhealthy state takes precedence over a print error, because a closed pipe gives the exit code 0.
    match state {
        HealthState::Healthy => print_result,
        HealthState::Degraded => Err(CliError::Degraded),
        HealthState::Unavailable | HealthState::Unspecified => {
            Err(CliError::Unavailable("the cluster is unavailable".into()))
        }
    }
}

/// Renders the first few collections with their fields. Anything that cannot be fetched in time is omitted.
async fn collection_table(omma: &Omma) -> String {
    let mut collections = omma.list_collections().await.unwrap_or_default();
    let hint = if collections.len() > MAX_COLLECTIONS {
        "`omma collection list` shows all collections.\n"
    } else {
        ""
    };
    collections.truncate(MAX_COLLECTIONS);

    let collections = show::with_counts(omma, collections).await;
    if collections.is_empty() {
        String::new()
    } else {
        let table = show::field_table(omma, &collections).await;
        format!("\n{table}{hint}")
    }
}

fn render_text(status: &GetClusterStatusResponse) -> String {
    format!(
        "{}\nCluster {}, epoch {}, coordinator {}\n{}{}\n{}\n{}{}",
        status.health.as_ref().map(health_summary).unwrap_or_default(),
        status.cluster_id,
        status.epoch,
        status.version,
        zone_summary(&status.nodes),
        if status.moves_paused {
            "Moves are paused. Run `omma cluster resume` to continue.\n"
        } else {
            ""
        },
        node_table(status),
        model_table(status),
        group_table(status)
    )
}

fn health_summary(health: &ClusterHealth) -> String {
    let mut text = format!("Health: {}\n", describe_health(health.state()));
    text.extend(health.problems.iter().map(|problem| format!("  {problem}\n")));
    text.extend(health.warnings.iter().map(|warning| format!("  Warning: {warning}\n")));
    text
}

fn describe_health(state: HealthState) -> &'static str {
    match state {
        HealthState::Healthy => "healthy",
        HealthState::Degraded => "DEGRADED",
        HealthState::Unavailable => "UNAVAILABLE",
        HealthState::Unspecified => "UNKNOWN",
    }
}

/// Returns a line with the number of reachable nodes in each zone, or nothing if no node has a zone.
fn zone_summary(nodes: &[NodeStatus]) -> String {
    if nodes.iter().all(|node| node.zone.is_empty()) {
        return String::new();
    }

    let mut nodes_by_zone: BTreeMap<&str, Vec<&NodeStatus>> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.state() != NodeState::Replaced) {
        let zone = if node.zone.is_empty() { "no zone" } else { &node.zone };
        nodes_by_zone.entry(zone).or_default().push(node);
    }
    let mut zones = Vec::new();
    for (zone, nodes) in nodes_by_zone {
        let up_count = nodes.iter().filter(|node| node.reachable).count();
        zones.push(format!("{zone} ({up_count} of {} up)", nodes.len()));
    }
    format!("Zones: {}\n", zones.join(", "))
}

fn node_table(status: &GetClusterStatusResponse) -> String {
    let mut columns = vec![
        Column::left("node"),
        Column::left("address"),
        Column::left("state"),
        Column::right("uptime"),
        Column::left("device"),
        Column::left("model"),
        Column::right("images/s"),
        Column::right("encoded"),
        Column::right("thumbnails"),
    ];
    if status.nodes.iter().any(|node| !node.zone.is_empty()) {
        columns.push(Column::left("zone"));
    }

    let mut table = Table::new(&columns);
    let default_model_name = status.nodes.iter().find_map(default_model).map(|model| &model.name);
    for node in all_nodes(status) {
        let replicas = status.groups.iter().flat_map(all_replicas);
        let thumbnail_bytes = replicas
            .filter(|replica| replica.node_id == node.node_id)
            .map(|replica| replica.thumbnail_bytes)
            .sum();
        let encoder = node.encoder.clone().unwrap_or_default();
        table.add_row([
            node.node_id.to_string(),
            node.address.clone(),
            describe_node_state(status, node),
            if node.reachable {
                format_duration(duration_from_proto(node.uptime.as_ref()))
            } else {
                String::new()
            },
            encoder.device,
            encoder.model,
            default_model(node).map(format_throughput).unwrap_or_default(),
            if node.encoder.is_some() {
                format_thousands(encoder.images_encoded)
            } else {
                String::new()
            },
            if node.reachable {
                DecimalBytes(thumbnail_bytes).to_string()
            } else {
                String::new()
            },
            node.zone.clone(),
        ]);
    }

    for node in &status.encoder_nodes {
        let model = node
            .models
            .iter()
            .find(|model| Some(&model.name) == default_model_name)
            .cloned()
            .unwrap_or_default();
        let encoded_count = format_thousands(
            node.models
                .iter()
                .fold(0, |sum, model| model.images_encoded.saturating_add(sum)),
        );
        let id = node.node_id.to_string();
        let state = "up, encoder only".into();
        let throughput = format_throughput(&model);
        table.add_row([
            id,
            node.name.clone(),
            state,
            String::new(),
            model.device,
            model.name,
            throughput,
            encoded_count,
        ]);
    }
    table.render()
}

/// Returns the model that a node was started with.
fn default_model(node: &NodeStatus) -> Option<&ModelStatus> {
    let name = name_in_cluster(&node.encoder.as_ref()?.model);
    node.models.iter().find(|model| model.name == name)
}

fn format_throughput(model: &ModelStatus) -> String {
    match model.images_per_second {
        _ if !model.loaded => String::new(),
        rate @ ..10.0 => format!("{rate:.1}"),
        rate => format_thousands(rate.round() as u64),
    }
}

/// Renders one row per model and node. Returns an empty string if no node has several models and all models are
/// loaded, because the node table already shows everything in that case.
fn model_table(status: &GetClusterStatusResponse) -> String {
    let shard_nodes = all_nodes(status).map(|node| (&node.address, &node.models));
    let encoder_nodes = status.encoder_nodes.iter().map(|node| (&node.name, &node.models));
    let nodes: Vec<_> = shard_nodes.chain(encoder_nodes).collect();
    if nodes
        .iter()
        .all(|(_, models)| models.len() <= 1 && models.iter().all(|model| model.loaded))
    {
        return String::new();
    }

    let mut instances: Vec<_> = nodes
        .iter()
        .flat_map(|(node, models)| models.iter().map(move |model| (model, node)))
        .collect();
    instances.sort_by_key(|(model, _)| &model.name);

    let mut table = Table::new(&[
        Column::left("model"),
        Column::left("node"),
        Column::left("device"),
        Column::right("images/s"),
        Column::right("encoded"),
        Column::left("state"),
    ]);
    for (model, node) in instances {
        let state = match model.error.as_str() {
            _ if model.loaded => "loaded".to_owned(),
            "" => "NOT LOADED".to_owned(),
            error => format!("NOT LOADED: {error}"),
        };
        let cells = [
            &model.name,
            *node,
            &model.device,
            &format_throughput(model),
            &format_thousands(model.images_encoded),
            &state,
        ];
        table.add_row(cells.map(String::clone));
    }
    table.render() + "\n"
}

/// Renders one row per replica. "Applied" is the index of the last applied Raft log entry. "Indexed" counts the images
/// in the vector indexes, and "unindexed" counts the images that are still waiting to be added.
fn group_table(status: &GetClusterStatusResponse) -> String {
    let mut table = Table::new(&[
        Column::left("group"),
        Column::right("slots"),
        Column::left("health"),
        Column::left("replicas"),
        Column::left("replica"),
        Column::left("zone"),
        Column::left("role"),
        Column::right("applied"),
        Column::right("images"),
        Column::right("indexed"),
        Column::right("unindexed"),
        Column::left("digest"),
    ]);
    for group in &status.groups {
        let name = if group.group_id == METADATA_GROUP {
            "metadata".into()
        } else {
            group.group_id.to_string()
        };
        // These cells only appear in the group's first row: `mem::take` leaves empty strings for the following rows.
        let mut group_cells = [
            name,
            group.slot_count.to_string(),
            describe_health(group.health()).into(),
            describe_sync_state(group),
        ];
        for replica in all_replicas(group) {
            let mut row = Vec::from(std::mem::take(&mut group_cells));
            row.push(node_address(status, replica.node_id));
            let node = all_nodes(status).find(|node| node.node_id == replica.node_id);
            row.push(node.map(|node| node.zone.clone()).unwrap_or_default());
            if replica.reachable {
                row.extend([
                    describe_role(group, replica.role()),
                    format_thousands(replica.applied_index),
                    format_thousands(replica.image_count),
                    format_thousands(replica.graph_count),
                    format_thousands(replica.unindexed_count),
                ]);
                if group.sync_state() == SyncState::Diverged {
                    row.push(hex(&replica.digest[..replica.digest.len().min(DIGEST_PREFIX_BYTES)]));
                }
            } else {
                row.push("unreachable".into());
            }
            table.add_row(row);
        }
    }
    table.without_empty_columns().render()
}

/// Formats a replica's role. A leader that has lost its quorum keeps its Raft role, but can commit nothing.
fn describe_role(group: &GroupStatus, role: ReplicaRole) -> String {
    match (role, group.health()) {
        (ReplicaRole::Leader, HealthState::Unavailable) => "former leader".into(),
        _ => json::enum_name(role),
    }
}

fn describe_sync_state(group: &GroupStatus) -> String {
    match json::enum_name(group.sync_state()).as_str() {
        _ if group.health() == HealthState::Unavailable => "NO LEADER".into(),
        "diverged" => "DIVERGED".into(),
        other => other.replace('_', " "),
    }
}

/// Formats a node's reachability and state, such as "up, draining".
fn describe_node_state(status: &GetClusterStatusResponse, node: &NodeStatus) -> String {
    let reachability = if node.reachable { "up" } else { "unreachable" };
    if status.read_replicas.contains(node) {
        let shard_groups = status.groups.iter().filter(|group| group.group_id != METADATA_GROUP);
        return format!(
            "{reachability}, read replica of {}/{} groups",
            node.replica_count,
            shard_groups.count()
        );
    }
    match node.state() {
        NodeState::Active | NodeState::Unspecified => reachability.to_owned(),
        state => format!("{reachability}, {}", json::enum_name(state)),
    }
}

fn all_nodes(status: &GetClusterStatusResponse) -> impl Iterator<Item = &NodeStatus> {
    status.nodes.iter().chain(&status.read_replicas)
}

fn all_replicas(group: &GroupStatus) -> impl Iterator<Item = &ReplicaStatus> {
    group.replicas.iter().chain(&group.read_replicas)
}

/// Returns a node's address, or its ID if the node is not in `status`.
pub(super) fn node_address(status: &GetClusterStatusResponse, node_id: u64) -> String {
    let node = all_nodes(status).find(|node| node.node_id == node_id);
    node.map_or_else(|| node_id.to_string(), |node| node.address.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_ids_are_printed_as_commands_accept_them() {
        let status = GetClusterStatusResponse {
            nodes: vec![NodeStatus {
                node_id: u64::MAX,
                ..Default::default()
            }],
            ..Default::default()
        };
        assert!(node_table(&status).contains("18446744073709551615"));
        assert_eq!(node_address(&status, 70_000), "70000");
    }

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
        let unreachable_replica = ReplicaStatus {
            node_id: 2,
            ..Default::default()
        };

        let group = GroupStatus {
            group_id: 1,
            leader_node_id: 1,
            replicas: vec![replica, unreachable_replica],
            sync_state: SyncState::Diverged.into(),
            ..Default::default()
        };
        let leaderless = GroupStatus {
            group_id: 2,
            health: HealthState::Unavailable.into(),
            replicas: vec![ReplicaStatus::default()],
            ..Default::default()
        };

        let status = GetClusterStatusResponse {
            health: Some(ClusterHealth {
                state: HealthState::Unavailable.into(),
                problems: vec!["A problem.".into()],
                warnings: vec!["A risk.".into()],
            }),
            nodes: vec![NodeStatus {
                zone: "west".into(),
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
        let text = render_text(&status);

        assert!(
            text.starts_with("Health: UNAVAILABLE\n  A problem.\n  Warning: A risk.\n"),
            "{text}"
        );
        for part in [
            "DIVERGED",
            "NO LEADER",
            "NOT LOADED: no memory",
            "Zones: west (1 of 1 up)",
            "unreachable",
            "a:1",
            "1,200",
            "leader",
            "up, draining",
            "20.47 MB",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
    }
}
