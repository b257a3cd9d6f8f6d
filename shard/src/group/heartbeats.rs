//! Sends the heartbeats of all groups to one node together, because a call costs more than what Raft does with a heartbeat.
//!
//! That is only a first try. A heartbeat that gets no answer here is sent alone, and then gets its own error. So it also reaches a node
//! of an earlier version, which lacks this call.

use std::sync::Arc;
use std::time::Duration;

use omma_proto::internal::v1::raft_service_client::RaftServiceClient;
use omma_proto::internal::v1::{AppendRequest, AppendResponse, HeartbeatsRequest};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;
use tonic::transport::Channel;

/// A node gets at most about so many calls in the time between two heartbeats of a group.
const CALLS_PER_INTERVAL: u32 = 4;

/// The longest wait of a heartbeat for others, if each group sends one in each `interval`.
pub(super) fn max_wait(interval: Duration) -> Duration {
    interval / CALLS_PER_INTERVAL
}

/// The heartbeats for one node.
pub(super) struct Heartbeats {
    client: RaftServiceClient<Channel>,
    next: Mutex<NextCall>,
}

struct NextCall {
    not_before: Instant,
    /// A leader has one heartbeat under way for each follower, so the number of groups bounds these.
    waiting: Vec<(AppendRequest, oneshot::Sender<AppendResponse>)>,
}

impl Heartbeats {
    pub(super) fn new(client: RaftServiceClient<Channel>) -> Self {
        Self { client, next: Mutex::new(NextCall { not_before: Instant::now(), waiting: Vec::new() }) }
    }

    /// The answer to a heartbeat; `None` if the caller must send it alone. The first one after a pause does not wait for others.
    /// `interval` is also the time limit of a call.
    pub(super) async fn send(self: &Arc<Self>, request: AppendRequest, interval: Duration) -> Option<AppendResponse> {
        let (sender, answer) = oneshot::channel();
        {
            let (mut next, now) = (self.next.lock(), Instant::now());
            if next.waiting.is_empty() {
                if now >= next.not_before {
                    next.not_before = now + max_wait(interval);
                    return None;
                }
                tokio::spawn(self.clone().call_at(next.not_before, interval));
            }
            next.waiting.push((request, sender));
        }
        answer.await.ok()
    }

    async fn call_at(self: Arc<Self>, time: Instant, interval: Duration) {
        sleep_until(time).await;
        let (heartbeats, senders): (Vec<_>, Vec<_>) = {
            let mut next = self.next.lock();
            next.not_before = Instant::now() + max_wait(interval);
            next.waiting.drain(..).map(|(request, sender)| (request, Some(sender))).unzip()
        };
        if heartbeats.len() > 1
            && let Ok(Err(status)) = timeout(interval, self.call(heartbeats, senders)).await
        {
            tracing::debug!(%status, "a node has not taken several heartbeats together");
        }
    }

    /// Passes each answer on as soon as it comes: a slow group must not cost the others their leases.
    async fn call(
        &self,
        heartbeats: Vec<AppendRequest>,
        mut senders: Vec<Option<oneshot::Sender<AppendResponse>>>,
    ) -> Result<(), Status> {
        let mut answers = self.client.clone().heartbeats(HeartbeatsRequest { heartbeats }).await?.into_inner();
        while let Some(response) = answers.message().await? {
            let sender = senders.get_mut(response.position as usize).and_then(Option::take);
            if let Some((sender, answer)) = sender.zip(response.answer) {
                // Its leader may have given up.
                let _ = sender.send(answer);
            }
        }
        Ok(())
    }
}
