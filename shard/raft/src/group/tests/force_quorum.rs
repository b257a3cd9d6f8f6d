//! Forcing a quorum after the majority is lost.

use omma_proto_internal::v1::{ForceQuorumRequest, NodeSet, RaftLogId, RaftMembership, RaftNode};
use openraft::EntryPayload;
use openraft::storage::RaftLogStorageExt;

use super::*;
use crate::LogIndex;
use crate::group::types::{Command, Entry};

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_quorum_keeps_entries_that_were_not_known_to_be_committed() {
    let mut cluster = Cluster::new(3, RaftTimings::with_election_timeout(Duration::from_millis(300))).await;
    cluster.propose("applied").await;
    let mut expected = cluster.wait_for_convergence().await;
    cluster.kill(2).await;
    cluster.kill(3).await;

    // The survivor has stored one more entry, but has not learned that it is committed.
    cluster.nodes[&1].host.stop(GROUP).await;
    let mut log = cluster.replica(1).inner.log.clone();
    let mut log_id = log.state.lock().last_log_id.unwrap();
    log_id.index += 1;
    let payload = EntryPayload::Normal(Command::untraced("stored".into()));
    log.blocking_append([Entry { log_id, payload }]).await.unwrap();
    drop(log);
    cluster.kill(1).await;
    cluster.start(1).await;

    let request = ForceQuorumRequest {
        generation: 1,
        group_id: GROUP,
        log_id: Some(RaftLogId {
            term: 0,
            node_id: 1,
            index: 1_000,
        }),
        membership: Some(RaftMembership {
            configs: vec![NodeSet { node_ids: vec![1] }],
            nodes: vec![RaftNode {
                node_id: 1,
                address: String::new(),
            }],
        }),
    };
    cluster.nodes[&1].host.force_quorum(&request).await.unwrap();
    assert!(
        cluster.nodes[&1].host.force_quorum(&request).await.is_err(),
        "the request is outdated"
    );

    cluster.kill(1).await;
    cluster.start(1).await;
    cluster.propose("new").await;
    expected.extend([Bytes::from("stored"), Bytes::from("new")]);
    assert_eq!(cluster.wait_for_convergence().await, expected);
    assert!(cluster.replica(1).status().last_log_index > LogIndex(1_000));
    cluster.shutdown().await;
}
