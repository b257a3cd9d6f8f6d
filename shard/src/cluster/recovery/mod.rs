//! Recovery from quorum loss. One surviving node runs these steps at an operator's request:
//!
//! 1. Survey all reachable nodes. A dry run ends here.
//! 2. Move the survivors to a new generation, which [fences off](super::fence) all other nodes.
//! 3. Force a quorum in each group that has none, from its most up-to-date replica.
//! 4. Give each hash slot one owner, if the cluster has ever been resharded.
//! 5. Make the metadata match the shard groups. The cluster serves no requests between step 2 and this step.
//!
//! No progress is recorded, and none of the steps deletes images. An interrupted recovery is completed by a new one,
//! which plans from the state that it finds, and whose later generation invalidates any delayed steps of the first.

mod inspect;
mod read_replicas;
mod schemas;
mod slots;
mod steps;
mod survey;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason, reason_of};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto::v1::{
    GroupRecovery, RecoverClusterRequest, RecoverClusterResponse, RecoveryAction, RecoveryNode, RecoveryState,
};
use omma_proto_internal::v1::recovery_service_client::RecoveryServiceClient;
use omma_proto_internal::v1::{InspectNodeRequest, InspectNodeResponse, Node, RunRecoveryRequest};
use tonic::Status;

pub(crate) use self::inspect::inspect_node;
use self::steps::Recovery;
use self::survey::Survey;
use super::Cluster;
use super::peers::{self, PeerChannel};

/// In the first survey, a node that takes longer than this to respond is reported as lost.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);

type Client = RecoveryServiceClient<PeerChannel>;

/// Reports what survives of the cluster, and recovers it if the request confirms the lost nodes.
///
/// # Errors
/// Fails without an effect if the confirmation does not match the survey. After any other error, the request must be
/// repeated.
pub(crate) async fn run(
    cluster: &Cluster,
    request: RunRecoveryRequest,
    deadline: Deadline,
) -> Result<RecoverClusterResponse, ApiError> {
    let survey = Survey::new(&request.cluster_id, inspect_reachable_nodes(cluster).await?);
    if !survey.survivors.contains_key(&cluster.node_id) || !survey.belongs_to(&request.cluster_id) {
        let message = format!("{} is not a surviving member of the cluster", cluster.config.advertise);
        return Err(ApiError::new(Reason::ClusterForming, message));
    }

    let previous_cluster_id = survey.latest_cluster_id(&request.cluster_id);
    let request = request.request.unwrap_or_default();
    let mut response = describe(&survey);
    if response.state() == RecoveryState::NotNeeded {
        return Ok(response);
    }
    if request.lost_node_ids.is_empty() {
        response.warnings = read_replicas::warnings(cluster, &survey.metadata.read_replicas, &response.groups).await;
        return Ok(response);
    }
    check_lost_nodes(&request, &response)?;
    check_lost_groups(&request, &response.groups)?;

    // With the time as the generation, even recoveries on both sides of a network partition get different ones.
    let now_millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let generation = now_millis.max(survey.generation + 1);
    tracing::warn!(generation, lost_nodes = ?request.lost_node_ids, "recovering from quorum loss");
    let recovery = Recovery {
        cluster,
        request,
        first_survey: survey,
        previous_cluster_id,
        generation,
        deadline,
    };
    recovery.raise_fences().await?;
    recovery.restore_service(&mut response).await?;
    response.set_state(RecoveryState::Completed);
    tracing::warn!(cluster_id = response.cluster_id, warnings = ?response.warnings, "the cluster is recovered");
    Ok(response)
}

async fn connect(cluster: &Cluster, address: &str) -> Result<Client, Status> {
    let channel = peers::connect(&cluster.dialer, address).await?;
    Ok(Client::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES))
}

async fn inspect_peer(
    cluster: &Cluster,
    address: &str,
    request: InspectNodeRequest,
    deadline: Deadline,
) -> Result<InspectNodeResponse, Status> {
    let mut client = connect(cluster, address).await?;
    Ok(client.inspect_node(deadline.wrap_request(request)).await?.into_inner())
}

/// Collects the reports of this node, of the nodes that it knows, and of the nodes that those know.
async fn inspect_reachable_nodes(cluster: &Cluster) -> Result<Vec<InspectNodeResponse>, ApiError> {
    let mut pending: BTreeSet<String> = cluster.config.peers.iter().cloned().collect();
    pending.insert(cluster.config.advertise.clone());
    pending.extend(cluster.metadata.current().nodes.iter().map(|node| node.address.clone()));
    let mut visited = BTreeSet::new();
    let mut reports = Vec::new();

    while !pending.is_empty() {
        let deadline = Deadline::after(SURVEY_TIMEOUT);
        let requests = pending
            .iter()
            .map(|address| inspect_peer(cluster, address, Default::default(), deadline));
        let results = join_all(requests).await;
        for (address, result) in pending.iter().zip(results) {
            match result {
                Ok(report) => reports.push(report),
                // The error comes from the node itself, so the node is not lost.
                Err(status) if reason_of(&status).is_some() => return Err(node_error(address, &status)),
                Err(status) => tracing::info!(address, reason = status.message(), "a node is unreachable"),
            }
        }

        visited.append(&mut pending);
        for metadata in reports.iter().filter_map(|report| report.metadata.as_ref()) {
            pending.extend(metadata.nodes.iter().map(|node| node.address.clone()));
        }
        pending.retain(|address| !visited.contains(address));
    }
    Ok(reports)
}

fn node_error(address: &str, status: &Status) -> ApiError {
    let message = format!(
        "the recovery must be repeated, because of {address}: {}",
        status.message()
    );
    ApiError::new(Reason::GroupUnavailable, message)
}

/// Returns the response to a dry run.
fn describe(survey: &Survey) -> RecoverClusterResponse {
    let describe_node = |node: &Node| RecoveryNode {
        node_id: node.node_id,
        address: node.address.clone(),
        zone: node.zone.clone(),
    };
    RecoverClusterResponse {
        state: survey.state().into(),
        cluster_id: survey.metadata.cluster_id.clone(),
        surviving_nodes: survey.survivors.values().map(describe_node).collect(),
        lost_nodes: survey.lost_nodes().iter().map(describe_node).collect(),
        groups: survey.plan(),
        warnings: Vec::new(),
    }
}

/// Checks that the operator has declared every unreachable node lost, and no reachable one.
fn check_lost_nodes(request: &RecoverClusterRequest, dry_run: &RecoverClusterResponse) -> Result<(), ApiError> {
    let is_declared = |node: &RecoveryNode| request.lost_node_ids.contains(&node.node_id);
    let problem = if let Some(node) = dry_run.surviving_nodes.iter().find(|node| is_declared(node)) {
        format!(
            "includes node {}, which is running at {}: repeat the dry run",
            node.node_id, node.address
        )
    } else if let Some(node) = dry_run.lost_nodes.iter().find(|node| !is_declared(node)) {
        format!(
            "lacks the unreachable node {} at {}: start it, or declare it lost too",
            node.node_id, node.address
        )
    } else {
        return Ok(());
    };
    Err(ApiError::invalid_field("lost_node_ids", problem))
}

/// Checks that no group is recreated empty without the operator's consent.
fn check_lost_groups(request: &RecoverClusterRequest, plans: &[GroupRecovery]) -> Result<(), ApiError> {
    match plans.iter().find(|plan| plan.action() == RecoveryAction::Recreate) {
        Some(plan) if !request.recreate_lost_groups => {
            let problem = format!(
                "must be set, because no replica of shard group {} survives",
                plan.group_id
            );
            Err(ApiError::invalid_field("recreate_lost_groups", problem))
        }
        _ => Ok(()),
    }
}
