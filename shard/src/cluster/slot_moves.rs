//! Moves hash slots, and the images whose IDs hash to them, from a source shard group to a target group.
//!
//! Moves are driven by the leader of the metadata group, the Raft group that stores the cluster map (which shard group
//! owns which slots). The leader copies the images in *passes* while writes continue. Each pass copies what has changed
//! since the previous pass. Once a pass is small, writes are blocked for a final pass, the cluster map switches to the
//! target, and the source purges its copy.
//!
//! A *step* is a command that takes the source or the target to the next state of the move, such as blocking writes.
//! A *round* is one iteration of the loop in [`run`], which works on all pending moves for a short time.
//!
//! The leader keeps no essential state in memory. Each group reports its progress, and rejects a step or a batch that
//! is out of order. A new leader can therefore resume a move, and two concurrent leaders do no harm.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_engine::images::move_steps::{MoveAction, MoveSide, next_action};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::placement_service_client::PlacementServiceClient;
use omma_proto_internal::v1::{
    AdvanceSlotMove, AdvanceSlotMoveRequest, AdvanceSlotMoveResponse, EndSlotMove, EventPosition, ExportEventsRequest,
    ExportEventsResponse, ExportSlotsRequest, ImportEventsRequest, ImportSlotsRequest, Metadata, PurgeSlotsRequest,
    SlotAction, SlotCursor, SlotMove, SwitchSlots,
};
use omma_raft::LogIndex;
use tokio::time::Instant;
use tonic::Status;

use super::peers::PeerChannel;
use super::{Cluster, peers};

/// The delay between rounds while no slots are moving.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The delay between rounds while moves are paused or blocked.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);
/// The delay between rounds while slots are moving.
const BUSY_INTERVAL: Duration = Duration::from_millis(5);
/// The delay after a failed step.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How long a move runs before this node checks that it is still the metadata leader.
const MAX_ROUND_DURATION: Duration = Duration::from_millis(500);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// After a copy pass with at most this many changes, writes are blocked for the final pass.
const CAUGHT_UP_MAX_CHANGES: usize = 256;
/// After this many passes, writes are blocked regardless. New writes are then arriving too fast to catch up.
const MAX_PASSES: u32 = 10;

/// Executes the pending slot moves whenever this node leads the metadata group. Never returns.
pub(crate) async fn run(cluster: &Cluster) {
    let mut movers: HashMap<u64, SlotMover> = HashMap::new();
    loop {
        let metadata = cluster.metadata.current();
        if metadata.slot_moves.is_empty() || !cluster.is_metadata_leader().await {
            movers.clear();
            tokio::time::sleep(IDLE_INTERVAL).await;
            continue;
        }

        movers.retain(|id, _| metadata.slot_moves.iter().any(|slot_move| slot_move.move_id == *id));
        for slot_move in &metadata.slot_moves {
            movers
                .entry(slot_move.move_id)
                .or_insert_with(|| SlotMover::new(slot_move));
        }

        let delays = join_all(movers.values_mut().map(|mover| mover.run_round(cluster))).await;
        tokio::time::sleep(delays.into_iter().min().unwrap_or(IDLE_INTERVAL)).await;
    }
}

/// Drives one slot move, and tracks its progress.
struct SlotMover {
    move_id: u64,
    source: GroupClient,
    target: GroupClient,
    /// The number of changes copied in the current pass, or `None` if a previous leader started the pass.
    changes_in_pass: Option<usize>,
    completed_pass_count: u32,
    /// Whether the target is close enough to the source for the final pass.
    is_caught_up: bool,
    /// The collection UID and key at which the source continues to purge records. It is `(0, 0)` before the purge has
    /// started, and `None` once it has finished.
    purge_cursor: Option<(u64, u64)>,
    /// The collection UID and position of the last subscription event that the target has imported, or `(0, None)` if
    /// it has imported none.
    last_event: (u64, Option<EventPosition>),
}

/// A connection to a group's leader. Followers reject requests, so the next replica is tried after each failure.
#[derive(Default)]
struct GroupClient {
    group: GroupId,
    client: Option<PlacementServiceClient<PeerChannel>>,
    /// Which of the group's replicas to connect to, modulo their number.
    replica_index: usize,
}

impl GroupClient {
    async fn client(
        &mut self,
        cluster: &Cluster,
        metadata: &Metadata,
    ) -> Result<PlacementServiceClient<PeerChannel>, String> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }

        let group = metadata.groups.iter().find(|group| group.group_id == self.group);
        let replicas = group.map_or(&[][..], |group| &group.replicas);
        let replica = replicas.get(self.replica_index % replicas.len().max(1));
        let node = replica.and_then(|id| metadata.nodes.iter().find(|node| node.node_id == *id));
        let node = node.ok_or_else(|| format!("no replica of group {} is known", self.group))?;
        let client = peers::placement_client(&cluster.dialer, &node.address)
            .await
            .map_err(|error| self.fail_over(&error))?;
        Ok(self.client.insert(client).clone())
    }

    /// Switches to the next replica after a failed request, and returns the error message.
    fn fail_over(&mut self, status: &Status) -> String {
        self.client = None;
        self.replica_index += 1;
        status.message().to_owned()
    }

    /// Executes `step`, and returns the group's resulting state. The default step only reads the state.
    async fn execute_step(
        &mut self,
        cluster: &Cluster,
        metadata: &Metadata,
        step: AdvanceSlotMove,
    ) -> Result<AdvanceSlotMoveResponse, String> {
        let request = AdvanceSlotMoveRequest {
            group_id: self.group,
            step: Some(step),
        };
        let mut client = self.client(cluster, metadata).await?;
        let response = client
            .advance_slot_move(Deadline::after(STEP_TIMEOUT).wrap_request(request))
            .await;
        Ok(response.map_err(|error| self.fail_over(&error))?.into_inner())
    }
}

impl SlotMover {
    fn new(slot_move: &SlotMove) -> Self {
        Self {
            move_id: slot_move.move_id,
            source: GroupClient {
                group: slot_move.from_group_id,
                ..GroupClient::default()
            },
            target: GroupClient {
                group: slot_move.to_group_id,
                ..GroupClient::default()
            },
            changes_in_pass: None,
            completed_pass_count: 0,
            is_caught_up: false,
            purge_cursor: Some((0, 0)),
            last_event: (0, None),
        }
    }

    /// Advances the move for up to [`MAX_ROUND_DURATION`], and returns how long to wait before the next round.
    async fn run_round(&mut self, cluster: &Cluster) -> Duration {
        let deadline = Instant::now() + MAX_ROUND_DURATION;
        while Instant::now() < deadline {
            let metadata = cluster.metadata.current();
            let Some(slot_move) = metadata
                .slot_moves
                .iter()
                .find(|slot_move| slot_move.move_id == self.move_id)
            else {
                return BUSY_INTERVAL;
            };
            match self.run_action(cluster, &metadata, slot_move).await {
                Ok(true) => {}
                Ok(false) => return WAITING_INTERVAL,
                Err(reason) => {
                    tracing::info!(move_id = self.move_id, %reason, "a slot move step failed; will retry");
                    return RETRY_INTERVAL;
                }
            }
        }
        BUSY_INTERVAL
    }

    /// Runs the next action; returns false if the move must wait.
    async fn run_action(
        &mut self,
        cluster: &Cluster,
        metadata: &Metadata,
        slot_move: &SlotMove,
    ) -> Result<bool, String> {
        let move_id = self.move_id;
        // Read the current state of both groups, by sending each a step that changes nothing.
        let (source, target) = tokio::join!(
            self.source.execute_step(cluster, metadata, AdvanceSlotMove::default()),
            self.target.execute_step(cluster, metadata, AdvanceSlotMove::default())
        );
        let source = source?;
        let target = target?;

        let is_purged = self.purge_cursor.is_none();
        match next_action(
            slot_move,
            metadata.moves_paused,
            self.is_caught_up,
            is_purged,
            &source,
            &target,
        ) {
            MoveAction::Wait => return Ok(false),
            MoveAction::Step(side, action) => {
                if action == SlotAction::Release {
                    // After this step, the source rejects reads of the slots. First wait for the nodes to receive the
                    // new cluster map, which routes those reads to the target.
                    cluster
                        .wait_applied(
                            metadata,
                            METADATA_GROUP,
                            cluster.replicas.metadata().status().applied_index,
                        )
                        .await;
                }

                // Only the `Accept` step, which makes the target serve the slots, uses this index. At that point, it is
                // the Raft log index at which the source blocked writes. The target must have imported all changes up
                // to that index.
                let imported_index = source.r#move.as_ref().map_or(0, |slot_move| slot_move.step_index);
                let step = AdvanceSlotMove {
                    move_id,
                    action: action.into(),
                    slots: slot_move.slots.clone(),
                    imported_index,
                };
                let (client, previous_state) = match side {
                    MoveSide::Source => (&mut self.source, source),
                    MoveSide::Target => (&mut self.target, target),
                };
                let group = client.group;
                let step_name = action.as_str_name();
                if client.execute_step(cluster, metadata, step).await? == previous_state {
                    return Err(format!("group {group} did not accept the step {step_name}"));
                }
                tracing::info!(move_id, group, step = step_name, "executed a slot move step");
            }
            MoveAction::Copy(cursor) => self.copy_batch(cluster, metadata, cursor).await?,
            MoveAction::UpdateClusterMap(slot_assignment_log_index) => {
                // The map must not route reads to replicas that do not yet know that they serve the slots.
                cluster
                    .wait_applied(metadata, self.target.group, LogIndex(slot_assignment_log_index))
                    .await;
                cluster
                    .propose_command(Command::SwitchSlots(SwitchSlots {
                        move_id,
                        slot_assignment_log_index,
                    }))
                    .await?;
                tracing::info!(
                    move_id,
                    slot_assignment_log_index,
                    "the cluster map now assigns the slots to the target group"
                );
            }
            MoveAction::Purge => {
                let (collection_uid, key) = self.purge_cursor.unwrap_or_default();
                let request = PurgeSlotsRequest {
                    group_id: self.source.group,
                    move_id,
                    collection_uid,
                    key,
                };
                let mut client = self.source.client(cluster, metadata).await?;
                let response = client
                    .purge_slots(Deadline::after(STEP_TIMEOUT).wrap_request(request))
                    .await;
                let response = response.map_err(|error| self.source.fail_over(&error))?.into_inner();
                self.purge_cursor = (!response.done).then_some((response.collection_uid, response.key));
            }
            MoveAction::End => {
                let copied_events = self.copy_events(cluster, metadata).await?;
                if !copied_events {
                    cluster
                        .propose_command(Command::EndSlotMove(EndSlotMove { move_id }))
                        .await?;
                    tracing::info!(move_id, "slots have moved");
                }
            }
        }
        Ok(true)
    }

    /// Copies one batch of subscription events to the target, and returns `false` if there is nothing to copy.
    ///
    /// An event is a stored notification that an image has matched a subscription. Events normally stay in the source
    /// group. They are copied only if the source has no slots left, because that group may then be removed.
    async fn copy_events(&mut self, cluster: &Cluster, metadata: &Metadata) -> Result<bool, String> {
        let has_slots = metadata
            .groups
            .iter()
            .any(|group| group.group_id == self.source.group && !group.slots.is_empty());
        if has_slots {
            return Ok(false);
        }

        let (collection_uid, after) = self.last_event;
        let request = ExportEventsRequest {
            group_id: self.source.group,
            collection_uid,
            after,
        };
        let mut client = self.source.client(cluster, metadata).await?;
        let export = client
            .export_events(Deadline::after(STEP_TIMEOUT).wrap_request(request))
            .await;
        let ExportEventsResponse { collection_uid, batch } =
            export.map_err(|error| self.source.fail_over(&error))?.into_inner();
        let Some(last_position) = batch.as_ref().and_then(|batch| batch.events.last()?.position) else {
            return Ok(false);
        };

        let request = ImportEventsRequest {
            group_id: self.target.group,
            collection_uid,
            batch,
        };
        let mut client = self.target.client(cluster, metadata).await?;
        let import = client
            .import_events(Deadline::after(STEP_TIMEOUT).wrap_request(request))
            .await;
        import.map_err(|error| self.target.fail_over(&error))?;
        self.last_event = (collection_uid, Some(last_position));
        Ok(true)
    }

    /// Copies the next batch of changes after `cursor` from the source to the target.
    async fn copy_batch(&mut self, cluster: &Cluster, metadata: &Metadata, cursor: SlotCursor) -> Result<(), String> {
        let request = ExportSlotsRequest {
            group_id: self.source.group,
            move_id: self.move_id,
            cursor: Some(cursor),
        };
        let mut client = self.source.client(cluster, metadata).await?;
        let export = client
            .export_slots(Deadline::after(STEP_TIMEOUT).wrap_request(request))
            .await;
        let export = export.map_err(|error| self.source.fail_over(&error))?.into_inner();
        let batch = export.batch.ok_or("an export without a batch")?;
        let next_cursor = batch.to.unwrap_or_default();

        // Between two passes, the `pass_end_index` of the cursor is 0.
        let starts_pass = cursor.pass_end_index == 0;
        let ends_pass = next_cursor.pass_end_index == 0;
        if starts_pass {
            self.changes_in_pass = Some(0);
        }
        // `outcomes` are the saved results of write requests, which the target needs to recognize retries.
        let batch_change_count = batch.removed_ids.len() + batch.records.len() + batch.outcomes.len();
        self.changes_in_pass = self.changes_in_pass.map(|changes| changes + batch_change_count);

        // If the cursor stays the same, there was nothing new.
        if next_cursor != cursor {
            let group_id = self.target.group;
            let collection_uid = export.collection_uid;
            let request = ImportSlotsRequest {
                group_id,
                collection_uid,
                batch: Some(batch),
            };
            let mut client = self.target.client(cluster, metadata).await?;
            let import = client
                .import_slots(Deadline::after(STEP_TIMEOUT).wrap_request(request))
                .await;
            import.map_err(|error| self.target.fail_over(&error))?;
        }

        if ends_pass {
            self.completed_pass_count += 1;
            let allows_final_pass =
                |changes: usize| changes <= CAUGHT_UP_MAX_CHANGES || self.completed_pass_count >= MAX_PASSES;
            self.is_caught_up = self.changes_in_pass.is_some_and(allows_final_pass);
        }
        Ok(())
    }
}
