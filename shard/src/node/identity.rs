//! The identity of this node. It is stored in the data folder, which only one process may use.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::Path;

use omma_common::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::NodeError;

/// Format of everything in a data folder.
const FORMAT: u32 = 6;

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    node_id: NodeId,
}

/// A node id, and the lock on its data folder.
#[derive(Debug)]
pub(super) struct Identity {
    /// A random number, chosen when the folder was created.
    pub(super) node_id: NodeId,
    _lock: File,
}

/// Converts an error of the file or folder `path`.
pub(super) fn unusable(path: &Path) -> impl Fn(std::io::Error) -> NodeError {
    move |error| NodeError::DataFolder(format!("cannot use {}: {error}", path.display()))
}

impl Identity {
    /// Locks the folder, and creates it if it is missing.
    pub(super) fn open(data_dir: &Path) -> Result<Self, NodeError> {
        std::fs::create_dir_all(data_dir).map_err(unusable(data_dir))?;
        let path = data_dir.join("lock");
        let lock = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(unusable(&path))?;
        lock.try_lock().map_err(|_| {
            NodeError::DataFolder(format!(
                "the data folder {} is in use by another process",
                data_dir.display()
            ))
        })?;
        let path = data_dir.join("node.json");
        let node_id = match std::fs::read(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => create(data_dir)?,
            bytes => parse(data_dir, &bytes.map_err(unusable(&path))?)?,
        };
        Ok(Self { node_id, _lock: lock })
    }

    /// Creates a new id in the folder. The file of the old one must have been moved away.
    pub(super) fn renewed(self, data_dir: &Path) -> Result<Self, NodeError> {
        Ok(Self {
            node_id: create(data_dir)?,
            ..self
        })
    }
}

fn parse(data_dir: &Path, bytes: &[u8]) -> Result<NodeId, NodeError> {
    let folder = data_dir.display();
    let problem = match serde_json::from_slice(bytes) {
        Ok(Stored {
            format: FORMAT,
            node_id,
        }) if node_id != 0 => return Ok(node_id),
        Ok(Stored { format: FORMAT, .. }) => "it has no node id".to_owned(),
        Ok(Stored { format, .. }) => {
            return Err(NodeError::DataFolder(format!(
                "the data in {folder} have format {format}, and this version reads only format {FORMAT}: go on with the \
                 version that wrote them, or start this one with an empty folder and put the pictures again (omma index)"
            )));
        }
        Err(error) => error.to_string(),
    };
    let advice = "restore it, or remove the data folder and let the node join as a new one";
    Err(NodeError::DataFolder(format!(
        "{folder}/node.json is damaged ({problem}): {advice}"
    )))
}

fn create(data_dir: &Path) -> Result<NodeId, NodeError> {
    // Small enough for a JSON number that every tool reads exactly.
    write(data_dir, rand::random_range(1..1u64 << 53))
}

/// Writes a temporary file, syncs it and renames it, so that the file is always complete or missing.
fn write(data_dir: &Path, node_id: NodeId) -> Result<NodeId, NodeError> {
    let temporary = data_dir.join("node.new");
    let path = data_dir.join("node.json");
    let write = || {
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(&Stored {
            format: FORMAT,
            node_id,
        })?)?;
        file.sync_all()?;
        std::fs::rename(&temporary, &path)?;
        File::open(data_dir)?.sync_all()
    };
    write().map_err(unusable(&path))?;
    Ok(node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_keeps_its_id_and_has_one_user() {
        let dir = tempfile::tempdir().unwrap();
        let first = Identity::open(dir.path()).unwrap();
        assert!(Identity::open(dir.path()).unwrap_err().to_string().contains("in use"));
        let id = first.node_id;
        drop(first);
        assert_eq!(Identity::open(dir.path()).unwrap().node_id, id);
    }

    #[test]
    fn data_of_another_version_are_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("node.json");
        for format in [2, FORMAT - 1, FORMAT + 1] {
            let written = format!(r#"{{"format": {format}, "node_id": 7}}"#);
            std::fs::write(&file, &written).unwrap();
            let error = Identity::open(dir.path()).unwrap_err().to_string();
            assert!(
                error.contains(&format!("have format {format}")) && error.contains("an empty folder"),
                "{error}"
            );
            assert_eq!(std::fs::read_to_string(&file).unwrap(), written);
        }
    }

    #[test]
    fn errors_describe_the_damage() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("node.json"), "{").unwrap();
        let error = Identity::open(dir.path()).unwrap_err().to_string();
        assert!(error.contains("node.json is damaged"), "{error}");
    }
}
