//! The heartbeats of several groups in one call.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use omma_common::ids::GroupId;
use omma_proto::internal::v1::raft_service_client::RaftServiceClient;
use omma_proto::internal::v1::{AppendRequest, RaftLogId, RaftVote, append_response};
use tokio::net::TcpListener;
use tonic::service::Routes;

use super::memory_state::MemoryState;
use super::{Cluster, GROUP};
use crate::group::RaftTimings;
use crate::group::heartbeats::Heartbeats;

/// So long that a busy machine keeps it.
const INTERVAL: Duration = Duration::from_secs(8);

/// What an empty log lacks. Its index tells the groups apart.
fn entry_of(group: GroupId) -> RaftLogId {
    RaftLogId { term: 1, node_id: 2, index: group.into() }
}

/// Heartbeats for the node at `address`, which has just got one.
async fn after_the_first(address: &str) -> Arc<Heartbeats> {
    let client = RaftServiceClient::connect(format!("http://{address}")).await.unwrap();
    let heartbeats = Arc::new(Heartbeats::new(client));
    assert_eq!(send(&heartbeats, GROUP).await, None, "the first one goes alone");
    heartbeats
}

async fn send(heartbeats: &Arc<Heartbeats>, group_id: GroupId) -> Option<append_response::Result> {
    let vote = Some(RaftVote { term: 1, node_id: 2, committed: true });
    let request = AppendRequest { group_id, vote, prev_log_id: Some(entry_of(group_id)), to: 1, ..Default::default() };
    heartbeats.send(request, INTERVAL).await?.result
}

#[tokio::test(flavor = "multi_thread")]
async fn each_group_gets_its_own_answer_although_one_is_unknown_and_one_is_stuck() {
    let cluster = Cluster::idle(1, RaftTimings::default()).await;
    for group in [2, 3] {
        cluster.nodes[&1].host.start(group, Arc::new(MemoryState::default())).await.unwrap();
    }
    let (release, released) = std::sync::mpsc::channel::<()>();
    let wait = move || released.recv().unwrap_err();
    let stuck = cluster.replica(1).0.raft.with_raft_state(|_| tokio::task::block_in_place(wait));
    let heartbeats = after_the_first(&cluster.addresses.get(1).unwrap()).await;
    let others = async {
        let answers = join_all([3, 99, 2].map(|group| send(&heartbeats, group))).await;
        drop(release);
        answers
    };
    let (_, last, others) = tokio::join!(stuck, send(&heartbeats, GROUP), others);
    let conflict = |group| Some(append_response::Result::Conflict(entry_of(group)));
    assert_eq!((others, last), (vec![conflict(3), None, conflict(2)], conflict(GROUP)));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_the_call_gets_each_heartbeat_alone() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(Routes::default(), incoming));
    let heartbeats = after_the_first(&address).await;
    assert_eq!(join_all([2, 3].map(|group| send(&heartbeats, group))).await, [None, None]);
}
