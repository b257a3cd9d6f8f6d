//! Per-tenant accounting on this node: how much each tenant stores ([`storage`]), and how expensive its writes are
//! ([`write_cost`]).
//!
//! Cluster-wide resources, such as jobs, are counted by [`omma_metadata::quotas`].

pub(crate) mod storage;
pub(crate) mod write_cost;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use omma_cluster::tenant;
use omma_cluster::uid::CollectionUid;
use omma_common::error::ApiError;
use omma_common::ids::NodeId;
use omma_metadata::MetadataStateMachine;
use omma_metadata::subscriptions::has_uid;
use omma_proto_internal::v1::{CollectionEntry, QuotaViolation};
use parking_lot::Mutex;

use crate::metrics::REJECTED;

/// How long a node's report stays valid. Reports expire because the node may have failed.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// The tenants that have reached a storage limit on a node, keyed by tenant name.
pub(crate) type QuotaViolations = BTreeMap<String, QuotaViolation>;

/// A node's list of the tenants that have reached a storage limit.
struct StorageLimitReport {
    received_at: Instant,
    violations: QuotaViolations,
}

/// Maps collections to their tenants, and tracks which tenants have reached a storage limit on which node.
pub(crate) struct TenantAccounts {
    metadata: MetadataStateMachine,
    /// The latest report of this node and of each peer. Empty reports are not kept.
    reports: Mutex<BTreeMap<NodeId, StorageLimitReport>>,
}

impl TenantAccounts {
    pub(crate) fn new(metadata: MetadataStateMachine) -> Self {
        Self {
            metadata,
            reports: Mutex::default(),
        }
    }

    fn with_collection<T>(&self, uid: CollectionUid, read: impl FnOnce(&CollectionEntry) -> T) -> Option<T> {
        self.metadata
            .current()
            .collections
            .iter()
            .find(|entry| has_uid(entry, uid))
            .map(read)
    }

    /// Returns the ID of the tenant that owns the collection `uid`, or `uid` itself if the collection is unknown. The
    /// node's work queues use this ID to share their capacity fairly among tenants.
    pub(crate) fn tenant_id_for_collection(&self, uid: CollectionUid) -> u64 {
        self.with_collection(uid, |entry| tenant::id(tenant::for_collection(entry)))
            .unwrap_or(uid.0)
    }

    /// Replaces the report of `node`, and removes all expired reports.
    pub(crate) fn record_violations(&self, node: NodeId, violations: QuotaViolations) {
        let mut reports = self.reports.lock();
        let received_at = Instant::now();
        reports.insert(
            node,
            StorageLimitReport {
                received_at,
                violations,
            },
        );
        reports.retain(|_, report| !report.violations.is_empty() && report.received_at.elapsed() < REPORT_LIFETIME);
    }

    /// Returns the tenants that have reached a storage limit on `node`, according to its latest report.
    pub(crate) fn violations_on(&self, node: NodeId) -> QuotaViolations {
        self.reports
            .lock()
            .get(&node)
            .map(|report| report.violations.clone())
            .unwrap_or_default()
    }

    /// Checks that the tenant of a collection may store more on every node for which `is_affected` returns true.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`, `MEMORY_FULL` or `DISK_FULL` if the tenant has reached a limit on one of those nodes.
    pub(crate) fn check_storage_limits(
        &self,
        uid: CollectionUid,
        is_affected: impl Fn(NodeId) -> bool,
    ) -> Result<(), ApiError> {
        let reports = self.reports.lock();
        for (node, report) in reports.iter() {
            let tenant_violation = self.with_collection(uid, |entry| {
                report.violations.get_key_value(&entry.collection.as_ref()?.tenant)
            });
            if let Some((tenant, violation)) = tenant_violation.flatten()
                && is_affected(*node)
            {
                REJECTED.with(&["tenant"]).inc();
                return Err(storage::limit_error(tenant, violation));
            }
        }
        Ok(())
    }
}
