//! Checkpoints: a collection's vector and attribute indexes, saved to disk so that a restart need not rebuild them.
//!
//! Each checkpoint is a write-once directory named `<uid in hex>.<sequence number>`. Its data is written first, then
//! its manifest, and only then is the previous checkpoint deleted. The newest checkpoint with a manifest is therefore
//! complete, no matter when the process crashes. A corrupt checkpoint causes a rebuild, but never data loss.
//!
//! The sealed segments of vector indexes are stored outside that directory; see [`super::checkpoint_segments`].
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_index::SealedSegment;
use omma_proto_internal::v1::{CheckpointGraph, CheckpointManifest, StoredCollection};
use omma_raft::format::{damaged, message_with_checksum, read_message};
use omma_raft::store::StoreError;

use super::checkpoint_segments::{SEGMENTS_DIR, StoredSegments};
use super::checkpoint_store::{self, PartReader};
use crate::error::StateError;
use crate::images::store::keys::Version;

/// This file is written last. A folder without it is not a complete checkpoint.
const MANIFEST_FILE: &str = "manifest";
/// Temporary name of the manifest, which is renamed after it is complete and durable.
const TEMP_MANIFEST_FILE: &str = "manifest.new";
/// The subdirectory that holds the attribute index, and the vector indexes without their sealed segments.
const DATA_DIR: &str = "files";
/// The radix in which a collection UID is written in a directory name.
const UID_RADIX: u32 = 16;

/// What a checkpoint covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::images) struct CheckpointExtent {
    /// The checkpoint contains all live embeddings that were written up to this position in the Raft log.
    pub(in crate::images) watermark: Version,
    /// Number of indexed embeddings in its vector indexes.
    pub(in crate::images) embedding_count: usize,
}

impl CheckpointExtent {
    fn from_graphs(graphs: &[CheckpointGraph]) -> Self {
        let watermark = graphs.iter().map(|graph| graph.watermark).min().unwrap_or(0);
        Self {
            watermark,
            embedding_count: graphs.iter().map(|graph| graph.count as usize).sum(),
        }
    }
}

pub(super) fn path(folder: &Path, uid: CollectionUid, number: u64) -> PathBuf {
    folder.join(format!("{uid:016x}.{number}"))
}

/// Parses the entries of `folder` that are named `<id>.<number>`, and returns the pairs in ascending order. The ID is
/// that of a collection or of a shard group, depending on the folder.
///
/// The ID is parsed in base `radix`, and the number in base 10. A missing `folder` counts as empty.
pub(in crate::images) fn numbered_folders(folder: &Path, radix: u32) -> Result<Vec<(u64, u64)>, StateError> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(with_path(folder))?,
    };
    let parse = |(id, number): (&str, &str)| u64::from_str_radix(id, radix).ok().zip(number.parse().ok());
    let mut found = Vec::new();
    for entry in entries {
        let name = entry.map_err(with_path(folder))?.file_name();
        if let Some(pair) = name.to_string_lossy().split_once('.').and_then(parse) {
            found.push(pair);
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Like [`numbered_folders`], for the checkpoints or segments of collections.
pub(in crate::images) fn collection_folders(folder: &Path) -> Result<Vec<(CollectionUid, u64)>, StateError> {
    let folders = numbered_folders(folder, UID_RADIX)?.into_iter();
    Ok(folders.map(|(uid, number)| (CollectionUid(uid), number)).collect())
}

/// The sequence numbers of a collection's checkpoints on disk, in ascending order.
fn sequence_numbers(folder: &Path, uid: CollectionUid) -> Result<Vec<u64>, StateError> {
    Ok(collection_folders(folder)?
        .into_iter()
        .filter(|(checkpoint_uid, _)| *checkpoint_uid == uid)
        .map(|(_, number)| number)
        .collect())
}

/// Returns a function that adds `path` to an I/O error.
pub(in crate::images) fn with_path(path: &Path) -> impl FnOnce(std::io::Error) -> StateError {
    let path = path.to_owned();
    move |source| StateError::File { path, source }
}

/// Writes a new checkpoint of a collection, and deletes the older ones.
///
/// `segments` are the sealed segments of all vector indexes; only the new ones are written. `write_root` writes the
/// rest of the index of each of `fields`. `write_attributes` is called last. It writes the attribute index, and must
/// not return until every indexed record is durable in the table.
pub(in crate::images) fn write(
    folder: &Path,
    collection: &StoredCollection,
    fields: &[FieldId],
    segments: &[SealedSegment],
    write_root: impl Fn(FieldId, &mut dyn Write) -> std::io::Result<CheckpointExtent>,
    write_attributes: impl Fn(&mut dyn Write) -> std::io::Result<()>,
) -> Result<CheckpointExtent, StateError> {
    let uid = collection.uid();
    let old_segments = stored_segments(folder, uid)?;
    old_segments.remove_unlisted()?;
    let number = sequence_numbers(folder, uid)?.last().map_or(1, |last| last + 1);
    let path = path(folder, uid, number);
    fs::create_dir_all(&path).map_err(with_path(&path))?;

    let written = old_segments.write_missing(segments).and_then(|new_segments| {
        let manifest = CheckpointManifest {
            collection: Some(collection.clone()),
            segments: new_segments.entries.clone(),
            ..write_parts(&path.join(DATA_DIR), fields, write_root, write_attributes)?
        };
        write_manifest(&path, &message_with_checksum(&manifest))?;
        Ok((CheckpointExtent::from_graphs(&manifest.graphs), new_segments))
    });
    let (extent, new_segments) = match written {
        Ok(written) => written,
        Err(error) => {
            // Free the space of the incomplete checkpoint, because the disk may be full.
            drop(remove_folder(&path));
            drop(old_segments.remove_unlisted());
            return Err(StoreError::from_io(&path, error).into());
        }
    };
    sync_folder(folder).map_err(with_path(folder))?;

    for old in sequence_numbers(folder, uid)?.into_iter().filter(|old| *old < number) {
        remove_folder(&self::path(folder, uid, old))?;
    }
    new_segments.remove_unlisted()?;
    Ok(extent)
}

/// Writes the checkpoint's own database into `folder`. Returns a manifest that describes only that database.
fn write_parts(
    folder: &Path,
    fields: &[FieldId],
    write_root: impl Fn(FieldId, &mut dyn Write) -> std::io::Result<CheckpointExtent>,
    write_attributes: impl Fn(&mut dyn Write) -> std::io::Result<()>,
) -> std::io::Result<CheckpointManifest> {
    // The database holds numbered byte streams, called parts. Part 0 is the attribute index, and the vector indexes
    // follow. The parts are written in descending order.
    let mut graphs = Vec::new();
    let files = checkpoint_store::write(folder, 1 + fields.len() as u8, |part, out| {
        if part == 0 {
            return write_attributes(out);
        }
        let field_id = fields[usize::from(part) - 1];
        let extent = write_root(field_id, out)?;
        graphs.push(CheckpointGraph {
            field_id,
            watermark: extent.watermark,
            count: extent.embedding_count as u64,
        });
        Ok(())
    })?;
    graphs.reverse();

    Ok(CheckpointManifest {
        graphs,
        files: Some(files),
        ..CheckpointManifest::default()
    })
}

/// Atomically and durably creates the manifest in `folder`.
fn write_manifest(folder: &Path, manifest: &[u8]) -> std::io::Result<()> {
    let temp_path = folder.join(TEMP_MANIFEST_FILE);
    let mut file = fs::File::create(&temp_path)?;
    file.write_all(manifest)?;
    file.sync_all()?;

    fs::rename(temp_path, folder.join(MANIFEST_FILE))?;
    sync_folder(folder)
}

/// Makes the creation, renaming and removal of the entries in `folder` durable.
pub(super) fn sync_folder(folder: &Path) -> std::io::Result<()> {
    fs::File::open(folder)?.sync_all()
}

/// A verified checkpoint that is ready to be loaded.
pub(in crate::images) struct Checkpoint {
    pub(in crate::images) extent: CheckpointExtent,
    /// The collection as it was when the checkpoint was written.
    pub(in crate::images) collection: Option<StoredCollection>,
    pub(in crate::images) graphs: Vec<(FieldId, PartReader)>,
    pub(in crate::images) attributes: PartReader,
    /// The sealed segments, each of which is verified only when it is opened.
    pub(in crate::images) segments: StoredSegments,
}

/// Opens the newest complete checkpoint of a collection, if there is one.
///
/// # Errors
/// Returns [`StateError::Damaged`] if the checkpoint is corrupt. Fails if its directory cannot be read.
pub(in crate::images) fn read(folder: &Path, uid: CollectionUid) -> Result<Option<Checkpoint>, StateError> {
    let Some((path, manifest)) = read_newest_manifest(folder, uid)? else {
        return Ok(None);
    };

    let name = path.display().to_string();
    let parts = checkpoint_store::read(&path.join(DATA_DIR), &manifest.files.unwrap_or_default());
    let mut parts = parts.map_err(|error| damaged(&name, error.to_string()))?.into_iter();
    // The first part is the attribute index. Exactly one part must remain for each vector index in the manifest.
    let attributes = parts.next().filter(|_| parts.len() == manifest.graphs.len());
    let attributes = attributes.ok_or_else(|| damaged(&name, "one of its indexes is missing"))?;

    let graphs = manifest.graphs.iter().map(|graph| graph.field_id).zip(parts).collect();
    Ok(Some(Checkpoint {
        extent: CheckpointExtent::from_graphs(&manifest.graphs),
        collection: manifest.collection,
        graphs,
        attributes,
        segments: StoredSegments::new(folder, uid, manifest.segments),
    }))
}

/// The sealed segments of a collection's newest complete checkpoint. A corrupt checkpoint has none.
pub(super) fn stored_segments(folder: &Path, uid: CollectionUid) -> Result<StoredSegments, StateError> {
    let entries = match read_newest_manifest(folder, uid) {
        Ok(Some((_, manifest))) => manifest.segments,
        // An I/O error may be transient. Reporting no segments would make the caller delete valid ones.
        Err(error @ StateError::File { .. }) => return Err(error),
        Ok(None) | Err(_) => Vec::new(),
    };
    Ok(StoredSegments::new(folder, uid, entries))
}

/// Returns the directory and the manifest of a collection's newest complete checkpoint, if there is one.
fn read_newest_manifest(
    folder: &Path,
    uid: CollectionUid,
) -> Result<Option<(PathBuf, CheckpointManifest)>, StateError> {
    for number in sequence_numbers(folder, uid)?.into_iter().rev() {
        let path = path(folder, uid, number);
        let encoded = match fs::read(path.join(MANIFEST_FILE)) {
            // This checkpoint was never finished, so the previous one still exists.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(with_path(&path))?,
        };

        let manifest = read_message(&path.display().to_string(), &encoded)?;
        return Ok(Some((path, manifest)));
    }
    Ok(None)
}

/// Removes the unfinished and superseded checkpoints and segments that a crash has left behind, for all collections.
///
/// No checkpoint may be written during this call.
pub(in crate::images) fn remove_leftovers(folder: &Path) -> Result<(), StateError> {
    // Visit each collection's checkpoints from newest to oldest, and keep only the first that has a manifest.
    let mut kept_uid = None;
    for (uid, number) in collection_folders(folder)?.into_iter().rev() {
        let path = path(folder, uid, number);
        if kept_uid != Some(uid) && path.join(MANIFEST_FILE).try_exists().map_err(with_path(&path))? {
            kept_uid = Some(uid);
        } else {
            remove_folder(&path)?;
        }
    }

    let mut segments = collection_folders(&folder.join(SEGMENTS_DIR))?;
    segments.dedup_by_key(|(uid, _)| *uid);
    for (uid, _) in segments {
        // An unreadable checkpoint must not prevent the start. It is reported when its collection is opened.
        if let Ok(segments) = stored_segments(folder, uid) {
            segments.remove_unlisted()?;
        }
    }
    Ok(())
}

/// Removes a folder, if it exists.
pub(in crate::images) fn remove_folder(path: &Path) -> Result<(), StateError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(with_path(path)(error)),
        _ => Ok(()),
    }
}

/// Durably removes all checkpoints of a collection. The newest goes last, so that a crash cannot expose an older one.
pub(in crate::images) fn remove(folder: &Path, uid: CollectionUid) -> Result<(), StateError> {
    let numbers = sequence_numbers(folder, uid)?;
    for number in &numbers {
        remove_folder(&path(folder, uid, *number))?;
    }
    if !numbers.is_empty() {
        sync_folder(folder).map_err(with_path(folder))?;
    }
    StoredSegments::new(folder, uid, Vec::new()).remove_unlisted()
}

/// Minimum number of new images for a new checkpoint. A smaller index can be rebuilt about as quickly as it can be
/// loaded.
pub(in crate::images) const MIN_NEW_IMAGES: usize = 2_000;

/// Whether a new checkpoint is due for vector indexes that now hold `indexed_count` images.
///
/// A checkpoint rewrites the attribute index and any HNSW graphs, so a larger collection needs more new images to
/// justify one. The threshold is lower if the group is idle, because the checkpoint then competes with no writes.
pub(in crate::images) fn is_due(last_checkpoint: CheckpointExtent, indexed_count: usize, is_idle: bool) -> bool {
    /// Number of images that a restart can replay from the store in a few seconds.
    const QUICK_REPLAY_IMAGES: usize = 150_000;

    // In an idle group, the indexes must have grown by 1/64. In a busy group, they must have grown by as many images as
    // a restart can replay quickly, but by no less than 1/32 and no more than 1/4.
    let saved_count = last_checkpoint.embedding_count;
    let required_growth = if is_idle {
        saved_count / 64
    } else {
        QUICK_REPLAY_IMAGES.clamp(saved_count / 32, saved_count / 4)
    };
    indexed_count.saturating_sub(saved_count) >= MIN_NEW_IMAGES.max(required_growth)
}

#[cfg(test)]
pub(in crate::images) mod tests {
    use std::io::Read;

    use super::*;

    /// Corrupts a collection's newest checkpoint.
    pub(in crate::images) fn corrupt(folder: &Path, uid: CollectionUid) {
        let newest = *sequence_numbers(folder, uid).unwrap().last().unwrap();
        corrupt_largest_file(&path(folder, uid, newest).join(DATA_DIR));
    }

    /// Flips a bit in the largest file under `folder`.
    pub(in crate::images) fn corrupt_largest_file(folder: &Path) {
        let files = checkpoint_store::list_files(folder).unwrap();
        let largest = files
            .into_iter()
            .max_by_key(|file| file.metadata().unwrap().len())
            .unwrap();
        let mut bytes = fs::read(&largest).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&largest, bytes).unwrap();
    }

    const UID: CollectionUid = CollectionUid(1);

    /// A fake vector index export of `len` bytes.
    fn export(len: usize, watermark: u64) -> (Vec<u8>, CheckpointExtent) {
        (
            (0..len).map(|i| (i * i / 7) as u8).collect(),
            CheckpointExtent {
                watermark,
                embedding_count: len / 100,
            },
        )
    }

    fn write(
        folder: &Path,
        collection: &StoredCollection,
        graph: &(Vec<u8>, CheckpointExtent),
        attributes: &[u8],
    ) -> Result<CheckpointExtent, StateError> {
        super::write(
            folder,
            collection,
            &[1],
            &[],
            |_, out| out.write_all(&graph.0).map(|()| graph.1),
            |out| out.write_all(attributes),
        )
    }

    fn collection() -> StoredCollection {
        StoredCollection {
            uid: UID.0,
            ..StoredCollection::default()
        }
    }

    /// The extent, vector index bytes and attribute bytes of the newest checkpoint.
    fn read_newest(folder: &Path) -> Option<(CheckpointExtent, Vec<u8>, Vec<u8>)> {
        Some(read_contents(read(folder, UID).unwrap()?))
    }

    fn read_contents(mut found: Checkpoint) -> (CheckpointExtent, Vec<u8>, Vec<u8>) {
        let mut graph = Vec::new();
        let mut attributes = Vec::new();
        found.graphs[0].1.read_to_end(&mut graph).unwrap();
        found.attributes.read_to_end(&mut attributes).unwrap();
        (found.extent, graph, attributes)
    }

    #[test]
    fn a_new_checkpoint_replaces_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        assert!(read_newest(&folder).is_none());
        let a = export(3_000_000, 5);
        let b = export(200_000, 9);
        let first = write(&folder, &collection(), &a, b"attributes").unwrap();
        assert_eq!(
            read_newest(&folder).unwrap(),
            (first, a.0.clone(), b"attributes".to_vec())
        );
        let second = write(&folder, &collection(), &b, &[]).unwrap();
        assert_eq!(
            second,
            CheckpointExtent {
                watermark: 9,
                embedding_count: 2000
            }
        );
        assert_eq!(read_newest(&folder).unwrap(), (second, b.0.clone(), Vec::new()));
        assert_eq!(sequence_numbers(&folder, UID).unwrap(), [2]);
        remove(&folder, UID).unwrap();
        remove(&folder, UID).unwrap();
        assert!(read_newest(&folder).is_none());
    }

    #[test]
    fn an_unfinished_checkpoint_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        let a = export(200_000, 5);
        let first = write(&folder, &collection(), &a, &[]).unwrap();
        checkpoint_store::write(&path(&folder, UID, 2).join(DATA_DIR), 1, |_, out| {
            out.write_all(b"begun")
        })
        .unwrap();
        assert_eq!(read_newest(&folder).unwrap(), (first, a.0.clone(), Vec::new()));
        let second = write(&folder, &collection(), &a, &[]).unwrap();
        assert_eq!(
            (read_newest(&folder).unwrap().0, sequence_numbers(&folder, UID).unwrap()),
            (second, vec![3])
        );
    }

    /// Simulates a crash after each step of writing a second checkpoint.
    #[test]
    fn only_the_newest_complete_checkpoint_is_left_after_a_crash() {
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
        let second = path(&folder, UID, 2);
        let steps: [&dyn Fn(); 3] = [
            &|| fs::create_dir(&second).unwrap(),
            &|| drop(checkpoint_store::write(&second.join(DATA_DIR), 1, |_, out| out.write_all(b"begun")).unwrap()),
            &|| fs::write(second.join(TEMP_MANIFEST_FILE), "").unwrap(),
        ];
        for completed_steps in 1..=steps.len() {
            for step in &steps[..completed_steps] {
                step();
            }
            remove_leftovers(&folder).unwrap();
            assert_eq!(numbered_folders(&folder, UID_RADIX).unwrap(), [(1, 1), (2, 1)]);
            assert_eq!(read_newest(&folder).unwrap().0, first);
        }
        fs::create_dir(&second).unwrap();
        write_manifest(&second, b"complete").unwrap();
        remove_leftovers(&folder).unwrap();
        assert_eq!(numbered_folders(&folder, UID_RADIX).unwrap(), [(1, 2), (2, 1)]);
    }

    /// Flips one bit at a few offsets in each of the largest files.
    #[test]
    fn damage_is_reported_or_harmless() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("checkpoints");
        write(&folder, &collection(), &export(200_000, 9), &[7; 1_000]).unwrap();
        let expected = read_newest(&folder).unwrap();
        let mut files = checkpoint_store::list_files(&folder).unwrap();
        files.sort_by_key(|file| std::cmp::Reverse(file.metadata().unwrap().len()));
        let mut attempts = 0;
        let mut detected_count = 0;
        for file in files.iter().take(4) {
            let len = file.metadata().unwrap().len() as usize;
            for offset in [0, len / 3, len / 2].into_iter().filter(|offset| *offset < len) {
                attempts += 1;
                // Use a fresh copy each time, because a damaged database may stay locked until the process exits.
                let copy = dir.path().join(format!("copy-{attempts}"));
                for from in checkpoint_store::list_files(&folder).unwrap() {
                    let to = copy.join(from.strip_prefix(&folder).unwrap());
                    fs::create_dir_all(to.parent().unwrap()).unwrap();
                    let mut bytes = fs::read(&from).unwrap();
                    if from == *file {
                        bytes[offset] ^= 0x40;
                    }
                    fs::write(to, bytes).unwrap();
                }
                let result = read(&copy, UID).map(|found| found.map(read_contents));
                match result {
                    Ok(found) => assert_eq!(found.as_ref(), Some(&expected), "{} at {offset}", file.display()),
                    Err(StateError::Damaged(_)) => detected_count += 1,
                    Err(other) => panic!("{} at {offset}: {other}", file.display()),
                }
            }
        }
        assert!(attempts > 6 && detected_count > 0, "{detected_count} of {attempts}");
    }

    #[test]
    fn checkpoints_are_due_in_proportion_to_the_graph() {
        let extent = CheckpointExtent {
            watermark: 10,
            embedding_count: 100_000,
        };
        assert!(!is_due(extent, 110_000, false) && is_due(extent, 110_000, true));
        assert!(is_due(extent, 125_000, false));
        assert!(!is_due(CheckpointExtent::default(), 1_999, true));
    }
}
