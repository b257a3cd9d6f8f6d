//! Wakes readers when their subscriptions have new events. A reader is a request or stream that waits for events.
//! A subscription is a stored query, which produces an event whenever a newly written image matches it.
//!
//! All readers on a coordinator share one poll of each shard group, so the load on the shard nodes does not grow with
//! the number of readers.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use futures::future::try_join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::GroupId;
use omma_proto_internal::v1::{GroupRequestHeader, PollEventsRequest, SubscriptionKey};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cluster_map::{ClusterCache, ClusterMap, send_to_leader};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// If a poll times out, all readers are woken. They then query the groups directly, and receive any error.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The subscriptions that currently have readers. Each reader is a request, so `--max-requests` bounds their number.
#[derive(Debug, Default)]
pub struct EventPoll(Mutex<HashMap<SubscriptionKey, watch::Sender<()>>>);

impl EventPoll {
    /// Returns a channel that signals when the subscription may have new events or was deleted. Call this before
    /// reading events, so that none are missed.
    pub fn watch(&self, subscription: SubscriptionKey) -> watch::Receiver<()> {
        self.0.lock().entry(subscription).or_default().subscribe()
    }

    /// Returns the number of readers for each collection UID.
    pub fn reader_counts(&self) -> HashMap<u64, usize> {
        let mut counts = HashMap::new();
        for (key, readers) in self.0.lock().iter() {
            *counts.entry(key.collection_uid).or_default() += readers.receiver_count();
        }
        counts
    }

    /// Polls the shard groups whenever there are readers. Never returns.
    pub async fn run(&self, cluster: &ClusterCache) {
        let mut applied_indexes = BTreeMap::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.0.lock().retain(|_, readers| !readers.is_closed());
            let Some(map) = cluster.cached_map() else { continue };
            if self.0.lock().is_empty() {
                continue;
            }

            let changed_keys = poll(cluster, &map, &mut applied_indexes).await;
            for (key, readers) in self.0.lock().iter() {
                let may_have_events = changed_keys.as_ref().is_none_or(|keys| keys.contains(key));
                let is_deleted = !map.has_subscription(*key);
                if may_have_events || is_deleted {
                    readers.send_replace(());
                }
            }
        }
    }
}

/// Returns the subscriptions that may have new events since the previous poll. `applied_indexes` holds the Raft log
/// index up to which each group has been polled, and is advanced.
///
/// Returns `None` if a group fails, or if its history does not reach back to the previous poll. Any subscription may
/// then have new events, so all readers must be woken.
async fn poll(
    cluster: &ClusterCache,
    map: &ClusterMap,
    applied_indexes: &mut BTreeMap<GroupId, u64>,
) -> Option<HashSet<SubscriptionKey>> {
    let deadline = Deadline::after(POLL_TIMEOUT);
    let mut poll_requests = Vec::new();
    for &group_id in map.groups.keys() {
        let header = Some(GroupRequestHeader {
            group_id,
            cluster_id: map.cluster_id.clone(),
            ..Default::default()
        });
        let request = PollEventsRequest {
            header,
            after_index: applied_indexes.get(&group_id).copied().unwrap_or(0),
        };
        poll_requests.push(send_to_leader(cluster, group_id, deadline, request));
    }

    let responses = try_join_all(poll_requests).await.ok()?;
    *applied_indexes = map
        .groups
        .keys()
        .copied()
        .zip(responses.iter().map(|response| response.applied_index))
        .collect();
    let is_complete = responses.iter().all(|response| !response.is_incomplete);
    is_complete.then(|| {
        responses
            .into_iter()
            .flat_map(|response| response.subscriptions)
            .collect()
    })
}
