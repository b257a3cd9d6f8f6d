//! Checkpoints: a collection's HNSW graphs and its attribute index on disk, so that a restart need not build them again.
//!
//! Each checkpoint is a folder that is written once: first its files, then its manifest. Then the previous checkpoint is
//! deleted. So the newest one with a manifest is complete, whenever the process dies. A damaged checkpoint costs a rebuild,
//! never data.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use omma_common::ids::FieldId;
use omma_index::Exported;
use omma_proto::internal::v1::{CheckpointGraph, CheckpointManifest, StoredCollection};

use super::checkpoint_store::{self, PartReader};
use crate::format::{damaged, message_with_checksum, open_message};
use crate::group::state_machine::StateError;
use crate::images::store::keys::Version;
use crate::store::StoreError;

/// This file is written last. A folder without it is not a complete checkpoint.
const MANIFEST: &str = "manifest";
/// The manifest while it is written. It gets its name once it is complete and durable.
const UNFINISHED_MANIFEST: &str = "manifest.new";
/// The folder of the graphs and the attribute index.
const FILES: &str = "files";

/// What a checkpoint covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::images) struct CheckpointExtent {
    /// It covers all live embeddings with versions up to this one.
    pub(in crate::images) watermark: Version,
    /// Number of embeddings in its graphs.
    pub(in crate::images) count: usize,
}

impl CheckpointExtent {
    fn of(graphs: &[CheckpointGraph]) -> Self {
        let watermark = graphs.iter().map(|graph| graph.watermark).min().unwrap_or(0);
        Self {
            watermark,
            count: graphs.iter().map(|graph| graph.count as usize).sum(),
        }
    }
}

fn path(folder: &Path, uid: u64, number: u64) -> PathBuf {
    folder.join(format!("{uid:016x}.{number}"))
}

/// The folders in `folder` whose names are two numbers with a dot between them, ascending. The first has base `radix`.
pub(in crate::images) fn numbered_folders(folder: &Path, radix: u32) -> Result<Vec<(u64, u64)>, StateError> {
    let entries = match fs::read_dir(folder) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(at(folder))?,
    };
    let parse = |(first, second): (&str, &str)| u64::from_str_radix(first, radix).ok().zip(second.parse().ok());
    let mut found = Vec::new();
    for entry in entries {
        found.extend(
            entry
                .map_err(at(folder))?
                .file_name()
                .to_string_lossy()
                .split_once('.')
                .and_then(parse),
        );
    }
    found.sort_unstable();
    Ok(found)
}

/// The numbers of a collection's checkpoints on disk, ascending.
fn numbers(folder: &Path, uid: u64) -> Result<Vec<u64>, StateError> {
    Ok(numbered_folders(folder, 16)?
        .into_iter()
        .filter(|(of, _)| *of == uid)
        .map(|(_, number)| number)
        .collect())
}

pub(in crate::images) fn at(path: &Path) -> impl FnOnce(std::io::Error) -> StateError {
    let path = path.to_owned();
    move |source| StateError::File { path, source }
}

/// Writes the next checkpoint of a collection. `export` writes the graph of one of the `fields`. `attributes` then writes the
/// attribute index, and returns once all that the indexes have is durable.
pub(in crate::images) fn write(
    folder: &Path,
    collection: &StoredCollection,
    fields: &[FieldId],
    export: impl Fn(FieldId, &mut dyn Write) -> std::io::Result<Exported>,
    attributes: impl Fn(&mut dyn Write) -> std::io::Result<()>,
) -> Result<CheckpointExtent, StateError> {
    let uid = collection.uid;
    let number = numbers(folder, uid)?.last().map_or(1, |last| last + 1);
    let path = path(folder, uid, number);
    fs::create_dir_all(&path).map_err(at(&path))?;
    let mut graphs: Vec<CheckpointGraph> = Vec::new();
    let files = checkpoint_store::write(&path.join(FILES), 1 + fields.len() as u8, |part, out| {
        let Some(&field_id) = usize::from(part).checked_sub(1).and_then(|at| fields.get(at)) else {
            return attributes(out);
        };
        let Exported { watermark, count } = export(field_id, out)?;
        graphs.insert(
            0,
            CheckpointGraph {
                field_id,
                watermark,
                count: count as u64,
            },
        );
        Ok(())
    });
    let covered = CheckpointExtent::of(&graphs);
    let manifest = |files| CheckpointManifest {
        graphs,
        files: Some(files),
        collection: Some(collection.clone()),
    };
    if let Err(error) = files.and_then(|files| write_durably(&path, &message_with_checksum(&manifest(files)))) {
        // Frees the space of the incomplete checkpoint, as the disk may be full.
        drop(remove_folder(&path));
        return Err(StoreError::from_io(&path, error).into());
    }
    fs::File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(at(folder))?;
    for old in numbers(folder, uid)?.into_iter().filter(|g| *g < number) {
        remove_folder(&self::path(folder, uid, old))?;
    }
    Ok(covered)
}

fn write_durably(folder: &Path, manifest: &[u8]) -> std::io::Result<()> {
    let unfinished = folder.join(UNFINISHED_MANIFEST);
    let mut file = fs::File::create(&unfinished)?;
    file.write_all(manifest)?;
    file.sync_all()?;
    fs::rename(unfinished, folder.join(MANIFEST))?;
    fs::File::open(folder)?.sync_all()
}

/// A checkpoint on disk.
pub(in crate::images) struct Checkpoint {
    pub(in crate::images) covered: CheckpointExtent,
    /// The collection at that time.
    pub(in crate::images) collection: Option<StoredCollection>,
    pub(in crate::images) graphs: Vec<(FieldId, PartReader)>,
    pub(in crate::images) attributes: PartReader,
}

/// The newest checkpoint of a collection; `None` if there is none.
pub(in crate::images) fn read(folder: &Path, uid: u64) -> Result<Option<Checkpoint>, StateError> {
    for number in numbers(folder, uid)?.into_iter().rev() {
        let path = path(folder, uid, number);
        let sealed = match fs::read(path.join(MANIFEST)) {
            // This checkpoint was never finished, so the previous one still exists.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(at(&path))?,
        };
        let name = path.display().to_string();
        let manifest: CheckpointManifest = open_message(&name, &sealed)?;
        let parts = checkpoint_store::read(&path.join(FILES), &manifest.files.unwrap_or_default());
        let mut parts = parts.map_err(|e| damaged(&name, e.to_string()))?.into_iter();
        let attributes = parts.next().filter(|_| parts.len() == manifest.graphs.len());
        let attributes = attributes.ok_or_else(|| damaged(&name, "a graph or its attribute index is missing"))?;
        let graphs = manifest.graphs.iter().map(|graph| graph.field_id).zip(parts).collect();
        let covered = CheckpointExtent::of(&manifest.graphs);
        return Ok(Some(Checkpoint {
            covered,
            collection: manifest.collection,
            graphs,
            attributes,
        }));
    }
    Ok(None)
}

/// Removes what a process that died has left of all collections' checkpoints: unfinished ones, and those that a newer one
/// has replaced. No checkpoint may be written meanwhile.
pub(in crate::images) fn remove_leftovers(folder: &Path) -> Result<(), StateError> {
    let mut kept_uid = None;
    for (uid, number) in numbered_folders(folder, 16)?.into_iter().rev() {
        let path = path(folder, uid, number);
        if kept_uid != Some(uid) && path.join(MANIFEST).try_exists().map_err(at(&path))? {
            kept_uid = Some(uid);
        } else {
            remove_folder(&path)?;
        }
    }
    Ok(())
}

/// Removes a folder, if it exists.
pub(in crate::images) fn remove_folder(path: &Path) -> Result<(), StateError> {
    match fs::remove_dir_all(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(at(path)(e)),
        _ => Ok(()),
    }
}

/// Removes a collection's checkpoints durably, the newest last: an older one must not take its place.
pub(in crate::images) fn remove(folder: &Path, uid: u64) -> Result<(), StateError> {
    let numbers = numbers(folder, uid)?;
    if numbers.is_empty() {
        return Ok(());
    }
    numbers
        .into_iter()
        .try_for_each(|number| remove_folder(&path(folder, uid, number)))?;
    fs::File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(at(folder))
}

/// A new checkpoint needs at least this many new images. A graph of fewer is rebuilt as quickly as it is read.
pub(in crate::images) const MIN_NEW_IMAGES: usize = 2_000;

/// Whether a new checkpoint is due. Its cost is proportional to the size of the graph, so the number of new images must be,
/// too. If the group is `idle`, fewer are enough: a restart would take longer to add them to the graph again.
pub(in crate::images) fn is_due(covered: CheckpointExtent, graph: usize, idle: bool) -> bool {
    /// A restart reads so many images from the store in a few seconds.
    const QUICKLY_READ: usize = 150_000;
    let new_images = if idle {
        covered.count / 64
    } else {
        QUICKLY_READ.clamp(covered.count / 32, covered.count / 4)
    };
    graph.saturating_sub(covered.count) >= MIN_NEW_IMAGES.max(new_images)
}

#[cfg(test)]
pub(in crate::images) mod tests {
    use std::io::Read;

    use super::*;

    /// Corrupts a collection's newest checkpoint.
    pub(in crate::images) fn corrupt(folder: &Path, uid: u64) {
        let newest = *numbers(folder, uid).unwrap().last().unwrap();
        let files = checkpoint_store::files(&path(folder, uid, newest).join(FILES)).unwrap();
        let largest = files
            .into_iter()
            .max_by_key(|file| file.metadata().unwrap().len())
            .unwrap();
        let mut bytes = fs::read(&largest).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&largest, bytes).unwrap();
    }

    fn export(len: usize, watermark: u64) -> (Vec<u8>, Exported) {
        (
            (0..len).map(|i| (i * i / 7) as u8).collect(),
            Exported {
                watermark,
                count: len / 100,
            },
        )
    }

    fn write(
        folder: &Path,
        of: &StoredCollection,
        graph: &(Vec<u8>, Exported),
        attributes: &[u8],
    ) -> Result<CheckpointExtent, StateError> {
        super::write(
            folder,
            of,
            &[1],
            |_, out| out.write_all(&graph.0).map(|()| graph.1),
            |out| out.write_all(attributes),
        )
    }

    fn collection() -> StoredCollection {
        StoredCollection {
            uid: 1,
            ..StoredCollection::default()
        }
    }

    fn whole(folder: &Path) -> Option<(CheckpointExtent, Vec<u8>, Vec<u8>)> {
        Some(bytes_of(read(folder, 1).unwrap()?))
    }

    fn bytes_of(mut found: Checkpoint) -> (CheckpointExtent, Vec<u8>, Vec<u8>) {
        let (mut graph, mut attributes) = (Vec::new(), Vec::new());
        found.graphs[0].1.read_to_end(&mut graph).unwrap();
        found.attributes.read_to_end(&mut attributes).unwrap();
        (found.covered, graph, attributes)
    }

    #[test]
    fn a_new_checkpoint_replaces_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        assert!(whole(&folder).is_none());
        let (a, b) = (export(3_000_000, 5), export(200_000, 9));
        let first = write(&folder, &collection(), &a, b"attributes").unwrap();
        assert_eq!(whole(&folder).unwrap(), (first, a.0.clone(), b"attributes".to_vec()));
        let second = write(&folder, &collection(), &b, &[]).unwrap();
        assert_eq!(
            second,
            CheckpointExtent {
                watermark: 9,
                count: 2000
            }
        );
        assert_eq!(whole(&folder).unwrap(), (second, b.0.clone(), Vec::new()));
        assert_eq!(numbers(&folder, 1).unwrap(), [2]);
        remove(&folder, 1).unwrap();
        remove(&folder, 1).unwrap();
        assert!(whole(&folder).is_none());
    }

    #[test]
    fn an_unfinished_checkpoint_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        let a = export(200_000, 5);
        let first = write(&folder, &collection(), &a, &[]).unwrap();
        checkpoint_store::write(&path(&folder, 1, 2).join(FILES), 1, |_, out| out.write_all(b"begun")).unwrap();
        assert_eq!(whole(&folder).unwrap(), (first, a.0.clone(), Vec::new()));
        let second = write(&folder, &collection(), &a, &[]).unwrap();
        assert_eq!(
            (whole(&folder).unwrap().0, numbers(&folder, 1).unwrap()),
            (second, vec![3])
        );
    }

    /// The process dies at each step of the second checkpoint in turn.
    #[test]
    fn only_the_newest_complete_checkpoint_is_left_after_a_death() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        let first = write(&folder, &collection(), &export(1_000, 5), &[]).unwrap();
        write(
            &folder,
            &StoredCollection { uid: 2, ..collection() },
            &export(1_000, 5),
            &[],
        )
        .unwrap();
        let second = path(&folder, 1, 2);
        let steps: [&dyn Fn(); 3] = [
            &|| fs::create_dir(&second).unwrap(),
            &|| drop(checkpoint_store::write(&second.join(FILES), 1, |_, out| out.write_all(b"begun")).unwrap()),
            &|| fs::write(second.join(UNFINISHED_MANIFEST), "").unwrap(),
        ];
        for done in 1..=steps.len() {
            steps[..done].iter().for_each(|step| step());
            remove_leftovers(&folder).unwrap();
            assert_eq!(numbered_folders(&folder, 16).unwrap(), [(1, 1), (2, 1)]);
            assert_eq!(whole(&folder).unwrap().0, first);
        }
        fs::create_dir(&second).unwrap();
        write_durably(&second, b"complete").unwrap();
        remove_leftovers(&folder).unwrap();
        assert_eq!(numbered_folders(&folder, 16).unwrap(), [(1, 2), (2, 1)]);
    }

    /// Flips a byte of the largest files in turn, at a few places.
    #[test]
    fn damage_is_reported_or_harmless() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        write(&folder, &collection(), &export(200_000, 9), &[7; 1_000]).unwrap();
        let expected = whole(&folder).unwrap();
        let mut files = checkpoint_store::files(&folder).unwrap();
        files.sort_by_key(|file| std::cmp::Reverse(file.metadata().unwrap().len()));
        let (mut tries, mut noticed) = (0, 0);
        for file in files.iter().take(4) {
            let len = file.metadata().unwrap().len() as usize;
            for at in [0, len / 3, len / 2].into_iter().filter(|at| *at < len) {
                tries += 1;
                // A damaged store may stay locked for as long as the process lives.
                let copy = dir.path().join(format!("copy-{tries}"));
                for from in checkpoint_store::files(&folder).unwrap() {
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
        let covered = CheckpointExtent {
            watermark: 10,
            count: 100_000,
        };
        assert!(!is_due(covered, 110_000, false) && is_due(covered, 110_000, true));
        assert!(is_due(covered, 125_000, false));
        assert!(!is_due(CheckpointExtent::default(), 1_999, true));
    }
}
