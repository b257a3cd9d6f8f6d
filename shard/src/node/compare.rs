//! Compares the replicas of each group in the background. The leader reports replicas that differ from it. Each replica
//! checks whether it differs from most others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_proto::internal::v1::{DigestMark, GetDigestsRequest};

use super::Node;
use super::peers::DigestRound;
use crate::group::{Replica, Role};
use crate::images::digest_history::{compare, diverged_at};
use crate::metrics::{DIGEST_MISMATCHES, DIGESTS_COMPARED};

const COMPARE_INTERVAL: Duration = Duration::from_secs(3);

/// Whether a group's replica on a node differed from this one at the last comparison.
pub(super) type Comparisons = BTreeMap<(GroupId, NodeId), bool>;

impl Node {
    /// Digests of this node's replica of a group; `None` if it has none. Those of the metadata have a version as index.
    pub(crate) async fn digest_history(&self, group: GroupId) -> Option<Vec<DigestMark>> {
        if group == METADATA_GROUP {
            let metadata = self.metadata.current();
            let digest = super::describe::digest_of(&metadata).into();
            return Some(vec![DigestMark {
                applied_index: metadata.version,
                digest,
            }]);
        }
        let shard = self.local_replica(group)?;
        Some(super::blocking(move || shard.state.digest_history()).await)
    }
}

/// Runs as long as the node.
pub(super) async fn compare_replicas(node: &Node) {
    loop {
        tokio::time::sleep(COMPARE_INTERVAL).await;
        let replicas = node.replicas();
        let led = |group: &GroupId| replicas.iter().any(|r| r.group() == *group && r.check_leader().is_ok());
        node.comparisons.lock().retain(|(group, _), _| led(group));
        let mut round = DigestRound::default();
        for replica in &replicas {
            compare_group(node, replica, &mut round).await;
        }
    }
}

async fn compare_group(node: &Node, replica: &Replica, round: &mut DigestRound) {
    let group = replica.group();
    let state = replica.status();
    let members: Vec<NodeId> = state.voters.iter().chain(&state.learners).copied().collect();
    node.comparisons
        .lock()
        .retain(|(of, peer), _| *of != group || members.contains(peer));
    let request = GetDigestsRequest { group_id: group };
    let mut all = Vec::new();
    for peer in members.iter().copied().filter(|peer| *peer != node.node_id) {
        let Some(address) = node.addresses.get(peer) else {
            continue;
        };
        // A node that does not answer does not count as different. Other checks report it.
        let Some(response) = round.ask(&node.dialer, &address, request).await else {
            continue;
        };
        node.disk_nearly_full.lock().insert(peer, response.disk_nearly_full);
        match response.memory_nearly_full {
            true => node.memory_nearly_full.lock().insert(peer, Instant::now()),
            false => node.memory_nearly_full.lock().remove(&peer),
        };
        node.accounts.report(peer, response.quota_violations);
        all.push((peer, response.marks));
    }
    // This node's digests are read last, so that they more likely include the newest indexes of the others.
    let Some(ours) = node.digest_history(group).await else {
        return;
    };
    for (peer, theirs) in all.iter().filter(|_| state.role == Role::Leader) {
        if let Some((index, equal)) = compare(&ours, theirs) {
            record_comparison(node, group, *peer, index, equal);
        }
    }
    // Each replica finds out by itself whether it is the wrong one. The metadata group has no history of digests for this.
    let theirs: Vec<_> = all.into_iter().map(|(_, marks)| marks).collect();
    if let Some(index) = diverged_at(&ours, &theirs, members.len()).filter(|_| group != METADATA_GROUP) {
        let reason = format!("at applied index {index} its digest differs from that of most replicas of group {group}");
        node.host.record_damage(group, reason);
    }
}

fn record_comparison(node: &Node, group: GroupId, peer: NodeId, index: u64, equal: bool) {
    let labels = [&*group.to_string(), &*peer.to_string()];
    DIGESTS_COMPARED.with(&labels).inc();
    // Adding zero creates the metric at the first comparison.
    DIGEST_MISMATCHES.with(&labels).add(u64::from(!equal));
    let before = node.comparisons.lock().insert((group, peer), !equal);
    // Logged once, not at every comparison.
    if !equal && before != Some(true) {
        tracing::error!(
            group,
            peer,
            index,
            "A REPLICA DIFFERS from its leader's at the same applied index. The one that most others differ from is \
             rebuilt; if there are only two, stop the wrong one's node and let it join again with an empty data folder"
        );
    }
}
