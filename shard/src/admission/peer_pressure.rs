//! Tracks which peers are low on disk space or memory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use omma_common::ids::NodeId;
use omma_proto_internal::v1::GetDigestsResponse;
use parking_lot::Mutex;

/// How long a report of low memory stays valid. Reports expire so that a stopped peer cannot block writes.
const MEMORY_REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// The latest resource report of each peer.
#[derive(Default)]
pub(crate) struct PeerPressure {
    reports: Mutex<BTreeMap<NodeId, PressureReport>>,
}

struct PressureReport {
    received_at: Instant,
    disk_nearly_full: bool,
    memory_nearly_full: bool,
}

impl PeerPressure {
    /// Records a peer's disk and memory state. Nodes periodically request each other's replica checksums (digests) to
    /// detect divergence, and each `response` also reports this state.
    pub(crate) fn record(&self, peer: NodeId, response: &GetDigestsResponse) {
        let report = PressureReport {
            received_at: Instant::now(),
            disk_nearly_full: response.disk_nearly_full,
            memory_nearly_full: response.memory_nearly_full,
        };
        self.reports.lock().insert(peer, report);
    }

    /// Returns the peers among `nodes` whose latest report says that their disk is nearly full.
    pub(super) fn peers_with_full_disks(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let reports = self.reports.lock();
        nodes
            .iter()
            .copied()
            .filter(|node| reports.get(node).is_some_and(|report| report.disk_nearly_full))
            .collect()
    }

    /// Returns whether `peer` recently reported that its memory is nearly full.
    pub(super) fn is_memory_nearly_full(&self, peer: NodeId) -> bool {
        self.reports
            .lock()
            .get(&peer)
            .is_some_and(|report| report.memory_nearly_full && report.received_at.elapsed() < MEMORY_REPORT_LIFETIME)
    }
}
