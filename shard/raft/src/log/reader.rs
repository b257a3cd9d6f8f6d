//! Read access to the WAL, concurrent with the writer.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use omma_common::ids::GroupId;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::index::{EntryLocation, WalIndex};
use super::segment;
use crate::store::StoreError;

/// State that the writer and all readers share.
pub(super) struct SharedState {
    /// The directory of the segments.
    pub(super) dir: PathBuf,
    pub(super) contents: Mutex<LogContents>,
    /// The first I/O error. Once it is set, the WAL rejects all writes.
    pub(super) fatal_error: OnceLock<StoreError>,
}

/// The index, and the files that it points into.
#[derive(Default)]
pub(super) struct LogContents {
    pub(super) index: WalIndex,
    /// The open segment files, by segment number.
    pub(super) segments: BTreeMap<u32, Arc<File>>,
}

/// A handle for reading the WAL. Clones refer to the same WAL.
#[derive(Clone)]
pub(crate) struct Reader(pub(super) Arc<SharedState>);

impl Reader {
    /// Locks the index. The writer and all other readers are blocked until the guard is dropped.
    pub(crate) fn index(&self) -> MappedMutexGuard<'_, WalIndex> {
        MutexGuard::map(self.0.contents.lock(), |contents| &mut contents.index)
    }

    /// Reads an entry from disk, or returns `None` if the WAL does not have it. Performs blocking I/O.
    ///
    /// The bytes are not verified here: [`super::record::decode_record`] detects damage.
    ///
    /// # Errors
    /// Fails if the segment cannot be read. The error is fatal: the WAL rejects all later writes.
    pub(crate) fn read_entry(&self, group: GroupId, index: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let Some((location, file)) = self.locate(group, index) else {
            return Ok(None);
        };

        // The lock is no longer held. If compaction deletes the segment now, the open file remains readable.
        let mut value = vec![0; location.length as usize];
        if let Err(source) = file.read_exact_at(&mut value, location.offset.into()) {
            let error = StoreError::from_io(&segment::path(&self.0.dir, location.segment), source);
            return Err(self.0.fatal_error.get_or_init(|| error).clone());
        }
        Ok(Some(value))
    }

    /// Looks up the location of an entry and the file of its segment.
    fn locate(&self, group: GroupId, index: u64) -> Option<(EntryLocation, Arc<File>)> {
        let contents = self.0.contents.lock();
        let location = contents.index.location(group, index)?;
        let file = contents.segments.get(&location.segment)?.clone();
        Some((location, file))
    }

    /// Returns the error that made the WAL unusable, if there was one.
    pub(crate) fn fatal_error(&self) -> Option<StoreError> {
        self.0.fatal_error.get().cloned()
    }
}
