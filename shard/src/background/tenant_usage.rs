//! Measures the memory and disk space that each tenant uses on this node, and finds the tenants that are over a limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::tenant;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_engine::images::ImageState;
use omma_metadata::lookup::stored_collections;
use omma_proto_internal::v1::Metadata;
use omma_server::threads::blocking;

use crate::accounts::TenantAccounts;
use crate::accounts::storage::ResourceUsage;
use crate::cluster::Cluster;
use crate::replicas::LocalReplica;

/// The minimum time between two measurements.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum time between two measurements. A tenant can exceed its limit by the amount that it writes in between.
const MAX_INTERVAL: Duration = Duration::from_secs(5);
/// Within these bounds, the interval is this multiple of the time that a measurement takes.
const SLEEP_RATIO: u32 = 50;

/// Returns the total size of each tenant's collections in `replicas`. `collection_bytes` measures one collection, given
/// its UID.
pub(crate) fn bytes_by_tenant<'a>(
    metadata: &'a Metadata,
    replicas: &[LocalReplica],
    collection_bytes: fn(&ImageState, CollectionUid) -> u64,
) -> BTreeMap<&'a str, u64> {
    let mut sums = BTreeMap::new();
    for collection in stored_collections(metadata) {
        *sums.entry(&*collection.tenant).or_default() += replicas
            .iter()
            .map(|replica| collection_bytes(&replica.state, collection.uid()))
            .sum::<u64>();
    }
    sums
}

/// Aborts the backups that pin too much disk space. A backup's snapshot keeps obsolete files from being deleted.
///
/// Once free disk space falls to `--tenant-reserve-percent`, a tenant's backups are aborted if they pin more than a
/// quarter of the space that is still free.
///
/// Pinned bytes are not checked against the tenant's disk quota (`--max-tenant-disk-mib`), because a snapshot also pins
/// the files of other tenants.
fn abort_oversized_backups(disk: ResourceUsage, metadata: &Metadata, replicas: &[LocalReplica]) {
    let violations = ResourceUsage {
        quota_mib: None,
        ..disk
    }
    .violations(|| bytes_by_tenant(metadata, replicas, ImageState::backup_disk_bytes));
    for collection in stored_collections(metadata) {
        if violations.contains_key(&collection.tenant) {
            for replica in replicas {
                replica.state.abort_backups(collection.uid());
            }
        }
    }
}

/// Periodically reports the tenants that have reached a storage limit on this node to `accounts`.
pub(crate) async fn run(cluster: &Cluster, accounts: &TenantAccounts) {
    let limits = cluster.config.flags.tenants;
    let mut changes = cluster.metadata.watch();
    let has_tenants =
        |metadata: &Arc<Metadata>| stored_collections(metadata).any(|collection| !collection.tenant.is_empty());

    while changes.wait_for(has_tenants).await.is_ok() {
        let metadata = cluster.metadata.current();
        let replicas = cluster.replicas.shard_replicas();
        let memory = cluster.config.images.memory.clone();
        let disk = cluster.config.disk_space.clone();
        let measurement = blocking(move || {
            let started_at = Instant::now();
            let reserve_percent = limits.tenant_reserve_percent;
            for collection in stored_collections(&metadata) {
                for replica in &replicas {
                    // Also tell the indexes which tenant owns them, so that indexing time is shared fairly.
                    replica
                        .state
                        .set_tenant(collection.uid(), tenant::id(&collection.tenant));
                }
            }

            let disk_usage = bytes_by_tenant(&metadata, &replicas, ImageState::collection_disk_bytes);
            let used = disk_usage.values().sum();
            // If the free disk space is unknown, treat it as unlimited.
            let free = disk.free_bytes().unwrap_or(u64::MAX).saturating_sub(disk.reserve_bytes);
            let disk = ResourceUsage {
                is_memory: false,
                used_bytes: used,
                free_bytes: free,
                quota_mib: limits.max_tenant_disk_mib,
                reserve_percent,
            };
            abort_oversized_backups(disk, &metadata, &replicas);

            // If the memory usage is unknown, treat the free memory as unlimited.
            let (used, free) = memory.used_and_free().unwrap_or((0, u64::MAX));
            let memory = ResourceUsage {
                is_memory: true,
                used_bytes: used,
                free_bytes: free,
                quota_mib: limits.max_tenant_memory_mib,
                reserve_percent,
            };
            let mut violations =
                memory.violations(|| bytes_by_tenant(&metadata, &replicas, ImageState::collection_memory_bytes));
            violations.extend(disk.violations(|| disk_usage));
            (violations, started_at.elapsed())
        });

        let (violations, elapsed) = measurement.await;
        accounts.record_violations(cluster.node_id, violations);
        tokio::time::sleep((elapsed * SLEEP_RATIO).clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
    }
}
