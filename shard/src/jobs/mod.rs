//! Does the work of jobs. The leader of each shard group takes steps in the group's slots, and reports each one to the metadata
//! group (`metadata/jobs.rs`). A step can be repeated without harm, so any later leader goes on from the latest report.

mod backfill;
mod delete;
mod duplicates;
mod progress;
mod report;

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FieldId, GroupId};
use omma_common::schema::stored;
use omma_common::slot::SlotSet;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{ComputedValue, GroupRequestHeader, JobEntry, JobPart, SetFields};
use omma_proto::v1::PutEffect;
use tokio::sync::Semaphore;

use self::report::Reporter;
use crate::group::{Barrier, Role};
use crate::images::slots::slot_set;
use crate::node::{LocalReplica, Node};

/// How long a step should take. Reports, pauses and cancellations are as far apart.
const STEP_TIME: Duration = Duration::from_secs(2);
/// How often a node looks for groups that it has begun to lead, and a waiting job for new documents.
const TICK: Duration = Duration::from_millis(250);
/// Wait after a step that failed.
const RETRY_WAIT: Duration = Duration::from_millis(500);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Limits the steps that one node takes at once.
struct Turns {
    /// Two: the second one keeps the encoders busy while the first one stores.
    backfills: Semaphore,
    /// One: its searches have the priority of requests.
    matches: Semaphore,
    /// One: it holds all matches of a collection.
    groupings: Semaphore,
}

/// What a step works on.
struct Step<'a> {
    node: &'a Node,
    turns: &'a Turns,
    shard: &'a LocalReplica,
    uid: u64,
    /// Those of the group.
    slots: SlotSet,
    /// Where the job stands in these slots. The step updates it.
    part: &'a mut JobPart,
    /// Images that the step has dealt with, even if it fails.
    done_count: u64,
}

/// Runs as long as the node.
pub(crate) async fn drive(node: &Node) {
    let turns = Turns { backfills: Semaphore::new(2), matches: Semaphore::new(1), groupings: Semaphore::new(1) };
    let mut changes = node.metadata.watch();
    let (mut workers, mut running) = (FuturesUnordered::new(), HashSet::new());
    loop {
        let metadata = changes.borrow_and_update().clone();
        for shard in node.local_replicas().iter().filter(|shard| shard.replica.status().role == Role::Leader) {
            let group = shard.replica.group();
            for job in metadata.jobs.iter().filter(|job| progress::has_work(&metadata, job, group)) {
                if running.insert((job.id, group)) {
                    let (id, turns) = (job.id, &turns);
                    workers.push(async move {
                        work(node, id, group, turns).await;
                        (id, group)
                    });
                }
            }
        }
        tokio::select! {
            Some(ended) = workers.next() => {
                running.remove(&ended);
            }
            _ = tokio::time::timeout(TICK, changes.changed()) => {}
        }
    }
}

/// Takes steps for as long as this node leads the group, and the job has work in it.
async fn work(node: &Node, id: u64, group: GroupId, turns: &Turns) {
    let mut reporter = Reporter::new(node, id);
    let mut part = JobPart::default();
    loop {
        let metadata = node.metadata.current();
        let job = metadata.jobs.iter().find(|job| job.id == id && progress::has_work(&metadata, job, group));
        let shard = node.local_replica(group).filter(|shard| shard.replica.status().role == Role::Leader);
        let (Some(job), Some(shard)) = (job, shard) else { return reporter.finish(&mut part).await };
        let slots = progress::slots_of(&metadata, group);
        if part.slots != slots {
            part = progress::resume(job, group, slots);
        }
        let (begun, slots) = (Instant::now(), slot_set(slots));
        let mut step =
            Step { node, turns, shard: &shard, uid: job.collection_uid, slots, part: &mut part, done_count: 0 };
        let (result, done_count) = (step.take(job).await, step.done_count);
        drop(shard);
        let took = begun.elapsed();
        progress::note_step(&mut part, done_count, took, result.as_ref().err());
        reporter.note_step(job, &mut part, done_count).await;
        let has_next_stage = matches!(job.work, Some(Work::FindDuplicates(_)));
        let wait = match result {
            Err(_) => RETRY_WAIT,
            // Looking for work may be dear while slots move.
            Ok(()) if part.finished && done_count == 0 && !has_next_stage => (took * 10).clamp(TICK, 10 * STEP_TIME),
            Ok(()) if part.finished => TICK,
            Ok(()) => Duration::ZERO,
        };
        tokio::time::sleep(wait).await;
    }
}

impl Step<'_> {
    async fn take(&mut self, job: &JobEntry) -> Result<(), ApiError> {
        match &job.work {
            Some(Work::DeleteMatching(filter)) => {
                // This node's metadata may not show yet that the job is cancelled.
                report::confirm(self.node, job.id).await?;
                self.delete(filter).await
            }
            Some(Work::Backfill(field)) => self.backfill(*field).await,
            Some(Work::FindDuplicates(stage)) => self.find_duplicates(job.id, *stage).await,
            None => Err(ApiError::new(Reason::Internal, "this version does not know the kind of the job")),
        }
    }

    /// Waits until the replica has all acknowledged writes.
    async fn begin_read(&mut self) -> Result<(), ApiError> {
        let barrier = self.shard.replica.read_barrier(Barrier::Linearizable, Deadline::after(PROPOSAL_TIMEOUT));
        self.part.applied_index = barrier.await?;
        Ok(())
    }

    /// Gives documents of this group their values of a field. Returns how many have got one.
    async fn set_values(
        &mut self,
        field_id: FieldId,
        header: &GroupRequestHeader,
        values: Vec<ComputedValue>,
    ) -> Result<u64, ApiError> {
        if values.is_empty() {
            return Ok(0);
        }
        let set = Command::SetFields(SetFields { schema: Some(stored::of(header)), field_id, values });
        let (outcome, index) = self.shard.propose("", self.uid, set, Deadline::after(PROPOSAL_TIMEOUT)).await?;
        self.part.applied_index = index;
        Ok(outcome.effects().filter(|effect| *effect == PutEffect::Replaced).count() as u64)
    }
}
