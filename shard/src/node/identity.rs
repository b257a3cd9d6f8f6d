//! The identity of this node. It is stored in the data folder, which only one process may use.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::Path;

use omma_common::ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::error::NodeError;

/// The format version of the entire data folder.
const FORMAT_VERSION: u32 = 7;

/// The contents of `node.json`.
#[derive(Serialize, Deserialize)]
struct IdentityFile {
    format: u32,
    node_id: NodeId,
}

/// A node ID, and the lock on its data folder.
#[derive(Debug)]
pub(super) struct NodeIdentity {
    /// A random number, chosen when the folder was created.
    pub(super) node_id: NodeId,
    _lock: File,
}

/// Returns a function that converts an I/O error on `path` into a [`NodeError`].
pub(super) fn io_error(path: &Path) -> impl Fn(std::io::Error) -> NodeError {
    move |error| NodeError::DataFolder(format!("cannot use {}: {error}", path.display()))
}

impl NodeIdentity {
    /// Locks the data folder and reads the node ID. Creates the folder and the ID if they are missing.
    pub(super) fn open(data_dir: &Path) -> Result<Self, NodeError> {
        std::fs::create_dir_all(data_dir).map_err(io_error(data_dir))?;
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

        let path = data_dir.join("node.json");
        let node_id = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => create_node_id(data_dir)?,
            bytes => parse_node_id(data_dir, &bytes.map_err(io_error(&path))?)?,
        };
        Ok(Self { node_id, _lock: lock })
    }

    /// Generates and stores a new node ID. The old `node.json` must have been moved away.
    pub(super) fn renew(self, data_dir: &Path) -> Result<Self, NodeError> {
        Ok(Self {
            node_id: create_node_id(data_dir)?,
            ..self
        })
    }
}

fn parse_node_id(data_dir: &Path, bytes: &[u8]) -> Result<NodeId, NodeError> {
    let folder = data_dir.display();
    let problem = match serde_json::from_slice(bytes) {
        Ok(IdentityFile {
            format: FORMAT_VERSION,
            node_id,
        }) if node_id != 0 => return Ok(node_id),
        Ok(IdentityFile {
            format: FORMAT_VERSION, ..
        }) => "it has no node id".to_owned(),
        Ok(IdentityFile { format, .. }) => {
            return Err(NodeError::DataFolder(format!(
                "the data in {folder} have format {format}, but this version reads only format {FORMAT_VERSION}: \
                 keep using the version that wrote them, or start with an empty folder and index the images again \
                 (omma index)"
            )));
        }
        Err(error) => error.to_string(),
    };

    let advice = "restore it, or remove the data folder and let the node join as a new one";
    Err(NodeError::DataFolder(format!(
        "{folder}/node.json is damaged ({problem}): {advice}"
    )))
}

fn create_node_id(data_dir: &Path) -> Result<NodeId, NodeError> {
    // IDs below 2^53 are exact in JSON parsers that use 64-bit floats.
    write(data_dir, rand::random_range(1..1u64 << 53))
}

/// Writes `node.json` atomically, by syncing and renaming a temporary file.
fn write(data_dir: &Path, node_id: NodeId) -> Result<NodeId, NodeError> {
    let temp_path = data_dir.join("node.new");
    let path = data_dir.join("node.json");
    let write = || {
        let mut file = File::create(&temp_path)?;
        file.write_all(&serde_json::to_vec(&IdentityFile {
            format: FORMAT_VERSION,
            node_id,
        })?)?;
        file.sync_all()?;
        std::fs::rename(&temp_path, &path)?;
        File::open(data_dir)?.sync_all()
    };
    write().map_err(io_error(&path))?;
    Ok(node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_folder_keeps_its_id_and_is_locked() {
        let dir = tempfile::tempdir().unwrap();
        let first = NodeIdentity::open(dir.path()).unwrap();
        assert!(
            NodeIdentity::open(dir.path())
                .unwrap_err()
                .to_string()
                .contains("in use")
        );
        let id = first.node_id;
        drop(first);
        assert_eq!(NodeIdentity::open(dir.path()).unwrap().node_id, id);
    }

    #[test]
    fn data_of_another_format_is_rejected_and_not_modified() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("node.json");
        for format in [2, FORMAT_VERSION - 1, FORMAT_VERSION + 1] {
            let contents = format!(r#"{{"format": {format}, "node_id": 7}}"#);
            std::fs::write(&file, &contents).unwrap();
            let error = NodeIdentity::open(dir.path()).unwrap_err().to_string();
            assert!(
                error.contains(&format!("have format {format}")) && error.contains("an empty folder"),
                "{error}"
            );
            assert_eq!(std::fs::read_to_string(&file).unwrap(), contents);
        }
    }

    #[test]
    fn errors_describe_the_damage() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("node.json"), "{").unwrap();
        let error = NodeIdentity::open(dir.path()).unwrap_err().to_string();
        assert!(error.contains("node.json is damaged"), "{error}");
    }
}
