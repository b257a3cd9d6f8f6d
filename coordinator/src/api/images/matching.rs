//! Deletes or updates images by filter. Each request starts a background job, and waits briefly for it to finish. Most
//! jobs finish within that time.
//!
//! A wrong filter can destroy data, so filters that probably match more than intended are rejected. Responses also
//! help to explain too few matches: `unknown_attributes` lists the attributes in the filter that no image has, and
//! `missing_counts` tells, for each field in the filter (such as OCR text), how many images have no value for it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use omma_cluster::duplicates::hidden::negates_hidden;
use omma_cluster::duplicates::state::{HIDDEN_ATTRIBUTE, is_duplicate_detection_attribute};
use omma_cluster::schema::Schema;
use omma_common::error::ApiError;
use omma_common::file_attributes::{PAGE_TEXT, WARNINGS};
use omma_common::filter::{all_of, exists, not};
use omma_common::retry::Backoff;
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{self as pb, JobState};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{AnnounceSchemaRequest, MatchingUpdate, StartDeletion, StartUpdate};
use omma_validate::{filter, mistyped, updates};
use prost::Message;

use crate::api::jobs;
use crate::api::rpc::propose::propose;
use crate::api::rpc::rejections::collection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::api::subscriptions::manage::send_to_all_groups;
use crate::context::Context;
use crate::reads::count::{count_images, missing_counts};
use crate::reads::unknown_attributes;
use crate::router::{GroupReader, to_outcome_unknown};

/// The longest time that a request waits for its job to finish.
const MAX_WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn delete_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteMatchingImagesRequest>,
) -> Result<pb::DeleteMatchingImagesResponse, ApiError> {
    let missing_filter_error =
        || ApiError::invalid_field("filter", "must be set: to delete all images, delete the collection");
    let job_filter = &filter::validate_for_write("filter", request.filter.as_ref(), &collection.entry.attribute_types)?
        .ok_or_else(missing_filter_error)?;
    reject_unsafe_filter(collection.schema(), job_filter)?;
    let idempotency_key = build_idempotency_key(&context, &*request, &request.request_id)?;

    let read_consistency = ReadConsistency::linearizable();
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &read_consistency,
    };
    if !request.allow_unknown_attributes {
        // Unlike an update, a deletion sets no attributes.
        let is_set_by_job = |_: &str| false;
        check_negated_conditions(reader, job_filter, is_set_by_job).await?;
    }
    let missing_counts = missing_counts(reader, Some(job_filter)).await?;

    let start_command = Command::StartDeletion(StartDeletion {
        collection_uid: collection.entry.uid,
        filter: Some(job_filter.clone()),
        time: Some(SystemTime::now().into()),
    });
    let outcome = propose(&context, Some(&idempotency_key), start_command)
        .await?
        .map_err(|rejection| collection_error(rejection, &request.collection))?;

    // The job continues after an error here, so the error must not claim that nothing has happened.
    let job = announce_and_wait(&context, &collection, outcome.job_id)
        .await
        .map_err(to_outcome_unknown)?;
    // Look for unknown attributes only if the filter matched nothing, since a misspelled name may be the cause.
    let filter_without_matches = has_matched_nothing(&job).then_some(job_filter);
    let unknown_attributes = unknown_attributes::find_unknown(reader, filter_without_matches.as_slice()).await;
    Ok(pb::DeleteMatchingImagesResponse {
        job: Some(job),
        collection_uid: outcome.collection.uid,
        unknown_attributes,
        missing_counts,
    })
}

pub(crate) async fn update_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpdateMatchingImagesRequest>,
) -> Result<pb::UpdateMatchingImagesResponse, ApiError> {
    let job_filter = filter::validate_for_write("filter", request.filter.as_ref(), &collection.entry.attribute_types)?;
    let limits = &context.coordinator.limits;
    let has_exactly_one_selector = job_filter.is_some() != request.all_images;
    if !has_exactly_one_selector {
        return Err(ApiError::invalid_field(
            "filter",
            "or all_images must be set, but only one of them",
        ));
    }
    let idempotency_key = build_idempotency_key(&context, &*request, &request.request_id)?;
    let mut update = pb::AttributeUpdate {
        set: request.set.clone(),
        remove: request.remove.clone(),
        ..Default::default()
    };
    updates::check_changes(&mut update, &collection, limits)?;

    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    if let Some(job_filter) = &job_filter {
        reject_unsafe_filter(collection.schema(), job_filter)?;
        if !request.allow_unknown_attributes {
            check_negated_conditions(reader, job_filter, |name| request.set.contains_key(name)).await?;
        }
    }
    let missing_counts = missing_counts(reader, job_filter.as_ref()).await?;

    update.condition.clone_from(&job_filter);
    let update = MatchingUpdate {
        update: Some(update),
        limits: Some(updates::attribute_limits(limits)),
    };
    let start_command = Command::StartUpdate(StartUpdate {
        collection_uid: collection.entry.uid,
        update: update.encode_to_vec().into(),
        time: Some(SystemTime::now().into()),
    });
    let outcome = propose(&context, Some(&idempotency_key), start_command)
        .await?
        .map_err(|rejection| collection_error(rejection, &request.collection))?;

    let job = announce_and_wait(&context, &collection, outcome.job_id)
        .await
        .map_err(to_outcome_unknown)?;
    let filter_without_matches = if has_matched_nothing(&job) {
        job_filter.as_ref()
    } else {
        None
    };
    let unknown_attributes = unknown_attributes::find_unknown(reader, filter_without_matches.as_slice()).await;
    Ok(pb::UpdateMatchingImagesResponse {
        job: Some(job),
        collection_uid: outcome.collection.uid,
        unknown_attributes,
        missing_counts,
    })
}

/// Returns whether the job has finished without changing any image.
fn has_matched_nothing(job: &pb::Job) -> bool {
    job.state() == JobState::Done && job.done_count == 0
}

/// Tells every shard group about a new job, and then waits briefly for it. A write that follows the response thus takes
/// effect after the job, even if its coordinator or its group's leader has not heard of the job yet.
async fn announce_and_wait(context: &Context, collection: &Collection, job_id: u64) -> Result<pb::Job, ApiError> {
    // The cached map may lack a group that is older than the job. A group that is added later starts out knowing it.
    context.cluster().fresh_map(context.deadline).await?;
    let request = |group| AnnounceSchemaRequest {
        header: Some(collection.request_header(group)),
        job_id,
        ..Default::default()
    };
    send_to_all_groups(context, request).await?;
    wait_briefly(context, job_id).await
}

/// Polls the job while it is queued or running, and returns its latest state. Waits for at most [`MAX_WAIT`], and for
/// at most half of the request's remaining time.
async fn wait_briefly(context: &Context, job_id: u64) -> Result<pb::Job, ApiError> {
    let deadline = context
        .deadline
        .capped_at(MAX_WAIT.min(context.deadline.remaining() / 2));
    let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
    loop {
        let job = jobs::read(context, job_id).await?;
        let is_pending = matches!(job.state(), JobState::Queued | JobState::Running);
        if !is_pending || !backoff.sleep(deadline).await {
            return Ok(job);
        }
    }
}

/// Rejects a filter that may match other images than its author expects.
fn reject_unsafe_filter(schema: Schema, job_filter: &pb::Filter) -> Result<(), ApiError> {
    // Users can hide a duplicate image from results in favor of a better copy. The duplicate only stays hidden while
    // that copy exists. A job that deletes or changes the images that are not hidden would therefore make their
    // duplicates visible, and then match those duplicates too.
    if negates_hidden(job_filter) {
        let problem = format!(
            "has {HIDDEN_ATTRIBUTE} inside a negation, and the job itself could change which images are hidden: \
             leave the condition out, or list the images and use their IDs"
        );
        return Err(ApiError::invalid_field("filter", problem));
    }

    // The attributes that duplicate detection writes are a snapshot of its last run. They still mark an image as a
    // duplicate after all other copies have been deleted, so the filter could match the only remaining copy.
    if let Some(name) = filter::find_attribute(job_filter, is_duplicate_detection_attribute) {
        let problem = format!(
            "uses {name}, which can match the only remaining copy of an image: \
             hide the copies, and filter by `{HIDDEN_ATTRIBUTE} = true`"
        );
        return Err(ApiError::invalid_field("filter", problem));
    }

    // A negated condition matches images that lack the value. For a computed field, that is true of any image whose
    // value has not been computed yet, and of all images if the field is dropped while the job runs.
    let may_lack_value =
        |name: &String| schema.field_by_attribute(name).is_some() && !requires_attribute(job_filter, name);
    if let Some(name) = filter::negated_attributes(job_filter).into_iter().find(may_lack_value) {
        let problem = format!(
            "negates a condition on the field {name}, so it matches images that lack a value: add `and exists({name})`"
        );
        return Err(ApiError::invalid_field("filter", problem));
    }
    Ok(())
}

/// Returns whether the filter requires `exists(name)`, either by itself or as part of an `all_of`.
fn requires_attribute(job_filter: &pb::Filter, name: &str) -> bool {
    match &job_filter.condition {
        Some(Condition::AllOf(list)) => list.filters.iter().any(|part| requires_attribute(part, name)),
        _ => *job_filter == exists(name),
    }
}

/// Rejects a negated condition that matches only because an attribute name is probably misspelled, or a value has the
/// wrong type. Attributes for which `is_set_by_job` returns `true` need not exist yet.
async fn check_negated_conditions(
    reader: GroupReader<'_>,
    job_filter: &pb::Filter,
    is_set_by_job: impl Fn(&str) -> bool,
) -> Result<(), ApiError> {
    let count =
        async |job_filter: &pb::Filter| Ok::<_, ApiError>(count_images(reader, Some(job_filter)).await?.image_count);

    // In a filter expression, `id` means the image ID, but the author may have meant an attribute with that name.
    let negates_ids = filter::leaf_conditions(job_filter)
        .into_iter()
        .any(|(condition, is_negated)| is_negated && matches!(condition, Condition::Ids(_)));
    if negates_ids && !is_set_by_job("id") && count(&exists("id")).await? > 0 {
        let problem = "negates a condition on image IDs, but some images have an attribute named id: \
                       write `id` in backticks for the attribute, or set allow_unknown_attributes";
        return Err(ApiError::invalid_field("filter", problem));
    }

    // For example, `year != '2024'` also matches images whose year is the number 2024.
    for (attribute, type_mismatch) in mistyped::negated_type_checks(job_filter) {
        if count(&all_of([job_filter.clone(), type_mismatch])).await? > 0 {
            let problem = format!(
                "negates a condition on {attribute:?}, so it matches all images whose value has another type: \
                 add or remove the quotes, or exclude both types, as in `year not in [2024, '2024']`"
            );
            return Err(ApiError::invalid_field("filter", problem).with_metadata("attribute", attribute));
        }
    }

    // A page whose text is cut off or unreadable has a warning. The words may well be on it.
    let negated_attributes = filter::negated_attributes(job_filter);
    if negated_attributes.iter().any(|attribute| attribute == PAGE_TEXT)
        && count(&all_of([job_filter.clone(), exists(WARNINGS)])).await? > 0
    {
        let problem = format!(
            "negates a condition on {PAGE_TEXT}, and matches pages whose text may be incomplete: \
             add `and not exists({WARNINGS})`"
        );
        return Err(ApiError::invalid_field("filter", problem).with_metadata("attribute", PAGE_TEXT));
    }

    // An attribute that no image has is probably misspelled. The mistake is harmless if the filter matches no image
    // without it. Images that get the attribute between the two counts must not count as such matches.
    for attribute in negated_attributes.iter().filter(|attribute| *attribute != WARNINGS) {
        let matches_without_it = all_of([job_filter.clone(), not(exists(attribute))]);
        if is_set_by_job(attribute) || count(&exists(attribute)).await? > 0 || count(&matches_without_it).await? == 0 {
            continue;
        }
        let problem = format!(
            "negates a condition on {attribute:?}, which no image has, so it matches all images: correct the \
             name, or leave the condition out"
        );
        return Err(ApiError::invalid_field("filter", problem).with_metadata("attribute", attribute));
    }
    Ok(())
}
