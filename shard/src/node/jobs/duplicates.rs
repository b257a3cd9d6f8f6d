//! The steps of a job that finds duplicates. Each shard group stores the matches of its images; then one forms the groups.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::{GroupRequestHeader, MarkChange, PutRecord};

use super::{STEP_TIME, Step, progress, report};
use crate::group::state_machine::StateError;
use crate::images::command::RECORDS_PER_COMMAND;
use crate::images::{Scan, Unmatched};
use crate::node::duplicates::{Finder, Regrouping, Subject};
use crate::node::remote::Purpose;
use crate::node::{Node, blocking};

/// Images of a step: at least, and at most.
const IMAGES: (usize, usize) = (16, 2048);
/// Time limit of a step. Second looks only get the processor time that requests leave.
const TIMEOUT: Duration = Duration::from_secs(120);

impl Step<'_> {
    pub(super) async fn match_images(&mut self) -> Result<(), ApiError> {
        let turn = self.turns.matches.acquire().await;
        let (uid, finder, still_owns) = (self.uid, finder(self.node, self.uid)?, self.begin_read().await?);
        let in_step_time = (self.part.images_per_second * STEP_TIME.as_secs_f64()) as usize;
        // The first step only counts, so that people see at once how much there is to do.
        let most = if self.part.last_key == 0 { 0 } else { in_step_time.clamp(IMAGES.0, IMAGES.1) };
        // What is written from now on is left to the next job, so that this one ends under any load.
        let newest = (self.part.applied_index + 1) * RECORDS_PER_COMMAND as u64 - 1;
        let last_key = Some(self.part.last_key).filter(|key| *key != 0).unwrap_or(newest);
        let scan = Scan { cursor: self.part.cursor, last_key, slots: self.slots.clone(), most };
        let (state, vectors) = (self.shard.state.clone(), finder.collection.header.vectors.clone());
        let Unmatched { images, cursor, remaining } = blocking(move || state.unmatched(uid, &scan, &vectors)).await?;
        still_owns()?;
        let skipped = images.iter().filter(|image| image.thumbnail.is_empty()).count() as u64;
        let stored: Vec<_> = images.iter().map(|image| (image.id.clone(), image.etag.clone())).collect();
        let matches = finder.matches(images.into_iter().map(|image| Subject::of(image, finder.vector())).collect());
        let (done_count, matches) = (stored.len() as u64, matches.await?);
        drop(turn);
        let found = stored.into_iter().zip(matches).filter(|(_, found)| !found.matches.is_empty());
        let records = found.map(|((id, etag), matches)| {
            let mark = Some(MarkChange { matches: Some(matches), ..MarkChange::default() });
            PutRecord { id, expected_etag: Some(etag), mark, ..PutRecord::default() }
        });
        finder.collection.mark(records.collect()).await?;
        let part = &mut *self.part;
        (part.cursor, part.last_key, part.finished, part.remaining_count) =
            (cursor, last_key, cursor >= last_key, remaining);
        (self.done_count, part.skipped_count) = (done_count, part.skipped_count + skipped);
        Ok(())
    }

    /// Takes as long as it needs, but ends soon after the job is paused or another node leads.
    pub(super) async fn form_groups(&self, job_id: u64) -> Result<(), ApiError> {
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
    let metadata = node.metadata.current();
    let found =
        metadata.collections.iter().find_map(|entry| Some((entry, entry.collection.clone().filter(|c| c.uid == uid)?)));
    let (entry, collection) = found.ok_or(StateError::Dropped)?;
    let header = GroupRequestHeader {
        collection_uid: uid,
        vectors: collection.vectors,
        last_vector_id: entry.last_vector_id,
        default_vector: collection.default_vector,
        quantization: collection.quantization,
        cluster_id: metadata.cluster_id.clone(),
        expiry_attribute: collection.expiry_attribute,
        ..GroupRequestHeader::default()
    };
    Finder::new(node, header, Purpose::Job, Deadline::after(TIMEOUT))
}
