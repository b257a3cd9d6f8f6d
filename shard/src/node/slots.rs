//! Moves slots between groups. For each move, the metadata leader sends the steps to the two groups in order, and copies
//! the changes from the source to the target.
//!
//! Nothing important is kept in memory. Each group refuses a step or a batch that is not its next one, and reports its
//! progress. So a new leader can continue, and two leaders at the same time do no harm.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::placement_service_client::PlacementServiceClient;
use omma_proto::internal::v1::{
    EndSlotMove, EventPlace, ExportEventsRequest, ExportEventsResponse, ExportSlotsRequest, ImportEventsRequest,
    ImportSlotsRequest, Metadata, PurgeSlotsRequest, SlotAction, SlotCursor, SlotMove, StepSlots, StepSlotsRequest,
    StepSlotsResponse, SwitchSlots,
};
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

use super::placement::{leads, propose};
use super::{Node, peers};
use crate::images::move_steps::{MoveAction, MoveSide, next_action};

/// Wait between rounds while nothing moves.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Wait between rounds while moves are paused, or a move waits for another reason.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);
/// Wait between rounds while slots move.
const BUSY_INTERVAL: Duration = Duration::from_millis(5);
/// How long a move runs before the driver checks whether this node still leads.
const ROUND_TIME: Duration = Duration::from_millis(500);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Writes are held back after a pass with at most this many changes.
const MAX_LAST_PASS_CHANGES: usize = 256;
/// Writes are held back after this many passes in any case: at such a write rate, another pass would not be smaller.
const MAX_PASSES: u32 = 10;

pub(super) async fn drive(node: &Node) {
    let mut movers: HashMap<u64, SlotMover> = HashMap::new();
    loop {
        let metadata = node.metadata.current();
        if metadata.slot_moves.is_empty() || !leads(node).await {
            movers.clear();
            tokio::time::sleep(IDLE_INTERVAL).await;
            continue;
        }
        movers.retain(|id, _| metadata.slot_moves.iter().any(|m| m.move_id == *id));
        for moving in &metadata.slot_moves {
            movers.entry(moving.move_id).or_insert_with(|| SlotMover::new(moving));
        }
        let waits = join_all(movers.values_mut().map(|mover| mover.run_round(node))).await;
        tokio::time::sleep(waits.into_iter().min().unwrap_or(IDLE_INTERVAL)).await;
    }
}

struct SlotMover {
    move_id: u64,
    source: GroupClient,
    target: GroupClient,
    /// Changes in the current pass; `None` if this driver has not copied it from its beginning.
    changes: Option<usize>,
    passes: u32,
    caught_up: bool,
    /// Where the source continues to remove records; `None` once there are no more.
    purge: Option<(u64, u64)>,
    /// The collection and the place of the last event that the target has taken over.
    last_event: (u64, Option<EventPlace>),
}

/// A connection to a group's leader. Other replicas refuse calls; after each failure, the next replica is tried.
#[derive(Default)]
struct GroupClient {
    group: GroupId,
    client: Option<PlacementServiceClient<Channel>>,
    next_replica: usize,
}

impl GroupClient {
    async fn client(&mut self, node: &Node, metadata: &Metadata) -> Result<PlacementServiceClient<Channel>, String> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let group = metadata.groups.iter().find(|g| g.group_id == self.group);
        let replicas = group.map_or(&[][..], |g| &g.replicas);
        let replica = replicas.get(self.next_replica % replicas.len().max(1));
        let at = replica.and_then(|id| metadata.nodes.iter().find(|n| n.node_id == *id));
        let at = at.ok_or_else(|| format!("no replica of group {} is known", self.group))?;
        let client = peers::placement(&node.dialer, &at.address)
            .await
            .map_err(|e| self.failed(&e))?;
        Ok(self.client.insert(client).clone())
    }

    fn failed(&mut self, status: &Status) -> String {
        self.client = None;
        self.next_replica += 1;
        status.message().to_owned()
    }

    /// The group's state after `step`. The default step changes nothing.
    async fn step(&mut self, node: &Node, metadata: &Metadata, step: StepSlots) -> Result<StepSlotsResponse, String> {
        let request = StepSlotsRequest {
            group_id: self.group,
            step: Some(step),
        };
        let mut client = self.client(node, metadata).await?;
        let answer = client.step_slots(Deadline::after(STEP_TIMEOUT).request(request)).await;
        Ok(answer.map_err(|e| self.failed(&e))?.into_inner())
    }
}

impl SlotMover {
    fn new(moving: &SlotMove) -> Self {
        Self {
            move_id: moving.move_id,
            source: GroupClient {
                group: moving.from_group_id,
                ..GroupClient::default()
            },
            target: GroupClient {
                group: moving.to_group_id,
                ..GroupClient::default()
            },
            changes: None,
            passes: 0,
            caught_up: false,
            purge: Some((0, 0)),
            last_event: (0, None),
        }
    }

    /// Runs the move for a while; returns how long to wait afterwards.
    async fn run_round(&mut self, node: &Node) -> Duration {
        let until = Instant::now() + ROUND_TIME;
        while Instant::now() < until {
            let metadata = node.metadata.current();
            let Some(moving) = metadata.slot_moves.iter().find(|m| m.move_id == self.move_id) else {
                return BUSY_INTERVAL;
            };
            match self.run_action(node, &metadata, moving).await {
                Ok(true) => {}
                Ok(false) => return WAITING_INTERVAL,
                Err(reason) => {
                    tracing::info!(move_id = self.move_id, %reason, "a move of slots has to wait");
                    return BUSY_INTERVAL * 4;
                }
            }
        }
        BUSY_INTERVAL
    }

    /// Runs the next action; returns false if the move must wait.
    async fn run_action(&mut self, node: &Node, metadata: &Metadata, moving: &SlotMove) -> Result<bool, String> {
        let move_id = self.move_id;
        let (source, target) = tokio::join!(
            self.source.step(node, metadata, StepSlots::default()),
            self.target.step(node, metadata, StepSlots::default())
        );
        let source = source?;
        let target = target?;
        let purged = self.purge.is_none();
        match next_action(moving, metadata.moves_paused, self.caught_up, purged, &source, &target) {
            MoveAction::Wait => return Ok(false),
            MoveAction::Step(side, action) => {
                if action == SlotAction::Release {
                    // After this step the old map is useless, so all nodes should know the new one first.
                    node.wait_applied(metadata, METADATA_GROUP, node.metadata_replica.status().applied)
                        .await;
                }
                let imported_index = source.r#move.as_ref().map_or(0, |m| m.step_index);
                let step = StepSlots {
                    move_id,
                    action: action.into(),
                    slots: moving.slots.clone(),
                    imported_index,
                };
                let (client, before) = match side {
                    MoveSide::Source => (&mut self.source, source),
                    MoveSide::Target => (&mut self.target, target),
                };
                let group = client.group;
                let step_name = action.as_str_name();
                if client.step(node, metadata, step).await? == before {
                    return Err(format!("group {group} does not take the step {step_name}"));
                }
                tracing::info!(move_id, group, step = step_name, "slots move");
            }
            MoveAction::Copy(cursor) => self.copy(node, metadata, cursor).await?,
            MoveAction::Switch(slots_index) => {
                // The map must not send reads to replicas that do not know yet that they serve the slots.
                node.wait_applied(metadata, self.target.group, slots_index).await;
                propose(node, Command::SwitchSlots(SwitchSlots { move_id, slots_index })).await?;
                tracing::info!(move_id, slots_index, "the map gives the slots to the new group");
            }
            MoveAction::Purge => {
                let (collection_uid, key) = self.purge.unwrap_or_default();
                let request = PurgeSlotsRequest {
                    group_id: self.source.group,
                    move_id,
                    collection_uid,
                    key,
                };
                let mut client = self.source.client(node, metadata).await?;
                let purged = client.purge_slots(Deadline::after(STEP_TIMEOUT).request(request)).await;
                let purged = purged.map_err(|e| self.source.failed(&e))?.into_inner();
                self.purge = (!purged.done).then_some((purged.collection_uid, purged.key));
            }
            MoveAction::End if self.hand_over_events(node, metadata).await? => {}
            MoveAction::End => {
                propose(node, Command::EndSlotMove(EndSlotMove { move_id })).await?;
                tracing::info!(move_id, "slots have moved");
            }
        }
        Ok(true)
    }

    /// Copies some events of a source that has no slots any more, and so may be retired. Returns `false` if none are left.
    async fn hand_over_events(&mut self, node: &Node, metadata: &Metadata) -> Result<bool, String> {
        let has_slots = metadata
            .groups
            .iter()
            .any(|g| g.group_id == self.source.group && !g.slots.is_empty());
        if has_slots {
            return Ok(false);
        }
        let (collection_uid, after) = self.last_event;
        let request = ExportEventsRequest {
            group_id: self.source.group,
            collection_uid,
            after,
        };
        let mut client = self.source.client(node, metadata).await?;
        let read = client
            .export_events(Deadline::after(STEP_TIMEOUT).request(request))
            .await;
        let ExportEventsResponse { collection_uid, batch } = read.map_err(|e| self.source.failed(&e))?.into_inner();
        let Some(last) = batch.as_ref().and_then(|batch| batch.events.last()?.place) else {
            return Ok(false);
        };
        let request = ImportEventsRequest {
            group_id: self.target.group,
            collection_uid,
            batch,
        };
        let mut client = self.target.client(node, metadata).await?;
        let imported = client
            .import_events(Deadline::after(STEP_TIMEOUT).request(request))
            .await;
        imported.map_err(|e| self.target.failed(&e))?;
        self.last_event = (collection_uid, Some(last));
        Ok(true)
    }

    async fn copy(&mut self, node: &Node, metadata: &Metadata, cursor: SlotCursor) -> Result<(), String> {
        let request = ExportSlotsRequest {
            group_id: self.source.group,
            move_id: self.move_id,
            cursor: Some(cursor),
        };
        let mut client = self.source.client(node, metadata).await?;
        let read = client
            .export_slots(Deadline::after(STEP_TIMEOUT).request(request))
            .await;
        let read = read.map_err(|e| self.source.failed(&e))?.into_inner();
        let batch = read.batch.ok_or("an export without a batch")?;
        let to = batch.to.unwrap_or_default();
        if cursor.until == 0 {
            self.changes = Some(0);
        }
        let copied = batch.removed_ids.len() + batch.records.len() + batch.outcomes.len();
        self.changes = self.changes.map(|changes| changes + copied);
        // If the cursor stays the same, there was nothing new.
        if to != cursor {
            let group_id = self.target.group;
            let collection_uid = read.collection_uid;
            let request = ImportSlotsRequest {
                group_id,
                collection_uid,
                batch: Some(batch),
            };
            let mut client = self.target.client(node, metadata).await?;
            let imported = client
                .import_slots(Deadline::after(STEP_TIMEOUT).request(request))
                .await;
            imported.map_err(|e| self.target.failed(&e))?;
        }
        if to.until == 0 {
            self.passes += 1;
            let last = |changes: usize| changes <= MAX_LAST_PASS_CHANGES || self.passes >= MAX_PASSES;
            self.caught_up = self.changes.is_some_and(last);
        }
        Ok(())
    }
}
