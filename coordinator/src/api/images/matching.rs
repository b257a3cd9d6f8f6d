//! Deletes or updates images by filter: starts the job, and waits a moment, in which most such jobs end.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use omma_common::duplicates::state::{HIDDEN, is_finding};
use omma_common::error::ApiError;
use omma_common::filter::{all_of, exists};
use omma_common::retry::Backoff;
use omma_common::schema::Schema;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{MatchingUpdate, StartDeletion, StartUpdate};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{self as pb, JobState};
use prost::Message;

use crate::api::call::propose::propose;
use crate::api::call::refusals::refused;
use crate::api::call::request_id::identity;
use crate::api::jobs;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::reads::count::{count, missing_counts};
use crate::reads::{hidden, unknown_attributes};
use crate::router::{GroupReader, outcome_unknown};
use crate::scatter::freshness::Freshness;
use crate::validate::{filter, mistyped, updates};

/// Longest wait for the job's end.
const MAX_WAIT: Duration = Duration::from_secs(2);

pub(crate) async fn delete_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteMatchingImagesRequest>,
) -> Result<pb::DeleteMatchingImagesResponse, ApiError> {
    let missing = || ApiError::field("filter", "must be set: to delete all images, delete the collection");
    let wanted = &filter::read_for_write("filter", request.filter.as_ref())?.ok_or_else(missing)?;
    check_safe(collection.schema(), wanted)?;
    let identity = identity(&context, &*request, &request.request_id)?;
    let freshness = Freshness::linearizable();
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness: &freshness,
    };
    if !request.allow_unknown_attributes {
        check_negated(reader, wanted, |_| false).await?;
    }
    let missing_counts = missing_counts(reader, Some(wanted)).await?;
    let (filter, time) = (
        hidden::resolve_for_job(reader, Some(wanted.clone())).await?,
        Some(SystemTime::now().into()),
    );
    let start = Command::StartDeletion(StartDeletion {
        collection_uid: collection.entry.uid,
        filter,
        time,
    });
    let started = propose(&context, Some(&identity), start)
        .await?
        .map_err(|why| refused(why, &request.collection))?;
    // The job goes on, so no error may say that nothing has happened.
    let job = wait_briefly(&context, started.job_id).await.map_err(outcome_unknown)?;
    let unmet = Some(wanted).filter(|_| job.state() == JobState::Done && job.done_count == 0);
    let unknown_attributes = unknown_attributes::find(reader, unmet.as_slice()).await;
    Ok(pb::DeleteMatchingImagesResponse {
        job: Some(job),
        collection_uid: started.collection.uid,
        unknown_attributes,
        missing_counts,
    })
}

pub(crate) async fn update_matching_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::UpdateMatchingImagesRequest>,
) -> Result<pb::UpdateMatchingImagesResponse, ApiError> {
    let (wanted, limits) = (
        filter::read_for_write("filter", request.filter.as_ref())?,
        &context.coordinator.limits,
    );
    if wanted.is_some() == request.all_images {
        return Err(ApiError::field(
            "filter",
            "or else all_images must be set, but only one of them",
        ));
    }
    let identity = identity(&context, &*request, &request.request_id)?;
    let mut update = pb::AttributeUpdate {
        set: request.set.clone(),
        remove: request.remove.clone(),
        ..Default::default()
    };
    updates::change(&update, &collection, limits)?;
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        freshness: &Freshness::linearizable(),
    };
    if let Some(wanted) = &wanted {
        check_safe(collection.schema(), wanted)?;
        if !request.allow_unknown_attributes {
            check_negated(reader, wanted, |name| request.set.contains_key(name)).await?;
        }
    }
    let missing_counts = missing_counts(reader, wanted.as_ref()).await?;
    update.condition = hidden::resolve_for_job(reader, wanted.clone()).await?;
    let update = MatchingUpdate {
        update: Some(update),
        limits: Some(updates::limits_of_image(limits)),
    };
    let (update, time) = (update.encode_to_vec().into(), Some(SystemTime::now().into()));
    let start = Command::StartUpdate(StartUpdate {
        collection_uid: collection.entry.uid,
        update,
        time,
    });
    let started = propose(&context, Some(&identity), start)
        .await?
        .map_err(|why| refused(why, &request.collection))?;
    let job = wait_briefly(&context, started.job_id).await.map_err(outcome_unknown)?;
    let unmet = wanted
        .as_ref()
        .filter(|_| job.state() == JobState::Done && job.done_count == 0);
    let unknown_attributes = unknown_attributes::find(reader, unmet.as_slice()).await;
    Ok(pb::UpdateMatchingImagesResponse {
        job: Some(job),
        collection_uid: started.collection.uid,
        unknown_attributes,
        missing_counts,
    })
}

async fn wait_briefly(context: &Context, job_id: u64) -> Result<pb::Job, ApiError> {
    let until = context.deadline.within(MAX_WAIT.min(context.deadline.left() / 2));
    let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
    loop {
        let job = jobs::read(context, job_id).await?;
        let is_pending = matches!(job.state(), JobState::Queued | JobState::Running);
        if !is_pending || !backoff.sleep(until).await {
            return Ok(job);
        }
    }
}

/// Refuses a filter that may hold for other images than its words say.
fn check_safe(schema: Schema, wanted: &pb::Filter) -> Result<(), ApiError> {
    if let Some(name) = filter::find_attribute(wanted, is_finding) {
        let problem = "which holds even for the last image of a group: hide the copies, and filter by";
        return Err(ApiError::field(
            "filter",
            format!("has {name}, {problem} `{HIDDEN} = true`"),
        ));
    }
    // Omma may not have computed the value yet, and the field may be dropped while the job runs.
    let is_unsure = |name: &String| schema.with_attribute(name).is_some() && !demands(wanted, name);
    filter::attributes(wanted, true)
        .into_iter()
        .find(is_unsure)
        .map_or(Ok(()), |name| {
            let problem = "so that it holds for images that lack a value: add";
            Err(ApiError::field(
                "filter",
                format!("negates a condition on the field {name}, {problem} `and exists({name})`"),
            ))
        })
}

/// Whether a filter says that the attribute must exist.
fn demands(wanted: &pb::Filter, name: &str) -> bool {
    match &wanted.condition {
        Some(Condition::AllOf(all)) => all.filters.iter().any(|part| demands(part, name)),
        _ => *wanted == exists(name),
    }
}

/// Refuses a filter that holds because an attribute is probably misspelt, or its value mistyped. No image need have one that
/// the job `is_setting`.
async fn check_negated(
    reader: GroupReader<'_>,
    wanted: &pb::Filter,
    is_setting: impl Fn(&str) -> bool,
) -> Result<(), ApiError> {
    let count = async |wanted: &pb::Filter| Ok::<_, ApiError>(count(reader, Some(wanted), &[], 0).await?.image_count);
    if filter::leaves(wanted)
        .iter()
        .any(|leaf| matches!(leaf, (Condition::Ids(_), true)))
        && !is_setting("id")
        && count(&exists("id")).await? > 0
    {
        let problem = "negates a condition on the images' ids, but some have an attribute of that name: write `id` in back-quotes \
                       for the attribute, or set allow_unknown_attributes";
        return Err(ApiError::field("filter", problem));
    }
    for (attribute, incomparable) in mistyped::under_negations(wanted) {
        if count(&all_of([wanted.clone(), incomparable])).await? > 0 {
            let problem = format!(
                "negates a condition on {attribute:?}, which holds for all images whose value has another type: add or remove the \
                 quotes, or list a value of each type"
            );
            return Err(ApiError::field("filter", problem).with("attribute", attribute));
        }
    }
    for attribute in &filter::attributes(wanted, true) {
        if is_setting(attribute) || count(&exists(attribute)).await? > 0 || count(wanted).await? == 0 {
            continue;
        }
        let problem = format!(
            "negates a condition on {attribute:?}, which no image has, so that it holds for all images: correct the \
             name, or leave the condition out"
        );
        return Err(ApiError::field("filter", problem).with("attribute", attribute));
    }
    Ok(())
}
