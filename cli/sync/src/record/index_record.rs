//! The index record lists the files that were indexed from a folder, so that the next run can skip unchanged files and
//! detect missing ones.
//!
//! It is stored in the user's cache folder. If the collection's digest is unchanged since the last run, the record is
//! trusted. Otherwise the images are looked up in the collection. If the record is missing or damaged, all files are
//! read again.
//!
//! A folder owns an image if its record, and no other folder's, lists the image's ID and digest. By default, a run only
//! replaces or deletes images that its folder owns.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use omma_cli_common::text::hex;
use omma_client::proto::Collection;
use omma_client::{ClientError, Omma, ReadOptions};
use tokio::sync::OnceCell;

use super::indexed_file::IndexedFile;
use super::journal::Journal;
use super::record_folder::{images_in_other_records, lock_records, read_stamp, record_file, write_atomically};
use crate::ids::{container_id, file_id};
use crate::lookup::{MAX_LOOKUP_IMAGES, by_id};
use crate::observer::Observer;
use crate::sources::listing::SourceFile;
use crate::sources::stamp::{Stamp, nanos};
use crate::tally::Tally;

/// The first line of the file. Records of other versions are ignored. Increase the version when downscaling changes,
/// because that changes the digests.
const HEADER: &str = "omma indexed 2";
/// Starts each line that describes a container.
const CONTAINER_TAG: &str = "video ";
/// Starts the third line, which holds the ID prefix.
pub(crate) const PREFIX_TAG: &str = "prefix ";
/// Starts the fourth line, which holds the folder's path.
pub(crate) const FOLDER_TAG: &str = "folder ";
/// Starts the last line, which holds the hash of all other lines.
const CHECKSUM_TAG: &str = "checksum ";

/// The files that were indexed from one folder, including files that have since disappeared.
#[derive(Debug, Default)]
pub(crate) struct IndexRecord {
    /// Receives a warning if another folder's record is damaged.
    pub(crate) observer: Option<Arc<dyn Observer>>,
    file: Option<PathBuf>,
    /// The indexed folder, or an empty path if there is none.
    folder: PathBuf,
    prefix: String,
    /// The collection's digest when all recorded images were last known to be stored. Empty if unknown.
    collection_digest: Vec<u8>,
    pub(crate) indexed: HashMap<String, IndexedFile>,
    /// The collection's expiry attribute. Empty if its images never expire.
    pub(crate) expiry_attribute: String,
    /// The stamp and part count of each container that was read completely.
    containers: HashMap<String, (Stamp, u64)>,
    /// The record file's stamp when this run last read or wrote it. Detects writes by concurrent runs.
    file_stamp: Option<Stamp>,
    /// The IDs in `indexed` that have unsaved changes.
    changed: HashSet<String>,
    pub(crate) journal: Journal,
    /// The IDs and digests in other folders' records, loaded on first use. `None` if one of these records is damaged.
    other_folders: OnceCell<Option<HashSet<(String, blake3::Hash)>>>,
}

pub(crate) type PartsByContainer = HashMap<String, Vec<(String, blake3::Hash)>>;

impl IndexRecord {
    /// Loads the record of `folder` for `collection`. Returns an empty record if `folder` is `None`. Blocks.
    pub(crate) fn open(collection: &Collection, folder: Option<&Path>, prefix: &str) -> Self {
        let file = folder.and_then(|folder| record_file(collection, folder, prefix));
        let folder = folder.unwrap_or(Path::new("")).to_owned();
        let journal = Journal::open(file.as_deref());
        let mut record = Self {
            file,
            folder,
            prefix: prefix.to_owned(),
            journal,
            ..Self::default()
        };
        record.collection_digest = record.reload().unwrap_or_default();
        record
    }

    /// Merges the changes that other runs have saved, keeping this run's unsaved changes. Returns the collection digest
    /// in the file, or `None` if the file is unchanged or unreadable. Blocks.
    fn reload(&mut self) -> Option<Vec<u8>> {
        let file = self.file.as_ref()?;
        let file_stamp = read_stamp(file).filter(|stamp| Some(*stamp) != self.file_stamp)?;
        let mut saved = parse(&std::fs::read_to_string(file).ok()?)?;

        saved.indexed.retain(|id, _| !self.changed.contains(id));
        saved
            .indexed
            .extend(self.indexed.extract_if(|id, _| self.changed.contains(id)));
        saved.containers.extend(self.containers.drain());
        self.indexed = saved.indexed;
        self.containers = saved.containers;
        self.file_stamp = Some(file_stamp);
        Some(saved.collection_digest)
    }

    /// Adds or replaces files.
    fn set(&mut self, files: impl IntoIterator<Item = (String, IndexedFile)>) {
        for (id, file) in files {
            self.changed.insert(id.clone());
            self.indexed.insert(id, file);
        }
    }

    /// Modifies the entry for `id`, if there is one.
    fn update(&mut self, id: &str, change: impl FnOnce(&mut IndexedFile)) {
        if let Some(file) = self.indexed.get_mut(id) {
            change(file);
            self.changed.insert(id.to_owned());
        }
    }

    /// Prepares the record for a pass. Looks up which unacknowledged uploads of an interrupted run were stored.
    pub(crate) async fn begin(&mut self, omma: &Omma, collection: &Collection) -> Result<(), ClientError> {
        self.expiry_attribute.clone_from(&collection.expiry_attribute);
        self.other_folders = OnceCell::new();
        if self.reload().is_some() {
            self.collection_digest.clear();
        }

        for uploads in self.journal.unacknowledged.clone().chunks(MAX_LOOKUP_IMAGES) {
            let ids: HashSet<String> = uploads.iter().map(|(id, _)| id.clone()).collect();
            let ids = ids.into_iter().collect();
            let stored = by_id(
                omma.batch_get_images(&collection.name, ids, &ReadOptions::default())
                    .await?,
            );
            let is_stored = |(id, file): &&(String, IndexedFile)| {
                stored
                    .get(id)
                    .is_some_and(|image| image.content_digest == file.digest.as_bytes())
            };
            self.set(uploads.iter().filter(is_stored).cloned());
            self.collection_digest.clear();
        }
        self.journal.unacknowledged.clear();
        Ok(())
    }

    /// Returns `folder` or its nearest ancestor that has a record.
    pub(crate) fn nearest(collection: &Collection, folder: &Path, prefix: &str) -> Option<PathBuf> {
        let has_record = |folder: &&Path| record_file(collection, folder, prefix).is_some_and(|file| file.exists());
        folder.ancestors().find(has_record).map(Path::to_owned)
    }

    /// Returns whether the collection is unchanged since the last run, given its current digest.
    pub(crate) fn is_current(&self, current_digest: &[u8]) -> bool {
        !current_digest.is_empty() && self.collection_digest == current_digest
    }

    /// Returns whether another folder's record lists this ID and digest. Also returns `true` if such a record is
    /// damaged.
    pub(crate) async fn other_folder_has(&self, id: &str, digest: &[u8]) -> bool {
        let Some(path) = &self.file else { return false };
        let Ok(digest) = blake3::Hash::from_slice(digest) else {
            return false;
        };

        let read = || {
            let path = path.clone();
            let prefix = self.prefix.clone();
            let observer = self.observer.clone();
            let warn = move |damaged: &PathBuf| {
                let Some(observer) = observer else { return };
                observer.note(&format!(
                    "the record of another folder is damaged, so any image may be that folder's: index it again, \
                     or delete {}",
                    damaged.display()
                ));
            };
            tokio::task::spawn_blocking(move || images_in_other_records(&path, &prefix).inspect_err(warn).ok())
        };
        // Reading only fails while the runtime shuts down.
        let other_folders = self
            .other_folders
            .get_or_try_init(read)
            .await
            .ok()
            .and_then(Option::as_ref);
        other_folders.is_none_or(|other_folders| other_folders.contains(&(id.to_owned(), digest)))
    }

    /// Returns the IDs and digests of the parts of all completely indexed containers.
    pub(crate) fn parts(&self) -> PartsByContainer {
        let mut parts = PartsByContainer::new();
        for (id, indexed) in &self.indexed {
            if let Some(container) = container_id(id)
                && indexed.is_reliable()
                && self
                    .containers
                    .get(container)
                    .is_some_and(|(stamp, _)| *stamp == indexed.stamp)
            {
                parts
                    .entry(container.to_owned())
                    .or_default()
                    .push((id.clone(), indexed.digest));
            }
        }

        parts.retain(|container, parts| {
            self.containers
                .get(container)
                .is_some_and(|(_, count)| *count == parts.len() as u64)
        });
        parts
    }

    /// Returns the number of parts that a container had when it was last read completely.
    pub(crate) fn part_count(&self, id: &str) -> Option<u64> {
        self.containers.get(id).map(|(_, count)| *count)
    }

    /// Returns whether a container is recorded and unchanged.
    pub(crate) fn has_container(&self, container: &SourceFile) -> bool {
        container.stamp.modified != 0
            && self
                .containers
                .get(&container.id)
                .is_some_and(|(stamp, _)| *stamp == container.stamp)
    }

    /// Returns the size and modification time that a file had when it was indexed.
    pub(crate) fn stamp(&self, id: &str) -> Option<Stamp> {
        self.indexed
            .get(id)
            .map(|file| file.stamp)
            .or_else(|| self.containers.get(id).map(|(stamp, _)| *stamp))
    }

    /// Returns the recorded digest of a file, if the file is unchanged.
    pub(crate) fn digest(&self, file: &SourceFile) -> Option<blake3::Hash> {
        let indexed = self.indexed.get(&file.id)?;
        (indexed.stamp == file.stamp && indexed.stamp.modified != 0 && indexed.is_reliable()).then_some(indexed.digest)
    }

    /// Returns whether `id` is recorded with this digest.
    pub(crate) fn has_digest(&self, id: &str, digest: &[u8]) -> bool {
        self.indexed
            .get(id)
            .is_some_and(|indexed| indexed.digest.as_bytes() == digest)
    }

    /// Returns whether an image is recorded as expired.
    pub(crate) fn has_expired(&self, id: &str) -> bool {
        !self.expiry_attribute.is_empty() && self.indexed.get(id).is_some_and(|file| file.is_expired)
    }

    /// Returns whether the file that had this ID has been renamed.
    pub(crate) fn is_renamed(&self, id: &str) -> bool {
        self.indexed.get(id).is_some_and(|file| file.is_renamed)
    }

    /// Records that the files that had these IDs have been renamed.
    pub(crate) fn mark_renamed<'a>(&mut self, ids: impl IntoIterator<Item = &'a String>) {
        for id in ids {
            self.update(id, |file| file.is_renamed = true);
        }
    }

    /// Counts all files, renamed files, and files that must be read again. A pass that stores nothing compares these
    /// counts to decide whether the record must be saved.
    pub(crate) fn counts(&self) -> [usize; 3] {
        let count = |predicate: fn(&&IndexedFile) -> bool| self.indexed.values().filter(predicate).count();
        [
            self.indexed.len(),
            count(|file| file.is_renamed),
            count(|file| file.must_reread),
        ]
    }

    /// Forces the next run to read a file, even if its stamp is unchanged.
    pub(crate) fn force_reread(&mut self, id: &str) {
        self.update(id, |file| file.must_reread = true);
    }

    /// Moves the results of a pass into the record.
    pub(crate) fn apply_results(&mut self, tally: &mut Tally) {
        self.forget(tally.deleted_parts.iter().chain(&tally.conflicts));
        let now = nanos(SystemTime::now());
        self.set(tally.indexed.drain(..).map(|(id, file)| (id, file.flag_if_recent(now))));
        self.journal.unacknowledged.extend(
            tally
                .unacknowledged
                .drain()
                .map(|(id, file)| (id, file.flag_if_recent(now))),
        );
        let decoded = tally
            .containers
            .iter()
            .filter_map(|(id, container)| Some((id.clone(), (container.decoded?, container.parts))));
        self.containers.extend(decoded);

        for failure in &tally.failures {
            self.force_reread(&failure.id);
            self.containers.remove(file_id(&failure.id));
        }
    }

    /// Merges the record of the folder's previous path into this one, and deletes the old record. Blocks.
    pub(crate) fn merge(&mut self, mut old_record: Self) -> std::io::Result<()> {
        old_record.indexed.retain(|id, _| !self.indexed.contains_key(id));
        self.set(old_record.indexed);
        old_record.containers.extend(self.containers.drain());
        self.containers = old_record.containers;
        self.journal
            .unacknowledged
            .append(&mut old_record.journal.unacknowledged);

        self.write(Vec::new())?;

        for file in old_record.file.iter().chain(&old_record.journal.file) {
            write_atomically(file, "")?;
        }
        Ok(())
    }

    /// Drops replaced images from the journal, unless `is_needed` accepts the stamp of their file.
    pub(crate) fn retain_replaced(&mut self, is_needed: impl Fn(Stamp) -> bool) {
        self.journal.retain_replaced(is_needed);
    }

    /// Records that a file and its image are both gone. If images can expire, the entry is kept, so that the file still
    /// counts as expired if it returns.
    pub(crate) fn mark_gone(&mut self, id: &String) {
        if self.expiry_attribute.is_empty() {
            self.forget([id])
        } else {
            self.update(id, |file| file.is_expired = true)
        }
    }

    /// Removes images that no longer exist or belong to another folder.
    pub(crate) fn forget<'a>(&mut self, ids: impl IntoIterator<Item = &'a String>) {
        for id in ids {
            self.indexed.remove(id);
            self.changed.insert(id.clone());
            // A container that lacks one of its parts is no longer completely indexed.
            self.containers.remove(file_id(id));
        }
    }

    /// Saves the record. `collection_digest` must be empty unless the collection is known to contain all recorded
    /// images. Blocks.
    pub(crate) fn write(&mut self, collection_digest: Vec<u8>) -> std::io::Result<()> {
        self.collection_digest = collection_digest;
        let Some(file) = self.file.clone() else { return Ok(()) };
        let Some(journal) = self.journal.file.clone() else {
            return Ok(());
        };

        let _lock = lock_records(&file)?;
        if self.reload().is_some() {
            self.collection_digest.clear();
        }
        write_atomically(&file, &self.serialize())?;
        self.file_stamp = read_stamp(&file);
        self.changed = HashSet::new();
        write_atomically(&journal, &self.journal.serialize())
    }

    /// Formats the record as lines: the header, the collection digest, the ID prefix, the folder, each container and
    /// file, and a checksum. IDs never contain line breaks.
    fn serialize(&self) -> String {
        let mut text = format!(
            "{HEADER}\n{}\n{PREFIX_TAG}{}\n",
            hex(&self.collection_digest),
            self.prefix
        );
        if let Some(folder) = self.folder.to_str().filter(|folder| !folder.contains('\n')) {
            text += &format!("{FOLDER_TAG}{folder}\n");
        }
        for (id, (Stamp { bytes, modified }, part_count)) in &self.containers {
            text += &format!("{CONTAINER_TAG}{bytes} {modified} {part_count} {id}\n");
        }
        text.extend(self.indexed.iter().map(|(id, indexed)| indexed.serialize(id)));
        let checksum = blake3::hash(text.as_bytes());
        text + &format!("{CHECKSUM_TAG}{checksum}\n")
    }
}

/// Returns whether the checksum in the last line of a record is valid.
pub(crate) fn has_valid_checksum(text: &str) -> bool {
    let is_valid =
        |(lines, checksum): (&str, &str)| blake3::hash(lines.as_bytes()).to_hex().as_str() == checksum.trim_end();
    text.rsplit_once(CHECKSUM_TAG).is_some_and(is_valid)
}

fn parse_container_line(line: &str) -> Option<(String, (Stamp, u64))> {
    let mut parts = line.strip_prefix(CONTAINER_TAG)?.splitn(4, ' ');
    let stamp = Stamp {
        bytes: parts.next()?.parse().ok()?,
        modified: parts.next()?.parse().ok()?,
    };
    let part_count = parts.next()?.parse().ok()?;
    Some((parts.next()?.to_owned(), (stamp, part_count)))
}

fn parse(text: &str) -> Option<IndexRecord> {
    let (digest, lines) = text.strip_prefix(HEADER)?.strip_prefix('\n')?.split_once('\n')?;
    let byte = |index: usize| u8::from_str_radix(digest.get(index..index + 2)?, 16).ok();
    let collection_digest = (0..digest.len()).step_by(2).map(byte).collect::<Option<Vec<u8>>>();
    Some(IndexRecord {
        // Dropping the digest of a damaged record makes the next run verify the remaining entries and save it again.
        collection_digest: collection_digest
            .filter(|_| has_valid_checksum(text))
            .unwrap_or_default(),
        indexed: lines.lines().filter_map(IndexedFile::parse).collect(),
        containers: lines.lines().filter_map(parse_container_line).collect(),
        ..IndexRecord::default()
    })
}

#[cfg(test)]
mod tests;
