//! Deletes expired images. Only the leader of a shard group reads the clock. It proposes the IDs of the expired images,
//! so that all replicas delete the same ones.
//!
//! A collection can name an *expiry attribute*, which holds the time at which each image expires. A *sweep* is one pass
//! over a tenant's collections that deletes their expired images. It spares an image that an unfinished update by
//! filter selects, if that may extend the image's lifetime.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_engine::images::{DocId, Expiry};
use omma_metadata::feature_level;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, Metadata};
use omma_server::threads::blocking;
use parking_lot::Mutex;
use prost_types::Timestamp;

use crate::jobs::PendingUpdates;
use crate::node::Node;
use crate::replicas::LocalReplica;
use crate::replicas::propose::{TenantLimits, now_micros};
use crate::upsert::Write;

const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Images are deleted this long after they expire, in case this node's clock is ahead. Reads ignore expired images.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// The maximum number of delete commands that a sweep proposes for one collection in one shard group. The limit keeps
/// other collections from being starved.
const MAX_COMMANDS_PER_SWEEP: usize = 100;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// For each collection and shard group whose last sweep stopped early, the document after which the next one continues.
/// Otherwise, every sweep would examine the same spared images, and never reach those behind them.
type Cursors = Mutex<BTreeMap<(CollectionUid, GroupId), DocId>>;

/// Periodically deletes expired images. Never returns.
///
/// A sweep may have to wait for its tenant's slow reads and other writes. The sweeps of different tenants therefore run
/// concurrently, so that a busy tenant does not delay the others.
pub(crate) async fn run(node: &Node) {
    let cursors = &Cursors::default();
    let mut sweeps = FuturesUnordered::new();
    let mut active_tenants = BTreeSet::new();
    let mut ticks = tokio::time::interval(SWEEP_INTERVAL);

    loop {
        tokio::select! {
            Some(tenant) = sweeps.next() => {
                active_tenants.remove(&tenant);
            }
            _ = ticks.tick() => {
                let expiring = expiring_collections(&node.cluster.metadata.current());
                cursors.lock().retain(|(uid, _), _| expiring.iter().any(|(expiring_uid, _)| expiring_uid == uid));
                let mut collections_by_tenant = BTreeMap::<u64, Vec<_>>::new();
                for (uid, attribute) in expiring {
                    // The client ID, which is the key for fair queuing, is the ID of the collection's tenant.
                    let tenant = node.admission.accounts.tenant_id_for_collection(uid);
                    collections_by_tenant.entry(tenant).or_default().push((uid, attribute));
                }
                for (tenant, collections) in collections_by_tenant {
                    // Skip a tenant whose previous sweep is still running.
                    if active_tenants.insert(tenant) {
                        sweeps.push(sweep(node, collections, cursors).map(move |()| tenant));
                    }
                }
            }
        }
    }
}

/// Deletes the expired images of `collections` in all groups that this node leads. Each collection is given by its UID
/// and the name of its expiry attribute.
async fn sweep(node: &Node, collections: Vec<(CollectionUid, String)>, cursors: &Cursors) {
    let _permit = node.admission.limiters.expiry_sweeps.acquire().await;
    for replica in node.replicas.leader_replicas() {
        for (uid, attribute) in &collections {
            let cutoff = Timestamp::from(SystemTime::now() - CLOCK_TOLERANCE);
            let group = replica.raft.group();
            let expiry = Expiry {
                attribute: attribute.clone(),
                cutoff,
            };
            match delete_in_group(node, &replica, *uid, &expiry, cursors).await {
                Ok(0) => {}
                Ok(images) => tracing::info!(group, collection_uid = uid.0, images, "deleted expired images"),
                Err(reason) => tracing::debug!(group, collection_uid = uid.0, %reason, "cannot delete expired images"),
            }
        }
    }
}

/// Returns the UID and the expiry attribute of each collection whose images expire.
fn expiring_collections(metadata: &Metadata) -> Vec<(CollectionUid, String)> {
    metadata
        .collections
        .iter()
        .filter_map(|entry| entry.collection.as_ref())
        .filter(|collection| !collection.expiry_attribute.is_empty())
        .map(|collection| (collection.uid(), collection.expiry_attribute.clone()))
        .collect()
}

/// Deletes the expired images of one collection in one group, and returns their number.
async fn delete_in_group(
    node: &Node,
    replica: &LocalReplica,
    uid: CollectionUid,
    expiry: &Expiry,
    cursors: &Cursors,
) -> Result<u64, ApiError> {
    let metadata = &node.cluster.metadata;
    let cursor_key = (uid, replica.raft.group());
    let mut deleted_count = 0;
    for _ in 0..MAX_COMMANDS_PER_SWEEP {
        let state = replica.state.clone();
        let current_metadata = metadata.current();
        let expiry = expiry.clone();
        let attribute = expiry.attribute.clone();
        let cursor = cursors.lock().remove(&cursor_key).unwrap_or(0);
        let find_expired = move || {
            if !state.has_expired_images(uid, &expiry) {
                return Ok((DeleteRecords::default(), None));
            }
            let updates = PendingUpdates::of_attribute(&current_metadata, uid, &expiry.attribute);
            state.prepare_delete_by_filter(uid, &expiry.filter(), cursor, &|schema, image| {
                updates.select(schema, image)
            })
        };
        let (mut deletion, next_cursor) = blocking(find_expired).await?;
        if let Some(next_cursor) = next_cursor {
            cursors.lock().insert(cursor_key, next_cursor);
        }
        // Stopping at a batch of spared images bounds what they cost while their job is paused.
        if deletion.ids.is_empty() {
            break;
        }
        if feature_level::is_upgraded(&metadata.current()) {
            deletion.expiry_attribute = attribute;
        }

        // The command skips any image that has changed since it was found, because its expiry time may have changed
        // too.
        deletion.write_micros = now_micros();
        let write = Write {
            header: &node.cluster.collection_header(uid)?,
            request_id: "",
            command: Command::Delete(deletion),
            tenant_limits: TenantLimits::Ignore,
        };
        let deadline = Deadline::after(PROPOSAL_TIMEOUT);
        let (outcome, _) = node.upserter.propose_all(replica, write, deadline).await?;
        deleted_count += u64::from(outcome.deleted_count);
    }
    Ok(deleted_count)
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::Collection;
    use omma_proto_internal::v1::CollectionEntry;

    use super::*;

    #[test]
    fn only_collections_with_an_expiry_attribute_expire() {
        let entry = |uid, attribute: &str| CollectionEntry {
            collection: Some(Collection {
                uid,
                expiry_attribute: attribute.into(),
                ..Collection::default()
            }),
            ..CollectionEntry::default()
        };
        let collections = vec![entry(1, ""), entry(2, "until")].into();
        let metadata = Metadata {
            collections,
            ..Metadata::default()
        };
        assert_eq!(
            expiring_collections(&metadata),
            [(CollectionUid(2), "until".to_owned())]
        );
    }
}
