//! The steps of a duplicate detection job, which has two phases:
//!
//! 1. *Matching*: each shard group searches for copies of its images, and stores these *matches* with each image.
//! 2. *Grouping*: the leader of one shard group clusters the matches of the whole collection into duplicate groups.
//!
//! Matching visits images in the order of their document IDs, which increase with each write. In the job's progress,
//! `cursor` is the last document that was processed, `retry_cursor` is the position among the images that earlier jobs
//! skipped, and `last_doc` is the document at which the job ends, or 0 before the first step.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::duplicates::state::encode_matches;
use omma_cluster::schema::built_in::{DUPLICATE_MATCHES, FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_engine::images::command::MAX_RECORDS_PER_COMMAND;
use omma_engine::images::{BackfillScan, DocId, Document, ScanResult};
use omma_proto::v1::{JobState, SkipReason};
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{ComputedValue, JobEntry, Matches};
use omma_raft::LogIndex;
use omma_server::threads::blocking;

use super::stall::{Severity, StepError};
use super::{JobStep, TARGET_STEP_DURATION, progress, report};
use crate::cluster::remote_collection::Requester;
use crate::sources::duplicates::{DedupImage, DuplicateFinder, Regrouping, skipped};

const MIN_IMAGES_PER_STEP: usize = 16;
const MAX_IMAGES_PER_STEP: usize = 2048;
/// The timeout of a step. It is long because a step compares many thumbnails, and gets little CPU time on a busy node.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// The state of the grouping phase, which is kept between steps.
pub(super) struct Grouping {
    work: Regrouping,
    /// Limits the tenant to one grouping at a time. See [`super::StepPermits::begin_grouping`].
    _guard: Arc<()>,
}

impl<'a> JobStep<'a> {
    /// Creates a finder that uses the collection's current schema.
    fn finder(&self) -> Result<DuplicateFinder<'a>, ApiError> {
        DuplicateFinder::new(
            self.node,
            self.node.cluster.collection_header(self.uid)?,
            Requester::Job,
            Deadline::after(STEP_TIMEOUT),
        )
    }

    /// Finds and stores the matches for a batch of images. Images that earlier jobs skipped come before new ones.
    pub(super) async fn match_images(&mut self) -> Result<(), ApiError> {
        let uid = self.uid;
        let finder = self.finder()?;
        self.wait_for_read_barrier().await?;
        let scan = self.next_matching_scan(finder.vector_field_id());
        if scan.limit > 0 && self.must_wait_for_backfill(finder.vector_field_id(), &scan).await? {
            return Ok(());
        }

        let state = self.replica.state.clone();
        let last_doc = scan.max_doc;
        // Skipped images can also lie beyond `scan.cursor`, because resharding resets that cursor.
        let retry_scan = BackfillScan {
            cursor: self.progress.retry_cursor,
            ..scan.clone()
        };
        let (is_retry, batch) = blocking(move || {
            let skipped_batch = state.scan_marked(uid, &skipped::retry_mark(), &retry_scan)?;
            let is_retry = !skipped_batch.is_end || !skipped_batch.documents.is_empty();
            // New images wait until all retries are done, but they must be included in the remaining count.
            // While there are images to retry, a limit of 0 makes this scan only count the new images.
            let new_batch = state.collection_snapshot(uid)?.scan_for_backfill(&BackfillScan {
                limit: if is_retry { 0 } else { scan.limit },
                ..scan
            })?;
            let retry_batch = ScanResult {
                remaining: skipped_batch.remaining + new_batch.remaining,
                is_end: false,
                ..skipped_batch
            };
            Ok::<_, ApiError>((is_retry, if is_retry { retry_batch } else { new_batch }))
        })
        .await?;
        let ScanResult {
            documents,
            cursor,
            remaining,
            is_end,
            ..
        } = batch;

        let to_query_image = |document: &Document| {
            DedupImage::new(
                &document.record.id,
                &document.record.content_digest,
                &document.values,
                finder.vector_field_id(),
            )
        };
        let mut matches = Vec::new();
        let result = finder
            .find_matches(documents.iter().map(to_query_image).collect(), &mut matches)
            .await;
        // The searches are done, so release the concurrency permit for another job step.
        self.permit = None;

        // If the search failed partway, `matches` covers only the first documents. Store these results anyway.
        let (processed, unprocessed) = documents.split_at(matches.len());
        let values: Vec<_> = processed
            .iter()
            .zip(matches)
            .filter_map(|(document, matches)| changed_value(&finder, document, matches))
            .collect();
        let value_count = values.len() as u64;
        let stored_count = self
            .set_values(DUPLICATE_MATCHES, &finder.collection.header, values)
            .await?;
        // A value is discarded if a slot move has begun to block writes to its image. The slots must then stay
        // unfinished, so that their new owner processes them. If the image was only deleted, the next step finishes.
        let is_end = is_end && unprocessed.is_empty() && stored_count == value_count;

        let state = self.replica.state.clone();
        let slots = self.slots.clone();
        self.progress.skipped_count = blocking(move || skipped::count(&state, uid, &slots, /* exact */ is_end)).await?;

        let cursor = match unprocessed.first() {
            // A scan starts after its cursor, so the next step begins with the first unprocessed document.
            Some(document) => document.doc - 1,
            None if is_end => cursor.max(last_doc),
            None => cursor,
        };
        let progress = &mut *self.progress;
        if is_retry {
            progress.retry_cursor = cursor;
        } else {
            // No skipped images are left to retry.
            progress.retry_cursor = DocId::MAX;
            progress.cursor = cursor;
        }
        progress.last_doc = last_doc;
        progress.finished = is_end;
        progress.remaining_count = remaining + unprocessed.len() as u64;
        self.done_count = processed.len() as u64;
        self.made_progress = result.is_ok();
        result
    }

    /// Returns the parameters of the scan for the next images to match. `field` is the vector field to search. The scan
    /// is the same as for a backfill job, which also looks for images that lack a value in some field.
    fn next_matching_scan(&self, field: FieldId) -> BackfillScan {
        let images_per_step = (self.progress.images_per_second * TARGET_STEP_DURATION.as_secs_f64()) as usize;
        BackfillScan {
            missing_field: DUPLICATE_MATCHES,
            required_field: None,
            fields: vec![FILE_ATTRIBUTES, THUMBNAIL, DUPLICATE_MATCHES, field],
            cursor: self.progress.cursor,
            max_doc: self.last_doc_to_match(),
            slots: self.slots.clone(),
            // The first step only counts, so that users immediately see the total amount of work.
            limit: if self.progress.last_doc == 0 {
                0
            } else {
                images_per_step.clamp(MIN_IMAGES_PER_STEP, MAX_IMAGES_PER_STEP)
            },
        }
    }

    /// Returns the document at which the matching phase ends.
    ///
    /// The job ignores images that are written after its first step, so that it ends under any write load. However, a
    /// slot move gives its images new document IDs, even if they were written before the job began. The end therefore
    /// advances to the last move into this group.
    fn last_doc_to_match(&self) -> DocId {
        if self.progress.last_doc == 0 {
            return last_doc_of_log_entry(LogIndex(self.progress.applied_index));
        }

        let metadata = self.node.cluster.metadata.current();
        let group_id = self.progress.group_id;
        let group = metadata.groups.iter().find(|group| group.group_id == group_id);
        let last_arrival_index = group.map_or(0, |group| group.slot_assignment_log_index);
        self.progress
            .last_doc
            .max(last_doc_of_log_entry(LogIndex(last_arrival_index)))
    }

    /// Returns whether this job must wait for a backfill of `field`, because images in the range of `job_scan` have no
    /// embedding yet. Searches could not find these images. Fails if the backfill is paused or has failed.
    async fn must_wait_for_backfill(&self, field: FieldId, job_scan: &BackfillScan) -> Result<bool, ApiError> {
        let uid = self.uid;
        let metadata = self.node.cluster.metadata.current();
        let state = self.replica.state.clone();
        let job = metadata
            .jobs
            .iter()
            .rfind(|job| job.uid() == uid && job.work == Some(Work::Backfill(field)));
        let Some(job) = job.filter(|job| !matches!(job.state(), JobState::Done | JobState::Cancelled)) else {
            return Ok(false);
        };

        let cursor = progress::resume_point(job, self.progress.group_id, &self.progress.slots).cursor;
        let scan = BackfillScan {
            missing_field: field,
            required_field: Some(THUMBNAIL),
            fields: Vec::new(),
            cursor,
            limit: 1,
            ..job_scan.clone()
        };
        let is_backfill_behind = !blocking(move || state.collection_snapshot(uid)?.scan_for_backfill(&scan))
            .await?
            .documents
            .is_empty();
        if is_backfill_behind && matches!(job.state(), JobState::Paused | JobState::Failed) {
            let JobEntry { id, field, .. } = job;
            let problem =
                format!("images lack the field {field}, and job {id} does not run: `omma jobs resume {id}` resumes it");
            return Err(ApiError::new(Reason::ModelNotReady, problem));
        }
        Ok(is_backfill_behind)
    }

    /// Advances the grouping phase for the duration of one step, and completes the job when it is done.
    pub(super) async fn form_groups(&mut self, job_id: u64) -> Result<(), StepError> {
        let finder = self.finder()?;
        let started_at = Instant::now();
        if self.grouping.is_none() {
            let new_grouping = |guard| Grouping {
                work: Regrouping::default(),
                _guard: guard,
            };
            *self.grouping = self.permits.begin_grouping(self.tenant).map(new_grouping);
        }
        let Some(Grouping { work, .. }) = self.grouping else {
            // Another job of this tenant is in its grouping phase. Try again in the next step.
            return Ok(());
        };

        while !work.is_done() {
            if started_at.elapsed() >= TARGET_STEP_DURATION {
                return Ok(());
            }
            self.replica.raft.check_leader()?;
            // Treat a lack of memory as a permanent error, which fails the job soon. As long as the job retries, it
            // holds on to the memory of its grouping state.
            work.check_memory(&finder)
                .map_err(|error| StepError(Severity::Permanent, error))?;
            work.advance(&finder).await?;
            self.made_progress = true;
        }
        Ok(report::complete_duplicates(self.node, job_id).await?)
    }
}

/// Returns the highest document ID that the Raft log entry at `log_index` can assign. Each entry owns a range of
/// [`MAX_RECORDS_PER_COMMAND`] IDs.
fn last_doc_of_log_entry(log_index: LogIndex) -> DocId {
    log_index.next().0 * MAX_RECORDS_PER_COMMAND as u64 - 1
}

/// Returns the field value that stores `matches` for a document, or `None` if the stored value is the same. If the
/// image lacks a thumbnail or an embedding, it is marked as skipped, so that a later job tries it again.
fn changed_value(finder: &DuplicateFinder, document: &Document, mut matches: Matches) -> Option<ComputedValue> {
    // An image without a content digest was written without an image file, so it cannot have a thumbnail.
    let may_get_thumbnail = !document.record.content_digest.is_empty() && !finder.collection.header.without_thumbnails;
    let has_thumbnail = document.values.contains_key(&THUMBNAIL);
    let has_embedding = document.values.contains_key(&finder.vector_field_id());
    if has_thumbnail && !has_embedding {
        matches.set_skip_reason(SkipReason::NoEmbedding);
    } else if !has_thumbnail && (may_get_thumbnail || !has_embedding) {
        matches.set_skip_reason(SkipReason::NoThumbnail);
    }

    let value = encode_matches(&matches);
    let old_value = document.values.get(&DUPLICATE_MATCHES);
    let has_changed = old_value.map_or(!value.is_empty(), |old_value| *old_value != value);
    has_changed.then(|| ComputedValue {
        doc: document.doc,
        value,
        overwrite: old_value.is_some(),
        ..ComputedValue::default()
    })
}
