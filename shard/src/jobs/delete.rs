//! The step of a job that deletes by filter. It needs no cursor: what is deleted no longer matches.

use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::duplicates::hidden::{hidden_conditions, mentions_hidden};
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::v1::Filter;

use super::{PROPOSAL_TIMEOUT, STEP_TIME, Step};
use crate::cluster::remote_collection::{Purpose, RemoteCollection};
use crate::images::MAX_DELETES;
use crate::runtime::blocking;

const KEPT_COPIES_TIMEOUT: Duration = Duration::from_secs(60);

impl Step<'_> {
    pub(super) async fn delete(&mut self, filter: &Filter) -> Result<(), ApiError> {
        let uid = self.uid;
        let filter = &self.with_current_kept_copies(filter).await?;
        let step_begun = Instant::now();
        while step_begun.elapsed() < STEP_TIME {
            let begun = Instant::now();
            self.begin_read().await?;
            let state = self.shard.state.clone();
            let filter = filter.clone();
            let slots = self.slots.clone();
            let found = blocking(move || state.matching(uid, &filter, &slots)).await?;
            let count = found.ids.len();
            let mut deleted = 0;
            if count > 0 {
                let deadline = Deadline::after(PROPOSAL_TIMEOUT);
                let (outcome, index) = self.shard.propose("", uid, Command::Delete(found), deadline).await?;
                (deleted, self.part.applied_index) = (outcome.deleted_count as usize, index);
                self.done_count += deleted as u64;
            }
            // An image that has changed meanwhile is kept, but may still match.
            if count < MAX_DELETES && deleted == count {
                (self.part.finished, self.part.remaining_count) = (true, 0);
                return Ok(());
            }
            // Requests get the group for at least half of the time.
            tokio::time::sleep(begun.elapsed().min(STEP_TIME)).await;
        }
        let state = self.shard.state.clone();
        let filter = filter.clone();
        let slots = self.slots.clone();
        let remaining = blocking(move || state.count(uid, Some(&filter), &[], Some(&slots))).await?;
        (self.part.finished, self.part.remaining_count) = (false, remaining.image_count);
        Ok(())
    }

    /// Restricts the conditions on the hidden mark in `filter` to the images whose kept copy exists now. An image that
    /// is marked as hidden may have become the last copy. The coordinator rejects jobs that negate such a condition.
    pub(super) async fn with_current_kept_copies(&self, filter: &Filter) -> Result<Filter, ApiError> {
        let mut filter = filter.clone();
        if !mentions_hidden(&filter) {
            return Ok(filter);
        }

        let header = self.node.cluster.collection_header(self.uid)?;
        let deadline = Deadline::after(KEPT_COPIES_TIMEOUT);
        let orphans = RemoteCollection::new(&self.node.cluster, header, Purpose::Job, deadline)
            .orphans()
            .await?;
        for found in hidden_conditions(&mut filter) {
            orphans.restrict(found.condition);
        }
        Ok(filter)
    }
}
