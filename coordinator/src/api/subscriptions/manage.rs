//! Creates, lists and deletes subscriptions. They are in the metadata; the shard groups compare each put with them.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::SystemTime;

use futures::future::try_join_all;
use omma_common::duplicates::state::{HIDDEN, is_finding};
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{all_of, decode};
use omma_common::ids::GroupId;
use omma_common::limits::{MAX_PAGE_BYTES, MAX_SUBSCRIPTION_BYTES, MAX_SUBSCRIPTIONS};
use omma_common::vector;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::{self as node, Knn, MetadataRejection, SubscriptionEntry};
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target;
use prost::Message;

use crate::api::call::propose::{propose, refresh_map};
use crate::api::call::rejections::refused;
use crate::api::call::request_id::identity;
use crate::cluster_map::{ClusterMap, Collection, send_to_leader};
use crate::context::Context;
use crate::node_client::NodeRequest;
use crate::reads::pages;
use crate::router::GroupReader;
use crate::router::moves::retry_if_moved;
use crate::scatter::freshness::Freshness;
use crate::search::{self, Threshold};
use crate::validate::{self, filter};

const DAY_SECONDS: i64 = 24 * 60 * 60;
const RETENTION_SECONDS: RangeInclusive<i64> = 1..=90 * DAY_SECONDS;
const USUAL_RETENTION_SECONDS: i64 = 7 * DAY_SECONDS;
/// The relevance of images that really match.
const ALIKE: f32 = 0.5;
/// Each put evaluates the filters of all subscriptions that it resembles.
const MAX_FILTER_BYTES: usize = 4 << 10;
/// The same with its texts parsed, and their parameters filled in.
const MAX_PARSED_FILTER_BYTES: usize = 16 << 10;
/// Memory of a decoded filter for each byte of its encoding.
const DECODED_BYTES: usize = 16;
/// A subscription has an embedding, a text, and its filter twice.
const MAX_DEFINITION_BYTES: usize = 64 << 10;

pub(crate) async fn create(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CreateSubscriptionRequest>,
) -> Result<pb::CreateSubscriptionResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    let entry = Box::pin(entry(&context, &collection, &request)).await?;
    let mut created = shown(&entry);
    let done = propose(&context, Some(&identity), Command::CreateSubscription(entry)).await?;
    let first = done
        .map_err(|rejection| error(rejection, &collection, &request.subscription))?
        .first_command;
    if let Some(Command::CreateSubscription(SubscriptionEntry {
        subscription: Some(first),
        ..
    })) = first
    {
        // What the request says itself is not remembered.
        created = pb::Subscription {
            text: created.text,
            image_id: created.image_id,
            filter: created.filter,
            ..first
        };
    }
    // It may be deleted already. A group that is added later begins with metadata that have it.
    let map = context.cluster().fresh_map(context.deadline).await?;
    if let Ok(SubscriptionEntry { id, .. }) = find(&map, &collection, &request.subscription) {
        announce(&context, &collection, *id).await?;
    }
    Ok(pb::CreateSubscriptionResponse {
        subscription: Some(created),
    })
}

/// Checks a request, and finds the embedding of its query.
async fn entry(
    context: &Context,
    collection: &Collection,
    request: &pb::CreateSubscriptionRequest,
) -> Result<SubscriptionEntry, ApiError> {
    validate::collection_name("subscription", &request.subscription)?;
    let seconds = request.retention.map_or(USUAL_RETENTION_SECONDS, |kept| {
        kept.seconds.saturating_add(i64::from(kept.nanos > 0))
    });
    if !RETENTION_SECONDS.contains(&seconds) {
        return Err(ApiError::field("retention", "must be from 1 second to 90 days"));
    }
    let bytes = request.filter.as_ref().map_or(0, Message::encoded_len);
    validate::bytes_at_most("filter", bytes, "subscription filter bytes", MAX_FILTER_BYTES)?;
    let reader = GroupReader {
        context,
        collection,
        freshness: &Freshness::linearizable(),
    };
    let query = query(request)?;
    let given = filter::read("filter", request.filter.as_ref())?;
    let bytes = given.as_ref().map_or(0, Message::encoded_len);
    validate::bytes_at_most(
        "filter",
        bytes,
        "parsed subscription filter bytes",
        MAX_PARSED_FILTER_BYTES,
    )?;
    let is_late = |name: &str| {
        let field = collection.schema().with_attribute(name);
        name == HIDDEN || is_finding(name) || field.is_some_and(|field| field.follows_writes())
    };
    if let Some(name) = given.as_ref().and_then(|own| filter::find_attribute(own, is_late)) {
        return Err(ApiError::field(
            "filter",
            format!("has {name}, which is computed after an image is stored: leave it out"),
        ));
    }
    let entry = match &given {
        _ if query.target.is_some() => compared(reader, &query).await?,
        Some(alone) => SubscriptionEntry {
            filter: alone.encode_to_vec().into(),
            ..Default::default()
        },
        None => {
            return Err(ApiError::field(
                "picture",
                "or else text, image_id, embedding or filter must be given",
            ));
        }
    };
    let subscription = pb::Subscription {
        name: request.subscription.clone(),
        text: request.text.clone(),
        image_id: request.image_id.clone(),
        retention: Some(prost_types::Duration { seconds, nanos: 0 }),
        create_time: Some(SystemTime::now().into()),
        ..entry.subscription.unwrap_or_default()
    };
    Ok(SubscriptionEntry {
        collection_uid: collection.entry.uid,
        subscription: Some(subscription),
        given_filter: given
            .and(request.filter.clone())
            .unwrap_or_default()
            .encode_to_vec()
            .into(),
        ..entry
    })
}

/// Those parts of an entry that say how images are compared with the target of a query.
async fn compared(reader: GroupReader<'_>, query: &pb::Query) -> Result<SubscriptionEntry, ApiError> {
    let collection = reader.collection;
    let plan = search::plan_semantic_only(reader, QUERY, query)
        .await
        .map_err(of_request)?;
    if let Some(word) = plan.unknown_words.first() {
        let advice = "a subscription compares what pictures show, so ask for names and texts with a filter such as keywords has words '…'";
        return Err(ApiError::field(
            "text",
            format!("has a word that the model does not know: {word:.40?}; {advice}"),
        ));
    }
    let only_colors = || ApiError::field("text", "names nothing but colors: name a thing, too");
    let (signal, Knn { field_id, embedding }) = plan.compared().next().ok_or_else(only_colors)?;
    let field = collection.schema().get(*field_id).ok_or_else(only_colors)?;
    if field.follows_writes() {
        let problem = format!(
            "is {:?}, which is computed after an image is stored: name another one",
            field.name
        );
        return Err(ApiError::field("field", problem));
    }
    let threshold = Threshold::new(query.min_score, query.min_relevance, plan.scale);
    let min_score = threshold.map_or(0.0, Threshold::lowest_score).clamp(-1.0, 1.0);
    let filter = plan
        .query
        .filter
        .iter()
        .chain(plan.boost())
        .cloned()
        .reduce(|a, b| all_of([a, b]));
    Ok(SubscriptionEntry {
        subscription: Some(pb::Subscription {
            field: field.name.clone(),
            min_score,
            ..Default::default()
        }),
        field_id: field.id,
        embedding: embedding.clone(),
        baseline: signal.baseline,
        scale: plan.scale,
        filter: filter.unwrap_or_default().encode_to_vec().into(),
        ..Default::default()
    })
}

fn shown(entry: &SubscriptionEntry) -> pb::Subscription {
    let own = entry.subscription.clone().unwrap_or_default();
    pb::Subscription {
        filter: own.filter.or_else(|| decode(&entry.given_filter)),
        ..own
    }
}

/// The path of the [`query`] in errors.
const QUERY: &str = "query";

/// The search that a request stands for.
fn query(request: &pb::CreateSubscriptionRequest) -> Result<pb::Query, ApiError> {
    let pb::CreateSubscriptionRequest {
        image: picture,
        text,
        image_id,
        embedding,
        r#box,
        field,
        filter,
        min_score,
        min_relevance,
        ..
    } = request.clone();
    let targets = [
        (!picture.is_empty()).then_some(Target::Image(picture)),
        (!text.is_empty()).then_some(Target::Text(text)),
        (!image_id.is_empty()).then_some(Target::ImageId(image_id)),
        embedding.map(Target::Embedding),
    ];
    let mut targets = targets.into_iter().flatten();
    let (target, None) = (targets.next(), targets.next()) else {
        return Err(ApiError::field(
            "picture",
            "or else text, image_id or embedding must be given, but only one of them",
        ));
    };
    let options = [
        ("box", r#box.is_some()),
        ("field", !field.is_empty()),
        ("min_score", min_score.is_some()),
        ("min_relevance", min_relevance.is_some()),
    ];
    if let Some((name, _)) = options.into_iter().find(|(_, is_given)| *is_given && target.is_none()) {
        return Err(ApiError::field(
            name,
            "needs a picture, text, image_id or embedding to compare with",
        ));
    }
    let fields: Vec<_> = (!field.is_empty())
        .then_some(pb::WeightedField {
            name: field,
            weight: None,
        })
        .collect();
    let min_relevance = min_relevance.or(min_score.is_none().then_some(ALIKE));
    Ok(pb::Query {
        target,
        r#box,
        fields,
        filter,
        min_score,
        min_relevance,
        ..Default::default()
    })
}

/// Lets an error of the [`query`] name the fields of the request.
fn of_request(mut error: ApiError) -> ApiError {
    if error.reason == Reason::NotCalibrated {
        return ApiError::bad_field(
            error.reason,
            "min_score",
            "must be given instead of a relevance: the field is not calibrated for such a query",
        );
    }
    let own = |text: &str| {
        text.replacen(&format!("{QUERY}.fields[0].name"), "field", 1)
            .replacen(&format!("{QUERY}."), "", 1)
    };
    error.fields.iter_mut().for_each(|(field, _)| *field = own(field));
    ApiError {
        message: own(&error.message),
        ..error
    }
}

pub(crate) async fn list(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListSubscriptionsRequest>,
) -> Result<pb::ListSubscriptionsResponse, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    let uid = collection.entry.uid;
    let after = pages::decode_token(&request.page_token)?;
    context.memory.reserve(
        map.subscriptions(uid)
            .map(|entry| DECODED_BYTES * entry.given_filter.len())
            .sum(),
    )?;
    let page = move || {
        let entries: Vec<_> = map
            .subscriptions(uid)
            .filter(|entry| entry.id.to_be_bytes()[..] > after[..])
            .collect();
        let mut subscriptions: Vec<_> = entries.iter().copied().map(shown).collect();
        let is_cut = pages::truncate_to_fit(&mut subscriptions, MAX_PAGE_BYTES);
        let token = is_cut.then(|| pages::encode_token(&entries[subscriptions.len() - 1].id.to_be_bytes()));
        pb::ListSubscriptionsResponse {
            subscriptions,
            next_page_token: token.unwrap_or_default(),
        }
    };
    context.compute(page).await
}

pub(crate) async fn delete(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::DeleteSubscriptionRequest>,
) -> Result<pb::DeleteSubscriptionResponse, ApiError> {
    let identity = identity(&context, &*request, &request.request_id)?;
    validate::collection_name("subscription", &request.subscription)?;
    let delete = node::DeleteSubscription {
        collection_uid: collection.entry.uid,
        name: request.subscription.clone(),
    };
    let done = propose(&context, Some(&identity), Command::DeleteSubscription(delete)).await?;
    done.map_err(|rejection| error(rejection, &collection, &request.subscription))?;
    refresh_map(&context).await;
    Ok(pb::DeleteSubscriptionResponse {})
}

pub(crate) fn find<'a>(
    map: &'a ClusterMap,
    collection: &Collection,
    name: &str,
) -> Result<&'a SubscriptionEntry, ApiError> {
    let has_name = |entry: &&SubscriptionEntry| entry.subscription.as_ref().is_some_and(|own| own.name == name);
    let found = map.subscriptions(collection.entry.uid).find(has_name);
    found.ok_or_else(|| error(MetadataRejection::SubscriptionNotFound, collection, name))
}

/// The error for a client who named a subscription.
pub(crate) fn error(rejection: MetadataRejection, collection: &Collection, name: &str) -> ApiError {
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
            let limits = format!("it may have {MAX_SUBSCRIPTIONS} of {mib} MiB together");
            let text =
                format!("collection {collection:?} has no room for a subscription, so delete one first: {limits}");
            return ApiError::new(Reason::QuotaExceeded, text).with_limit("subscriptions", MAX_SUBSCRIPTIONS);
        }
        other => return refused(other, collection),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with("subscription", name)
}

/// Sends a request to the leader of each group, even of those without slots: they may still have events.
pub(crate) async fn ask_all_groups<R: NodeRequest>(
    context: &Context,
    request: impl Fn(GroupId) -> R,
) -> Result<Vec<(GroupId, R::Response)>, ApiError> {
    let ask = |group: GroupId| {
        let response = send_to_leader(context.cluster(), group, context.deadline, request(group));
        async move { Ok((group, response.await?)) }
    };
    retry_if_moved(context, 0, |map: Arc<ClusterMap>| {
        try_join_all(map.groups.keys().copied().map(ask).collect::<Vec<_>>())
    })
    .await
}

/// Tells all groups of the schema, and of the subscriptions up to this id. From then on they compare each put with
/// these.
pub(crate) async fn announce(context: &Context, collection: &Collection, subscription_id: u64) -> Result<(), ApiError> {
    let request = |group| node::AnnounceRequest {
        header: Some(collection.header(group)),
        subscription_id,
    };
    ask_all_groups(context, request).await.map(drop)
}

/// Checks the definition of a subscription from a backup of `collection`.
pub(crate) fn restored(path: &str, definition: &[u8], collection: &Collection) -> Result<SubscriptionEntry, ApiError> {
    validate::bytes_at_most(path, definition.len(), "subscription bytes", MAX_DEFINITION_BYTES)?;
    let unreadable = || ApiError::field(path, "is not that of a subscription of this collection");
    let mut entry = SubscriptionEntry::decode(definition).map_err(|_| unreadable())?;
    let own = entry.subscription.as_mut().ok_or_else(unreadable)?;
    entry.given_filter = own
        .filter
        .take()
        .map_or(entry.given_filter, |given| given.encode_to_vec().into());
    validate::bytes_at_most(
        path,
        entry.given_filter.len(),
        "subscription filter bytes",
        MAX_FILTER_BYTES,
    )?;
    let [given, parsed] = [&entry.given_filter, &entry.filter].map(|encoded| decode(encoded));
    filter::read(path, given.as_ref())?;
    validate::collection_name(path, &own.name)?;
    let mut embedding = vector::from_bytes(&entry.embedding).map_err(|_| unreadable())?;
    if !embedding.is_empty() || !own.field.is_empty() || parsed.is_none() {
        validate::embedding(path, &mut embedding, collection.vector(path, &own.field)?)?;
    }
    let is_valid = RETENTION_SECONDS.contains(&own.retention.unwrap_or_default().seconds)
        && [own.min_score, entry.baseline].iter().all(|score| score.is_finite())
        && entry
            .scale
            .is_none_or(|scale| (f32::EPSILON..f32::MAX).contains(&(scale.match_threshold - scale.unrelated)))
        && parsed.is_none() == entry.filter.is_empty()
        && filter::read(path, parsed.as_ref())? == parsed;
    if is_valid { Ok(entry) } else { Err(unreadable()) }
}
