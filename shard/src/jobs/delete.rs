//! Deletes images by filter. The job needs no cursor, because deleted images no longer match.
//!
//! The job runs in short steps. Each step covers a set of hash slots (partitions of the image IDs) in one shard group.

use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::duplicates::hidden::{hidden_conditions, mentions_hidden};
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::v1::Filter;

use super::{JobStep, PROPOSAL_TIMEOUT, TARGET_STEP_DURATION};
use crate::cluster::remote_collection::{RemoteCollection, Requester};
use crate::images::MAX_DELETES_PER_COMMAND;
use crate::runtime::blocking;

/// The timeout for the request to all shard groups in [`JobStep::protect_last_copies`].
const FIND_ORPHANS_TIMEOUT: Duration = Duration::from_secs(60);

impl JobStep<'_> {
    /// Deletes batches of matching images until none is left, or until the time for one job step is used up.
    pub(super) async fn delete(&mut self, filter: &Filter) -> Result<(), ApiError> {
        let uid = self.uid;
        let filter = &self.protect_last_copies(filter).await?;
        let step_start = Instant::now();
        while step_start.elapsed() < TARGET_STEP_DURATION {
            let batch_start = Instant::now();
            self.wait_for_read_barrier().await?;
            let state = self.replica.state.clone();
            let filter = filter.clone();
            let slots = self.slots.clone();
            let deletion = blocking(move || state.prepare_delete_by_filter(uid, &filter, &slots)).await?;

            let matched_count = deletion.ids.len();
            let mut deleted_count = 0;
            if matched_count > 0 {
                let deadline = Deadline::after(PROPOSAL_TIMEOUT);
                let (outcome, index) = self
                    .replica
                    .propose_without_request_id(uid, Command::Delete(deletion), deadline)
                    .await?;
                deleted_count = outcome.deleted_count as usize;
                self.progress.applied_index = index;
                self.done_count += deleted_count as u64;
            }

            // The job is finished if this batch held all remaining matches, and all of them were deleted. The command
            // skips an image that has changed since the scan. That image may still match, so it needs another scan.
            if matched_count < MAX_DELETES_PER_COMMAND && deleted_count == matched_count {
                self.progress.finished = true;
                self.progress.remaining_count = 0;
                return Ok(());
            }
            // Sleep as long as the batch took, so that client requests get at least half of the group's time.
            tokio::time::sleep(batch_start.elapsed().min(TARGET_STEP_DURATION)).await;
        }

        let state = self.replica.state.clone();
        let filter = filter.clone();
        let slots = self.slots.clone();
        let remaining = blocking(move || state.count(uid, Some(&filter), &[], Some(&slots))).await?;
        self.progress.finished = false;
        self.progress.remaining_count = remaining.image_count;
        Ok(())
    }

    /// Rewrites `filter` so that "is a hidden duplicate" matches an image only if its kept copy (the image that is
    /// shown instead) still exists. Otherwise, deleting all hidden duplicates could delete the last copy of an image.
    ///
    /// A hidden duplicate is an image that searches omit, because duplicate detection has found a better copy.
    /// Negations of this condition need no handling, because the coordinator rejects them.
    pub(super) async fn protect_last_copies(&self, filter: &Filter) -> Result<Filter, ApiError> {
        let mut filter = filter.clone();
        if !mentions_hidden(&filter) {
            return Ok(filter);
        }

        let header = self.node.cluster.collection_header(self.uid)?;
        let deadline = Deadline::after(FIND_ORPHANS_TIMEOUT);
        // An orphan is a hidden duplicate whose kept copy no longer exists in any shard group.
        let orphans = RemoteCollection::new(&self.node.cluster, header, Requester::Job, deadline)
            .find_orphans()
            .await?;
        for occurrence in hidden_conditions(&mut filter) {
            orphans.exclude_orphans_from(occurrence.condition);
        }
        Ok(filter)
    }
}
