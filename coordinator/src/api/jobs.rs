//! Handlers that list, get, pause, resume and cancel background jobs. A job is split into parts that the shard groups
//! run. The groups report their progress to the metadata group, which stores it in the cluster metadata.

use std::time::{Duration, SystemTime};

use omma_cluster::duplicates::state::read_matches;
use omma_cluster::schema::built_in::DUPLICATE_MATCHES;
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_common::session::Session;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1::{self as pb, JobKind, JobState, SkipReason};
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{
    GroupImage, IdempotencyKey, JobEntry, ListGroupRequest, MetadataRejection, SetJobState, SkippedBy,
};
use omma_validate as validate;

use super::rpc::propose::propose;
use super::rpc::rejections::generic_rejection_error;
use crate::access::{Role, Scope};
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;
use crate::reads::{self, pages};
use crate::router::GroupReader;

/// The group ID of a job part for which no shard group has reported progress yet.
const UNREPORTED_GROUP: u32 = 0;

pub(super) async fn list(context: Context, request: pb::ListJobsRequest) -> Result<pb::ListJobsResponse, ApiError> {
    let name = if request.collection.is_empty() {
        None
    } else {
        Some(request.collection.as_str())
    };
    if let Some(name) = name {
        validate::resource_name("collection", name)?;
    }

    let map = context.cluster().fresh_map(context.deadline).await?;
    let mut collection_uid = None;
    if let Some(scope) = name.map(Scope::CollectionOrAlias) {
        context.authorize(&scope)?;
        collection_uid = Some(context.collection(scope).await?.entry.uid);
    }

    let is_listed = |job: &&JobEntry| {
        collection_uid.is_none_or(|uid| uid == job.collection_uid) && context.caller.can_access(&job.collection)
    };
    Ok(pb::ListJobsResponse {
        jobs: map
            .jobs
            .iter()
            .rev()
            .filter(is_listed)
            .map(|job| to_public(job, &map.jobs, map.epoch))
            .collect(),
    })
}

pub(super) async fn get(context: Context, request: pb::GetJobRequest) -> Result<pb::GetJobResponse, ApiError> {
    Ok(pb::GetJobResponse {
        job: Some(read(&context, request.job_id).await?),
    })
}

/// Lists the images that a job could not process, with the reason for each.
pub(super) async fn list_skipped(
    context: Context,
    request: pb::ListSkippedImagesRequest,
) -> Result<pb::ListSkippedImagesResponse, ApiError> {
    let count = pages::validate_page_size(request.page_size)? as u32;
    let after = pages::decode_token(&request.page_token)?.into();
    let map = context.cluster().fresh_map(context.deadline).await?;
    let job = find(&context, &map.jobs, request.job_id)?;
    let field_id = match job.work {
        Some(Work::Backfill(field)) => field,
        // A duplicate detection job stores its results in this built-in field.
        Some(Work::FindDuplicates(_)) => DUPLICATE_MATCHES,
        Some(Work::UpdateMatching(_)) if skipped_count(job) > 0 => {
            let advice = "list the images that match its filter and lack the new values";
            return Err(ApiError::invalid_field(
                "job_id",
                format!("refers to an update, which only counts the images that it skips: {advice}"),
            ));
        }
        Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)) | None => {
            return Ok(pb::ListSkippedImagesResponse::default());
        }
    };

    let collection = context
        .collection(Scope::CollectionUid(&job.collection, job.uid()))
        .await?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    // Ask the shard groups for the images that the job has visited, but that still lack the field. A part's
    // cursor tells how far the job has progressed in that group.
    let cursors = job.parts.iter().map(|part| (part.group_id, part.cursor)).collect();
    let skipped_by = Some(SkippedBy { field_id, cursors });
    let list_request = ListGroupRequest {
        skipped_by,
        count,
        after,
        field_ids: vec![DUPLICATE_MATCHES],
        ..Default::default()
    };
    let (images, last_key) = reads::list::read_merged_page(reader, &list_request).await?;

    let to_skipped_image = |image: GroupImage| {
        let GroupImage {
            id,
            values,
            needs_content,
            ..
        } = image;
        // Duplicate detection records its reason with the image. For a backfill, which computes a new field from stored
        // data, the reason is inferred. `needs_content` means that the client must upload the image file again.
        let is_ocr_field = collection
            .schema()
            .get(field_id)
            .is_some_and(|field| field.is_ocr_text());
        let reason = match (field_id, read_matches(&values).skip_reason()) {
            (DUPLICATE_MATCHES, SkipReason::Unspecified) => SkipReason::NoThumbnail,
            (DUPLICATE_MATCHES, reason) => reason,
            // OCR needs the original file. Other fields only need the file if no thumbnail is stored.
            _ if is_ocr_field => SkipReason::NeedsContent,
            _ if needs_content => SkipReason::NoThumbnail,
            _ => SkipReason::Unusable,
        };
        pb::SkippedImage {
            id,
            reason: reason.into(),
        }
    };
    let next_page_token = last_key
        .map(|last_key| pages::encode_token(&last_key))
        .unwrap_or_default();
    Ok(pb::ListSkippedImagesResponse {
        images: images.into_iter().map(to_skipped_image).collect(),
        next_page_token,
    })
}

pub(super) async fn pause(context: Context, request: pb::PauseJobRequest) -> Result<pb::PauseJobResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::PauseJobResponse {
        job: Some(set_state(&context, &idempotency_key, request.job_id, JobState::Paused).await?),
    })
}

pub(super) async fn resume(context: Context, request: pb::ResumeJobRequest) -> Result<pb::ResumeJobResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::ResumeJobResponse {
        job: Some(set_state(&context, &idempotency_key, request.job_id, JobState::Running).await?),
    })
}

pub(super) async fn cancel(context: Context, request: pb::CancelJobRequest) -> Result<pb::CancelJobResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &request, &request.request_id)?;
    Ok(pb::CancelJobResponse {
        job: Some(set_state(&context, &idempotency_key, request.job_id, JobState::Cancelled).await?),
    })
}

/// Reads the current state of a job from the metadata leader.
pub(super) async fn read(context: &Context, id: u64) -> Result<pb::Job, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    Ok(to_public(find(context, &map.jobs, id)?, &map.jobs, map.epoch))
}

/// Finds a job by ID. Jobs of collections that the caller cannot access are reported as not found.
fn find<'a>(context: &Context, jobs: &'a SharedList<JobEntry>, id: u64) -> Result<&'a JobEntry, ApiError> {
    jobs.iter()
        .find(|job| job.id == id && context.caller.can_access(&job.collection))
        .ok_or_else(|| not_found(id))
}

fn not_found(id: u64) -> ApiError {
    ApiError::new(
        Reason::JobNotFound,
        format!("there is no job {id}: it may have ended long ago, or its collection may have been deleted"),
    )
}

async fn set_state(
    context: &Context,
    idempotency_key: &IdempotencyKey,
    job_id: u64,
    state: JobState,
) -> Result<pb::Job, ApiError> {
    // A backfill is part of adding a field, which only admins may do.
    if read(context, job_id).await?.kind() == JobKind::Backfill {
        context.caller.check_role(Role::Admin)?;
    }

    let command = SetJobState {
        job_id,
        state: state.into(),
        time: Some(SystemTime::now().into()),
    };
    match propose(context, Some(idempotency_key), Command::SetJobState(command)).await? {
        Ok(_) => read(context, job_id).await,
        Err(MetadataRejection::JobNotFound) => Err(not_found(job_id)),
        Err(MetadataRejection::JobEnded) => Err(ApiError::new(Reason::JobEnded, format!("job {job_id} has ended"))),
        Err(other) => Err(generic_rejection_error(other)),
    }
}

/// Converts a job to its public form, and sums the progress of its parts. `all_jobs` and `epoch` must come from the
/// same cluster map (snapshot of the cluster metadata) as the job. `epoch` is the version of that map.
fn to_public(job: &JobEntry, all_jobs: &SharedList<JobEntry>, epoch: u64) -> pb::Job {
    // A read that passes this session token sees all changes that the job has reported so far.
    let mut session = Session::default();
    session.record_cluster_map_epoch(epoch);
    for part in job.parts.iter().filter(|part| part.group_id != UNREPORTED_GROUP) {
        session.record_write(part.group_id, part.applied_index);
    }

    let is_running = job.state() == JobState::Running;
    let active_parts = job.parts.iter().filter(|part| is_running && !part.finished);
    let remaining_count = job
        .parts
        .iter()
        .map(|part| part.remaining_count)
        .fold(0, u64::saturating_add);
    let images_per_second = active_parts.fold(0.0, |sum, part| sum + part.images_per_second);
    // The remaining work is unknown until all groups have reported.
    let all_groups_reported = job.parts.iter().all(|part| part.group_id != UNREPORTED_GROUP);
    let time_left = if all_groups_reported {
        // The conversion fails if the throughput is zero, in which case there is no estimate.
        Duration::try_from_secs_f64(remaining_count as f64 / images_per_second).ok()
    } else {
        None
    };

    let kind = match job.work {
        Some(Work::DeleteMatching(_)) => JobKind::DeleteMatching,
        Some(Work::UpdateMatching(_)) => JobKind::UpdateMatching,
        Some(Work::Backfill(_)) => JobKind::Backfill,
        Some(Work::FindDuplicates(_)) => JobKind::FindDuplicates,
        None => JobKind::Unspecified,
    };
    pb::Job {
        job_id: job.id,
        collection: job.collection.clone(),
        kind: kind.into(),
        field: job.field.clone(),
        state: job.state,
        done_count: job.done_count,
        remaining_count,
        skipped_count: skipped_count(job),
        images_per_second,
        time_left: time_left.and_then(|time_left| time_left.try_into().ok()),
        create_time: job.create_time,
        end_time: job.end_time,
        last_error: last_error(job, all_jobs).unwrap_or_default(),
        session_token: Some(session.to_token()),
        blocking_job_id: job.blocking_job_id,
    }
}

/// Returns the number of images that a job has skipped. Updates keep it in their counts, and other jobs in their parts.
fn skipped_count(job: &JobEntry) -> u64 {
    let in_parts = job.parts.iter().map(|part| part.skipped_count);
    let in_counts = job.counts.iter().map(|count| count.skipped_count);
    in_parts.chain(in_counts).fold(0, u64::saturating_add)
}

/// Returns the error that keeps a job from making progress, if there is one.
fn last_error(job: &JobEntry, all_jobs: &SharedList<JobEntry>) -> Option<String> {
    match job.state() {
        JobState::Failed => Some(job.failure.clone()),
        JobState::Running => {
            let part = job.parts.iter().find(|part| !part.last_error.is_empty())?;
            Some(format!("shard group {}: {}", part.group_id, part.last_error))
        }
        JobState::Queued => {
            let blocking_job = all_jobs.iter().find(|other| other.id == job.blocking_job_id)?;
            let problem = match blocking_job.state() {
                JobState::Paused => "is paused",
                JobState::Failed => "has failed",
                _ => return None,
            };
            Some(format!(
                "job {} must end first, but {problem}: resume or cancel it",
                blocking_job.id
            ))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::JobProgress;

    use super::*;

    #[test]
    fn the_time_estimate_only_uses_active_groups() {
        let part = |group_id, remaining_count, images_per_second| JobProgress {
            group_id,
            remaining_count,
            images_per_second,
            finished: remaining_count == 0,
            ..JobProgress::default()
        };
        let time_left = |state: JobState, parts| {
            to_public(
                &JobEntry {
                    state: state.into(),
                    parts,
                    ..JobEntry::default()
                },
                &SharedList::default(),
                1,
            )
            .time_left
        };
        let parts = vec![part(1, 30, 2.0), part(2, 10, 2.0), part(3, 0, 9.0)];
        assert_eq!(time_left(JobState::Running, parts.clone()).unwrap().seconds, 10);
        assert_eq!(time_left(JobState::Paused, parts), None);
        assert_eq!(
            time_left(
                JobState::Running,
                vec![part(1, 30, 2.0), part(UNREPORTED_GROUP, 0, 0.0)]
            ),
            None
        );
    }
}
