//! Keeps the accounts of the tenants up to date, and admits their changes of the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::metrics::Scrape;
use omma_common::tenant;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{Metadata, MetadataCommand, MetadataOutcome, Quotas};
use prost::Message;

use super::placement::read_outcome;
use super::{LocalReplica, Node, blocking};
use crate::accounts::storage::Space;
use crate::group::Barrier;
use crate::images::ImageState;
use crate::metadata::quotas::{self, RESOURCES};

/// Shortest and longest time between two measurements. A tenant can pass its limit by what it writes meanwhile.
const INTERVAL: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// Between these, the pause is so many times as long as a measurement.
const REST: u32 = 50;

impl Node {
    /// Runs a short piece of a request's work on a thread that may block. A client gets only a few of these threads: the Raft groups
    /// need them, too.
    pub(crate) async fn compute<T: Send + 'static>(&self, client: u64, work: impl FnOnce() -> T + Send + 'static) -> T {
        let turn = self.computations.acquire(client, 1).await;
        blocking(move || (work(), turn).0).await
    }

    /// Proposes a client's change of the metadata, unless it would be refused or exceed a quota. Clients take turns, and one change
    /// ends before the next is checked, so that the quotas are exact.
    pub(crate) async fn propose_for_client(
        &self,
        client: u64,
        command: MetadataCommand,
        quotas: Quotas,
        is_dry_run: bool,
        deadline: Deadline,
    ) -> Result<MetadataOutcome, ApiError> {
        self.metadata_replica.check_leader()?;
        let turn = deadline
            .run("waiting for other changes", self.metadata_changes.acquire(client))
            .await?;
        let busy = || {
            ApiError::new(
                Reason::Overloaded,
                "too many changes of the metadata are waiting: send fewer at once",
            )
        };
        let turn = turn.ok_or_else(busy)?;
        self.metadata_replica
            .read_barrier(Barrier::Linearizable, deadline)
            .await?;
        let metadata = self.metadata.current();
        let (bytes, expected, turn) = blocking(move || {
            (
                command.encode_to_vec(),
                quotas::dry_run(&metadata, command, &quotas),
                turn,
            )
        })
        .await;
        let expected = expected?;
        if is_dry_run || matches!(expected.outcome, Some(Outcome::Rejection(_))) {
            return Ok(expected);
        }
        read_outcome(
            self.metadata_replica
                .propose_with_permit(bytes.into(), Arc::new(turn), deadline)
                .await?,
        )
    }

    pub(super) fn scrape_tenants(&self, out: &mut Scrape) {
        let metadata = self.metadata.current();
        let shards = self.local_replicas();
        let overdrafts = self.accounts.overdrafts_on(self.node_id);
        for (tenant, account) in quotas::usage_by_tenant(&metadata) {
            for (resource, amount) in RESOURCES.iter().zip(account).filter(|(_, amount)| *amount > 0) {
                let labels = [("tenant", tenant), ("resource", resource.name)];
                out.gauge(
                    "omma_tenant_usage",
                    "What a tenant has in the whole cluster.",
                    &labels,
                    amount as f64,
                );
            }
            let help = "1 if a tenant may store more on this node.";
            let may = !overdrafts.contains_key(tenant);
            out.gauge(
                "omma_tenant_writable",
                help,
                &[("tenant", tenant)],
                f64::from(u8::from(may)),
            );
        }
        for (space, bytes) in [("memory", MEMORY), ("disk", DISK)] {
            for (tenant, bytes) in by_tenant(&metadata, &shards, bytes) {
                let labels = [("tenant", tenant), ("space", space)];
                out.gauge(
                    "omma_tenant_bytes",
                    "What a tenant stores on this node.",
                    &labels,
                    bytes as f64,
                );
            }
        }
    }
}

/// The bytes that a replica has of a collection.
type Measure = fn(&ImageState, u64) -> u64;
const MEMORY: Measure = ImageState::collection_memory_bytes;
const DISK: Measure = ImageState::collection_disk_bytes;

fn by_tenant<'a>(metadata: &'a Metadata, shards: &[LocalReplica], bytes: Measure) -> BTreeMap<&'a str, u64> {
    let mut sums = BTreeMap::new();
    for collection in metadata.collections.iter().flat_map(|entry| &entry.collection) {
        *sums.entry(&*collection.tenant).or_default() += shards
            .iter()
            .map(|shard| bytes(&shard.state, collection.uid))
            .sum::<u64>();
    }
    sums
}

/// Ends the backups of those tenants that keep more of a scarce disk in use than they could store on it. Their snapshots hold the
/// files of all tenants, so no quota applies.
fn end_costly_backups(disk: Space, metadata: &Metadata, shards: &[LocalReplica]) {
    let costly = Space {
        quota_mib: None,
        ..disk
    }
    .overdrafts(|| by_tenant(metadata, shards, ImageState::backup_disk_bytes));
    for collection in metadata.collections.iter().flat_map(|entry| &entry.collection) {
        if costly.contains_key(&collection.tenant) {
            shards.iter().for_each(|shard| shard.state.end_backups(collection.uid));
        }
    }
}

/// Finds the tenants that may store no more here. Runs as long as the node.
pub(super) async fn measure(node: &Node) {
    let limits = node.config.flags.tenants;
    let mut changes = node.metadata.watch();
    let has_tenants = |metadata: &Arc<Metadata>| {
        metadata
            .collections
            .iter()
            .flat_map(|entry| &entry.collection)
            .any(|collection| !collection.tenant.is_empty())
    };
    while changes.wait_for(has_tenants).await.is_ok() {
        let metadata = node.metadata.current();
        let shards = node.local_replicas();
        let memory = node.config.images.memory.clone();
        let disk = node.config.disk_space.clone();
        let measured = blocking(move || {
            let begun = Instant::now();
            let reserve_percent = limits.tenant_reserve_percent;
            for collection in metadata.collections.iter().flat_map(|entry| &entry.collection) {
                shards
                    .iter()
                    .for_each(|shard| shard.state.set_tenant(collection.uid, tenant::id(&collection.tenant)));
            }
            let stored = by_tenant(&metadata, &shards, DISK);
            let used = stored.values().sum();
            let free = disk.free().unwrap_or(u64::MAX).saturating_sub(disk.reserve);
            let disk = Space {
                is_memory: false,
                used,
                free,
                quota_mib: limits.max_tenant_disk_mib,
                reserve_percent,
            };
            end_costly_backups(disk, &metadata, &shards);
            let (used, free) = memory.used_and_free().unwrap_or((0, u64::MAX));
            let memory = Space {
                is_memory: true,
                used,
                free,
                quota_mib: limits.max_tenant_memory_mib,
                reserve_percent,
            };
            let mut overdrafts = memory.overdrafts(|| by_tenant(&metadata, &shards, MEMORY));
            overdrafts.extend(disk.overdrafts(|| stored));
            (overdrafts, begun.elapsed())
        });
        let (overdrafts, took) = measured.await;
        node.accounts.report(node.node_id, overdrafts);
        tokio::time::sleep((took * REST).clamp(INTERVAL.0, INTERVAL.1)).await;
    }
}
