//! Detects diverged replicas by comparing the digests of their states.
//!
//! The leader reports replicas that differ from it. A replica that differs from the majority marks itself as damaged,
//! and is then rebuilt. Along with its digests, each peer reports whether it is low on resources, and which quotas are
//! exceeded. This module passes those reports on to admission control.
//!
//! A *digest history* lists the hashes of a replica's state at recent Raft log indexes. Two replicas can be compared at
//! any index that both histories contain.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_engine::images::digest_history::{compare, diverged_at};
use omma_proto_internal::v1::GetDigestsRequest;
use omma_raft::LogIndex;
use omma_raft::group::{Replica, Role};
use parking_lot::Mutex;

use crate::admission::Admission;
use crate::cluster::Cluster;
use crate::cluster::peers::DigestClients;
use crate::cluster::read_replica::is_voting_node;
use crate::metrics::{DIGEST_MISMATCHES, DIGESTS_COMPARED};

const COMPARE_INTERVAL: Duration = Duration::from_secs(3);

/// Maps a group and a peer to whether the peer's replica had diverged at the last comparison. Contains only the groups
/// that this node leads.
pub(crate) type Divergence = Mutex<BTreeMap<(GroupId, NodeId), bool>>;

/// Periodically compares all replicas on this node with their peers. Never returns.
pub(crate) async fn run(cluster: &Cluster, admission: &Admission, divergence: &Divergence) {
    loop {
        tokio::time::sleep(COMPARE_INTERVAL).await;
        let replicas = cluster.replicas.raft_replicas();
        let is_leader = |group: GroupId| {
            replicas
                .iter()
                .any(|replica| replica.group() == group && replica.check_leader().is_ok())
        };
        divergence.lock().retain(|(group, _), _| is_leader(*group));

        let mut clients = DigestClients::default();
        for replica in &replicas {
            compare_group(cluster, admission, divergence, replica, &mut clients).await;
        }
    }
}

async fn compare_group(
    cluster: &Cluster,
    admission: &Admission,
    divergence: &Divergence,
    replica: &Replica,
    clients: &mut DigestClients,
) {
    let group = replica.group();
    let state = replica.status();
    // Read replicas compare themselves with the others, but nobody asks them. Their digests thus outvote no replica,
    // and their lack of resources blocks no write.
    let metadata = cluster.metadata.current();
    let learners = state.learners.iter().filter(|id| is_voting_node(&metadata, **id));
    let members: Vec<NodeId> = state.voters.iter().chain(learners).copied().collect();
    divergence
        .lock()
        .retain(|(other_group, peer), _| *other_group != group || members.contains(peer));

    let request = GetDigestsRequest { group_id: group };
    let mut peer_histories = Vec::new();
    for peer in members.iter().copied().filter(|peer| *peer != cluster.node_id) {
        let Some(address) = cluster.addresses.get(peer) else {
            continue;
        };
        // An unreachable peer does not count as diverged. Other checks report it.
        let Some(response) = clients.get_digests(&cluster.dialer, &address, request).await else {
            continue;
        };
        admission.peer_pressure.record(peer, &response);
        admission.accounts.record_violations(peer, response.quota_violations);
        peer_histories.push((peer, response.digests));
    }

    // Read the local digests last, so that they are more likely to include the peers' latest log indexes.
    let Some(local_history) = cluster.digest_history(group).await else {
        return;
    };
    if state.role == Role::Leader {
        for (peer, history) in &peer_histories {
            if let Some((index, is_equal)) = compare(&local_history, history) {
                record_comparison(divergence, group, *peer, index, is_equal);
            }
        }
    }

    // A replica that differs from the majority marks itself as damaged. The Raft group of the cluster metadata is
    // exempt, because its replicas keep only their current digest, and no history.
    let histories: Vec<_> = peer_histories.into_iter().map(|(_, history)| history).collect();
    if group != METADATA_GROUP
        && let Some(index) = diverged_at(&local_history, &histories, members.len())
    {
        let reason = format!("at applied index {index} its digest differs from that of most replicas of group {group}");
        cluster.replicas.storage.raft_groups.record_damage(group, reason);
    }
}

fn record_comparison(divergence: &Divergence, group: GroupId, peer: NodeId, index: LogIndex, is_equal: bool) {
    let labels = [&*group.to_string(), &*peer.to_string()];
    DIGESTS_COMPARED.with(&labels).inc();
    // Add 1 for a mismatch and 0 otherwise, so that the time series exists even before the first mismatch.
    DIGEST_MISMATCHES.with(&labels).add(u64::from(!is_equal));

    // Log only when the replica first diverges, not at every comparison.
    let was_diverged = divergence.lock().insert((group, peer), !is_equal);
    if !is_equal && was_diverged != Some(true) {
        tracing::error!(
            group,
            peer,
            index = index.0,
            "A REPLICA DIFFERS from its leader at the same applied index. A replica that differs from the majority is \
             rebuilt. If there are only two replicas, stop the faulty node and restart it with an empty data folder"
        );
    }
}
