//! The steps of a job that finds duplicates. Each shard group stores the matches of its images; then one forms the
//! groups.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::duplicates::state::matches_value;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{ComputedValue, JobEntry, Matches};
use omma_proto::v1::{JobState, SkipReason};

use super::stall::{Severity, StepError};
use super::{STEP_TIME, Step, progress, report};
use crate::cluster::remote_collection::Purpose;
use crate::features::duplicates::{Finder, Regrouping, Subject};
use crate::images::command::RECORDS_PER_COMMAND;
use crate::images::{DocId, Document, Scan, Scanned};
use crate::runtime::blocking;

/// Images of a step: at least, and at most.
const IMAGES: (usize, usize) = (16, 2048);
/// Time limit of a step. On a busy node, verification only gets a share of the processors.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A grouping that has begun.
pub(super) struct Grouping {
    work: Regrouping,
    /// See [`super::StepPermits::begin_grouping`].
    _only_one: Arc<()>,
}

impl<'a> Step<'a> {
    /// For the collection as this node knows it now.
    fn finder(&self) -> Result<Finder<'a>, ApiError> {
        Finder::new(
            self.node,
            self.node.cluster.collection_header(self.uid)?,
            Purpose::Job,
            Deadline::after(TIMEOUT),
        )
    }

    /// Looks at some images: first at those that earlier jobs have skipped, then at the new ones.
    pub(super) async fn match_images(&mut self) -> Result<(), ApiError> {
        let uid = self.uid;
        let finder = self.finder()?;
        self.begin_read().await?;
        let scan = self.next_images(finder.field());
        if scan.most > 0 && self.awaits_backfill(finder.field(), &scan).await? {
            return Ok(());
        }
        let state = self.shard.state.clone();
        let last_doc = scan.last_doc;
        let behind = Scan {
            cursor: self.part.retry_cursor,
            last_doc: scan.cursor,
            ..scan.clone()
        };
        let (
            is_retry,
            Scanned {
                documents,
                cursor,
                remaining,
                is_end,
                ..
            },
        ) = blocking(move || {
            let marked = state.scan_marked(uid, &behind)?;
            let is_retry = !marked.is_end || !marked.documents.is_empty();
            let new = state.snapshot_of(uid)?.scan(&Scan {
                most: if is_retry { 0 } else { scan.most },
                ..scan
            })?;
            let retried = Scanned {
                remaining: marked.remaining + new.remaining,
                is_end: false,
                ..marked
            };
            Ok::<_, ApiError>((is_retry, if is_retry { retried } else { new }))
        })
        .await?;

        let subject =
            |one: &Document| Subject::new(&one.record.id, &one.record.content_digest, &one.values, finder.field());
        let mut matches = Vec::new();
        let result = finder
            .matches(documents.iter().map(subject).collect(), &mut matches)
            .await;
        self.permit = None;
        let (done, not_yet) = documents.split_at(matches.len());
        let values = done
            .iter()
            .zip(matches)
            .filter_map(|(one, found)| changed_value(&finder, one, found))
            .collect();
        self.set_values(MATCHES, &finder.collection.header, values).await?;
        let state = self.shard.state.clone();
        let slots = self.slots.clone();
        let is_end = is_end && not_yet.is_empty();
        self.part.skipped_count = blocking(move || state.count_not_compared(uid, &slots, is_end)).await?;

        let cursor = not_yet
            .first()
            .map_or(if is_end { cursor.max(last_doc) } else { cursor }, |first| {
                first.doc - 1
            });
        let part = &mut *self.part;
        (part.retry_cursor, part.cursor) = if is_retry {
            (cursor, part.cursor)
        } else {
            (DocId::MAX, cursor)
        };
        (part.last_doc, part.finished, part.remaining_count) = (last_doc, is_end, remaining + not_yet.len() as u64);
        (self.done_count, self.has_advanced) = (done.len() as u64, result.is_ok());
        result
    }

    fn next_images(&self, field: FieldId) -> Scan {
        let in_step_time = (self.part.images_per_second * STEP_TIME.as_secs_f64()) as usize;
        // What is written from now on is left to the next job, so that this one ends under any load.
        let newest = (self.part.applied_index + 1) * RECORDS_PER_COMMAND as u64 - 1;
        Scan {
            lacking: MATCHES,
            needed: None,
            fields: vec![FILE, THUMBNAIL, MATCHES, field],
            cursor: self.part.cursor,
            last_doc: Some(self.part.last_doc).filter(|doc| *doc != 0).unwrap_or(newest),
            slots: self.slots.clone(),
            // The first step only counts, so that people see at once how much there is to do.
            most: if self.part.last_doc == 0 {
                0
            } else {
                in_step_time.clamp(IMAGES.0, IMAGES.1)
            },
        }
    }

    /// Whether another job has yet to give `field` to images of this one. Until then the index cannot name them as
    /// candidates. Fails if that job does not run.
    async fn awaits_backfill(&self, field: FieldId, own: &Scan) -> Result<bool, ApiError> {
        let uid = self.uid;
        let metadata = self.node.cluster.metadata.current();
        let state = self.shard.state.clone();
        let job = metadata
            .jobs
            .iter()
            .rfind(|job| job.collection_uid == uid && job.work == Some(Work::Backfill(field)));
        let Some(job) = job.filter(|job| !matches!(job.state(), JobState::Done | JobState::Cancelled)) else {
            return Ok(false);
        };
        let cursor = progress::resume(job, self.part.group_id, &self.part.slots).cursor;
        let scan = Scan {
            lacking: field,
            needed: Some(THUMBNAIL),
            fields: Vec::new(),
            cursor,
            most: 1,
            ..own.clone()
        };
        let is_behind = !blocking(move || state.snapshot_of(uid)?.scan(&scan))
            .await?
            .documents
            .is_empty();
        if is_behind && matches!(job.state(), JobState::Paused | JobState::Failed) {
            let JobEntry { id, field, .. } = job;
            let problem =
                format!("images lack the field {field}, and job {id} does not run: `omma jobs resume {id}` resumes it");
            return Err(ApiError::new(Reason::ModelNotReady, problem));
        }
        Ok(is_behind)
    }

    /// Goes on with the grouping for the time of a step, and ends the job after it.
    pub(super) async fn form_groups(&mut self, job_id: u64) -> Result<(), StepError> {
        let finder = self.finder()?;
        let begun = Instant::now();
        if self.grouping.is_none() {
            let begin = |only_one| Grouping {
                work: Regrouping::default(),
                _only_one: only_one,
            };
            *self.grouping = self.permits.begin_grouping(self.tenant).map(begin);
        }
        let Some(Grouping { work, .. }) = self.grouping else {
            return Ok(());
        };
        while !work.is_done() {
            if begun.elapsed() >= STEP_TIME {
                return Ok(());
            }
            self.shard.replica.check_leader()?;
            // What it has taken so far is only freed once the job has failed.
            work.check_memory(&finder)
                .map_err(|error| StepError(Severity::Lasting, error))?;
            work.advance(&finder).await?;
            self.has_advanced = true;
        }
        Ok(report::complete_duplicates(self.node, job_id).await?)
    }
}

/// The value that stores what was `found` for a document, unless it has that value. It is marked if another try may
/// find more.
fn changed_value(finder: &Finder, document: &Document, mut found: Matches) -> Option<ComputedValue> {
    let may_get_thumbnail = !document.record.content_digest.is_empty() && !finder.collection.header.without_thumbnails;
    match [THUMBNAIL, finder.field()].map(|field| document.values.contains_key(&field)) {
        [true, false] => found.set_skip_reason(SkipReason::NoEmbedding),
        [false, has_embedding] if may_get_thumbnail || !has_embedding => found.set_skip_reason(SkipReason::NoThumbnail),
        _ => {}
    }
    let value = matches_value(&found);
    let old = document.values.get(&MATCHES);
    let differs = old.map_or(!value.is_empty(), |old| *old != value);
    differs.then(|| ComputedValue {
        doc: document.doc,
        value,
        replaces: old.is_some(),
        ..ComputedValue::default()
    })
}
