//! Notes all moves of a run before the first one is made, so that it can be finished or undone. Blocks.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use omma_client::proto::{Collection, Image};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::moves::Move;
use crate::error::SyncError;
use crate::record::record_folder::{records_folder, replace};
use crate::sources::stamp::nanos;

/// The extensions of a run whose images may still have to be deleted, and of one that has ended.
const OPEN: &str = "open";
const ENDED: &str = "json";

/// The runs over one collection. No other process works on them while this exists.
pub(super) struct Journal {
    folder: PathBuf,
    _lock: File,
}

/// One run's file.
pub(super) struct Run(PathBuf);

/// A picture that goes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    /// As it was stored, in protobuf and base64.
    image: String,
    /// The picture's, and then those of its companions.
    pub(super) moves: Vec<Move>,
}

impl Entry {
    pub(super) fn new(
        Image {
            id, attributes, etag, ..
        }: &Image,
        moves: Vec<Move>,
    ) -> Self {
        let image = Image {
            id: id.clone(),
            attributes: attributes.clone(),
            etag: etag.clone(),
            ..Image::default()
        };
        Self {
            image: BASE64_STANDARD.encode(image.encode_to_vec()),
            moves,
        }
    }

    /// With its id, attributes and etag.
    pub(super) fn image(&self) -> Image {
        BASE64_STANDARD
            .decode(&self.image)
            .ok()
            .and_then(|bytes| Image::decode(&bytes[..]).ok())
            .unwrap_or_default()
    }

    pub(super) fn has_gone(&self) -> bool {
        self.moves.first().is_some_and(Move::is_done)
    }
}

impl Journal {
    pub(super) fn open(collection: &Collection) -> Result<Self, SyncError> {
        let none = || SyncError::Usage("there is no folder to note the moves in: set OMMA_CACHE".to_owned());
        let folder = records_folder(collection).ok_or_else(none)?.with_extension("freed");
        let lock = std::fs::create_dir_all(&folder).and_then(|()| File::create(folder.join(".lock")));
        let lock = lock.map_err(SyncError::io(format!("write to {}", folder.display())))?;
        // Some network drives have no locks.
        if let Err(std::fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(SyncError::Failed(format!(
                "another `omma duplicates free` is at work on {}",
                collection.name
            )));
        }
        Ok(Self { folder, _lock: lock })
    }

    pub(super) fn begin<'a>(&self, entries: impl Iterator<Item = &'a Entry>) -> Result<Run, SyncError> {
        let path = self.folder.join(format!("{:020}.{OPEN}", nanos(SystemTime::now())));
        let text = serde_json::to_string(&Vec::from_iter(entries)).map_err(std::io::Error::other);
        let written = text.and_then(|text| replace(&path, &text));
        written.map_err(SyncError::io(format!(
            "note the moves in {}, so nothing was moved",
            self.folder.display()
        )))?;
        drop(File::open(&self.folder).and_then(|folder| folder.sync_all()));
        Ok(Run(path))
    }

    /// The oldest first.
    pub(super) fn runs(&self) -> Vec<Run> {
        let paths = std::fs::read_dir(&self.folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let mut paths =
            Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|end| end == OPEN || end == ENDED)));
        paths.sort();
        paths.into_iter().map(Run).collect()
    }
}

impl Run {
    pub(super) fn entries(&self) -> Result<Vec<Entry>, SyncError> {
        std::fs::read(&self.0)
            .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?))
            .map_err(SyncError::reading(&self.0))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.extension().is_some_and(|end| end == OPEN)
    }

    pub(super) fn end(self) -> Result<(), SyncError> {
        std::fs::rename(&self.0, self.0.with_extension(ENDED))
            .map_err(SyncError::io(format!("rename {}", self.0.display())))
    }

    pub(super) fn remove(self) -> Result<(), SyncError> {
        std::fs::remove_file(&self.0).map_err(SyncError::io(format!("remove {}", self.0.display())))
    }
}
