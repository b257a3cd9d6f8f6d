//! A write-ahead log of the file moves of `omma duplicates clean`, from which a run can be finished or undone. All
//! functions block.
//!
//! Each run is a file named `START_TIME.COLLECTION_KEY.NAME_HASH.json`. The key finds the run after its collection has
//! been undeleted under another name. The name finds it after a restore from a backup, which changes the key.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use omma_client::proto::{Collection, Image};
use omma_sync::{SyncError, collection_key, hashed_name, unix_nanos, write_atomically};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::moves::{Move, sync_folder};
use crate::names;

/// The recorded runs of one collection, and of earlier collections with its name. A run can be in two collections'
/// journals, so all journals share one lock, which keeps other processes out.
pub(crate) struct Journal {
    folder: PathBuf,
    collection_key: String,
    name_hash: String,
    _lock: File,
}

/// One execution of `omma duplicates clean`, stored as a JSON file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    #[serde(skip)]
    path: PathBuf,
    pub(crate) state: RunState,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RunState {
    /// The run is in progress or was interrupted. An image file may have been moved while its sidecars (companion
    /// files, such as XMP) are still in place, and its image is still in the collection.
    Started,
    /// Nothing more will be moved or deleted.
    Finished,
    /// The run was undone, but some moved files could not be found. It is kept in case they reappear.
    FilesMissing,
}

/// An image and the moves of its files.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The image's ID, attributes and etag, as a protobuf message in Base64.
    image: String,
    /// The move of the image file, followed by the moves of its sidecars.
    pub(crate) moves: Vec<Move>,
    /// For a video, the positions of its stored frames. They depend on the flags with which it was indexed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) frame_positions: Option<Vec<Duration>>,
}

impl Entry {
    pub(crate) fn new(image: &Image, moves: Vec<Move>, frame_positions: Option<Vec<Duration>>) -> Self {
        let image = Image {
            id: image.id.clone(),
            attributes: image.attributes.clone(),
            etag: image.etag.clone(),
            ..Image::default()
        };
        Self {
            image: BASE64_STANDARD.encode(image.encode_to_vec()),
            moves,
            frame_positions,
        }
    }

    /// Returns the image's ID, attributes and etag.
    pub(crate) fn image(&self) -> Image {
        let bytes = BASE64_STANDARD.decode(&self.image).unwrap_or_default();
        Image::decode(bytes.as_slice()).unwrap_or_default()
    }

    /// Returns true if the image file has left its folder and is at its destination.
    pub(crate) fn is_moved(&self) -> bool {
        self.moves.first().is_some_and(Move::is_done)
    }

    /// Returns true if any file of the entry is at its destination.
    pub(crate) fn has_file_at_destination(&self) -> bool {
        self.moves.iter().any(Move::is_at_destination)
    }
}

impl Journal {
    /// Opens and locks the journal of a collection in Omma's cache folder.
    pub(crate) fn open(collection: &Collection) -> Result<Self, SyncError> {
        let cache = omma_common::cache::folder()
            .ok_or_else(|| SyncError::Usage("there is no folder for the journal: set OMMA_CACHE".to_owned()))?;
        Self::open_in(&cache, collection)
    }

    fn open_in(cache: &Path, collection: &Collection) -> Result<Self, SyncError> {
        let folder = cache.join("cleanups");
        let lock = std::fs::create_dir_all(&folder)
            .and_then(|()| File::create(folder.join(".lock")))
            .map_err(SyncError::io(format!("write to {}", folder.display())))?;

        // Other errors are ignored, because some network file systems have no locks.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(SyncError::Failed(
                "another `omma duplicates clean` is running: wait until it has finished".to_owned(),
            ));
        }

        Ok(Self {
            folder,
            collection_key: collection_key(collection),
            name_hash: hashed_name(collection.name.as_bytes()),
            _lock: lock,
        })
    }

    /// Durably records a new run. No file may be moved before this has succeeded.
    pub(crate) fn start_run(&self, entries: Vec<Entry>) -> Result<Run, SyncError> {
        let start_time = unix_nanos(SystemTime::now());
        let file_name = format!("{start_time:020}.{}.{}.json", self.collection_key, self.name_hash);
        let run = Run {
            path: self.folder.join(file_name),
            state: RunState::Started,
            entries,
        };
        run.save()?;
        Ok(run)
    }

    /// Returns the interrupted runs of this collection. Runs of other collections with the same name are ignored,
    /// because their etags are not valid for this one.
    pub(crate) fn interrupted_runs(&self) -> Result<Vec<Run>, SyncError> {
        let mut runs = self.runs()?;
        runs.retain(|run| run.state == RunState::Started && self.is_own_run(&run.path));
        Ok(runs)
    }

    /// Returns the latest run. Runs of this collection take precedence over runs of other collections with the same
    /// name.
    ///
    /// If an earlier undo could not find a run's files and they are all still missing, that run has the lowest
    /// priority. Otherwise it would be chosen every time, and older runs could never be undone.
    pub(crate) fn run_to_undo(&self) -> Result<Option<Run>, SyncError> {
        let priority = |run: &Run| {
            let can_progress =
                run.state != RunState::FilesMissing || run.entries.iter().any(Entry::has_file_at_destination);
            // A run's file is named after its start time, so the greatest path belongs to the latest run.
            (can_progress, self.is_own_run(&run.path), run.path.clone())
        };
        Ok(self.runs()?.into_iter().max_by_key(priority))
    }

    /// Returns whether the run at `path` cleaned this very collection, under any name.
    fn is_own_run(&self, path: &Path) -> bool {
        parse_run_path(path).is_some_and(|(key, _)| key == self.collection_key)
    }

    fn runs(&self) -> Result<Vec<Run>, SyncError> {
        let mut runs = Vec::new();
        for entry in std::fs::read_dir(&self.folder).map_err(SyncError::read_error(&self.folder))? {
            let path = entry.map_err(SyncError::read_error(&self.folder))?.path();
            let has_same_name = parse_run_path(&path).is_some_and(|(_, name_hash)| name_hash == self.name_hash);
            if has_same_name || self.is_own_run(&path) {
                runs.push(Run::load(&path).map_err(SyncError::read_error(&path))?);
            }
        }
        Ok(runs)
    }
}

/// Returns the collection key and the name hash in the path of a run, or `None` for any other file.
fn parse_run_path(path: &Path) -> Option<(&str, &str)> {
    let stem = path.file_name()?.to_str()?.strip_suffix(".json")?;
    let (_start_time, collection) = stem.split_once('.')?;
    collection.split_once('.')
}

impl Run {
    fn load(path: &Path) -> std::io::Result<Self> {
        let mut run: Self = serde_json::from_slice(&std::fs::read(path)?)?;
        run.path = path.to_owned();
        Ok(run)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the run's file atomically, or removes it if the run has no entries.
    pub(crate) fn save(&self) -> Result<(), SyncError> {
        self.write()
            .map_err(SyncError::io(format!("write the journal {}", self.path.display())))
    }

    fn write(&self) -> std::io::Result<()> {
        // `write_atomically` deletes the file if the text is empty.
        let json = if self.entries.is_empty() {
            String::new()
        } else {
            serde_json::to_string(self)?
        };
        write_atomically(&self.path, &json)?;
        sync_folder(names::parent(&self.path));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn open(fixture: &Fixture, name: &str, created_at: i64) -> Journal {
        let collection = Collection {
            name: name.to_owned(),
            create_time: Some(prost_types::Timestamp {
                seconds: created_at,
                nanos: 0,
            }),
            ..Collection::default()
        };
        Journal::open_in(&fixture.path("cache"), &collection).unwrap()
    }

    /// Records a run that moves `file` into the folder `out`.
    fn start_run(fixture: &Fixture, journal: &Journal, file: &str) -> Run {
        let destination = fixture.path("out").join(file);
        let moves = vec![Move::new(
            &fixture.path(file),
            destination,
            None,
            blake3::hash(b"image"),
        )];
        journal
            .start_run(vec![Entry::new(&Image::default(), moves, None)])
            .unwrap()
    }

    #[test]
    fn a_restored_collection_can_undo_but_not_finish_the_runs_of_its_predecessor() {
        let fixture = Fixture::new(&[]);
        let run = start_run(&fixture, &open(&fixture, "photos", 1), "a.jpg");
        assert_eq!(open(&fixture, "photos", 1).interrupted_runs().unwrap().len(), 1);

        let restored = open(&fixture, "photos", 2);
        assert_eq!(restored.run_to_undo().unwrap().unwrap().path, run.path);
        assert!(restored.interrupted_runs().unwrap().is_empty());
        drop(restored);
        assert!(open(&fixture, "other", 3).run_to_undo().unwrap().is_none());
    }

    #[test]
    fn a_collection_keeps_its_runs_under_any_name() {
        let fixture = Fixture::new(&[]);
        let run = start_run(&fixture, &open(&fixture, "photos", 1), "a.jpg");
        start_run(&fixture, &open(&fixture, "other", 2), "b.jpg");

        for new_name in ["unused", "other"] {
            let renamed = open(&fixture, new_name, 1);
            assert_eq!(renamed.run_to_undo().unwrap().unwrap().path, run.path);
            assert_eq!(renamed.interrupted_runs().unwrap().len(), 1);
        }
    }

    #[test]
    fn undo_skips_a_run_with_missing_files_until_a_file_reappears() {
        let fixture = Fixture::new(&[]);
        let journal = open(&fixture, "photos", 1);
        let earlier = start_run(&fixture, &journal, "a.jpg");
        let mut later = start_run(&fixture, &journal, "b.jpg");
        later.state = RunState::FilesMissing;
        later.save().unwrap();

        assert_eq!(journal.run_to_undo().unwrap().unwrap().path, earlier.path);
        fixture.write("out/b.jpg", "image");
        assert_eq!(journal.run_to_undo().unwrap().unwrap().path, later.path);
    }
}
