//! Lets a node with damaged stores rejoin as a new node, provided that the cluster has other copies of its data.
//!
//! A node that detects damage writes a marker file to its data folder, because merely opening the stores might not
//! detect the damage again. The next start sees the marker, and moves the old data to a quarantine folder. It moves the
//! marker last, so that an interrupted move is resumed after a crash.

use std::path::{Path, PathBuf};
use std::time::Duration;

use omma_common::ids::NodeId;
use omma_server::rpc::PeerDialer;
use omma_server::threads::blocking;
use serde_json::json;
use tokio::time::Instant;

use super::identity::{NodeIdentity, io_error};
use crate::cluster::replica_safety;
use crate::config::ShardConfig;
use crate::error::NodeError;

const DAMAGE_MARKER: &str = "damaged.json";
/// The entries of the data folder to quarantine. `node.json`, which holds the node ID, is moved last, so that after a
/// crash the next start still knows which node the data belongs to.
const DATA_ENTRIES: [&str; 3] = ["raft", "state", "node.json"];
/// The name of a quarantine folder is this prefix, followed by the old node ID in hexadecimal, or by a random number if
/// that ID is lost.
const QUARANTINE_PREFIX: &str = "damaged-";
/// How long to wait for the other nodes to start and to elect leaders.
const PEERS_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Durably records that the stores in `data_dir` are damaged.
pub(super) fn write_damage_marker(data_dir: &Path, reason: &str) -> Result<(), NodeError> {
    let path = data_dir.join(DAMAGE_MARKER);
    let write = || {
        std::fs::write(&path, json!({ "format": 1, "reason": reason }).to_string())?;
        std::fs::File::open(&path)?.sync_all()?;
        std::fs::File::open(data_dir)?.sync_all()
    };
    write().map_err(io_error(&path))
}

/// Returns the reason in the damage marker, if there is one. A marker with invalid contents also indicates damage.
pub(super) fn read_damage_marker(data_dir: &Path) -> Option<String> {
    let bytes = std::fs::read(data_dir.join(DAMAGE_MARKER)).ok()?;
    let marker: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    Some(
        marker["reason"]
            .as_str()
            .unwrap_or("the damage marker is unreadable")
            .to_owned(),
    )
}

/// Gives this node a new ID and an empty data folder. Fails and changes nothing if the cluster may need the old data.
pub(super) async fn reset_node(
    config: &ShardConfig,
    dialer: &PeerDialer,
    identity: NodeIdentity,
    reason: String,
) -> Result<NodeIdentity, NodeError> {
    let old_id = identity.stored_id.intact();
    tracing::error!(
        node_id = old_id,
        reason,
        "this node's data are damaged; checking whether the cluster has other copies"
    );

    let peers: Vec<String> = config
        .peers
        .iter()
        .filter(|peer| **peer != config.advertise)
        .cloned()
        .collect();
    let deadline = Instant::now() + PEERS_TIMEOUT;
    while let Err(risk) = replica_safety::check_safe_to_discard(dialer, &peers, old_id).await {
        if peers.is_empty() || Instant::now() > deadline {
            return Err(NodeError::OnlyCopy {
                folder: config.flags.data_dir.clone(),
                reason,
                risk,
            });
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }

    let data_dir = config.flags.data_dir.clone();
    let (identity, quarantine_dir) = blocking(move || -> Result<_, NodeError> {
        let quarantine_dir = quarantine(&data_dir, old_id)?;
        Ok((identity.renew(&data_dir)?, quarantine_dir))
    })
    .await?;
    tracing::error!(
        before = old_id,
        node_id = identity.stored_id.intact(),
        damaged = %quarantine_dir.display(),
        "the node joins again under a new ID and is rebuilt; the next erasure removes the damaged data"
    );
    Ok(identity)
}

/// Deletes the node's data and its ID. If this is interrupted, the next start continues as after damage.
pub(super) fn discard_data(data_dir: &Path, node_id: NodeId) -> Result<(), NodeError> {
    write_damage_marker(data_dir, "this read replica was stopped while it deleted its data")?;
    let quarantine_dir = quarantine(data_dir, Some(node_id))?;

    // These include files that are derived from images, such as the layouts of maps.
    let model_files = data_dir.join("models/files");
    if model_files.exists() {
        std::fs::rename(&model_files, quarantine_dir.join("files")).map_err(io_error(&model_files))?;
    }
    remove_quarantine_folders(data_dir, None)
}

/// Moves the data to a new quarantine folder, and returns its path. Removes earlier quarantine folders.
fn quarantine(data_dir: &Path, node_id: Option<NodeId>) -> Result<PathBuf, NodeError> {
    let suffix = node_id.unwrap_or_else(rand::random);
    let quarantine_dir = data_dir.join(format!("{QUARANTINE_PREFIX}{suffix:x}"));
    remove_quarantine_folders(data_dir, Some(&quarantine_dir))?;

    std::fs::create_dir_all(&quarantine_dir).map_err(io_error(&quarantine_dir))?;
    for name in DATA_ENTRIES.into_iter().chain([DAMAGE_MARKER]) {
        let from = data_dir.join(name);
        if from.exists() {
            std::fs::rename(&from, quarantine_dir.join(name)).map_err(io_error(&from))?;
        }
        std::fs::File::open(data_dir)
            .and_then(|folder| folder.sync_all())
            .map_err(io_error(data_dir))?;
    }
    Ok(quarantine_dir)
}

pub(super) fn list_quarantine_folders(data_dir: &Path) -> Result<Vec<PathBuf>, NodeError> {
    let entries = std::fs::read_dir(data_dir).map_err(io_error(data_dir))?.flatten();
    let matches = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(QUARANTINE_PREFIX));
    Ok(matches.map(|entry| entry.path()).filter(|path| path.is_dir()).collect())
}

/// Removes all quarantine folders but `kept`.
pub(super) fn remove_quarantine_folders(data_dir: &Path, kept: Option<&Path>) -> Result<(), NodeError> {
    for path in list_quarantine_folders(data_dir)? {
        if Some(&*path) != kept {
            std::fs::remove_dir_all(&path).map_err(io_error(&path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_data_is_quarantined_and_the_node_gets_a_new_id() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = NodeIdentity::open(dir.path()).unwrap();
        for round in 0..2 {
            let old_id = identity.stored_id.intact();
            std::fs::write(dir.path().join("raft/log"), [round]).unwrap();
            write_damage_marker(dir.path(), "a flipped byte").unwrap();
            assert_eq!(read_damage_marker(dir.path()).as_deref(), Some("a flipped byte"));

            let quarantine_dir = quarantine(dir.path(), old_id).unwrap();
            identity = identity.renew(dir.path()).unwrap();
            assert_ne!(identity.stored_id.intact(), old_id);
            assert!(read_damage_marker(dir.path()).is_none() && !dir.path().join("raft/log").exists());
            assert_eq!(std::fs::read(quarantine_dir.join("raft/log")).unwrap(), [round]);
        }

        let folders = std::fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .filter(|name| name.to_string_lossy().starts_with(QUARANTINE_PREFIX));
        assert_eq!(folders.count(), 1, "only the newest is kept");
        assert!(
            NodeIdentity::open(dir.path())
                .unwrap_err()
                .to_string()
                .contains("in use"),
            "the folder stays locked"
        );
    }
}
