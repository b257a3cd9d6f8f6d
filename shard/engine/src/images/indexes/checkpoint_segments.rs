//! Stores the sealed segments of vector indexes. They never change, so each is written once, and is shared by
//! successive checkpoints.
//!
//! Each segment is a database in the directory `segments/<uid in hex>.<segment ID>`. It counts as stored only while the
//! manifest of the newest checkpoint lists it. Any other directory may be incomplete, and is never reused.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use omma_cluster::uid::CollectionUid;
use omma_index::SealedSegment;
use omma_proto_internal::v1::{CheckpointFiles, CheckpointSegment};

use super::checkpoint::{self, collection_folders, remove_folder, sync_folder};
use super::checkpoint_store::{self, PartReader};
use crate::error::StateError;

/// The subdirectory that holds the segments of all collections.
pub(super) const SEGMENTS_DIR: &str = "segments";

/// The sealed segments that one checkpoint refers to.
pub(in crate::images) struct StoredSegments {
    /// The directory of the replica's checkpoints.
    folder: PathBuf,
    uid: CollectionUid,
    pub(super) entries: Vec<CheckpointSegment>,
}

impl StoredSegments {
    pub(super) fn new(folder: &Path, uid: CollectionUid, entries: Vec<CheckpointSegment>) -> Self {
        Self {
            folder: folder.to_owned(),
            uid,
            entries,
        }
    }

    fn path(&self, id: u64) -> PathBuf {
        checkpoint::path(&self.folder.join(SEGMENTS_DIR), self.uid, id)
    }

    /// The files of a segment, or `None` if the segment is not listed or its directory is gone.
    fn files(&self, id: u64) -> Option<&CheckpointFiles> {
        let entry = self.entries.iter().find(|entry| entry.id == id)?;
        entry.files.as_ref().filter(|_| self.path(id).exists())
    }

    /// Whether the next checkpoint can refer to the segment `id` without writing it.
    pub(super) fn contains(&self, id: u64) -> bool {
        self.files(id).is_some()
    }

    /// Verifies and opens a segment.
    ///
    /// # Errors
    /// Fails if the segment is missing or corrupt.
    pub(super) fn open(&self, id: u64) -> io::Result<PartReader> {
        let missing = || io::Error::new(ErrorKind::NotFound, format!("segment {id} is missing"));
        let files = self.files(id).ok_or_else(missing)?;
        checkpoint_store::read(&self.path(id), files)?.pop().ok_or_else(missing)
    }

    /// Durably writes those of `segments` that are not stored yet. Returns all of `segments`, for the next manifest.
    pub(super) fn write_missing(&self, segments: &[SealedSegment]) -> io::Result<Self> {
        let mut next = Self::new(&self.folder, self.uid, Vec::new());
        for segment in segments {
            let id = segment.id();
            // Two fields with the same embeddings can have identical segments.
            if next.contains(id) {
                continue;
            }
            let files = match self.files(id) {
                Some(files) => files.clone(),
                None => self.write(segment)?,
            };
            next.entries.push(CheckpointSegment { id, files: Some(files) });
        }
        Ok(next)
    }

    fn write(&self, segment: &SealedSegment) -> io::Result<CheckpointFiles> {
        let segments_folder = self.folder.join(SEGMENTS_DIR);
        fs::create_dir_all(&segments_folder)?;
        let files = checkpoint_store::write(&self.path(segment.id()), 1, |_, out| segment.write(out))?;
        sync_folder(&segments_folder)?;
        sync_folder(&self.folder)?;
        Ok(files)
    }

    /// Deletes all other segments of the collection from the disk.
    pub(super) fn remove_unlisted(&self) -> Result<(), StateError> {
        for (uid, id) in collection_folders(&self.folder.join(SEGMENTS_DIR))? {
            if uid == self.uid && !self.contains(id) {
                remove_folder(&self.path(id))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::ops::Range;

    use omma_index::{IndexConfig, IndexError, LiveIndex, MaintenanceContext};
    use omma_proto_internal::v1::StoredCollection;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::images::indexes::checkpoint::CheckpointExtent;
    use crate::images::tests::{DIMENSION, UID, unit};

    fn config() -> IndexConfig {
        IndexConfig {
            ivf_threshold: 100,
            ..IndexConfig::new(DIMENSION)
        }
    }

    fn read_vectors(key: u64) -> Result<Vec<Vec<f32>>, IndexError> {
        Ok(vec![unit(&mut StdRng::seed_from_u64(key))])
    }

    fn add_segment(index: &LiveIndex, keys: Range<u64>) {
        for key in keys {
            index.insert(key, &read_vectors(key).unwrap()[0]);
        }
        assert!(index.seal_if_full(&MaintenanceContext::new(&read_vectors)).unwrap());
    }

    fn write_checkpoint(folder: &Path, index: &LiveIndex) {
        let collection = StoredCollection {
            uid: UID.0,
            ..StoredCollection::default()
        };
        let export = index.export();
        let segments: Vec<_> = export.sealed_segments().collect();
        let write_root = |_, out: &mut dyn Write| export.write_root(out).map(|()| CheckpointExtent::default());
        checkpoint::write(folder, &collection, &[1], &segments, write_root, |_| Ok(())).unwrap();
    }

    /// Restores the newest checkpoint, and returns its layout digest.
    fn restore(folder: &Path) -> Result<u64, IndexError> {
        let mut found = checkpoint::read(folder, UID).unwrap().unwrap();
        let (_, root) = found.graphs.remove(0);
        let index = LiveIndex::restore(config(), root, |id| found.segments.open(id))?;
        Ok(index.layout_digest())
    }

    fn segment_folders(folder: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder.join(SEGMENTS_DIR)).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    #[test]
    fn a_segment_is_written_once_and_deleted_when_no_checkpoint_needs_it() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path();
        let index = LiveIndex::new(config()).unwrap();
        add_segment(&index, 1..101);
        write_checkpoint(folder, &index);
        let first = segment_folders(folder).remove(0);
        let modification_times = || -> Vec<_> {
            let files = checkpoint_store::list_files(&first).unwrap().into_iter();
            files.map(|file| file.metadata().unwrap().modified().unwrap()).collect()
        };
        let written_at = modification_times();

        add_segment(&index, 101..201);
        write_checkpoint(folder, &index);
        assert_eq!(segment_folders(folder).len(), 2);
        assert_eq!(modification_times(), written_at);
        assert_eq!(restore(folder), Ok(index.layout_digest()));

        assert!(index.rebuild(&MaintenanceContext::new(&read_vectors), || true).unwrap());
        write_checkpoint(folder, &index);
        assert_eq!(segment_folders(folder).len(), 1);
        assert!(!first.exists());
        assert_eq!(restore(folder), Ok(index.layout_digest()));

        checkpoint::remove(folder, UID).unwrap();
        assert!(segment_folders(folder).is_empty());
    }

    #[test]
    fn segments_of_an_unfinished_checkpoint_are_deleted_and_never_reused() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path();
        let index = LiveIndex::new(config()).unwrap();
        add_segment(&index, 1..101);
        write_checkpoint(folder, &index);
        let saved_digest = index.layout_digest();

        add_segment(&index, 101..201);
        let id = index.export().sealed_segments().nth(1).unwrap().id();
        let write_partial_segment = |uid| {
            let path = StoredSegments::new(folder, uid, Vec::new()).path(id);
            checkpoint_store::write(&path, 1, |_, out| out.write_all(b"begun")).unwrap();
        };
        write_partial_segment(UID);
        write_partial_segment(UID.next());
        checkpoint::remove_leftovers(folder).unwrap();
        assert_eq!(segment_folders(folder).len(), 1);
        assert_eq!(restore(folder), Ok(saved_digest));

        write_partial_segment(UID);
        write_checkpoint(folder, &index);
        assert_eq!(restore(folder), Ok(index.layout_digest()));
    }

    #[test]
    fn a_corrupt_or_missing_segment_fails_the_restore() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path();
        let index = LiveIndex::new(config()).unwrap();
        add_segment(&index, 1..101);
        write_checkpoint(folder, &index);
        let segment = segment_folders(folder).remove(0);

        checkpoint::tests::corrupt_largest_file(&segment);
        assert!(matches!(restore(folder), Err(IndexError::Checkpoint(_))));
        remove_folder(&segment).unwrap();
        assert!(matches!(restore(folder), Err(IndexError::Checkpoint(_))));

        write_checkpoint(folder, &index);
        assert_eq!(restore(folder), Ok(index.layout_digest()));
    }
}
