//! Tells the operator about the read replicas, which a recovery does not use, but which may hold the last copy of a
//! group.

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_proto::v1::{GroupRecovery, RecoveryAction};
use omma_proto_internal::v1::{InspectNodeResponse, Node};

use super::{SURVEY_TIMEOUT, inspect_peer};
use crate::cluster::Cluster;

/// Returns one warning for each of `read_replicas`.
pub(super) async fn warnings(cluster: &Cluster, read_replicas: &[Node], plans: &[GroupRecovery]) -> Vec<String> {
    let deadline = Deadline::after(SURVEY_TIMEOUT);
    let inspect = async |node: &Node| {
        let report = inspect_peer(cluster, &node.address, Default::default(), deadline).await;
        describe(node, report.ok(), plans)
    };
    join_all(read_replicas.iter().map(inspect)).await
}

fn describe(node: &Node, report: Option<InspectNodeResponse>, plans: &[GroupRecovery]) -> String {
    let is_same_node = |report: &InspectNodeResponse| report.node.as_ref().is_some_and(|n| n.node_id == node.node_id);
    let name = format!("the read replica at {}", node.address);
    let Some(report) = report.filter(is_same_node) else {
        return format!("{name} did not report what it holds. A recovery neither uses nor deletes its data");
    };

    let lost_groups = plans.iter().filter(|plan| plan.action() == RecoveryAction::Recreate);
    let copies: Vec<String> = lost_groups
        .filter_map(|plan| report.replicas.iter().find(|replica| replica.group_id == plan.group_id))
        .filter(|replica| replica.image_count > 0)
        .map(|replica| format!("group {} (images: {})", replica.group_id, replica.image_count))
        .collect();
    if copies.is_empty() {
        return format!("{name} is up. A recovery does not use it: it stops, and keeps its data");
    }
    format!(
        "{name} may hold the LAST COPY of {}. A recovery does not use it: it stops, and keeps its data",
        copies.join(", ")
    )
}
