//! Matches new images against the subscriptions of their collection. A subscription is a stored query, and each match
//! generates an event.
//!
//! The leader computes the matches before the proposal, and includes them in the upsert command. An event therefore
//! exists if and only if its write took effect, and a deduplicated retry generates no second event.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use omma_cluster::embeddings::Embeddings;
use omma_cluster::plan::fusion;
use omma_cluster::schema::values::{self, Values};
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::file_attributes::Attributes;
use omma_common::filter;
use omma_common::ids::GroupId;
use omma_common::vector::from_bytes;
use omma_engine::images::best_embedding_score;
use omma_index::attributes::matches;
use omma_metadata::MetadataStateMachine;
use omma_metadata::subscriptions::{collection_subscriptions, is_feed, last_subscription_id};
use omma_proto::v1::{Filter, Subscription};
use omma_proto_internal::Shared;
use omma_proto_internal::v1::{
    Bonus, FrameRange, Fusion, KeywordQuery, Metadata, Signal, StoredSchema, SubscriptionEntry, SubscriptionMatch,
};
use omma_text::Scorer;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::RwLock;

use super::frames::{count_objects, frame_range};

/// What a subscription reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubscriptionKind {
    /// Only the matching images that clients write.
    Alert,
    /// Every change of the set of matching images. See [`super::feeds`].
    Feed,
}

impl SubscriptionKind {
    fn of(entry: &SubscriptionEntry) -> Self {
        if is_feed(entry) { Self::Feed } else { Self::Alert }
    }
}

/// Whether an image with this `score` matches the query of `subscription`. The result must depend on nothing else, such
/// as other images or the time, because a change feed computes it again to learn whether an image has matched before.
fn is_match(subscription: &Subscription, score: f32) -> bool {
    score >= subscription.min_score
}

/// The decoded query of a subscription.
struct Query {
    /// Empty if the subscription consists only of its filter.
    embedding: Vec<f32>,
    filter: Option<Filter>,
    keywords: KeywordQuery,
    /// The phrases that the text negates.
    excluded_keywords: KeywordQuery,
    /// Combines the scores as a search does. Its only signal has the whole image and the regions as inputs 0 and 1.
    fusion: Fusion,
}

impl Query {
    fn decode(entry: &SubscriptionEntry) -> Self {
        let signal = Signal {
            weight: 1.0,
            baseline: entry.baseline,
            inputs: vec![fusion::whole_image_input(0), fusion::region_input(1)],
        };
        let bonus = Bonus {
            retriever: 2,
            weight: entry.keyword_weight,
        };
        Self {
            embedding: from_bytes(&entry.embedding).unwrap_or_default(),
            filter: filter::decode(&entry.filter),
            keywords: KeywordQuery::decode(&entry.keywords[..]).unwrap_or_default(),
            excluded_keywords: KeywordQuery::decode(&entry.excluded_keywords[..]).unwrap_or_default(),
            fusion: Fusion {
                signals: vec![signal],
                bonus: Some(bonus),
                ..Fusion::default()
            },
        }
    }

    /// Returns the score of an image that has the score `visual` without keywords, or `None` if it does not match.
    fn score(&self, subscription: &Subscription, visual: f32, id: &str, attributes: &Attributes) -> Option<f32> {
        let with_bonus = |keyword_score| fusion::add_keyword_bonus(&self.fusion, visual, keyword_score);
        // Analyzing text is slow, and most images would fail even with the highest keyword score.
        let keyword_match = (!self.keywords.terms.is_empty() && is_match(subscription, with_bonus(1.0)))
            .then(|| Scorer::new(&self.keywords).score_image(id, attributes))
            .flatten();
        let score = keyword_match.map_or(visual, |keyword_match| with_bonus(keyword_match.score));
        let is_excluded = || {
            !self.excluded_keywords.terms.is_empty()
                && Scorer::new(&self.excluded_keywords).matches_any_term(id, attributes)
        };
        (is_match(subscription, score) && !is_excluded()).then_some(score)
    }
}

/// The subscriptions of a collection.
#[derive(Default)]
pub(crate) struct Subscriptions {
    /// The highest subscription ID that the collection has ever had.
    pub(crate) last_id: u64,
    /// Ordered by ID.
    entries: Vec<Shared<SubscriptionEntry>>,
    /// The query of each subscription, decoded on first use.
    queries: Vec<Arc<OnceLock<Query>>>,
    write_locks: Mutex<HashMap<GroupId, Arc<RwLock<()>>>>,
}

/// Caches the current subscriptions of each collection.
pub(crate) struct SubscriptionCache {
    metadata: MetadataStateMachine,
    by_collection: Mutex<HashMap<CollectionUid, Arc<Subscriptions>>>,
}

impl Subscriptions {
    /// Returns a later version of these subscriptions, which keeps the queries that are already decoded.
    fn updated(&self, last_id: u64, entries: &[Shared<SubscriptionEntry>]) -> Self {
        let query = |entry: &Shared<SubscriptionEntry>| {
            let position = self.entries.binary_search_by_key(&entry.id, |known| known.id);
            position.map_or_else(|_| Arc::default(), |position| Arc::clone(&self.queries[position]))
        };
        Self {
            last_id,
            entries: entries.to_vec(),
            queries: entries.iter().map(query).collect(),
            write_locks: Mutex::default(),
        }
    }

    pub(super) fn has_any(&self, kind: SubscriptionKind) -> bool {
        self.entries.iter().any(|entry| SubscriptionKind::of(entry) == kind)
    }

    /// Returns the lock for the collection's upserts in `group`. Upserts use optimistic concurrency control, and
    /// normally share the lock. A retry after a version conflict holds it exclusively, to avoid another conflict.
    /// Correctness does not depend on the lock, so it is harmless that the lock is replaced whenever the collection's
    /// subscriptions change.
    pub(super) fn write_lock(&self, group: GroupId) -> Arc<RwLock<()>> {
        self.write_locks.lock().entry(group).or_default().clone()
    }

    /// Returns the subscriptions of one `kind` that an image with these values matches, ordered by ID.
    pub(super) fn matches(
        &self,
        kind: SubscriptionKind,
        schema: Schema,
        stored_schema: &StoredSchema,
        id: &str,
        values: &Values,
    ) -> Vec<SubscriptionMatch> {
        let attributes = values::filterable_attributes(stored_schema, values);
        self.matches_with_attributes(kind, schema, id, values, &attributes)
    }

    /// Whether the subscription `id` reports each file once. See [`super::files`].
    pub(super) fn is_once_per_file(&self, id: u64) -> bool {
        let entry = self.entries.iter().find(|entry| entry.id == id);
        entry
            .and_then(|entry| entry.subscription.as_ref())
            .is_some_and(|subscription| subscription.once_per_file)
    }

    /// Like [`Self::matches`], but takes only the embeddings from `values`.
    pub(super) fn matches_with_attributes(
        &self,
        kind: SubscriptionKind,
        schema: Schema,
        id: &str,
        values: &Values,
        attributes: &Attributes,
    ) -> Vec<SubscriptionMatch> {
        let decode_field = |field: FieldView| Some((field.id, Embeddings::from_value(values.get(&field.id)?).ok()?));
        let embeddings: BTreeMap<_, _> = schema
            .user_fields()
            .filter(|field| field.has_embeddings())
            .filter_map(decode_field)
            .collect();
        let frame = frame_range(attributes);

        let match_subscription = |(entry, query): (&SubscriptionEntry, &Query)| {
            let filter = &query.filter;
            let subscription = entry.subscription.as_ref()?;
            let frame = frame
                .filter(|_| subscription.appearance_gap.is_some())
                .map(|frame| FrameRange {
                    object_count: filter.as_ref().map_or(0, |filter| count_objects(filter, attributes)),
                    ..frame
                });
            let passes_filter = || filter.as_ref().is_none_or(|filter| matches(filter, id, attributes));
            if query.embedding.is_empty() {
                return passes_filter().then_some(SubscriptionMatch {
                    subscription_id: entry.id,
                    score: 1.0,
                    r#box: None,
                    frame,
                    content: None,
                });
            }

            let field = schema.get(entry.field_id)?;
            // Score the whole image, and its regions (parts of the image that have their own embeddings). As in a
            // search, a text query is compared only with the whole image.
            let fields = [
                Some(field),
                field.regions_field().filter(|_| subscription.text.is_empty()),
            ];
            let scores = fields.map(|field| best_embedding_score(&query.embedding, embeddings.get(&field?.id)?));
            let best = fusion::evaluate_signal(query.fusion.signals.first()?, &scores)?;
            let score = query.score(subscription, best.value, id, attributes)?;
            passes_filter().then_some(SubscriptionMatch {
                subscription_id: entry.id,
                score,
                r#box: best.region,
                frame,
                content: None,
            })
        };

        self.entries
            .iter()
            .zip(&self.queries)
            .filter(|(entry, _)| SubscriptionKind::of(entry) == kind)
            .map(|(entry, query)| (&**entry, query.get_or_init(|| Query::decode(entry))))
            .filter_map(match_subscription)
            .collect()
    }
}

impl SubscriptionCache {
    pub(super) fn new(metadata: MetadataStateMachine) -> Self {
        Self {
            metadata,
            by_collection: Mutex::default(),
        }
    }

    /// Evicts the collections that have no subscriptions in `metadata`.
    pub(crate) fn evict_unused(&self, metadata: &Metadata) {
        self.by_collection
            .lock()
            .retain(|uid, _| !collection_subscriptions(metadata, *uid).is_empty());
    }

    /// Returns the subscriptions of a collection. First waits until the local metadata includes subscription `min_id`.
    pub(crate) async fn get(
        &self,
        uid: CollectionUid,
        min_id: u64,
        deadline: Deadline,
    ) -> Result<Arc<Subscriptions>, ApiError> {
        let mut changes = self.metadata.watch();
        // `last_subscription_id` is `None` if the collection was purged, in which case there is nothing to wait for.
        let includes_min_id =
            |metadata: &Arc<Metadata>| last_subscription_id(metadata, uid).is_none_or(|last| last >= min_id);
        deadline
            .run("waiting for a new subscription", async {
                drop(changes.wait_for(includes_min_id).await)
            })
            .await?;

        let metadata = self.metadata.current();
        let last_id = last_subscription_id(&metadata, uid).unwrap_or(min_id);
        let entries = collection_subscriptions(&metadata, uid);
        let mut cache = self.by_collection.lock();
        let subscriptions = cache.entry(uid).or_default();
        // The last ID and the count reveal any change, because subscriptions are immutable and IDs are not reused.
        if (subscriptions.last_id, subscriptions.entries.len()) != (last_id, entries.len()) {
            *subscriptions = Arc::new(subscriptions.updated(last_id, entries));
        }
        Ok(subscriptions.clone())
    }
}
