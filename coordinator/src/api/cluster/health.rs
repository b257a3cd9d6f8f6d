//! Derives the cluster's health from the nodes' status reports. `omma status`, the web UI and the clients all show this
//! one assessment. It uses the cached cluster map, so it also works while the metadata group has no quorum.

mod group;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_nodes::cluster_map::ClusterMap;
use omma_proto::v1::{ClusterHealth, HealthState, NodeState};
use omma_proto_internal::v1::Node;
use tokio::time::Instant;

use self::group::GroupFault;
pub(super) use self::group::GroupHealth;
use super::status::NodeStatuses;

/// The maximum number of groups or nodes that one message names.
const MAX_LISTED_NAMES: usize = 8;

/// How long a group that has a quorum may be without a leader before it counts as unavailable.
const LEADER_WAIT: Duration = Duration::from_secs(1);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Calls `fetch` until no group is between two leaders, for at most [`LEADER_WAIT`]. Leadership moves whenever a node
/// stops or returns, and requests only wait for that. `time_left` is the caller's, who must still get an answer.
pub(super) async fn settled_statuses<F>(map: &ClusterMap, time_left: Duration, fetch: impl Fn() -> F) -> NodeStatuses
where
    F: Future<Output = NodeStatuses>,
{
    let deadline = Instant::now() + LEADER_WAIT.min(time_left / 2);
    loop {
        let responses = fetch().await;
        let awaits_leader = |group: &GroupHealth| group.fault == Some(GroupFault::NoLeader);
        let is_last_poll = Instant::now() + LEADER_POLL_INTERVAL > deadline;
        if is_last_poll || !assess_groups(map, &responses).iter().any(awaits_leader) {
            return responses;
        }
        tokio::time::sleep(LEADER_POLL_INTERVAL).await;
    }
}

fn assess_groups(map: &ClusterMap, responses: &NodeStatuses) -> Vec<GroupHealth> {
    std::iter::once(METADATA_GROUP)
        .chain(map.groups.keys().copied())
        .map(|id| GroupHealth::new(map, responses, id))
        .collect()
}

/// Assesses the cluster, given the `responses` of its reachable nodes. Read replicas can only cause warnings.
pub(super) fn assess(map: &ClusterMap, responses: &NodeStatuses) -> ClusterHealth {
    let groups = assess_groups(map, responses);
    let (missing_nodes, missing_idle_nodes): (Vec<_>, Vec<_>) = map
        .nodes
        .values()
        .filter(|node| !responses.contains_key(&node.node_id))
        .partition(|node| {
            map.replica_count(node.node_id) > 0 || groups.iter().any(|group| group.voters.contains(&node.node_id))
        });

    let mut problems = group_problems(&groups);
    problems.extend(missing_node_problems(map, responses, missing_nodes));
    problems.extend(node_problems(map, &map.nodes, responses));
    problems.extend(model_problems(responses));

    let mut warnings = zone_warnings(map, &groups);
    warnings.extend(replication_warning(map));
    warnings.extend(text_encoder_warning(responses));
    warnings.extend(flag_warnings(responses));
    warnings.extend(node_problems(map, &map.read_replicas, responses));
    for node in missing_idle_nodes
        .iter()
        .filter(|node| node.state() != NodeState::Replaced)
    {
        let address = &node.address;
        warnings.push(format!(
            "Node {address} is unreachable, but no group depends on it. Restart or remove it."
        ));
    }

    let state = if groups.iter().any(|group| group.state() == HealthState::Unavailable) {
        HealthState::Unavailable
    } else if problems.is_empty() {
        HealthState::Healthy
    } else {
        HealthState::Degraded
    };
    ClusterHealth {
        state: state.into(),
        problems,
        warnings,
    }
}

/// Returns one message for each fault, which names all groups that have it.
fn group_problems(groups: &[GroupHealth]) -> Vec<String> {
    let mut groups_by_fault: BTreeMap<GroupFault, Vec<GroupId>> = BTreeMap::new();
    for group in groups {
        if let Some(fault) = group.fault {
            groups_by_fault.entry(fault).or_default().push(group.id);
        }
    }
    groups_by_fault
        .iter()
        .map(|(fault, ids)| fault.describe(&format_groups(ids)))
        .collect()
}

/// Describes unreachable nodes, zone by zone.
fn missing_node_problems(map: &ClusterMap, responses: &NodeStatuses, missing_nodes: Vec<&Node>) -> Vec<String> {
    let mut problems = Vec::new();
    let mut addresses_by_zone: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in missing_nodes {
        if node.state() == NodeState::Replaced {
            problems.push(format!(
                "Node {} has lost its data. Its replicas have yet to be rebuilt on a new node.",
                node.address
            ));
        } else {
            addresses_by_zone.entry(&node.zone).or_default().push(&node.address);
        }
    }

    for (zone, addresses) in addresses_by_zone {
        let has_reachable_node = map
            .nodes
            .values()
            .any(|node| node.zone == zone && responses.contains_key(&node.node_id));
        problems.push(match addresses[..] {
            _ if !zone.is_empty() && !has_reachable_node => {
                format!("All nodes in zone {zone} are unreachable: {}.", format_list(&addresses))
            }
            [address] => format!("Node {address} is unreachable."),
            _ => format!("Nodes {} are unreachable.", format_list(&addresses)),
        });
    }
    problems
}

/// Describes the problems that the reachable ones among `nodes` report about themselves.
fn node_problems(map: &ClusterMap, nodes: &BTreeMap<NodeId, Node>, responses: &NodeStatuses) -> Vec<String> {
    let mut problems = Vec::new();
    for (id, response) in responses.iter().filter(|(id, _)| nodes.contains_key(id)) {
        let address = map.address(*id).unwrap_or_default();
        if response.is_disk_full {
            problems.push(format!("Node {address} has too little disk space for new images."));
        }
        if response.is_memory_full {
            problems.push(format!("Node {address} has too little memory for new images."));
        }

        let space = response
            .node
            .as_ref()
            .and_then(|node| node.encoder.as_ref()?.vector_space.as_ref());
        if let (Some(space), Some(cluster_space)) = (space, &map.encoder_space)
            && space != cluster_space
        {
            problems.push(format!(
                "Node {address} has the wrong model ({}). Start it with the cluster's --model.",
                space.id
            ));
        }
    }
    problems
}

/// Describes the models that no shard node can run.
fn model_problems(responses: &NodeStatuses) -> Vec<String> {
    let mut is_loaded_by_name: BTreeMap<&str, bool> = BTreeMap::new();
    for model in responses
        .values()
        .flat_map(|response| &response.node)
        .flat_map(|node| &node.models)
    {
        *is_loaded_by_name.entry(&model.name).or_default() |= model.loaded;
    }
    is_loaded_by_name
        .into_iter()
        .filter(|(_, is_loaded)| !is_loaded)
        .map(|(name, _)| format!("No node has loaded the model {name}. Requests that need it fail."))
        .collect()
}

fn zone_warnings(map: &ClusterMap, groups: &[GroupHealth]) -> Vec<String> {
    let mut groups_by_zone: BTreeMap<&str, Vec<GroupId>> = BTreeMap::new();
    for group in groups {
        for zone in group.critical_zones(map) {
            groups_by_zone.entry(zone).or_default().push(group.id);
        }
    }
    groups_by_zone
        .iter()
        .map(|(zone, ids)| format!("The quorum of {} depends on zone {zone}.", format_groups(ids)))
        .collect()
}

fn replication_warning(map: &ClusterMap) -> Option<String> {
    let factor = map.replication_factor;
    let pending = map
        .groups
        .values()
        .filter(|group| group.replicas.len() != factor as usize);
    let ids: Vec<GroupId> = pending.map(|group| group.group_id).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "The replication factor {factor} is yet to be reached in {}.",
            format_groups(&ids)
        )
    })
}

/// Returns one message for each flag that disagrees with the cluster, which names all nodes that have it.
fn flag_warnings(responses: &NodeStatuses) -> Vec<String> {
    let mut addresses_by_conflict: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in responses.values().flat_map(|response| &response.node) {
        for conflict in &node.flag_conflicts {
            addresses_by_conflict.entry(conflict).or_default().push(&node.address);
        }
    }
    let describe = |(conflict, addresses): (&str, Vec<&str>)| format!("On {}, {conflict}", format_list(&addresses));
    addresses_by_conflict.into_iter().map(describe).collect()
}

/// Warns if the results of a text query depend on which node embeds the text.
fn text_encoder_warning(responses: &NodeStatuses) -> Option<String> {
    let names: BTreeSet<&str> = responses
        .values()
        .filter_map(|response| response.node.as_ref()?.encoder.as_ref())
        .map(|encoder| encoder.text_encoder.as_str())
        .filter(|name| !name.is_empty())
        .collect();
    let names: Vec<_> = names.into_iter().collect();
    (names.len() > 1).then(|| format!("The text encoders of the nodes differ: {}.", format_list(&names)))
}

/// Formats ascending group IDs, such as "the metadata group and shard groups 1, 2".
fn format_groups(ids: &[GroupId]) -> String {
    match ids {
        [METADATA_GROUP] => "the metadata group".to_owned(),
        [METADATA_GROUP, others @ ..] => format!("the metadata group and {}", format_groups(others)),
        [id] => format!("shard group {id}"),
        _ => format!("shard groups {}", format_list(ids)),
    }
}

fn format_list(names: &[impl ToString]) -> String {
    let listed: Vec<_> = names.iter().take(MAX_LISTED_NAMES).map(ToString::to_string).collect();
    match names.len() - listed.len() {
        0 => listed.join(", "),
        omitted_count => format!("{} and {omitted_count} more", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests;
