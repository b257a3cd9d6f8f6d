//! The identity of this node, and the format version of its data folder, which only one process may use.
//!
//! Both are stored in `node.json`. The file has a checksum from format 8 on. The ID in a file of format 7 is checked
//! against the cluster metadata instead, and the file is then rewritten, which is all that its migration takes.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::Path;

use omma_common::ids::NodeId;
use omma_proto::v1::NodeState;
use omma_proto_internal::v1::Metadata;
use omma_raft::format::damaged;
use serde::{Deserialize, Serialize};

use crate::data_folder;
use crate::error::NodeError;

/// The format version of the entire data folder.
const FORMAT_VERSION: u32 = 8;
/// The format of the first release.
const FORMAT_WITHOUT_CHECKSUM: u32 = 7;
const IDENTITY_FILE: &str = "node.json";
/// The folder of the Raft log. It is created before the ID, so it can only be missing if it was lost.
const LOG_FOLDER: &str = "raft";
const STATE_FOLDER: &str = "state";

/// The contents of `node.json`.
#[derive(Serialize, Deserialize)]
struct IdentityFile {
    format: u32,
    node_id: NodeId,
    /// Every later format must compute it in the same way, so that a newer folder is not mistaken for a damaged one.
    checksum: Option<u32>,
}

fn checksum(format: u32, node_id: NodeId) -> u32 {
    crc32fast::hash(&[&format.to_le_bytes()[..], &node_id.to_le_bytes()].concat())
}

/// What `node.json` says about the node's ID, which is a random number that was chosen when the folder was created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoredId {
    /// The ID matches its checksum.
    Intact(NodeId),
    /// The file has format 7, so damage would go unnoticed.
    Unchecked(NodeId),
    /// The file is damaged or missing, as the string describes.
    Lost(String),
}

/// The stored ID of a node, and the lock on its data folder.
#[derive(Debug)]
pub(super) struct NodeIdentity {
    pub(super) stored_id: StoredId,
    _lock: File,
}

/// Returns a function that converts an I/O error on `path` into a [`NodeError`].
pub(super) fn io_error(path: &Path) -> impl Fn(std::io::Error) -> NodeError {
    move |error| NodeError::DataFolder(format!("cannot use {}: {error}", path.display()))
}

impl NodeIdentity {
    /// Locks the data folder and reads the node ID. Creates the folder and the ID for a new node.
    pub(super) fn open(data_dir: &Path) -> Result<Self, NodeError> {
        data_folder::make_private(data_dir).map_err(io_error(data_dir))?;
        let path = data_dir.join("lock");
        let lock = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(io_error(&path))?;
        lock.try_lock().map_err(|_| {
            NodeError::DataFolder(format!(
                "the data folder {} is in use by another process",
                data_dir.display()
            ))
        })?;

        let path = data_dir.join(IDENTITY_FILE);
        let stored_id = match std::fs::read(&path) {
            Ok(bytes) => parse(&path, &bytes)?,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(io_error(&path)(error)),
            Err(_) if has_stores(data_dir) => StoredId::Lost("the file is missing".to_owned()),
            Err(_) => create_node_id(data_dir)?,
        };
        Ok(Self { stored_id, _lock: lock })
    }

    /// Generates and stores a new node ID. The old `node.json` must have been moved away.
    pub(super) fn renew(self, data_dir: &Path) -> Result<Self, NodeError> {
        Ok(Self {
            stored_id: create_node_id(data_dir)?,
            ..self
        })
    }
}

impl StoredId {
    /// Returns the ID if it matches its checksum.
    pub(super) fn intact(&self) -> Option<NodeId> {
        match self {
            Self::Intact(node_id) => Some(*node_id),
            Self::Unchecked(_) | Self::Lost(_) => None,
        }
    }

    /// Returns the ID under which the node may use its Raft log, and migrates or repairs `node.json` if necessary.
    /// `metadata` is the node's own copy, and `is_alone` says whether `--peers` lists no other node.
    ///
    /// # Errors
    /// Reports damage if the ID cannot be determined.
    pub(super) fn confirm(&self, data_dir: &Path, metadata: &Metadata, is_alone: bool) -> Result<NodeId, NodeError> {
        let node_id = self
            .resolve(metadata, is_alone)
            .map_err(|reason| damaged(&data_dir.join(IDENTITY_FILE).display().to_string(), reason))?;
        if self.intact().is_none() {
            write(data_dir, node_id)?;
            if *self != Self::Unchecked(node_id) {
                tracing::warn!(node_id, found = ?self, "repaired the damaged {IDENTITY_FILE}");
            }
        }
        Ok(node_id)
    }

    /// Returns the node's ID, or describes the damage.
    fn resolve(&self, metadata: &Metadata, is_alone: bool) -> Result<NodeId, String> {
        let problem = match self {
            Self::Intact(node_id) => return Ok(*node_id),
            Self::Unchecked(node_id) if is_consistent(metadata, *node_id) => return Ok(*node_id),
            Self::Unchecked(node_id) => format!("the cluster has no node {node_id}"),
            Self::Lost(problem) => problem.clone(),
        };

        // A node with peers must not guess: its copy of the metadata may still list its predecessor instead of itself.
        let members: Vec<_> = metadata
            .nodes
            .iter()
            .filter(|node| node.state() != NodeState::Replaced)
            .collect();
        match members[..] {
            [only_member] if is_alone => Ok(only_member.node_id),
            _ => Err(problem),
        }
    }
}

/// Reports damage if the Raft log is missing. Without it, the node could lose writes, or vote twice under its ID.
pub(super) fn check_log_exists(data_dir: &Path) -> Result<(), NodeError> {
    let path = data_dir.join(LOG_FOLDER);
    if !path.exists() {
        return Err(damaged(&path.display().to_string(), "the folder is missing").into());
    }
    Ok(())
}

/// Returns whether a node with this copy of the `metadata` can have the ID `node_id`.
fn is_consistent(metadata: &Metadata, node_id: NodeId) -> bool {
    metadata.cluster_id.is_empty()
        || metadata.nodes.iter().any(|node| node.node_id == node_id)
        || metadata.removed_node_ids.contains(&node_id)
}

fn has_stores(data_dir: &Path) -> bool {
    let has_files = |name| std::fs::read_dir(data_dir.join(name)).is_ok_and(|mut entries| entries.next().is_some());
    has_files(LOG_FOLDER) || has_files(STATE_FOLDER)
}

/// Parses the contents of the file at `path`. Fails only if the folder has a format that this version cannot read.
fn parse(path: &Path, bytes: &[u8]) -> Result<StoredId, NodeError> {
    let file: IdentityFile = match serde_json::from_slice(bytes) {
        Ok(file) => file,
        Err(error) => return Ok(StoredId::Lost(error.to_string())),
    };

    let is_intact = file.checksum == Some(checksum(file.format, file.node_id));
    match (file.format, file.checksum) {
        (FORMAT_VERSION, _) if is_intact => Ok(StoredId::Intact(file.node_id)),
        (FORMAT_WITHOUT_CHECKSUM, None) => Ok(StoredId::Unchecked(file.node_id)),
        (FORMAT_VERSION, _) | (_, Some(_)) if !is_intact => Ok(StoredId::Lost("its checksum is wrong".to_owned())),
        (format, _) => Err(NodeError::DataFolder(format!(
            "{} says that the data have format {format}, but this version reads only the formats \
             {FORMAT_WITHOUT_CHECKSUM} to {FORMAT_VERSION}: keep using the version that wrote them, or start with an \
             empty folder and index the images again (omma index)",
            path.display()
        ))),
    }
}

fn create_node_id(data_dir: &Path) -> Result<StoredId, NodeError> {
    let log_folder = data_dir.join(LOG_FOLDER);
    std::fs::create_dir_all(&log_folder)
        .and_then(|()| File::open(data_dir)?.sync_all())
        .map_err(io_error(&log_folder))?;

    // IDs below 2^53 are exact in JSON parsers that use 64-bit floats.
    let node_id = rand::random_range(1..1u64 << 53);
    write(data_dir, node_id)?;
    Ok(StoredId::Intact(node_id))
}

/// Writes `node.json` atomically, by syncing and renaming a temporary file.
fn write(data_dir: &Path, node_id: NodeId) -> Result<(), NodeError> {
    let temp_path = data_dir.join("node.new");
    let path = data_dir.join(IDENTITY_FILE);
    let write = || {
        let mut file = File::create(&temp_path)?;
        file.write_all(&serde_json::to_vec(&IdentityFile {
            format: FORMAT_VERSION,
            node_id,
            checksum: Some(checksum(FORMAT_VERSION, node_id)),
        })?)?;
        file.sync_all()?;
        std::fs::rename(&temp_path, &path)?;
        File::open(data_dir)?.sync_all()
    };
    write().map_err(io_error(&path))
}

#[cfg(test)]
mod tests;
