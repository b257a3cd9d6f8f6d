//! Collects the reports of read replicas in the background, so that a stalled one does not hold up the placement
//! controller.

use std::collections::BTreeMap;
use std::time::Duration;

use omma_common::ids::NodeId;
use omma_proto_internal::v1::{Node, ObserveNodeResponse};
use omma_server::rpc::PeerDialer;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use super::OFFLINE_TIMEOUT;
use crate::cluster::observe::fetch_report;

/// How long a round waits for the polls that it has started. A later round gets the reports that take longer.
const ROUND_WAIT: Duration = Duration::from_millis(200);

/// The running polls, at most one for each read replica.
#[derive(Default)]
pub(super) struct ReadReplicaPolls {
    running: BTreeMap<NodeId, Poll>,
}

struct Poll {
    started_at: Instant,
    /// Ends within [`OFFLINE_TIMEOUT`].
    task: JoinHandle<Option<ObserveNodeResponse>>,
}

impl ReadReplicaPolls {
    /// Polls each of `nodes` that has no running poll, and returns the reports that have arrived since the last call.
    pub(super) async fn collect(
        &mut self,
        dialer: &PeerDialer,
        nodes: &[Node],
    ) -> BTreeMap<NodeId, ObserveNodeResponse> {
        for node in nodes {
            self.running
                .entry(node.node_id)
                .or_insert_with(|| start_poll(dialer.clone(), node.clone()));
        }

        let mut reports = BTreeMap::new();
        for (node_id, mut poll) in std::mem::take(&mut self.running) {
            match timeout_at(poll.started_at + ROUND_WAIT, &mut poll.task).await {
                Ok(result) => reports.extend(result.ok().flatten().map(|report| (node_id, report))),
                Err(_) => {
                    self.running.insert(node_id, poll);
                }
            }
        }
        reports
    }
}

fn start_poll(dialer: PeerDialer, node: Node) -> Poll {
    let fetch = async move { timeout(OFFLINE_TIMEOUT, fetch_report(&dialer, &node)).await.ok()? };
    Poll {
        started_at: Instant::now(),
        task: tokio::spawn(fetch),
    }
}
