//! Spreads linearizable reads over all replicas of a group.
//!
//! A follower serves such a read once it has caught up with its leader. Whenever it does not, the read goes to the
//! leader, so a group is exactly as available as its leader. Unlike other reads, these are not hedged: they are the
//! default, and duplicating the slow ones would add load just when the cluster is busiest.

use std::sync::Arc;
use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use tokio::time::Instant;

use crate::cluster_map::{ClusterCache, ClusterMap, send_to_leader};
use crate::node_client::{NodeClient, NodeRequest};

/// A node that has responded to nothing for this long, while a read waits for it, is probed.
const SILENCE: Duration = Duration::from_millis(100);
/// A node that does not respond to a probe within this time counts as frozen.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

/// Chooses the replica of `group` for one read: a responsive node with the fewest requests in flight. Among equals, it
/// is the one that has had the fewest reads lately, so nodes get equal shares even if they hold different groups.
pub fn choose_replica(cluster: &ClusterCache, map: &ClusterMap, group: GroupId) -> Option<Arc<NodeClient>> {
    let now = Instant::now();
    let load = |node: &NodeClient| (node.is_in_cooldown(), node.in_flight(), node.recent_reads.count(now));
    let node = cluster.readable_replicas(map, group).min_by_key(|node| load(node))?;
    node.recent_reads.add(now);
    Some(node)
}

/// Sends `request` to `replica`, and to the group's leader if that fails or there is none.
///
/// # Errors
/// Fails if the request is invalid, or like [`send_to_leader`].
pub async fn send_fresh_read<R: NodeRequest>(
    cluster: &ClusterCache,
    replica: Option<&NodeClient>,
    group: GroupId,
    deadline: Deadline,
    request: R,
) -> Result<R::Response, ApiError> {
    let map = cluster.map().await?;
    let leader = cluster.leaders.borrow().get(group).node_id;
    let leader_address = leader.and_then(|leader| map.address(leader));
    if let Some(follower) = replica.filter(|node| leader_address != Some(&node.address)) {
        tokio::select! {
            biased;
            result = follower.send(deadline, map.prepare_request(&request)) => match result {
                Ok(response) => return Ok(response),
                Err(failure) if failure.is_caused_by_request() => return Err(failure.error),
                Err(_) => {}
            },
            () = wait_until_frozen(cluster, follower) => {}
        }
    }
    send_to_leader(cluster, group, deadline, request).await
}

/// Returns once `node` has stopped responding. A node that is merely busy, or works on a long read, still responds to
/// other requests.
pub async fn wait_until_frozen(cluster: &ClusterCache, node: &NodeClient) {
    loop {
        let responses = node.response_count();
        tokio::time::sleep(SILENCE).await;
        if node.response_count() != responses {
            continue;
        }
        let probe = node.send(Deadline::after(PROBE_TIMEOUT), cluster.metadata_request());
        if Box::pin(probe).await.is_err() && node.response_count() == responses {
            return;
        }
    }
}
