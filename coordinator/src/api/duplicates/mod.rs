//! Duplicates: starts their job, lists `groups`, stores `decisions`, and finds those `of_pictures`. Shard nodes compare
//! the pictures.

mod decisions;
mod groups;
mod member;
mod of_pictures;
mod proposal;
mod stand_ins;
mod verdicts;

use std::sync::Arc;
use std::time::SystemTime;

use omma_common::error::ApiError;
use omma_proto::internal::v1::StartDuplicates;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1 as pb;

pub(crate) use self::decisions::decide;
pub(crate) use self::groups::list;
pub(crate) use self::of_pictures::{compare_collections, search_duplicates};
use super::call::propose::propose;
use super::call::rejections::refused;
use super::jobs;
use crate::api::call::request_id::identity;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::outcome_unknown;

pub(crate) async fn find(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::FindDuplicatesRequest>,
) -> Result<pb::FindDuplicatesResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    let start = StartDuplicates {
        collection_uid: collection.entry.uid,
        time: Some(SystemTime::now().into()),
    };
    let started = propose(&context, Some(&identity), Command::StartDuplicates(start)).await?;
    let job_id = started.map_err(|why| refused(why, &request.collection))?.job_id;
    Ok(pb::FindDuplicatesResponse {
        job: Some(jobs::read(&context, job_id).await.map_err(outcome_unknown)?),
    })
}

/// The size of a page, which is `usual` unless one was `asked` for.
fn page_size(asked: i32, usual: i32, most: i32) -> Result<i32, ApiError> {
    match asked {
        0 => Ok(usual),
        1.. => Ok(asked.min(most)),
        _ => Err(ApiError::field("page_size", "must not be negative")),
    }
}
