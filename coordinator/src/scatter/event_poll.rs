//! Wakes the readers whose subscriptions have got events. All readers of a coordinator share one poll of each shard group, so waiting
//! costs the same for one reader and for hundreds.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use futures::future::try_join_all;
use omma_common::deadline::Deadline;
use omma_common::ids::GroupId;
use omma_proto::internal::v1::{GroupRequestHeader, PollEventsRequest, SubscriptionKey};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::cluster_map::{ClusterCache, ClusterMap};
use crate::router::call_leader;

const INTERVAL: Duration = Duration::from_millis(200);
/// If a poll takes longer, all readers look for themselves, and get the error if there is one.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The subscriptions that have readers. Each reader is a request, so their number is bounded.
#[derive(Debug, Default)]
pub(crate) struct EventPoll(Mutex<HashMap<SubscriptionKey, watch::Sender<()>>>);

impl EventPoll {
    /// Signals whenever the subscription may have got events, or is gone. Call it before reading, so that none is missed in between.
    pub(crate) fn watch(&self, subscription: SubscriptionKey) -> watch::Receiver<()> {
        self.0.lock().entry(subscription).or_default().subscribe()
    }

    /// Number of readers, by the uids of their collections.
    pub(crate) fn readers(&self) -> HashMap<u64, usize> {
        let mut counts = HashMap::new();
        self.0
            .lock()
            .iter()
            .for_each(|(key, readers)| *counts.entry(key.collection_uid).or_default() += readers.receiver_count());
        counts
    }

    /// Polls without end, while there are readers.
    pub(crate) async fn run(&self, cluster: &ClusterCache) {
        let mut indexes = BTreeMap::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.0.lock().retain(|_, readers| !readers.is_closed());
            let Some(map) = cluster.known_map().filter(|_| !self.0.lock().is_empty()) else {
                continue;
            };
            let news = poll(cluster, &map, &mut indexes).await;
            for (key, readers) in self.0.lock().iter() {
                if news.as_ref().is_none_or(|news| news.contains(key)) || !map.has_subscription(*key) {
                    readers.send_replace(());
                }
            }
        }
    }
}

/// The subscriptions with events after the groups' log `indexes`, which it advances. `None` if any may have some.
async fn poll(
    cluster: &ClusterCache,
    map: &ClusterMap,
    indexes: &mut BTreeMap<GroupId, u64>,
) -> Option<HashSet<SubscriptionKey>> {
    let deadline = Deadline::after(TIMEOUT);
    let mut calls = Vec::new();
    for &group_id in map.groups.keys() {
        let header = Some(GroupRequestHeader {
            group_id,
            cluster_id: map.cluster_id.clone(),
            ..Default::default()
        });
        let request = PollEventsRequest {
            header,
            after_index: indexes.get(&group_id).copied().unwrap_or(0),
        };
        calls.push(call_leader(cluster, group_id, deadline, request));
    }
    let answers = try_join_all(calls).await.ok()?;
    *indexes = map
        .groups
        .keys()
        .copied()
        .zip(answers.iter().map(|answer| answer.applied_index))
        .collect();
    let is_complete = answers.iter().all(|answer| !answer.is_incomplete);
    is_complete.then(|| answers.into_iter().flat_map(|answer| answer.subscriptions).collect())
}
