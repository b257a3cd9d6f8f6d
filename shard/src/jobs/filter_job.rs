//! Proposes an update or deletion by filter for given images. The filter is the write condition of each image, and the
//! group applies the job at most once to an image (`images/apply/jobs.rs`), so a command may safely be repeated.

use std::sync::Arc;

use omma_cluster::duplicates::hidden::{hidden_conditions, mentions_hidden};
use omma_cluster::schema::update::list_value_count;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::filter;
use omma_proto::v1::{AttributeUpdate, Filter};
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{
    AttributeLimits, GroupRequestHeader, ImageOutcome, JobEntry, MatchingUpdate, UpsertRecord, UpsertRecords,
};
use omma_raft::LogIndex;
use prost::Message;

use super::counts;
use crate::cluster::remote_collection::{RemoteCollection, Requester};
use crate::node::Node;
use crate::replicas::LocalReplica;
use crate::replicas::propose::build_upsert;
use crate::upsert::Upsert;

/// The maximum number of images in one command.
const MAX_IMAGES_PER_COMMAND: usize = 512;
/// The approximate maximum size of the attributes that one command writes.
const MAX_BYTES_PER_COMMAND: usize = 2 << 20;
/// The approximate maximum number of attributes and list items that one command sets or removes. Each has a fixed cost,
/// regardless of its size.
const MAX_VALUES_PER_COMMAND: usize = 4096;

/// An unfinished update or deletion by filter.
pub(super) struct FilterJob {
    pub(super) id: u64,
    uid: CollectionUid,
    pub(super) filter: Arc<Filter>,
    /// `None` for a deletion.
    pub(super) update: Option<AttributeUpdate>,
    pub(super) limits: Option<AttributeLimits>,
}

impl FilterJob {
    pub(super) fn decode(job: &JobEntry) -> Result<Self, ApiError> {
        let unreadable_error = || ApiError::new(Reason::Internal, "the filter of the job is unreadable");
        let (filter, update, limits) = match &job.work {
            Some(Work::DeleteMatching(encoded)) => (filter::decode(encoded).ok_or_else(unreadable_error)?, None, None),
            Some(Work::UpdateMatching(encoded)) => {
                let work = MatchingUpdate::decode(encoded.clone()).map_err(|_| unreadable_error())?;
                let mut update = work.update.unwrap_or_default();
                (update.condition.take().unwrap_or_default(), Some(update), work.limits)
            }
            _ => return Err(unreadable_error()),
        };
        Ok(Self {
            id: job.id,
            uid: job.uid(),
            filter: Arc::new(filter),
            update,
            limits,
        })
    }

    pub(super) fn is_deletion(&self) -> bool {
        self.update.is_none()
    }

    /// Rewrites the filter so that "is a hidden duplicate" matches an image only if its kept copy (the image that is
    /// shown instead) still exists. Otherwise, deleting all hidden duplicates could delete the last copy of an image.
    ///
    /// A hidden duplicate is an image that searches omit, because duplicate detection has found a better copy.
    /// Negations of this condition need no handling, because the coordinator rejects them.
    pub(super) async fn protect_last_copies(&mut self, node: &Node, deadline: Deadline) -> Result<(), ApiError> {
        if !mentions_hidden(&self.filter) {
            return Ok(());
        }

        let header = node.cluster.collection_header(self.uid)?;
        // An orphan is a hidden duplicate whose kept copy no longer exists in any shard group.
        let orphans = RemoteCollection::new(&node.cluster, header, Requester::Job, deadline)
            .find_orphans()
            .await?;
        for occurrence in hidden_conditions(Arc::make_mut(&mut self.filter)) {
            orphans.exclude_orphans_from(occurrence.condition);
        }
        Ok(())
    }

    /// Returns the number of images that fit into one command.
    pub(super) fn batch_size(&self, replica: &LocalReplica) -> usize {
        let Some(update) = &self.update else {
            return MAX_IMAGES_PER_COMMAND;
        };
        let (mean_attribute_bytes, _) = replica.state.mean_attribute_and_image_bytes(self.uid);
        let bytes_per_image = update.encoded_len() + mean_attribute_bytes;
        let values_per_image = update.set.len() + update.remove.len() + list_value_count(&update.set);
        (MAX_BYTES_PER_COMMAND / bytes_per_image.max(1))
            .min(MAX_VALUES_PER_COMMAND / values_per_image.max(1))
            .clamp(1, MAX_IMAGES_PER_COMMAND)
    }

    /// Returns the record that applies the job to the image `id`.
    pub(super) fn record(&self, id: &str) -> UpsertRecord {
        UpsertRecord {
            id: id.to_owned(),
            update: self.update.clone(),
            ..UpsertRecord::default()
        }
    }

    /// Proposes `records`, and returns the outcome and its log index.
    ///
    /// An update generates an event for each subscription (saved query) that its image matches. If there would be too
    /// many events, the last records are left out, and have no entry in the outcome's `effects`.
    ///
    /// # Errors
    /// Fails if not even the first record can be processed.
    pub(super) async fn propose(
        &self,
        node: &Node,
        replica: &LocalReplica,
        records: Vec<UpsertRecord>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let has_records = !records.is_empty();
        let header = &GroupRequestHeader {
            group_id: replica.raft.group(),
            ..node.cluster.collection_header(self.uid)?
        };
        let job_write = counts::job_write(&node.cluster.metadata.current(), replica, self.uid, self.id);
        let upsert = Upsert {
            header,
            request_id: "",
            command: UpsertRecords {
                limits: self.limits,
                job: Some(job_write),
                ..build_upsert(header, records)
            },
            // An empty filter matches every image, so it needs no write condition.
            condition: (has_records && self.filter.condition.is_some()).then(|| self.filter.clone()),
        };

        let (outcome, index) = node.upserter.propose(replica, upsert, deadline).await?;
        if has_records && outcome.effects.is_empty() {
            return Err(node.upserter.event_limit_error());
        }
        Ok((outcome, index))
    }
}
