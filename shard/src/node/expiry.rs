//! Deletes expired images. Only the leader of a shard group checks its clock. It proposes the ids of the expired images, so
//! that all replicas delete the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::slot::SlotSet;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{DeleteRecords, Metadata};
use prost_types::Timestamp;
use tokio::sync::Semaphore;

use super::{LocalReplica, Node, blocking};
use crate::group::Role;
use crate::images::Expiry;

const TICK: Duration = Duration::from_secs(2);
/// Images are deleted this long after they expire, in case this node's clock is ahead. Reads ignore expired images.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);
/// Most commands in a row for one collection and group, so that the others have their turn.
const MAX_COMMANDS: usize = 100;
const TENANTS_AT_ONCE: usize = 4;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs as long as the node. Each tenant has its own rounds, since these wait for its slow reads and its other writes.
pub(super) async fn delete_expired(node: &Node) {
    let turns = Semaphore::new(TENANTS_AT_ONCE);
    let mut rounds = FuturesUnordered::new();
    let mut running = BTreeSet::new();
    let mut ticks = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            Some(tenant) = rounds.next() => {
                running.remove(&tenant);
            }
            _ = ticks.tick() => {
                let mut by_tenant = BTreeMap::<u64, Vec<_>>::new();
                for (uid, attribute) in expiring_collections(&node.metadata.current()) {
                    by_tenant.entry(node.accounts.client_of(uid)).or_default().push((uid, attribute));
                }
                let due = by_tenant.into_iter().filter(|(tenant, _)| running.insert(*tenant));
                rounds.extend(due.map(|(tenant, expiring)| round(node, expiring, &turns).map(move |()| tenant)));
            }
        }
    }
}

async fn round(node: &Node, expiring: Vec<(u64, String)>, turns: &Semaphore) {
    let _turn = turns.acquire().await;
    for shard in node
        .local_replicas()
        .iter()
        .filter(|shard| shard.replica.status().role == Role::Leader)
    {
        for (uid, attribute) in &expiring {
            let until = Timestamp::from(SystemTime::now() - CLOCK_TOLERANCE);
            let group = shard.replica.group();
            let expiry = Expiry {
                attribute: attribute.clone(),
                until,
            };
            match delete_in_group(shard, *uid, &expiry).await {
                Ok(0) => {}
                Ok(images) => tracing::info!(group, collection_uid = uid, images, "deleted expired images"),
                Err(reason) => tracing::debug!(group, collection_uid = uid, %reason, "expired images have to wait"),
            }
        }
    }
}

/// Uids of the collections whose images expire, each with the attribute that contains the expiry time.
fn expiring_collections(metadata: &Metadata) -> Vec<(u64, String)> {
    let kept = metadata.collections.iter().filter(|entry| !entry.deleting);
    let expiring = kept
        .filter_map(|entry| entry.collection.as_ref())
        .filter(|c| !c.expiry_attribute.is_empty());
    expiring
        .map(|collection| (collection.uid, collection.expiry_attribute.clone()))
        .collect()
}

/// Returns the number of deleted images.
async fn delete_in_group(shard: &LocalReplica, uid: u64, expiry: &Expiry) -> Result<u64, ApiError> {
    let mut deleted = 0;
    for _ in 0..MAX_COMMANDS {
        let state = shard.state.clone();
        let expiry = expiry.clone();
        let find = move || match state.has_expired(uid, &expiry) {
            true => state.matching(uid, &expiry.filter(), &SlotSet::default()),
            false => Ok(DeleteRecords::default()),
        };
        let found = blocking(find).await?;
        if found.ids.is_empty() {
            break;
        }
        // An image that has changed in the meantime is not deleted.
        let (outcome, _) = shard
            .propose("", uid, Command::Delete(found), Deadline::after(PROPOSAL_TIMEOUT))
            .await?;
        deleted += u64::from(outcome.deleted_count);
    }
    Ok(deleted)
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::CollectionEntry;
    use omma_proto::v1::Collection;

    use super::*;

    #[test]
    fn only_collections_with_an_expiry_attribute_expire() {
        let entry = |uid, attribute: &str, deleting| CollectionEntry {
            collection: Some(Collection {
                uid,
                expiry_attribute: attribute.into(),
                ..Collection::default()
            }),
            deleting,
            ..CollectionEntry::default()
        };
        let collections = vec![entry(1, "", false), entry(2, "until", false), entry(3, "until", true)];
        let metadata = Metadata {
            collections,
            ..Metadata::default()
        };
        assert_eq!(expiring_collections(&metadata), [(2, "until".to_owned())]);
    }
}
