//! Duplicates: starts their job, lists `groups`, stores `decisions`, and finds `copies`. Shard nodes compare the pictures.

mod copies;
mod decisions;
mod groups;
mod proposal;

use std::sync::Arc;
use std::time::SystemTime;

use omma_common::error::ApiError;
use omma_common::session::Session;
use omma_proto::internal::v1::StartDuplicates;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1 as pb;

pub(super) use self::copies::{list_copies, search_copies};
pub(super) use self::decisions::decide;
pub(super) use self::groups::list;
use super::collections::refused;
use super::jobs;
use super::propose::propose;
use super::request_id::identity;
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::outcome_unknown;
use crate::scatter::freshness::Freshness;

pub(super) async fn find(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::FindDuplicatesRequest>,
) -> Result<pb::FindDuplicatesResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    let start = StartDuplicates { collection_uid: collection.entry.uid, time: Some(SystemTime::now().into()) };
    let started = propose(&context, Some(&identity), Command::StartDuplicates(start)).await?;
    let job_id = started.map_err(|why| refused(why, &request.collection))?.job_id;
    Ok(pb::FindDuplicatesResponse { job: Some(jobs::read(&context, job_id).await.map_err(outcome_unknown)?) })
}

fn linearizable() -> Freshness {
    Freshness { consistency: pb::Consistency::Linearizable, session: Session::default() }
}

/// The size of a page, which is `usual` unless one was `asked` for.
fn page_size(asked: i32, usual: i32, most: i32) -> Result<i32, ApiError> {
    match asked {
        0 => Ok(usual),
        1.. => Ok(asked.min(most)),
        _ => Err(ApiError::field("page_size", "must not be negative")),
    }
}
