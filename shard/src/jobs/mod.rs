//! Does the work of jobs. The leader of each shard group takes steps in the group's slots, and reports each one to the metadata
//! group (`metadata/jobs.rs`). A step can be repeated without harm, so any later leader goes on from the latest report.
//!
//! Work on an image has three outcomes. *Done*: the cursor passes it. *Not yet*: the step fails, the cursor stays, and `stall` decides
//! how long the job tries. *Impossible*: it is counted as skipped, and can be listed (`images/read/skipped.rs`).

mod backfill;
mod delete;
mod duplicates;
mod leaderless;
mod progress;
mod report;
mod stall;
mod turns;
mod update;

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::Permits;
use omma_common::filter;
use omma_common::ids::{FieldId, GroupId};
use omma_common::schema::stored;
use omma_common::slot::SlotSet;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{ComputedValue, GroupRequestHeader, JobEntry, JobPart, MatchingUpdate, SetFields};
use omma_proto::v1::{JobState, PutEffect};
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Code;

use self::duplicates::Grouping;
use self::report::Reporter;
use self::stall::{Setback, Stall};
use self::turns::Turns;
use crate::group::{Barrier, Role};
use crate::images::slots::slot_set;
use crate::metadata::jobs::GROUPING;
use crate::node::{LocalReplica, Node, blocking};

/// How long a step should take. Reports, pauses and cancellations are as far apart.
const STEP_TIME: Duration = Duration::from_secs(2);
/// How often a node looks for groups that it has begun to lead, and a waiting job for new documents.
const TICK: Duration = Duration::from_millis(250);
/// How often such a job takes a step while its collection does not change.
const IDLE_TIME: Duration = Duration::from_secs(5);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// What a step works on.
struct Step<'a> {
    node: &'a Node,
    turns: &'a Turns,
    shard: &'a LocalReplica,
    /// The group's Raft term when the step began.
    term: u64,
    uid: u64,
    /// Those of the group.
    slots: SlotSet,
    /// Where the job stands in these slots. The step updates it.
    part: &'a mut JobPart,
    /// Images that the step has dealt with, even if it fails.
    done_count: u64,
    /// It has got on in a way that no image counts for.
    has_advanced: bool,
    /// The collection's.
    tenant: u64,
    /// The step may give it back before it ends.
    turn: Option<Permits>,
    /// What the last stage of finding duplicates keeps between its steps.
    grouping: &'a mut Option<Grouping>,
}

/// Runs as long as the node.
pub(crate) async fn drive(node: &Node) {
    tokio::join!(start_workers(node), leaderless::watch(node));
}

async fn start_workers(node: &Node) {
    let turns = Turns::new();
    let mut changes = node.metadata.watch();
    let (mut workers, mut running) = (FuturesUnordered::new(), HashSet::new());
    loop {
        let metadata = changes.borrow_and_update().clone();
        for shard in node
            .local_replicas()
            .iter()
            .filter(|shard| shard.replica.status().role == Role::Leader)
        {
            let group = shard.replica.group();
            for job in metadata
                .jobs
                .iter()
                .filter(|job| progress::has_work(&metadata, job, group))
            {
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
    let (mut reporter, deadline) = (
        Reporter::new(node, id),
        Duration::from_secs(node.config.flags.job_progress_deadline),
    );
    let (mut part, mut stall, mut attempt, mut grouping) = (JobPart::default(), Stall::default(), None, None);
    while let Some(job) = job_with_work(node, id, group) {
        let (asked, tenant) = (Instant::now(), node.accounts.client_of(job.collection_uid));
        let turn = turns.take(&job, tenant).await;
        // It may have been paused meanwhile.
        let shard = node
            .local_replica(group)
            .filter(|shard| shard.replica.status().role == Role::Leader);
        let (Some(job), Some(shard)) = (job_with_work(node, id, group), shard) else {
            break;
        };
        let slots = progress::slots_of(&node.metadata.current(), group).to_vec();
        if part.slots != slots {
            part = progress::resume(&job, group, &slots);
        }
        if attempt.replace(job.attempt).is_some_and(|before| before != job.attempt) {
            stall.end(&mut part);
        }
        let (begun, uid, slots) = (Instant::now(), job.collection_uid, slot_set(&slots));
        let before = shard.state.collection(uid);
        let mut step = Step {
            node,
            turns,
            shard: &shard,
            term: shard.replica.status().term,
            uid,
            slots,
            part: &mut part,
            done_count: 0,
            has_advanced: false,
            tenant,
            turn,
            grouping: &mut grouping,
        };
        let (result, done_count) = (step.take(&job).await, step.done_count);
        let (has_advanced, took) = (step.has_advanced || done_count > 0, begun.elapsed());
        drop(step);
        drop(shard);
        progress::note_step(&mut part, done_count, asked.elapsed());
        // An outage does not fail a job that has nothing to do.
        let is_idle = job.state() == JobState::Waiting && part.finished;
        let counts =
            |Setback(_, error): &Setback| !(has_advanced || is_idle && error.reason.code() == Code::Unavailable);
        let next = match result.err().filter(counts) {
            Some(setback) => stall.note(&mut part, &setback, took, deadline),
            None => {
                stall.end(&mut part);
                Ok(pause(&job, &part, has_advanced, took))
            }
        };
        reporter.note_step(&job, &mut part, done_count).await;
        if let Err(failure) = &next {
            report::fail(node, &job, failure.clone()).await;
        }
        tokio::time::sleep(next.unwrap_or(TICK)).await;
        // A tenant may have hundreds of jobs that only follow writes.
        while is_idle
            && begun.elapsed() < IDLE_TIME
            && node
                .local_replica(group)
                .is_some_and(|shard| shard.state.collection(uid) == before)
        {
            tokio::time::sleep(TICK).await;
        }
    }
    reporter.finish(&mut part).await;
    // Freeing millions of entries would hold up the runtime.
    blocking(move || drop(grouping)).await;
}

/// A job, if it has work in the group.
fn job_with_work(node: &Node, id: u64, group: GroupId) -> Option<JobEntry> {
    let metadata = node.metadata.current();
    metadata
        .jobs
        .iter()
        .find(|job| job.id == id && progress::has_work(&metadata, job, group))
        .cloned()
}

/// The wait after a step that has not failed, and `took` so long.
fn pause(job: &JobEntry, part: &JobPart, has_advanced: bool, took: Duration) -> Duration {
    match job.work {
        Some(Work::FindDuplicates(_)) if has_advanced && (!part.finished || job.work == GROUPING) => Duration::ZERO,
        // It waits for its next stage, or for another job.
        Some(Work::FindDuplicates(_)) if part.finished => TICK,
        Some(Work::FindDuplicates(_)) => (took * 10).clamp(TICK, STEP_TIME),
        _ if !part.finished => Duration::ZERO,
        _ if has_advanced => TICK,
        // Looking for work may be dear while slots move.
        _ => (took * 10).clamp(TICK, 10 * STEP_TIME),
    }
}

impl Step<'_> {
    async fn take(&mut self, job: &JobEntry) -> Result<(), Setback> {
        let unreadable = || ApiError::new(Reason::Internal, "the filter of the job is unreadable");
        match &job.work {
            Some(Work::DeleteMatching(filter)) => {
                let _lock = self.begin_filter_step(job).await?;
                Ok(self.delete(&filter::decode(filter).ok_or_else(unreadable)?).await?)
            }
            Some(Work::UpdateMatching(update)) => {
                let _lock = self.begin_filter_step(job).await?;
                Ok(self
                    .update(MatchingUpdate::decode(update.clone()).map_err(|_| unreadable())?)
                    .await?)
            }
            Some(Work::Backfill(field)) => Ok(self.backfill(*field).await?),
            Some(Work::FindDuplicates(_)) if job.work == GROUPING => self.form_groups(job.id).await,
            Some(Work::FindDuplicates(_)) => Ok(self.match_images().await?),
            None => Err(ApiError::new(Reason::Internal, "this version does not know the kind of the job").into()),
        }
    }

    /// Waits for the last step of the previous job by filter, and confirms that `job` is still running: this node's metadata
    /// may be stale. The caller holds the returned lock until the end of its step.
    async fn begin_filter_step(&self, job: &JobEntry) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        let lock = self.turns.lock_filter_steps(self.uid, self.shard.replica.group()).await;
        report::confirm(self.node, job.id).await?;
        Ok(lock)
    }

    /// Waits until the replica has all acknowledged writes.
    ///
    /// Fails if the group has had an election during this step, because another leader may have run a later job meanwhile.
    async fn begin_read(&mut self) -> Result<(), ApiError> {
        let barrier = self
            .shard
            .replica
            .read_barrier(Barrier::Linearizable, Deadline::after(PROPOSAL_TIMEOUT));
        self.part.applied_index = barrier.await?;

        if self.shard.replica.status().term != self.term {
            return Err(ApiError::new(
                Reason::NotLeader,
                "the shard group had an election during the step",
            ));
        }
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
        let set = Command::SetFields(SetFields {
            schema: Some(stored::of(header)),
            field_id,
            values,
        });
        let (outcome, index) = self
            .shard
            .propose("", self.uid, set, Deadline::after(PROPOSAL_TIMEOUT))
            .await?;
        self.part.applied_index = index;
        Ok(outcome
            .effects()
            .filter(|effect| *effect == PutEffect::Replaced)
            .count() as u64)
    }
}
