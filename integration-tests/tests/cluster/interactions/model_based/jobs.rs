//! Races updates and deletions by filter against writes by ID.
//!
//! The model applies a job at once when it is accepted. The cluster keeps the job queued behind a paused one, or is
//! still running it, while the following steps write. Each write must get the model's response, and after the jobs have
//! ended, the images and the jobs' counts must be those of the model.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::{Result, bail, ensure};
use omma_client::attributes::{boolean, string};
use omma_client::{Omma, filter};
use omma_proto::v1::{JobState, UpdateMatchingImagesRequest};

use super::api::COLLECTION;
use super::coverage::{Race, WriteKind};
use super::model::Collection;
use super::step::{Change, Id, Job, Write};
use crate::interactions::TIMEOUT;
use crate::jobs::gate::hold_jobs;

/// The jobs that were accepted, but not awaited yet.
#[derive(Debug, Default)]
pub(super) struct UnfinishedJobs {
    /// The paused job behind which they are queued, if they have not been released.
    gate: Option<u64>,
    jobs: Vec<UnfinishedJob>,
    /// Whether a write has changed the cluster while a job was certainly queued.
    pub(super) has_raced: bool,
}

#[derive(Debug)]
struct UnfinishedJob {
    id: u64,
    job: Job,
    selected_ids: BTreeSet<Id>,
    done_count: RangeInclusive<u64>,
}

impl UnfinishedJobs {
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Starts a job that stays queued, and applies it to `collection`.
    pub(super) async fn queue(&mut self, omma: &Omma, collection: &mut Collection, job: Job) -> Result<()> {
        if self.gate.is_none() {
            self.gate = Some(hold_jobs(omma, COLLECTION).await?);
        }
        let accepted = start(omma, job).await?;
        ensure!(accepted.state() == JobState::Queued, "{accepted:?}");

        let selected_ids = collection.select(job);
        let changed_count = collection.change_all(&selected_ids, job.change);
        // A deletion also counts the expired images that the cluster has not deleted yet.
        let expired_count = match job.change {
            Change::Delete => collection.expired.len() as u64,
            _ => 0,
        };
        self.jobs.push(UnfinishedJob {
            id: accepted.job_id,
            job,
            selected_ids,
            done_count: changed_count..=changed_count + expired_count,
        });
        Ok(())
    }

    /// Records a write that is neither denied nor stale, and returns the races in which it certainly takes part.
    pub(super) fn record_write(&mut self, write: Write) -> Vec<Race> {
        let held_jobs = self
            .jobs
            .iter()
            .filter(|job| self.gate.is_some_and(|gate| gate < job.id));
        let to_race = |unfinished: &UnfinishedJob| Race {
            job: WriteKind::from(unfinished.job.change),
            is_selected: unfinished.selected_ids.contains(write.id),
            write: WriteKind::from(write.change),
        };
        let races: Vec<_> = held_jobs.map(to_race).collect();
        self.has_raced |= !races.is_empty();
        races
    }

    /// Lets the jobs run.
    pub(super) async fn release(&mut self, omma: &Omma) -> Result<()> {
        if let Some(gate) = self.gate.take() {
            omma.cancel_job(gate).await?;
        }
        Ok(())
    }

    /// Waits for the jobs, and returns the result of checking each one.
    pub(super) async fn finish(&mut self, omma: &Omma) -> Result<Vec<Result<()>>> {
        self.release(omma).await?;
        let mut results = Vec::new();
        for expected in std::mem::take(self).jobs {
            let job = tokio::time::timeout(TIMEOUT, omma.wait_for_job(expected.id, |_| {})).await??;
            results.push(check(&job, &expected));
        }
        Ok(results)
    }
}

async fn start(omma: &Omma, job: Job) -> Result<omma_proto::v1::Job> {
    let filter = filter::equals("public", boolean(job.selects_public));
    let attribute = match job.change {
        Change::Delete => return Ok(omma.start_deletion(COLLECTION, filter).await?),
        Change::SetPublic(is_public) => ("public".into(), boolean(is_public)),
        Change::SetTitle(title) => ("title".into(), string(title)),
        other => bail!("a job cannot apply {other:?}"),
    };
    let request = UpdateMatchingImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(filter),
        set: [attribute].into(),
        ..Default::default()
    };
    Ok(omma.start_update(request).await?)
}

fn check(job: &omma_proto::v1::Job, expected: &UnfinishedJob) -> Result<()> {
    ensure!(
        job.state() == JobState::Done && expected.done_count.contains(&job.done_count),
        "got {:?} with {} images, expected {expected:?}",
        job.state(),
        job.done_count
    );
    Ok(())
}
