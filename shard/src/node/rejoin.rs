//! A node whose stores are damaged joins again as a new one, if the cluster can do without its data.
//!
//! The node first writes a note of the damage to its data folder, so that the next start also knows of damage that only a
//! read found. Then it moves the old data to another folder, the note last. If the process dies in between, the next start
//! continues.

use std::path::{Path, PathBuf};
use std::time::Duration;

use omma_common::tls::Dialer;
use serde_json::json;
use tokio::time::Instant;

use super::identity::{Identity, unusable};
use super::{NodeError, blocking, replica_safety};
use crate::config::ShardConfig;

const NOTE: &str = "damaged.json";
/// What a data folder contains, besides the lock and the note.
// The id is moved last: if the process dies before that, the next start still knows whose data these are.
const DATA: [&str; 3] = ["raft", "state", "node.json"];
/// Time limit for other nodes to start, and for their groups to elect leaders.
const PEERS_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Notes that the stores of `data_dir` are damaged.
pub(super) fn note(data_dir: &Path, reason: &str) -> Result<(), NodeError> {
    let path = data_dir.join(NOTE);
    let write = || {
        std::fs::write(&path, json!({ "format": 1, "reason": reason }).to_string())?;
        std::fs::File::open(&path)?.sync_all()?;
        std::fs::File::open(data_dir)?.sync_all()
    };
    write().map_err(unusable(&path))
}

/// The noted damage. A note that cannot be read counts, too.
pub(super) fn noted(data_dir: &Path) -> Option<String> {
    let bytes = std::fs::read(data_dir.join(NOTE)).ok()?;
    let note: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    Some(
        note["reason"]
            .as_str()
            .unwrap_or("the note of it cannot be read")
            .to_owned(),
    )
}

/// Gives this node a new id and an empty data folder. Fails and changes nothing if the cluster may need the old data.
pub(super) async fn begin(
    config: &ShardConfig,
    dialer: &Dialer,
    identity: Identity,
    reason: String,
) -> Result<Identity, NodeError> {
    let me = identity.node_id;
    tracing::error!(
        node_id = me,
        reason,
        "this node's data are damaged; checking whether the cluster can do without them"
    );
    let others: Vec<String> = config
        .peers
        .iter()
        .filter(|peer| **peer != config.advertise)
        .cloned()
        .collect();
    let until = Instant::now() + PEERS_TIMEOUT;
    while let Err(why) = replica_safety::check_data_elsewhere(dialer, &others, me).await {
        if others.is_empty() || Instant::now() > until {
            return Err(NodeError::OnlyCopy {
                folder: config.flags.data_dir.clone(),
                reason,
                why,
            });
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    let data_dir = config.flags.data_dir.clone();
    let (identity, aside) = blocking(move || -> Result<_, NodeError> {
        let aside = set_aside(&data_dir, &identity)?;
        Ok((identity.renewed(&data_dir)?, aside))
    })
    .await?;
    tracing::error!(
        before = me,
        node_id = identity.node_id,
        damaged = %aside.display(),
        "the node joins again under a new id, and its peers rebuild it; keep the damaged data for a report, or remove them"
    );
    Ok(identity)
}

/// Moves the data to another folder, and removes folders with data that were moved earlier.
fn set_aside(data_dir: &Path, identity: &Identity) -> Result<PathBuf, NodeError> {
    let aside = data_dir.join(format!("damaged-{:x}", identity.node_id));
    let earlier = std::fs::read_dir(data_dir)
        .map_err(unusable(data_dir))?
        .flatten()
        .map(|entry| entry.path());
    let is_earlier = |path: &PathBuf| {
        path.is_dir()
            && *path != aside
            && path
                .file_name()
                .is_some_and(|n| n.to_string_lossy().starts_with("damaged-"))
    };
    for path in earlier.filter(is_earlier) {
        std::fs::remove_dir_all(&path).map_err(unusable(&path))?;
    }
    std::fs::create_dir_all(&aside).map_err(unusable(&aside))?;
    for name in DATA.into_iter().chain([NOTE]) {
        let from = data_dir.join(name);
        if from.exists() {
            std::fs::rename(&from, aside.join(name)).map_err(unusable(&from))?;
        }
        std::fs::File::open(data_dir)
            .and_then(|folder| folder.sync_all())
            .map_err(unusable(data_dir))?;
    }
    Ok(aside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_data_are_set_aside_and_the_node_has_a_new_id() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = Identity::open(dir.path()).unwrap();
        for round in 0..2 {
            let before = identity.node_id;
            std::fs::create_dir(dir.path().join("raft")).unwrap();
            std::fs::write(dir.path().join("raft/log"), [round]).unwrap();
            note(dir.path(), "a flipped byte").unwrap();
            assert_eq!(noted(dir.path()).as_deref(), Some("a flipped byte"));
            let aside = set_aside(dir.path(), &identity).unwrap();
            identity = identity.renewed(dir.path()).unwrap();
            assert_ne!(identity.node_id, before);
            assert!(noted(dir.path()).is_none() && !dir.path().join("raft").exists());
            assert_eq!(std::fs::read(aside.join("raft/log")).unwrap(), [round]);
        }
        let folders = std::fs::read_dir(dir.path())
            .unwrap()
            .filter(|e| e.as_ref().unwrap().path().is_dir());
        assert_eq!(folders.count(), 1, "only the newest is kept");
        assert!(
            Identity::open(dir.path()).unwrap_err().to_string().contains("in use"),
            "the folder stays taken"
        );
    }
}
