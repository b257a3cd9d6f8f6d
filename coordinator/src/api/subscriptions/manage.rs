//! Handlers that create, list and delete subscriptions. A subscription is a stored query. The metadata group stores it,
//! and the shard groups record an event for each upserted image that matches it.
//!
//! A [`SubscriptionEntry`] holds two forms of the filter: `original_filter` as the client sent it, which the API
//! returns, and the parsed `filter`, which shard groups evaluate. Its `scale` is the model's score calibration, and its
//! `baseline` is the typical score of an unrelated image.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::decode;
use omma_common::ids::GroupId;
use omma_common::limits::{MAX_PAGE_BYTES, MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_common::vector;
use omma_nodes::cluster_map::{ClusterMap, Collection, send_to_leader};
use omma_nodes::node_client::NodeRequest;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{self as node, MetadataRejection, SubscriptionEntry};
use omma_validate as validate;
use omma_validate::filter;
use prost::Message;

use super::similarity;
use crate::api::rpc::propose::{propose, refresh_cluster_map};
use crate::api::rpc::rejections::collection_error;
use crate::api::rpc::request_id::build_idempotency_key;
use crate::context::Context;
use crate::reads::pages;
use crate::router::GroupReader;
use crate::router::moves::{ANY_EPOCH, retry_if_moved};
use crate::search::relevance;

const DAY_SECONDS: i64 = 24 * 60 * 60;
const RETENTION_RANGE_SECONDS: RangeInclusive<i64> = 1..=MAX_RETENTION_SECONDS;
const MAX_RETENTION_SECONDS: i64 = 90 * DAY_SECONDS;
const DEFAULT_RETENTION_SECONDS: i64 = 7 * DAY_SECONDS;
const MAX_APPEARANCE_GAP: Duration = Duration::from_hours(24);
/// The maximum size of a subscription's filter. It is small, because filters are evaluated during upserts.
const MAX_FILTER_BYTES: usize = 4 << 10;
/// The maximum size of the filter after parsing and parameter substitution.
const MAX_PARSED_FILTER_BYTES: usize = 16 << 10;
/// The approximate ratio between the decoded and the encoded size of a filter.
const FILTER_EXPANSION_FACTOR: usize = 16;
/// The maximum size of a subscription in a backup, which holds its embedding, its text, and two forms of its filter.
const MAX_DEFINITION_BYTES: usize = 64 << 10;

pub(crate) async fn create(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CreateSubscriptionRequest>,
) -> Result<pb::CreateSubscriptionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &*request, &request.request_id)?;
    let entry = Box::pin(build_entry(&context, &collection, &request)).await?;
    check_supported(&context, std::slice::from_ref(&entry)).await?;
    let mut subscription = to_public(&entry);

    let outcome = propose(&context, Some(&idempotency_key), Command::CreateSubscription(entry)).await?;
    let original_command = outcome
        .map_err(|rejection| subscription_error(rejection, &collection, &request.subscription))?
        .original_command;
    if let Some(Command::CreateSubscription(SubscriptionEntry {
        subscription: Some(original),
        ..
    })) = original_command
    {
        // This is a retry, so return the subscription that the first attempt created. Its saved command lacks the text,
        // the image ID and the filter, which are therefore taken from this request.
        subscription = pb::Subscription {
            text: subscription.text,
            image_id: subscription.image_id,
            filter: subscription.filter,
            min_relevance: subscription.min_relevance,
            ..original
        };
    }

    // Notify the shard groups, unless another request has deleted the subscription in the meantime. Groups that are
    // added later read the subscription from the cluster metadata.
    let map = context.cluster().fresh_map(context.deadline).await?;
    if let Ok(SubscriptionEntry { id, .. }) = find_subscription(&map, &collection, &request.subscription) {
        notify_shard_groups(&context, &collection, *id).await?;
    }
    Ok(pb::CreateSubscriptionResponse {
        subscription: Some(subscription),
    })
}

/// Whether a subscription is a *change feed*, which also reports images that are deleted or stop matching.
pub(crate) fn is_feed(entry: &SubscriptionEntry) -> bool {
    entry
        .subscription
        .as_ref()
        .is_some_and(|subscription| subscription.report_removals)
}

pub(super) fn is_once_per_file(entry: &SubscriptionEntry) -> bool {
    entry
        .subscription
        .as_ref()
        .is_some_and(|subscription| subscription.once_per_file)
}

/// Fails if a shard node may run a version that would ignore a part of one of `entries`.
pub(crate) async fn check_supported(context: &Context, entries: &[SubscriptionEntry]) -> Result<(), ApiError> {
    let feature = if entries.iter().any(is_feed) {
        "a subscription that reports removals"
    } else if entries.iter().any(|entry| !entry.keywords.is_empty()) {
        "a subscription with keywords"
    } else if entries.iter().any(is_once_per_file) {
        "a subscription that reports each file once"
    } else if (entries.iter().flat_map(|entry| &entry.subscription))
        .any(|subscription| subscription.parse_dates || subscription.parse_negations || subscription.r#box.is_some())
    {
        "a subscription with a date, a negation or a box"
    } else {
        return Ok(());
    };
    let map = context.cluster().fresh_map(context.deadline).await?;
    map.check_upgraded(feature)
}

/// Validates a request, embeds its query, and builds the entry to store in the metadata.
async fn build_entry(
    context: &Context,
    collection: &Collection,
    request: &pb::CreateSubscriptionRequest,
) -> Result<SubscriptionEntry, ApiError> {
    validate::resource_name("subscription", &request.subscription)?;
    let seconds = request.retention.map_or(DEFAULT_RETENTION_SECONDS, |retention| {
        // Round up to whole seconds.
        if retention.nanos > 0 {
            retention.seconds.saturating_add(1)
        } else {
            retention.seconds
        }
    });
    if !RETENTION_RANGE_SECONDS.contains(&seconds) {
        return Err(ApiError::invalid_field("retention", "must be from 1 second to 90 days"));
    }
    if !request.appearance_gap.is_none_or(is_valid_appearance_gap) {
        return Err(ApiError::invalid_field(
            "appearance_gap",
            "must be from 0 seconds to 1 day",
        ));
    }
    if request.report_removals && (request.appearance_gap.is_some() || request.once_per_file) {
        return Err(ApiError::invalid_field(
            if request.once_per_file {
                "once_per_file"
            } else {
                "appearance_gap"
            },
            "skips events, so it cannot be combined with report_removals: leave it out",
        ));
    }
    let bytes = request.filter.as_ref().map_or(0, Message::encoded_len);
    validate::bytes_at_most("filter", bytes, "subscription filter bytes", MAX_FILTER_BYTES)?;

    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let query = similarity::to_query(request)?;
    let client_filter = filter::validate("filter", request.filter.as_ref(), &collection.entry.attribute_types)?;
    let bytes = client_filter.as_ref().map_or(0, Message::encoded_len);
    validate::bytes_at_most(
        "filter",
        bytes,
        "parsed subscription filter bytes",
        MAX_PARSED_FILTER_BYTES,
    )?;

    validate::subscription::filter("filter", client_filter.as_ref(), collection.schema())?;

    let entry = match &client_filter {
        _ if query.target.is_some() => similarity::build_entry(reader, &query).await?,
        Some(filter) => SubscriptionEntry {
            filter: filter.encode_to_vec().into(),
            ..Default::default()
        },
        None if request.report_removals => SubscriptionEntry::default(),
        None => {
            return Err(ApiError::invalid_field(
                "image",
                "or text, image_id, embedding or filter must be given, unless report_removals is set",
            ));
        }
    };
    let subscription = pb::Subscription {
        name: request.subscription.clone(),
        text: request.text.clone(),
        image_id: request.image_id.clone(),
        retention: Some(prost_types::Duration { seconds, nanos: 0 }),
        appearance_gap: request.appearance_gap,
        report_removals: request.report_removals,
        once_per_file: request.once_per_file,
        create_time: Some(SystemTime::now().into()),
        ..entry.subscription.unwrap_or_default()
    };
    let original_filter = if client_filter.is_some() {
        request.filter.clone()
    } else {
        None
    };
    Ok(SubscriptionEntry {
        collection_uid: collection.entry.uid,
        subscription: Some(subscription),
        original_filter: original_filter.unwrap_or_default().encode_to_vec().into(),
        ..entry
    })
}

fn is_valid_appearance_gap(gap: prost_types::Duration) -> bool {
    validate::duration_at_most(gap, MAX_APPEARANCE_GAP).is_some()
}

fn to_public(entry: &SubscriptionEntry) -> pb::Subscription {
    let subscription = entry.subscription.clone().unwrap_or_default();
    pb::Subscription {
        filter: subscription.filter.or_else(|| decode(&entry.original_filter)),
        min_relevance: entry.scale.map(|scale| relevance(scale, subscription.min_score)),
        ..subscription
    }
}

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListSubscriptionsRequest>,
) -> Result<pb::ListSubscriptionsResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let uid = collection.entry.uid();
    // The token holds the ID of the previous page's last subscription, as big-endian bytes, which sort like the IDs.
    let last_listed_id = pages::decode_token(&request.page_token)?;
    context.memory.reserve(
        map.subscriptions(uid)
            .map(|entry| FILTER_EXPANSION_FACTOR * entry.original_filter.len())
            .sum(),
    )?;

    let build_page = move || {
        let entries: Vec<_> = map
            .subscriptions(uid)
            .filter(|entry| entry.id.to_be_bytes()[..] > last_listed_id[..])
            .collect();
        let mut subscriptions: Vec<_> = entries.iter().copied().map(to_public).collect();
        let is_truncated = pages::truncate_to_fit(&mut subscriptions, MAX_PAGE_BYTES);
        let token = is_truncated.then(|| pages::encode_token(&entries[subscriptions.len() - 1].id.to_be_bytes()));
        pb::ListSubscriptionsResponse {
            subscriptions,
            next_page_token: token.unwrap_or_default(),
        }
    };
    context.run_blocking(build_page).await
}

pub(crate) async fn delete(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteSubscriptionRequest>,
) -> Result<pb::DeleteSubscriptionResponse, ApiError> {
    let idempotency_key = build_idempotency_key(&context, &*request, &request.request_id)?;
    validate::resource_name("subscription", &request.subscription)?;

    let delete = node::DeleteSubscription {
        collection_uid: collection.entry.uid,
        name: request.subscription.clone(),
    };
    let outcome = propose(&context, Some(&idempotency_key), Command::DeleteSubscription(delete)).await?;
    outcome.map_err(|rejection| subscription_error(rejection, &collection, &request.subscription))?;
    refresh_cluster_map(&context).await;
    Ok(pb::DeleteSubscriptionResponse {})
}

pub(crate) fn find_subscription<'a>(
    map: &'a ClusterMap,
    collection: &Collection,
    name: &str,
) -> Result<&'a SubscriptionEntry, ApiError> {
    let has_name = |entry: &&SubscriptionEntry| {
        entry
            .subscription
            .as_ref()
            .is_some_and(|subscription| subscription.name == name)
    };
    let entry = map.subscriptions(collection.entry.uid()).find(has_name);
    entry.ok_or_else(|| subscription_error(MetadataRejection::SubscriptionNotFound, collection, name))
}

/// Returns the error for a rejected command on the subscription `name`.
pub(crate) fn subscription_error(rejection: MetadataRejection, collection: &Collection, name: &str) -> ApiError {
    let collection = &collection.entry.name;
    let (reason, problem) = match rejection {
        MetadataRejection::SubscriptionNotFound => {
            (Reason::SubscriptionNotFound, format!("has no subscription {name:?}"))
        }
        MetadataRejection::SubscriptionExists => (
            Reason::SubscriptionExists,
            format!("has a subscription {name:?} already"),
        ),
        MetadataRejection::TooManySubscriptions => {
            let mib = MAX_SUBSCRIPTION_BYTES >> 20;
            let message = format!(
                "collection {collection:?} has reached the limit of {MAX_SUBSCRIPTIONS} subscriptions or {mib} MiB: \
                 delete one first"
            );
            return ApiError::new(Reason::QuotaExceeded, message).with_limit("subscriptions", MAX_SUBSCRIPTIONS);
        }
        other => return collection_error(other, collection),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with_metadata("subscription", name)
}

/// Sends a request to the leader of every shard group. This includes groups that no longer own any images after
/// resharding, because they may still hold events.
pub(crate) async fn send_to_all_groups<R: NodeRequest>(
    context: &Context,
    request: impl Fn(GroupId) -> R,
) -> Result<Vec<(GroupId, R::Response)>, ApiError> {
    let send = |group: GroupId| {
        let response = send_to_leader(context.cluster(), group, context.deadline, request(group));
        async move { Ok((group, response.await?)) }
    };
    // Start with any version (epoch) of the cluster map, and retry with a newer one if resharding has made it stale.
    retry_if_moved(context, ANY_EPOCH, |map: Arc<ClusterMap>| {
        try_join_all(map.groups.keys().copied().map(send).collect::<Vec<_>>())
    })
    .await
}

/// Notifies all groups of the current schema and of all subscriptions up to `subscription_id`. Every later upsert is
/// matched against these subscriptions.
pub(crate) async fn notify_shard_groups(
    context: &Context,
    collection: &Collection,
    subscription_id: u64,
) -> Result<(), ApiError> {
    let request = |group| node::AnnounceSchemaRequest {
        header: Some(collection.request_header(group)),
        subscription_id,
        job_id: 0,
    };
    send_to_all_groups(context, request).await.map(drop)
}

/// Decodes and validates a subscription from a backup of `collection`.
pub(crate) fn validate_restored_entry(
    path: &str,
    definition: &[u8],
    collection: &Collection,
) -> Result<SubscriptionEntry, ApiError> {
    validate::bytes_at_most(path, definition.len(), "subscription bytes", MAX_DEFINITION_BYTES)?;
    let invalid_definition = || ApiError::invalid_field(path, "is not a valid subscription of this collection");
    let mut entry = SubscriptionEntry::decode(definition).map_err(|_| invalid_definition())?;
    let subscription = entry.subscription.as_mut().ok_or_else(invalid_definition)?;
    if let Some(filter) = subscription.filter.take() {
        entry.original_filter = filter.encode_to_vec().into();
    }

    validate::bytes_at_most(
        path,
        entry.original_filter.len(),
        "subscription filter bytes",
        MAX_FILTER_BYTES,
    )?;
    let client_filter = decode(&entry.original_filter);
    let parsed_filter = decode(&entry.filter);
    // A subscription keeps the filter that it was created with, even if attribute types were declared later.
    let no_types = &[];
    filter::validate(path, client_filter.as_ref(), no_types)?;
    validate::resource_name(path, &subscription.name)?;
    let mut embedding = vector::from_bytes(&entry.embedding).map_err(|_| invalid_definition())?;
    // Only a subscription that names no vector field, and has a filter or is a change feed, may lack an embedding.
    let needs_embedding = !subscription.field.is_empty() || (parsed_filter.is_none() && !subscription.report_removals);
    if needs_embedding || !embedding.is_empty() {
        validate::embedding(
            path,
            &mut embedding,
            collection.vector_field(path, &subscription.field)?,
        )?;
    }

    let has_valid_retention = RETENTION_RANGE_SECONDS.contains(&subscription.retention.unwrap_or_default().seconds);
    let has_finite_scores = subscription.min_score.is_finite() && entry.baseline.is_finite();
    // Converting a score to a relevance divides by this difference, so it must be positive and finite.
    let has_valid_scale = entry
        .scale
        .is_none_or(|scale| (f32::EPSILON..f32::MAX).contains(&(scale.match_threshold - scale.unrelated_score)));
    let is_filter_decodable = parsed_filter.is_none() == entry.filter.is_empty();
    // The stored filter must already be in its parsed form, so validating it again must not change it.
    let is_valid = has_valid_retention
        && subscription.appearance_gap.is_none_or(is_valid_appearance_gap)
        && has_finite_scores
        && has_valid_scale
        && similarity::has_valid_keywords(&entry)
        && is_filter_decodable
        && filter::validate(path, parsed_filter.as_ref(), no_types)? == parsed_filter;
    if is_valid { Ok(entry) } else { Err(invalid_definition()) }
}
