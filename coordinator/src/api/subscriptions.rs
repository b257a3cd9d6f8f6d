//! Creates, lists and deletes subscriptions. They are in the metadata; the shard groups compare each put with them.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::SystemTime;

use omma_common::error::{ApiError, Reason};
use omma_common::filter::all_of;
use omma_common::limits::{MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, MetadataRefusal, SubscriptionEntry};
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use prost::Message;

use super::collections::refused;
use super::propose::propose;
use super::request_id::identity;
use super::{events, search, validate};
use crate::cluster_map::{ClusterMap, Collection};
use crate::context::Context;
use crate::router::GroupReader;

const DAY_SECONDS: i64 = 24 * 60 * 60;
const RETENTION_SECONDS: RangeInclusive<i64> = 1..=90 * DAY_SECONDS;
const USUAL_RETENTION_SECONDS: i64 = 7 * DAY_SECONDS;
/// The relevance of images that really match.
const ALIKE: f32 = 0.5;
/// Each put evaluates the filters of all subscriptions that it resembles.
const MAX_FILTER_BYTES: usize = 4 << 10;

pub(super) async fn create(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CreateSubscriptionRequest>,
) -> Result<pb::CreateSubscriptionResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    let entry = Box::pin(entry(&context, &collection, &request)).await?;
    context.cluster().fresh_map(context.deadline).await?.check_upgraded("name")?;
    let mut created = entry.subscription.clone().unwrap_or_default();
    let done = propose(&context, Some(&identity), Command::CreateSubscription(entry)).await?;
    let first = done.map_err(|refusal| error(refusal, &collection, &request.name))?.first_command;
    if let Some(Command::CreateSubscription(SubscriptionEntry { subscription: Some(first), .. })) = first {
        // What the request says itself is not remembered.
        created = pb::Subscription { text: created.text, image_id: created.image_id, filter: created.filter, ..first };
    }
    // It may be deleted already. A group that is added later begins with metadata that have it.
    let map = context.cluster().fresh_map(context.deadline).await?;
    if let Ok(SubscriptionEntry { id, .. }) = find(&map, &collection, &request.name) {
        let announce =
            |group| node::AnnounceSubscriptionRequest { header: Some(collection.header(group)), subscription_id: *id };
        events::ask_all_groups(&context, announce).await?;
    }
    Ok(pb::CreateSubscriptionResponse { subscription: Some(created) })
}

/// Checks a request, and finds the embedding of its query.
async fn entry(
    context: &Context,
    collection: &Collection,
    request: &pb::CreateSubscriptionRequest,
) -> Result<SubscriptionEntry, ApiError> {
    validate::collection_name("name", &request.name)?;
    let seconds = request
        .retention
        .map_or(USUAL_RETENTION_SECONDS, |kept| kept.seconds.saturating_add(i64::from(kept.nanos > 0)));
    if !RETENTION_SECONDS.contains(&seconds) {
        return Err(ApiError::field("retention", "must be from 1 second to 90 days"));
    }
    let bytes = request.filter.as_ref().map_or(0, Message::encoded_len);
    validate::bytes_at_most("filter", bytes, "subscription filter bytes", MAX_FILTER_BYTES)?;
    let reader = GroupReader { context, collection, freshness: &validate::freshness(0, &[])? };
    let query = search::prepare(reader, QUERY.to_owned(), query(request)?).await.map_err(of_request)?;
    let (compared, vector) = (query.vectors[0].clone(), collection.vector("vector", &query.names[0])?);
    if collection.source_of(vector).background {
        let problem = format!("is {:?}, which is computed after an image is stored: name another one", vector.name);
        return Err(ApiError::field("vector", problem));
    }
    if let Some(word) = query.unknown_words.first() {
        return Err(ApiError::field("text", format!("has a word that the model does not know: {word:.40?}")));
    }
    let subscription = pb::Subscription {
        name: request.name.clone(),
        text: request.text.clone(),
        image_id: request.image_id.clone(),
        vector: vector.name.clone(),
        min_score: query.min_score.unwrap_or_default().clamp(-1.0, 1.0),
        filter: request.filter.clone().filter(|_| query.filter.is_some()),
        retention: Some(prost_types::Duration { seconds, nanos: 0 }),
        create_time: Some(SystemTime::now().into()),
    };
    let node::VectorQuery { vector_id, embedding, missing_score, .. } = compared;
    let (collection_uid, subscription) = (collection.entry.uid, Some(subscription));
    let filter = query.filter.into_iter().chain(query.preferred).reduce(|a, b| all_of([a, b]));
    Ok(SubscriptionEntry { id: 0, filter, collection_uid, subscription, vector_id, embedding, missing_score })
}

/// The path of the [`query`] in errors.
const QUERY: &str = "query";

/// The search that a request stands for.
fn query(request: &pb::CreateSubscriptionRequest) -> Result<pb::Query, ApiError> {
    let pb::CreateSubscriptionRequest {
        picture,
        text,
        image_id,
        embedding,
        r#box,
        vector,
        filter,
        min_score,
        min_relevance,
        ..
    } = request.clone();
    let targets = [
        (!picture.is_empty()).then_some(Target::Picture(picture)),
        (!text.is_empty()).then_some(Target::Text(text)),
        (!image_id.is_empty()).then_some(Target::ImageId(image_id)),
        embedding.map(Target::Embedding),
    ];
    let mut targets = targets.into_iter().flatten();
    let (target @ Some(_), None) = (targets.next(), targets.next()) else {
        return Err(ApiError::field(
            "picture",
            "or else text, image_id or embedding must be given, but only one of them",
        ));
    };
    let vectors = Vec::from_iter((!vector.is_empty()).then_some(pb::WeightedVector { name: vector, weight: None }));
    let min_relevance = min_relevance.or(min_score.is_none().then_some(ALIKE));
    Ok(pb::Query { target, r#box, vectors, filter, min_score, min_relevance, ..Default::default() })
}

/// Lets an error of the [`query`] name the fields of the request.
fn of_request(mut error: ApiError) -> ApiError {
    if error.reason == Reason::NotCalibrated {
        return ApiError::bad_field(
            error.reason,
            "min_score",
            "must be given instead of a relevance: the vector is not calibrated for such a query",
        );
    }
    let own = |text: &str| {
        text.replacen(&format!("{QUERY}.vectors[0].name"), "vector", 1).replacen(&format!("{QUERY}."), "", 1)
    };
    error.fields.iter_mut().for_each(|(field, _)| *field = own(field));
    ApiError { message: own(&error.message), ..error }
}

pub(super) async fn list(
    context: Context,
    collection: Arc<Collection>,
    _: Arc<pb::ListSubscriptionsRequest>,
) -> Result<pb::ListSubscriptionsResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let subscriptions =
        map.subscriptions(collection.entry.uid).filter_map(|entry| entry.subscription.clone()).collect();
    Ok(pb::ListSubscriptionsResponse { subscriptions })
}

pub(super) async fn delete(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteSubscriptionRequest>,
) -> Result<pb::DeleteSubscriptionResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    validate::collection_name("subscription", &request.subscription)?;
    context.cluster().map().await?.check_upgraded("subscription")?;
    let delete = node::DeleteSubscription { collection_uid: collection.entry.uid, name: request.subscription.clone() };
    let done = propose(&context, Some(&identity), Command::DeleteSubscription(delete)).await?;
    done.map_err(|refusal| error(refusal, &collection, &request.subscription))?;
    super::propose::refresh_map(&context).await;
    Ok(pb::DeleteSubscriptionResponse {})
}

pub(super) fn find<'a>(
    map: &'a ClusterMap,
    collection: &Collection,
    name: &str,
) -> Result<&'a SubscriptionEntry, ApiError> {
    let has_name = |entry: &&SubscriptionEntry| entry.subscription.as_ref().is_some_and(|own| own.name == name);
    let found = map.subscriptions(collection.entry.uid).find(has_name);
    found.ok_or_else(|| error(MetadataRefusal::SubscriptionNotFound, collection, name))
}

fn error(refusal: MetadataRefusal, collection: &Collection, name: &str) -> ApiError {
    let collection = &collection.entry.name;
    let (reason, problem) = match refusal {
        MetadataRefusal::SubscriptionNotFound => {
            (Reason::SubscriptionNotFound, format!("has no subscription {name:?}"))
        }
        MetadataRefusal::SubscriptionExists => {
            (Reason::SubscriptionExists, format!("has a subscription {name:?} already"))
        }
        MetadataRefusal::TooManySubscriptions => {
            let mib = MAX_SUBSCRIPTION_BYTES >> 20;
            let limits =
                format!("it may have {MAX_SUBSCRIPTIONS} of {mib} MiB together, and the cluster {} MiB", 2 * mib);
            let text =
                format!("collection {collection:?} has no room for a subscription, so delete one first: {limits}");
            return ApiError::new(Reason::TooManySubscriptions, text).with_limit("subscriptions", MAX_SUBSCRIPTIONS);
        }
        other => return refused(other, collection),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with("subscription", name)
}
