//! Executes a recovery that the operator has confirmed.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use omma_cluster::generation::{append_generation, descends_from};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_metadata::recovery::must_pause;
use omma_proto::v1::{RecoverClusterRequest, RecoverClusterResponse, RecoveryAction};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    CompleteRecovery, Fence, GroupContent, InspectNodeRequest, MetadataCommand, ProposeMetadataRequest,
    RaiseFenceRequest, ResetGroupSlotsRequest,
};
use tonic::Status;

use super::survey::Survey;
use super::{Client, check_lost_groups, connect, inspect_peer, node_error, schemas, slots};
use crate::cluster::{Cluster, peers};

/// How often the survivors are polled while their groups elect leaders.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A confirmed recovery.
pub(super) struct Recovery<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) request: RecoverClusterRequest,
    /// The survey that the confirmation was checked against. It determines the survivors.
    pub(super) first_survey: Survey,
    /// The cluster ID that this recovery extends; see [`Survey::latest_cluster_id`].
    pub(super) previous_cluster_id: String,
    pub(super) generation: u64,
    pub(super) deadline: Deadline,
}

/// A survey in which every group has a leader.
struct SurveyWithLeaders {
    survey: Survey,
    leaders: BTreeMap<GroupId, NodeId>,
    /// What the leaders of the shard groups have stored.
    contents: BTreeMap<GroupId, GroupContent>,
}

impl SurveyWithLeaders {
    fn from_survey(survey: Survey) -> Option<Self> {
        let mut leaders = BTreeMap::new();
        let mut contents = BTreeMap::new();
        for group in survey.group_ids() {
            let (node, replica) = survey.leader(group)?;
            leaders.insert(group, node.node_id);
            if group != METADATA_GROUP {
                contents.insert(group, replica.content.clone()?);
            }
        }
        Some(Self {
            survey,
            leaders,
            contents,
        })
    }
}

impl Recovery<'_> {
    fn address(&self, node_id: NodeId) -> &str {
        self.first_survey
            .survivors
            .get(&node_id)
            .map_or("", |node| &node.address)
    }

    /// Returns a function that converts the status of a failed request to `node_id` into the recovery's error.
    fn error(&self, node_id: NodeId) -> impl Fn(Status) -> ApiError {
        move |status| node_error(self.address(node_id), &status)
    }

    async fn client(&self, node_id: NodeId) -> Result<Client, ApiError> {
        connect(self.cluster, self.address(node_id))
            .await
            .map_err(self.error(node_id))
    }

    pub(super) async fn raise_fences(&self) -> Result<(), ApiError> {
        let fence = Fence {
            generation: self.generation,
            survivor_ids: self.first_survey.survivors.keys().copied().collect(),
        };
        for &node_id in &fence.survivor_ids {
            let request = self.deadline.wrap_request(RaiseFenceRequest {
                fence: Some(fence.clone()),
            });
            self.client(node_id)
                .await?
                .raise_fence(request)
                .await
                .map_err(self.error(node_id))?;
        }
        Ok(())
    }

    /// Runs the steps after the fencing, and adds the new cluster ID and the warnings for the operator to `response`.
    pub(super) async fn restore_service(&self, response: &mut RecoverClusterResponse) -> Result<(), ApiError> {
        let mut inspection = InspectNodeRequest {
            with_content: true,
            with_slot_counts: false,
        };
        let mut state = self.force_quorums(inspection).await?;
        let was_resharded = slots::last_move_id(&state.survey.metadata, &state.contents) > 0;
        if was_resharded {
            inspection.with_slot_counts = true;
            state = self.force_quorums(inspection).await?;
        }

        let schemas = schemas::compare(&state.survey.metadata, &state.contents);
        let lost_nodes = self.first_survey.lost_nodes();
        // Forcing the quorum may have applied the completion of an earlier recovery, whose ID coordinators then follow.
        let applied_id = &state.survey.metadata.cluster_id;
        let previous_cluster_id = if descends_from(&self.previous_cluster_id, applied_id) {
            &self.previous_cluster_id
        } else {
            applied_id
        };
        let mut command = CompleteRecovery {
            previous_cluster_id: previous_cluster_id.clone(),
            generation: self.generation,
            groups: state.survey.placement(&lost_nodes),
            lost_nodes,
            newer_collections: schemas.newer_collections,
            time: Some(SystemTime::now().into()),
            ..CompleteRecovery::default()
        };
        if was_resharded {
            self.reset_slots(&state, &mut command).await?;
        }
        self.complete(state.leaders[&METADATA_GROUP], command).await?;

        response.cluster_id = append_generation(previous_cluster_id, self.generation);
        response.warnings = schemas.warnings;
        for job in state.survey.metadata.jobs.iter().filter(|job| must_pause(job)) {
            response.warnings.push(format!(
                "job {} changes or deletes images of {}, and was paused: resume or cancel it",
                job.id, job.collection
            ));
        }
        Ok(())
    }

    /// Surveys the survivors again. Fails unless all of them are still there.
    async fn survey(&self, request: InspectNodeRequest) -> Result<Survey, ApiError> {
        self.cluster.check_in_recovery(self.generation)?;
        let inspect = |node_id| async move {
            let report = inspect_peer(self.cluster, self.address(node_id), request, self.deadline).await;
            match report.map_err(self.error(node_id))? {
                report if report.node.as_ref().is_some_and(|node| node.node_id == node_id) => Ok(report),
                _ => Err(self.error(node_id)(Status::unavailable("it has lost its data"))),
            }
        };
        let reports = try_join_all(self.first_survey.survivors.keys().copied().map(inspect)).await?;
        Ok(Survey::new(&self.first_survey.metadata.cluster_id, reports))
    }

    /// Forces quorums until every group has a leader. Each round makes a new plan, because logs may have grown before
    /// the fence was raised, and because applying the rest of the metadata log may add groups.
    async fn force_quorums(&self, inspection: InspectNodeRequest) -> Result<SurveyWithLeaders, ApiError> {
        loop {
            let survey = self.survey(inspection).await?;
            let mut plans = survey.plan();
            plans.retain(|plan| plan.action() != RecoveryAction::Keep);
            check_lost_groups(&self.request, &plans)?;

            for plan in &plans {
                let request = self.deadline.wrap_request(survey.force_request(plan, self.generation));
                self.client(plan.node_id)
                    .await?
                    .force_quorum(request)
                    .await
                    .map_err(self.error(plan.node_id))?;
            }
            if plans.is_empty()
                && let Some(state) = SurveyWithLeaders::from_survey(survey)
            {
                return Ok(state);
            }
            tokio::time::sleep(ELECTION_POLL_INTERVAL).await;
        }
    }

    /// Tells each group which slots it owns, and records the result in `command`.
    async fn reset_slots(&self, state: &SurveyWithLeaders, command: &mut CompleteRecovery) -> Result<(), ApiError> {
        let mut plan = slots::plan(&state.survey.metadata, &state.contents);
        for group in &mut command.groups {
            let Some(reset) = plan.resets.remove(&group.group_id) else {
                continue;
            };
            group.slots.clone_from(&reset.owned_slots);

            let leader = state.leaders[&group.group_id];
            let request = self.deadline.wrap_request(ResetGroupSlotsRequest {
                generation: self.generation,
                group_id: group.group_id,
                reset: Some(reset),
            });
            let response = self.client(leader).await?.reset_group_slots(request).await;
            group.slot_assignment_log_index = response.map_err(self.error(leader))?.into_inner().log_index;
        }
        command.slot_moves = plan.cleanup_moves;
        command.last_move_id = plan.last_move_id;
        Ok(())
    }

    async fn complete(&self, metadata_leader: NodeId, command: CompleteRecovery) -> Result<(), ApiError> {
        let request = ProposeMetadataRequest {
            command: Some(MetadataCommand {
                command: Some(Command::CompleteRecovery(command)),
                request: None,
            }),
            ..ProposeMetadataRequest::default()
        };
        let result = peers::propose_metadata(&self.cluster.dialer, self.address(metadata_leader), request).await;
        result.map(drop).map_err(self.error(metadata_leader))
    }
}
