//! The steps of a job that finds duplicates. Each shard group stores the matches of its images; then one forms the groups.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::duplicates::state::matches_value;
use omma_common::error::{ApiError, Reason};
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_proto::internal::v1::{ComputedValue, DuplicatesStage};

use super::{STEP_TIME, Step, progress, report};
use crate::features::duplicates::{Finder, Regrouping, Subject};
use crate::images::command::RECORDS_PER_COMMAND;
use crate::images::{Document, Scan, Scanned};
use crate::node::remote::Purpose;
use crate::node::{Node, blocking};

/// Images of a step: at least, and at most.
const IMAGES: (usize, usize) = (16, 2048);
/// Time limit of a step. Verification only gets the processor time that requests leave.
const TIMEOUT: Duration = Duration::from_secs(120);

impl Step<'_> {
    /// Takes a step of this `stage`.
    pub(super) async fn find_duplicates(&mut self, job_id: u64, stage: i32) -> Result<(), ApiError> {
        if stage == DuplicatesStage::Grouping as i32 {
            self.form_groups(job_id).await
        } else {
            self.match_images().await
        }
    }

    async fn match_images(&mut self) -> Result<(), ApiError> {
        let turn = self.turns.matches.acquire().await;
        let (uid, finder) = (self.uid, finder(self.node, self.uid)?);
        self.begin_read().await?;
        let in_step_time = (self.part.images_per_second * STEP_TIME.as_secs_f64()) as usize;
        // The first step only counts, so that people see at once how much there is to do.
        let most = if self.part.last_doc == 0 { 0 } else { in_step_time.clamp(IMAGES.0, IMAGES.1) };
        // What is written from now on is left to the next job, so that this one ends under any load.
        let newest = (self.part.applied_index + 1) * RECORDS_PER_COMMAND as u64 - 1;
        let last_doc = Some(self.part.last_doc).filter(|doc| *doc != 0).unwrap_or(newest);
        let (fields, cursor, slots) = (vec![FILE, THUMBNAIL, finder.field()], self.part.cursor, self.slots.clone());
        let (state, scan) =
            (self.shard.state.clone(), Scan { lacking: MATCHES, needed: None, fields, cursor, last_doc, slots, most });
        let Scanned { documents, cursor, remaining, is_end, .. } =
            blocking(move || state.snapshot_of(uid)?.scan(&scan)).await?;

        let subject =
            |one: &Document| Subject::new(&one.record.id, &one.record.content_digest, &one.values, finder.field());
        let matches = finder.matches(documents.iter().map(subject).collect()).await?;
        drop(turn);
        let found = documents.iter().zip(matches).filter(|(_, found)| !found.matches.is_empty());
        let values = found.map(|(one, found)| ComputedValue {
            doc: one.doc,
            value: matches_value(&found),
            ..Default::default()
        });
        self.set_values(MATCHES, &finder.collection.header, values.collect()).await?;

        let (part, cursor) = (&mut *self.part, if is_end { cursor.max(last_doc) } else { cursor });
        (part.cursor, part.last_doc, part.finished, part.remaining_count) = (cursor, last_doc, is_end, remaining);
        part.skipped_count += documents.iter().filter(|one| !one.values.contains_key(&THUMBNAIL)).count() as u64;
        self.done_count = documents.len() as u64;
        Ok(())
    }

    /// Takes as long as it needs, but ends soon after the job is paused or another node leads.
    async fn form_groups(&self, job_id: u64) -> Result<(), ApiError> {
        let (node, group) = (self.node, self.shard.replica.group());
        let next_finder = || {
            let metadata = node.metadata.current();
            if !metadata.jobs.iter().any(|job| job.id == job_id && progress::has_work(&metadata, job, group)) {
                return Err(ApiError::new(Reason::JobEnded, "the job is paused or has ended"));
            }
            self.shard.replica.check_leader()?;
            finder(node, self.uid)
        };
        let _turn = self.turns.groupings.acquire().await;
        Regrouping { next_finder }.run().await?;
        report::complete_duplicates(node, job_id).await
    }
}

/// For the collection as this node knows it now.
fn finder(node: &Node, uid: u64) -> Result<Finder<'_>, ApiError> {
    Finder::new(node, node.header_of(uid)?, Purpose::Job, Deadline::after(TIMEOUT))
}
