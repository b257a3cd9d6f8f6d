//! Removes subscription events whose retention period has ended, or whose subscription was deleted.
//!
//! A *subscription* is a stored query, which generates an *event* for each written image that matches it. The events of
//! a deleted subscription are called *orphaned*.

use std::sync::Arc;
use std::time::Duration;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_metadata::MetadataStateMachine;
use omma_metadata::subscriptions::{collection_subscriptions, last_subscription_id};
use omma_proto_internal::v1::Metadata;
use omma_proto_internal::v1::image_command::Command;
use omma_server::threads::blocking;

use crate::replicas::propose::now_micros;
use crate::replicas::{LocalReplica, Replicas};
use crate::upsert::subscriptions::SubscriptionCache;

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of delete commands for one collection and shard group in each sweep (a pass over all
/// collections). The limit keeps other collections from being starved.
const MAX_COMMANDS_PER_SWEEP: usize = 100;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
const MICROS_PER_SECOND: i64 = 1_000_000;

/// Periodically removes old events from the groups that this node leads. Never returns.
pub(crate) async fn run(metadata: &MetadataStateMachine, replicas: &Replicas, subscriptions: &SubscriptionCache) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let metadata = metadata.current();
        subscriptions.evict_unused(&metadata);

        // Subscription IDs start at 1, so a `last_subscription_id` of 0 means that the collection never had one.
        let collection_uids: Vec<CollectionUid> = metadata
            .collections
            .iter()
            .filter(|entry| entry.last_subscription_id > 0)
            .filter_map(|entry| Some(entry.collection.as_ref()?.uid()))
            .collect();
        for uid in collection_uids {
            for leader in replicas.leader_replicas() {
                if let Err(reason) = remove_old_events(&leader, uid, &metadata).await {
                    let group = leader.raft.group();
                    tracing::debug!(group, collection_uid = uid.0, %reason, "cannot remove old events yet");
                }
            }
        }
    }
}

async fn remove_old_events(
    leader: &LocalReplica,
    uid: CollectionUid,
    metadata: &Arc<Metadata>,
) -> Result<(), ApiError> {
    for _ in 0..MAX_COMMANDS_PER_SWEEP {
        let state = leader.state.clone();
        let metadata = metadata.clone();
        let now = now_micros();
        let events =
            blocking(move || state.find_events_to_remove(uid, |id| retention_cutoff(&metadata, uid, id, now))).await?;
        if events.expired.is_empty() && events.orphaned.is_empty() {
            break;
        }

        leader
            .propose_without_request_id(uid, Command::DeleteEvents(events), Deadline::after(PROPOSAL_TIMEOUT))
            .await?;
    }
    Ok(())
}

/// Returns the Unix time in microseconds before which the events of subscription `id` have expired, or `None` if the
/// subscription was deleted.
fn retention_cutoff(metadata: &Metadata, uid: CollectionUid, id: u64, now: i64) -> Option<i64> {
    let entries = collection_subscriptions(metadata, uid);
    match entries.binary_search_by_key(&id, |entry| entry.id) {
        Ok(index) => {
            let retention = entries[index].subscription.as_ref()?.retention?;
            Some(now - MICROS_PER_SECOND * retention.seconds)
        }
        // IDs are assigned in increasing order, so this subscription is newer than this node's metadata. The earliest
        // possible cutoff keeps all its events.
        Err(_) if id > last_subscription_id(metadata, uid).unwrap_or(0) => Some(i64::MIN),
        Err(_) => None,
    }
}
