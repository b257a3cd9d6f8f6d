//! Removes the tombstones of deleted and missing images when their retention periods have ended. Only the leader of a
//! shard group reads the clock. It proposes the tombstones to remove, so that all replicas agree on which writes are
//! stale.

use std::time::Duration;

use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::limits::{DEFAULT_TOMBSTONE_RETENTION, MISSING_IMAGE_RETENTION};
use omma_engine::StateError;
use omma_metadata::MetadataStateMachine;
use omma_proto::v1::Collection;
use omma_proto_internal::v1::ExpireTombstones;
use omma_proto_internal::v1::image_command::Command;
use omma_server::threads::blocking;

use crate::replicas::propose::now_micros;
use crate::replicas::{LocalReplica, Replicas};

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// The time limit for one collection and shard group in each sweep (a pass over all collections). It keeps other
/// collections from being starved.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Periodically removes old tombstones from the groups that this node leads. Never returns.
pub(crate) async fn run(metadata: &MetadataStateMachine, replicas: &Replicas) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        for leader in replicas.leader_replicas() {
            let metadata = metadata.current();
            for entry in &metadata.collections {
                if let Some(collection) = &entry.collection
                    && let Err(reason) = remove_old_tombstones(&leader, collection).await
                {
                    let group = leader.raft.group();
                    let collection_uid = collection.uid;
                    tracing::debug!(group, collection_uid, %reason, "cannot remove old tombstones yet");
                }
            }
        }
    }
}

async fn remove_old_tombstones(leader: &LocalReplica, collection: &Collection) -> Result<(), ApiError> {
    let uid = collection.uid();
    let cutoff_micros = now_micros().saturating_sub(retention_micros(collection));
    let missing_cutoff_micros = now_micros().saturating_sub(MISSING_IMAGE_RETENTION.as_micros() as i64);
    let has_tombstones = || {
        leader
            .state
            .collection(uid)
            .is_some_and(|stored| stored.tombstone_bytes > 0)
    };

    let deadline = Deadline::after(COLLECTION_TIMEOUT);
    while has_tombstones() && !deadline.has_passed() {
        let state = leader.state.clone();
        let find_expired = move || {
            let snapshot = state.collection_snapshot(uid)?;
            Ok::<_, StateError>(ExpireTombstones {
                keys: snapshot.find_expired_tombstones(cutoff_micros)?.keys,
                ..snapshot.find_long_missing_images(missing_cutoff_micros)?
            })
        };
        let expired = blocking(find_expired).await?;
        if expired == ExpireTombstones::default() {
            break;
        }
        leader
            .propose_without_request_id(uid, Command::ExpireTombstones(expired), deadline)
            .await?;
    }
    Ok(())
}

fn retention_micros(collection: &Collection) -> i64 {
    let retention = collection
        .tombstone_retention
        .and_then(|retention| Duration::try_from(retention).ok())
        .unwrap_or(DEFAULT_TOMBSTONE_RETENTION);
    i64::try_from(retention.as_micros()).unwrap_or(i64::MAX)
}
