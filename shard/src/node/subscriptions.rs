//! Compares new records with the subscriptions of their collection, and removes old events.
//!
//! The leader compares before it proposes, and the matches travel in the put. So an event exists if and only if its write took
//! effect, and a retry that is recognised makes no second one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::VectorId;
use omma_common::regions::regions_of;
use omma_common::vector::from_bytes;
use omma_index::attributes::matches;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{Metadata, PutRecord, SubscriptionEntry, SubscriptionMatch};
use omma_proto::v1::NamedVector;
use parking_lot::Mutex;

use super::{LocalReplica, Node, blocking};
use crate::group::Role;
use crate::images::{best_part, discounted, now_micros};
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
    /// Each with the numbers of its embedding.
    entries: Vec<(SubscriptionEntry, Vec<f32>)>,
}

/// The latest ones, by the uids of their collections.
pub(super) type Watchlists = Mutex<HashMap<u64, Arc<Watchlist>>>;

impl Watchlist {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Gives the records their matches. `vectors` are those of their collection. Blocks on computation.
    pub(crate) fn compare(&self, records: &mut [PutRecord], vectors: &[NamedVector]) {
        let regions: BTreeMap<VectorId, VectorId> =
            vectors.iter().filter_map(|vector| Some((vector.id, regions_of(vector, vectors)?.id))).collect();
        let numbers = |(id, bytes): (&VectorId, &bytes::Bytes)| (*id, from_bytes(bytes).unwrap_or_default());
        for record in records.iter_mut().filter(|record| !record.amends) {
            let embeddings: BTreeMap<VectorId, Vec<f32>> = record.embeddings.iter().map(numbers).collect();
            for (entry, query) in &self.entries {
                let Some(wanted) = &entry.subscription else { continue };
                let best = |vector| best_part(query, embeddings.get(vector)?);
                // As in a search, words are only compared with whole pictures.
                let region = regions.get(&entry.vector_id).filter(|_| wanted.text.is_empty()).and_then(best);
                let region = region.map(|(cosine, place)| (discounted(cosine, entry.missing_score), place));
                let best =
                    best(&entry.vector_id).into_iter().chain(region).reduce(|a, b| if b.0 > a.0 { b } else { a });
                if let Some((score, r#box)) = best
                    && score >= wanted.min_score
                    && entry.filter.as_ref().is_none_or(|filter| matches(filter, &record.attributes))
                {
                    record.matches.push(SubscriptionMatch { subscription_id: entry.id, score, r#box });
                }
            }
        }
    }
}

impl Node {
    /// The subscriptions of a collection, once this node knows those up to the id `least`.
    pub(crate) async fn watchlist(&self, uid: u64, least: u64, deadline: Deadline) -> Result<Arc<Watchlist>, ApiError> {
        let mut changes = self.metadata.watch();
        let is_known = |metadata: &Arc<Metadata>| last_id(metadata, uid).is_none_or(|last| last >= least);
        deadline.run("waiting for a new subscription", async { drop(changes.wait_for(is_known).await) }).await?;
        let metadata = self.metadata.current();
        let (last_id, entries) = (last_id(&metadata, uid).unwrap_or(least), of_collection(&metadata, uid));
        let mut known = self.watchlists.lock();
        let watchlist = known.entry(uid).or_default();
        // Subscriptions never change, and their ids are not reused.
        if (watchlist.last_id, watchlist.entries.len()) != (last_id, entries.len()) {
            let decoded = |entry: &SubscriptionEntry| (entry.clone(), from_bytes(&entry.embedding).unwrap_or_default());
            *watchlist = Arc::new(Watchlist { last_id, entries: entries.iter().map(decoded).collect() });
        }
        Ok(watchlist.clone())
    }
}

/// Lets the groups that this node leads remove the events that are not kept any more. Runs as long as the node.
pub(super) async fn forget_old_events(node: &Node) {
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        node.watchlists.lock().retain(|uid, _| !of_collection(&metadata, *uid).is_empty());
        let watched = metadata.collections.iter().filter(|entry| entry.last_subscription_id > 0 && !entry.deleting);
        for uid in watched.filter_map(|entry| Some(entry.collection.as_ref()?.uid)).collect::<Vec<_>>() {
            for shard in node.local_replicas().iter().filter(|shard| shard.replica.status().role == Role::Leader) {
                if let Err(reason) = forget_in_group(shard, uid, &metadata).await {
                    tracing::debug!(group = shard.replica.group(), collection_uid = uid, %reason, "old events have to wait");
                }
            }
        }
    }
}

async fn forget_in_group(shard: &LocalReplica, uid: u64, metadata: &Arc<Metadata>) -> Result<(), ApiError> {
    for _ in 0..MAX_COMMANDS {
        let (state, metadata, now) = (shard.state.clone(), metadata.clone(), now_micros());
        let old = blocking(move || state.old_events(uid, |id| kept_from(&metadata, uid, id, now))).await?;
        if old.expired.is_empty() && old.orphaned.is_empty() {
            break;
        }
        shard.propose("", uid, Command::ForgetEvents(old), Deadline::after(PROPOSAL_TIMEOUT)).await?;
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
