//! Checkpoints: an HNSW graph and the attribute index on disk, so that a restart need not build them again.
//!
//! Each checkpoint is a folder that is written once: first its files, then its manifest. Then the previous checkpoint is
//! deleted. So the newest one with a manifest is complete, whenever the process dies. A damaged checkpoint costs a rebuild,
//! never data.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use omma_proto::internal::v1::CheckpointManifest;

use super::graph_files::{self, PartReader};
use super::keys::RecordKey;
use crate::format::{message_with_checksum, open_message};
use crate::group::state_machine::StateError;
use crate::store::{Store, StoreError};
use omma_index::Export;

/// This file is written last. A folder without it is not a complete checkpoint.
const MANIFEST: &str = "manifest";
/// The folder of the graph and the attribute index.
const FILES: &str = "files";

/// What a checkpoint covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct CheckpointExtent {
    /// It covers all live records with keys up to this one.
    pub(super) watermark: RecordKey,
    /// Number of images in its graph.
    pub(super) count: usize,
    /// Number of the checkpoint; 0 if there is none.
    pub(super) number: u64,
}

fn path(folder: &Path, uid: u64, number: u64) -> PathBuf {
    folder.join(format!("{uid:016x}.{number}"))
}

/// The numbers of a collection's checkpoints on disk, ascending.
fn numbers(folder: &Path, uid: u64) -> Result<Vec<u64>, StateError> {
    let prefix = format!("{uid:016x}.");
    let entries = match fs::read_dir(folder) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(at(folder))?,
    };
    let mut found: Vec<u64> = Vec::new();
    for entry in entries {
        let name = entry.map_err(at(folder))?.file_name();
        found.extend(name.to_str().and_then(|name| name.strip_prefix(&prefix)?.parse::<u64>().ok()));
    }
    found.sort_unstable();
    Ok(found)
}

pub(super) fn at(path: &Path) -> impl FnOnce(std::io::Error) -> StateError {
    let path = path.to_owned();
    move |source| StateError::File { path, source }
}

fn damaged(path: &Path, reason: impl ToString) -> StateError {
    StateError::Damaged { what: path.display().to_string(), reason: reason.to_string() }
}

/// Writes the checkpoint after `previous`. When this returns, records up to its watermark are durable, too.
pub(super) fn write(
    records: &Store,
    folder: &Path,
    uid: u64,
    export: &Export,
    attributes: &[u8],
    previous: CheckpointExtent,
) -> Result<CheckpointExtent, StateError> {
    // The graph must not contain records that a crash can still lose.
    records.flush()?;
    let number = previous.number + 1;
    let path = path(folder, uid, number);
    // A process that died here may have left it.
    remove_folder(&path)?;
    fs::create_dir_all(&path).map_err(at(&path))?;
    let manifest = |files| CheckpointManifest {
        watermark: export.watermark,
        graph_count: export.count as u64,
        files: Some(files),
    };
    let files = graph_files::write(&path.join(FILES), &[&export.bytes, attributes]);
    if let Err(error) = files.and_then(|files| write_durably(&path, &message_with_checksum(&manifest(files)))) {
        // Frees the space of the incomplete checkpoint, as the disk may be full.
        drop(remove_folder(&path));
        return Err(StoreError::of(&path, error).into());
    }
    fs::File::open(folder).and_then(|folder| folder.sync_all()).map_err(at(folder))?;
    for old in numbers(folder, uid)?.into_iter().filter(|g| *g < number) {
        remove_folder(&self::path(folder, uid, old))?;
    }
    Ok(CheckpointExtent { watermark: export.watermark, count: export.count, number })
}

fn write_durably(folder: &Path, manifest: &[u8]) -> std::io::Result<()> {
    let mut file = fs::File::create(folder.join(MANIFEST))?;
    file.write_all(manifest)?;
    file.sync_all()?;
    fs::File::open(folder)?.sync_all()
}

/// A checkpoint on disk.
pub(super) struct Checkpoint {
    pub(super) covered: CheckpointExtent,
    pub(super) graph: PartReader,
    pub(super) attributes: PartReader,
}

/// The newest checkpoint of a collection; `None` if there is none.
pub(super) fn read(folder: &Path, uid: u64) -> Result<Option<Checkpoint>, StateError> {
    for number in numbers(folder, uid)?.into_iter().rev() {
        let path = path(folder, uid, number);
        let sealed = match fs::read(path.join(MANIFEST)) {
            // This checkpoint was never finished, so the previous one still exists.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(at(&path))?,
        };
        let manifest: CheckpointManifest = open_message(&format!("manifest of {}", path.display()), &sealed)?;
        let too_large = |_| damaged(&path, "the image count in its manifest is too large");
        let covered = CheckpointExtent {
            watermark: manifest.watermark,
            count: usize::try_from(manifest.graph_count).map_err(too_large)?,
            number,
        };
        let parts = graph_files::read(&path.join(FILES), &manifest.files.unwrap_or_default());
        let parts: [PartReader; 2] = parts
            .map_err(|e| damaged(&path, e))?
            .try_into()
            .map_err(|_| damaged(&path, "its graph or its attribute index is missing"))?;
        let [graph, attributes] = parts;
        return Ok(Some(Checkpoint { covered, graph, attributes }));
    }
    Ok(None)
}

/// Removes a folder, if it exists.
pub(super) fn remove_folder(path: &Path) -> Result<(), StateError> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(at(path)(e)),
        _ => Ok(()),
    }
}

/// Removes a collection's checkpoints durably, the newest last: an older one must not take its place.
pub(super) fn remove(folder: &Path, uid: u64) -> Result<(), StateError> {
    let numbers = numbers(folder, uid)?;
    if numbers.is_empty() {
        return Ok(());
    }
    numbers.into_iter().try_for_each(|number| remove_folder(&path(folder, uid, number)))?;
    fs::File::open(folder).and_then(|folder| folder.sync_all()).map_err(at(folder))
}

/// A new checkpoint needs at least this many new images. A graph of fewer is rebuilt as quickly as it is read.
pub(super) const MIN_NEW_IMAGES: usize = 2_000;

/// Whether a new checkpoint is due. Its cost is proportional to the size of the graph, so the number of new images must be,
/// too. If the group is `idle`, fewer are enough: a restart would take longer to add them to the graph again.
pub(super) fn is_due(covered: CheckpointExtent, graph: usize, idle: bool) -> bool {
    let share = if idle { 64 } else { 4 };
    graph.saturating_sub(covered.count) >= MIN_NEW_IMAGES.max(covered.count / share)
}

/// Corrupts a collection's newest checkpoint.
#[cfg(test)]
pub(super) fn corrupt(folder: &Path, uid: u64) {
    let newest = *numbers(folder, uid).unwrap().last().unwrap();
    let files = graph_files::files(&path(folder, uid, newest).join(FILES)).unwrap();
    let largest = files.into_iter().max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&largest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&largest, bytes).unwrap();
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn export(len: usize, watermark: u64) -> Export {
        Export { bytes: (0..len).map(|i| (i * i / 7) as u8).collect(), watermark, count: len / 100 }
    }

    fn store(dir: &tempfile::TempDir) -> (Store, PathBuf) {
        let store = Store::open(dir.path(), 64 << 20).unwrap();
        (store, dir.path().join("checkpoints"))
    }

    fn whole(folder: &Path) -> Option<(CheckpointExtent, Vec<u8>, Vec<u8>)> {
        Some(bytes_of(read(folder, 1).unwrap()?))
    }

    fn bytes_of(mut found: Checkpoint) -> (CheckpointExtent, Vec<u8>, Vec<u8>) {
        let (mut graph, mut attributes) = (Vec::new(), Vec::new());
        found.graph.read_to_end(&mut graph).unwrap();
        found.attributes.read_to_end(&mut attributes).unwrap();
        (found.covered, graph, attributes)
    }

    #[test]
    fn a_new_checkpoint_replaces_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let (store, folder) = store(&dir);
        assert!(whole(&folder).is_none());
        let (a, b) = (export(3_000_000, 5), export(200_000, 9));
        let first = write(&store, &folder, 1, &a, b"attributes", CheckpointExtent::default()).unwrap();
        assert_eq!(whole(&folder).unwrap(), (first, a.bytes, b"attributes".to_vec()));
        let second = write(&store, &folder, 1, &b, &[], first).unwrap();
        assert_eq!(second, CheckpointExtent { watermark: 9, count: 2000, number: 2 });
        assert_eq!(whole(&folder).unwrap(), (second, b.bytes.clone(), Vec::new()));
        assert_eq!(numbers(&folder, 1).unwrap(), [2]);
        remove(&folder, 1).unwrap();
        remove(&folder, 1).unwrap();
        assert!(whole(&folder).is_none());
    }

    #[test]
    fn an_unfinished_checkpoint_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let (store, folder) = store(&dir);
        let a = export(200_000, 5);
        let first = write(&store, &folder, 1, &a, &[], CheckpointExtent::default()).unwrap();
        graph_files::write(&path(&folder, 1, 2).join(FILES), &[b"begun"]).unwrap();
        assert_eq!(whole(&folder).unwrap(), (first, a.bytes.clone(), Vec::new()));
        let second = write(&store, &folder, 1, &a, &[], first).unwrap();
        assert_eq!(whole(&folder).unwrap().0, second);
    }

    /// Flips a byte of the largest files in turn, at a few places.
    #[test]
    fn damage_is_reported_or_harmless() {
        let dir = tempfile::tempdir().unwrap();
        let (store, folder) = store(&dir);
        write(&store, &folder, 1, &export(200_000, 9), &[7; 1_000], CheckpointExtent::default()).unwrap();
        let expected = whole(&folder).unwrap();
        let mut files = graph_files::files(&folder).unwrap();
        files.sort_by_key(|file| std::cmp::Reverse(file.metadata().unwrap().len()));
        let (mut tries, mut noticed) = (0, 0);
        for file in files.iter().take(4) {
            let len = file.metadata().unwrap().len() as usize;
            for at in [0, len / 3, len / 2].into_iter().filter(|at| *at < len) {
                tries += 1;
                // A damaged store may stay locked for as long as the process lives.
                let copy = dir.path().join(format!("copy-{tries}"));
                for from in graph_files::files(&folder).unwrap() {
                    let to = copy.join(from.strip_prefix(&folder).unwrap());
                    fs::create_dir_all(to.parent().unwrap()).unwrap();
                    let mut bytes = fs::read(&from).unwrap();
                    if from == *file {
                        bytes[at] ^= 0x40;
                    }
                    fs::write(to, bytes).unwrap();
                }
                let tried = read(&copy, 1).map(|found| found.map(bytes_of));
                match tried {
                    Ok(found) => assert_eq!(found.as_ref(), Some(&expected), "{} at {at}", file.display()),
                    Err(StateError::Damaged { .. }) => noticed += 1,
                    Err(other) => panic!("{} at {at}: {other}", file.display()),
                }
            }
        }
        assert!(tries > 6 && noticed > 0, "{noticed} of {tries}");
    }

    #[test]
    fn checkpoints_are_due_in_proportion_to_the_graph() {
        let covered = CheckpointExtent { watermark: 10, count: 100_000, number: 1 };
        assert!(!is_due(covered, 110_000, false) && is_due(covered, 110_000, true));
        assert!(is_due(covered, 125_000, false));
        assert!(!is_due(CheckpointExtent::default(), 1_999, true));
    }
}
