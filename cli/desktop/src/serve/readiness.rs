//! Detects when the servers of `omma serve` can accept requests.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_proto_internal::v1::GetMetadataRequest;
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_server::admin::Probes;
use omma_server::rpc::InProcessChannel;
use omma_terminal::output::print_note;
use tokio::time::Instant;

/// A warning is printed if the server is not ready after this time.
const SLOW_START_THRESHOLD: Duration = Duration::from_secs(30);
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(100);
const READINESS_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The `leader_node_id` of a Raft group without a leader.
const NO_LEADER: u64 = 0;

/// Waits until the cluster is ready. Polls the shard node instead of the coordinator, because the coordinator
/// may require an API key.
pub(super) async fn wait_until_ready(channel: InProcessChannel, probes: &[Probes]) {
    let start = Instant::now();
    let mut has_warned = false;
    let not_ready_reason = || probes.iter().find_map(Probes::not_ready_reason);

    let mut node = MetadataServiceClient::new(channel);
    loop {
        let request = Deadline::after(READINESS_REQUEST_TIMEOUT).wrap_request(GetMetadataRequest::default());
        // Wait until the metadata group and at least one shard group exist, and all have a leader.
        if let Ok(response) = node.get_metadata(request).await
            && let leaders = response.into_inner().leaders
            && leaders.len() > 1
            && leaders.iter().all(|group| group.leader_node_id != NO_LEADER)
            && not_ready_reason().is_none()
        {
            return;
        }
        if !has_warned && start.elapsed() > SLOW_START_THRESHOLD {
            has_warned = true;
            let reason = not_ready_reason().unwrap_or_else(|| "the log above may say why".to_owned());
            print_note(format!("omma: not ready after {SLOW_START_THRESHOLD:?}; {reason}"));
        }
        tokio::time::sleep(READINESS_POLL_INTERVAL).await;
    }
}
