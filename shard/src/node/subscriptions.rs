//! Compares new records with the subscriptions of their collection, and removes old events.
//!
//! The leader compares before it proposes, and the matches travel in the put. So an event exists if and only if its write took
//! effect, and a retry that is recognised makes no second one.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::ApiError;
use omma_common::filter;
use omma_common::ids::GroupId;
use omma_common::plan::fusion;
use omma_common::schema::values::{self, Values};
use omma_common::schema::{FieldView, Schema};
use omma_common::vector::from_bytes;
use omma_index::attributes::matches;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{Metadata, Signal, StoredSchema, SubscriptionEntry, SubscriptionMatch};
use omma_proto::v1::Filter;
use parking_lot::Mutex;
use tokio::sync::RwLock;

use super::propose::now_micros;
use super::{LocalReplica, Node, blocking};
use crate::group::Role;
use crate::images::best_part;
use crate::metadata::subscriptions::{last_id, of_collection};

const TICK: Duration = Duration::from_secs(5);
/// Most commands in a row for one collection and group, so that the others have their turn.
const MAX_COMMANDS: usize = 100;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The subscriptions of a collection.
#[derive(Default)]
pub(crate) struct Watchlist {
    /// The highest id that one of them has ever had.
    pub(crate) last_id: u64,
    entries: Vec<SubscriptionEntry>,
    /// The embedding and the filter of each. The first comparison decodes them.
    queries: OnceLock<Vec<(Vec<f32>, Option<Filter>)>>,
    writers: Mutex<HashMap<GroupId, Arc<RwLock<()>>>>,
}

/// The latest ones, by the uids of their collections.
pub(super) type Watchlists = Mutex<HashMap<u64, Arc<Watchlist>>>;

impl Watchlist {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The lock that the collection's puts in a group share, unless one has lost a race. It only saves tries, so it may be replaced at any time.
    pub(super) fn writers(&self, group: GroupId) -> Arc<RwLock<()>> {
        self.writers.lock().entry(group).or_default().clone()
    }

    /// The subscriptions that an image with these values matches.
    pub(super) fn matches(
        &self,
        schema: Schema,
        stored: &StoredSchema,
        id: &str,
        values: &Values,
    ) -> Vec<SubscriptionMatch> {
        let decoded = |field: FieldView| Some((field.id, Embeddings::from_value(values.get(&field.id)?).ok()?));
        let embeddings: BTreeMap<_, _> = schema
            .added()
            .filter(|field| field.has_embeddings())
            .filter_map(decoded)
            .collect();
        let attributes = values::filterable(stored, values);
        let of = |(entry, (query, filter)): (&SubscriptionEntry, &(Vec<f32>, Option<Filter>))| {
            let is_wanted = || filter.as_ref().is_none_or(|filter| matches(filter, id, &attributes));
            if query.is_empty() {
                return is_wanted().then_some(SubscriptionMatch {
                    subscription_id: entry.id,
                    score: 1.0,
                    r#box: None,
                });
            }
            let wanted = entry.subscription.as_ref()?;
            let field = schema.get(entry.field_id)?;
            // As in a search, words are only compared with whole pictures.
            let fields = [Some(field), field.regions_field().filter(|_| wanted.text.is_empty())];
            let scores = fields.map(|field| best_part(query, embeddings.get(&field?.id)?));
            let signal = Signal {
                weight: 1.0,
                baseline: entry.baseline,
                inputs: vec![fusion::whole(0), fusion::of_regions(1)],
            };
            let best = fusion::of_signal(&signal, &scores).filter(|best| best.value >= wanted.min_score)?;
            is_wanted().then_some(SubscriptionMatch {
                subscription_id: entry.id,
                score: best.value,
                r#box: best.place,
            })
        };
        let query = |entry: &SubscriptionEntry| {
            (
                from_bytes(&entry.embedding).unwrap_or_default(),
                filter::decode(&entry.filter),
            )
        };
        let queries = self.queries.get_or_init(|| self.entries.iter().map(query).collect());
        self.entries.iter().zip(queries).filter_map(of).collect()
    }
}

impl Node {
    /// The subscriptions of a collection, once this node knows those up to the id `least`.
    pub(crate) async fn watchlist(&self, uid: u64, least: u64, deadline: Deadline) -> Result<Arc<Watchlist>, ApiError> {
        let mut changes = self.metadata.watch();
        let is_known = |metadata: &Arc<Metadata>| last_id(metadata, uid).is_none_or(|last| last >= least);
        deadline
            .run("waiting for a new subscription", async {
                drop(changes.wait_for(is_known).await)
            })
            .await?;
        let metadata = self.metadata.current();
        let last_id = last_id(&metadata, uid).unwrap_or(least);
        let entries = of_collection(&metadata, uid);
        let mut known = self.watchlists.lock();
        let watchlist = known.entry(uid).or_default();
        // Subscriptions never change, and their ids are not reused.
        if (watchlist.last_id, watchlist.entries.len()) != (last_id, entries.len()) {
            *watchlist = Arc::new(Watchlist {
                last_id,
                entries: entries.to_vec(),
                ..Watchlist::default()
            });
        }
        Ok(watchlist.clone())
    }
}

/// Lets the groups that this node leads remove the events that are not kept any more. Runs as long as the node.
pub(super) async fn forget_old_events(node: &Node) {
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        node.watchlists
            .lock()
            .retain(|uid, _| !of_collection(&metadata, *uid).is_empty());
        let watched = metadata
            .collections
            .iter()
            .filter(|entry| entry.last_subscription_id > 0 && !entry.deleting);
        for uid in watched
            .filter_map(|entry| Some(entry.collection.as_ref()?.uid))
            .collect::<Vec<_>>()
        {
            for shard in node
                .local_replicas()
                .iter()
                .filter(|shard| shard.replica.status().role == Role::Leader)
            {
                if let Err(reason) = forget_in_group(shard, uid, &metadata).await {
                    tracing::debug!(group = shard.replica.group(), collection_uid = uid, %reason, "old events have to wait");
                }
            }
        }
    }
}

async fn forget_in_group(shard: &LocalReplica, uid: u64, metadata: &Arc<Metadata>) -> Result<(), ApiError> {
    for _ in 0..MAX_COMMANDS {
        let state = shard.state.clone();
        let metadata = metadata.clone();
        let now = now_micros();
        let old = blocking(move || state.old_events(uid, |id| kept_from(&metadata, uid, id, now))).await?;
        if old.expired.is_empty() && old.orphaned.is_empty() {
            break;
        }
        shard
            .propose("", uid, Command::ForgetEvents(old), Deadline::after(PROPOSAL_TIMEOUT))
            .await?;
    }
    Ok(())
}

/// The time from which the events of a subscription are kept `now`, in microseconds; `None` if it was deleted.
fn kept_from(metadata: &Metadata, uid: u64, id: u64, now: i64) -> Option<i64> {
    let entries = of_collection(metadata, uid);
    match entries.binary_search_by_key(&id, |entry| entry.id) {
        Ok(at) => Some(now - 1_000_000 * entries[at].subscription.as_ref()?.retention?.seconds),
        // It is newer than these metadata.
        Err(_) => (id > last_id(metadata, uid).unwrap_or(0)).then_some(i64::MIN),
    }
}
