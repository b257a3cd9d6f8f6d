//! Remembers which files of a folder were indexed, so that the next run need not read unchanged files and notices
//! missing ones.
//!
//! The record is a file in the user's cache folder. While the collection's digest shows that no image has changed
//! since, the record alone decides; else the collection is asked what it has. If the record is missing or damaged, all
//! files are read again.
//!
//! An image belongs to a folder if the folder's record has its id with its digest, and no other folder's record has.
//! Only such images are replaced or deleted, unless a flag allows more.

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
use super::record_folder::{images_of_others, lock_beside, record_file, replace, stamp_of};
use crate::ids::{container_of, file_of};
use crate::lookup::{LOOKUP_IMAGES, by_id};
use crate::observer::Observer;
use crate::sources::picture_file::PictureFile;
use crate::sources::stamp::{Stamp, nanos};
use crate::tally::Tally;

/// First line of the file; another version is ignored. The version must also change with the way pictures are scaled
/// down, as that changes their digests.
const HEADER: &str = "omma indexed 2";
/// Beginning of the lines of containers.
const VIDEO: &str = "video ";
/// Beginning of the third line, which has the prefix of the ids.
pub(crate) const PREFIX: &str = "prefix ";
/// Beginning of the fourth line, which names the folder.
pub(crate) const FOLDER: &str = "folder ";
/// Beginning of the last line, which has the hash of all others.
const CHECKSUM: &str = "checksum ";

/// Files that were indexed, by id. Some of them may be gone.
#[derive(Debug, Default)]
pub(crate) struct IndexRecord {
    /// Is told if the record of another folder is damaged.
    pub(crate) observer: Option<Arc<dyn Observer>>,
    file: Option<PathBuf>,
    /// The folder; empty if there is none.
    folder: PathBuf,
    prefix: String,
    /// Digest of the collection when all these images were known to be stored; empty if unknown.
    collection_digest: Vec<u8>,
    pub(crate) indexed: HashMap<String, IndexedFile>,
    /// The collection's attribute that says when images expire; empty if they never do.
    pub(crate) expiry_attribute: String,
    /// Videos that were decoded, each with its number of frames.
    containers: HashMap<String, (Stamp, u64)>,
    /// Size and time of the file when it was last read or written. Other runs over the folder write it, too.
    on_disk: Option<Stamp>,
    /// Ids that this run has changed in `indexed` since then.
    changed: HashSet<String>,
    pub(crate) journal: Journal,
    /// Ids and digests in the records of other folders. They are only read when they are needed. `None` if one of the
    /// records is damaged.
    others: OnceCell<Option<HashSet<(String, blake3::Hash)>>>,
}

pub(crate) type PartsByContainer = HashMap<String, Vec<(String, blake3::Hash)>>;

impl IndexRecord {
    /// Reads the record of `folder` in `collection`; an empty one without a folder. Blocks.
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

    /// Takes over what other runs have written, except for the ids that this one has changed. Returns the collection's
    /// digest in the file; `None` if there is nothing new. Blocks.
    fn reload(&mut self) -> Option<Vec<u8>> {
        let file = self.file.as_ref()?;
        let on_disk = stamp_of(file).filter(|stamp| Some(*stamp) != self.on_disk)?;
        let mut theirs = parse(&std::fs::read_to_string(file).ok()?)?;
        theirs.indexed.retain(|id, _| !self.changed.contains(id));
        theirs
            .indexed
            .extend(self.indexed.extract_if(|id, _| self.changed.contains(id)));
        theirs.containers.extend(self.containers.drain());
        (self.indexed, self.containers, self.on_disk) = (theirs.indexed, theirs.containers, Some(on_disk));
        Some(theirs.collection_digest)
    }

    /// Adds or replaces files.
    fn set(&mut self, files: impl IntoIterator<Item = (String, IndexedFile)>) {
        for (id, file) in files {
            self.changed.insert(id.clone());
            self.indexed.insert(id, file);
        }
    }

    /// Changes what is known of a file, if the record has it.
    fn update(&mut self, id: &str, change: impl FnOnce(&mut IndexedFile)) {
        if let Some(file) = self.indexed.get_mut(id) {
            change(file);
            self.changed.insert(id.to_owned());
        }
    }

    /// Prepares a run. Asks the collection which of the images that an interrupted run has sent are stored.
    pub(crate) async fn begin(&mut self, omma: &Omma, collection: &Collection) -> Result<(), ClientError> {
        (self.expiry_attribute, self.others) = (collection.expiry_attribute.clone(), OnceCell::new());
        if self.reload().is_some() {
            self.collection_digest.clear();
        }
        for sent in self.journal.unanswered.clone().chunks(LOOKUP_IMAGES) {
            let ids: HashSet<String> = sent.iter().map(|(id, _)| id.clone()).collect();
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
            self.set(sent.iter().filter(is_stored).cloned());
            self.collection_digest.clear();
        }
        self.journal.unanswered.clear();
        Ok(())
    }

    /// The nearest folder at or above `folder` that has a record. Its pictures may be those of `folder`, too.
    pub(crate) fn nearest(collection: &Collection, folder: &Path, prefix: &str) -> Option<PathBuf> {
        let has_record = |folder: &&Path| record_file(collection, folder, prefix).is_some_and(|file| file.exists());
        folder.ancestors().find(has_record).map(Path::to_owned)
    }

    /// Whether the collection, with the digest `now`, is the same as after the last run.
    pub(crate) fn is_current(&self, now: &[u8]) -> bool {
        !now.is_empty() && self.collection_digest == now
    }

    /// Whether another folder of this machine had this picture under this id, or may have had it.
    pub(crate) async fn other_folder_has(&self, id: &str, digest: &[u8]) -> bool {
        let (Some(own), Ok(digest)) = (&self.file, blake3::Hash::from_slice(digest)) else {
            return false;
        };
        let read = || {
            let own = own.clone();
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
            tokio::task::spawn_blocking(move || images_of_others(&own, &prefix).inspect_err(warn).ok())
        };
        // Reading only fails while the runtime shuts down.
        let others = self.others.get_or_try_init(read).await.ok().and_then(Option::as_ref);
        others.is_none_or(|others| others.contains(&(id.to_owned(), digest)))
    }

    /// The parts of all containers that were indexed completely.
    pub(crate) fn parts(&self) -> PartsByContainer {
        let mut frames = PartsByContainer::new();
        for (id, indexed) in &self.indexed {
            if let Some(video) = container_of(id).filter(|_| indexed.is_reliable())
                && self
                    .containers
                    .get(video)
                    .is_some_and(|(stamp, _)| *stamp == indexed.stamp)
            {
                frames
                    .entry(video.to_owned())
                    .or_default()
                    .push((id.clone(), indexed.digest));
            }
        }
        frames.retain(|video, frames| {
            self.containers
                .get(video)
                .is_some_and(|(_, count)| *count == frames.len() as u64)
        });
        frames
    }

    /// The number of parts that a container had when it was read to its end.
    pub(crate) fn part_count(&self, id: &str) -> Option<u64> {
        self.containers.get(id).map(|(_, count)| *count)
    }

    /// Whether a container has not changed since it was recorded.
    pub(crate) fn has_container(&self, video: &PictureFile) -> bool {
        video.stamp.modified != 0
            && self
                .containers
                .get(&video.id)
                .is_some_and(|(stamp, _)| *stamp == video.stamp)
    }

    /// Size and time of a picture or video when it was indexed.
    pub(crate) fn stamp(&self, id: &str) -> Option<Stamp> {
        self.indexed
            .get(id)
            .map(|file| file.stamp)
            .or_else(|| self.containers.get(id).map(|(stamp, _)| *stamp))
    }

    /// Digest of a file, if the file has not changed since it was recorded.
    pub(crate) fn digest(&self, file: &PictureFile) -> Option<blake3::Hash> {
        let indexed = self.indexed.get(&file.id)?;
        (indexed.stamp == file.stamp && indexed.stamp.modified != 0 && indexed.is_reliable()).then_some(indexed.digest)
    }

    /// Whether this folder once had this picture under this id.
    pub(crate) fn has_digest(&self, id: &str, digest: &[u8]) -> bool {
        self.indexed
            .get(id)
            .is_some_and(|indexed| indexed.digest.as_bytes() == digest)
    }

    /// Whether an image has expired, as far as is known.
    pub(crate) fn has_expired(&self, id: &str) -> bool {
        !self.expiry_attribute.is_empty() && self.indexed.get(id).is_some_and(|file| file.is_expired)
    }

    /// Whether the picture of this id has gone to another one.
    pub(crate) fn is_leftover(&self, id: &str) -> bool {
        self.indexed.get(id).is_some_and(|file| file.is_leftover)
    }

    /// Notes that the pictures of these ids have gone to other ones.
    pub(crate) fn mark_leftovers<'a>(&mut self, ids: impl IntoIterator<Item = &'a String>) {
        for id in ids {
            self.update(id, |file| file.is_leftover = true);
        }
    }

    /// The numbers of files, of leftovers, and of those to read again. A run that stores nothing changes no more than these.
    pub(crate) fn counts(&self) -> [usize; 3] {
        let count = |is_so: fn(&&IndexedFile) -> bool| self.indexed.values().filter(is_so).count();
        [
            self.indexed.len(),
            count(|file| file.is_leftover),
            count(|file| file.is_recent),
        ]
    }

    /// Makes the next run read a file, whatever its stamp says.
    pub(crate) fn read_again(&mut self, id: &str) {
        self.update(id, |file| file.is_recent = true);
    }

    /// Takes over what a run has found out.
    pub(crate) fn take(&mut self, tally: &mut Tally) {
        self.forget(tally.old_parts.iter().chain(&tally.conflicts));
        let now = nanos(SystemTime::now());
        self.set(tally.indexed.drain(..).map(|(id, file)| (id, file.seen(now))));
        self.journal
            .unanswered
            .extend(tally.unanswered.drain().map(|(id, file)| (id, file.seen(now))));
        let decoded = tally
            .containers
            .iter()
            .filter_map(|(id, video)| Some((id.clone(), (video.decoded?, video.parts))));
        self.containers.extend(decoded);
        for failure in &tally.failures {
            self.read_again(&failure.id);
            self.containers.remove(file_of(&failure.id));
        }
    }

    /// Takes over the files of the record that this folder had under another path, and deletes that record. Blocks.
    pub(crate) fn merge(&mut self, mut former: Self) -> std::io::Result<()> {
        former.indexed.retain(|id, _| !self.indexed.contains_key(id));
        self.set(former.indexed);
        former.containers.extend(self.containers.drain());
        self.containers = former.containers;
        self.journal.unanswered.append(&mut former.journal.unanswered);
        self.write(Vec::new())?;
        former
            .file
            .iter()
            .chain(&former.journal.file)
            .try_for_each(|file| replace(file, ""))
    }

    /// Forgets the attributes of replaced images, except those for whose files' stamps `is_needed` holds.
    pub(crate) fn retain_replaced(&mut self, is_needed: impl Fn(Stamp) -> bool) {
        self.journal.retain_replaced(is_needed);
    }

    /// Notes that both a file and its image are gone. If the file returns, it must still count as expired.
    pub(crate) fn lose(&mut self, id: &String) {
        match self.expiry_attribute.is_empty() {
            true => self.forget([id]),
            false => self.update(id, |file| file.is_expired = true),
        }
    }

    /// Removes images that no longer exist or belong to another folder.
    pub(crate) fn forget<'a>(&mut self, ids: impl IntoIterator<Item = &'a String>) {
        for id in ids {
            self.indexed.remove(id);
            self.changed.insert(id.clone());
            // Without one of its parts it is not complete.
            self.containers.remove(file_of(id));
        }
    }

    /// Writes the record; blocks. `collection_digest`: digest of the collection if it has all images of the recorded
    /// files, else empty.
    pub(crate) fn write(&mut self, collection_digest: Vec<u8>) -> std::io::Result<()> {
        self.collection_digest = collection_digest;
        let (Some(file), Some(journal)) = (self.file.clone(), self.journal.file.clone()) else {
            return Ok(());
        };
        let _turn = lock_beside(&file)?;
        if self.reload().is_some() {
            self.collection_digest.clear();
        }
        replace(&file, &self.print())?;
        (self.on_disk, self.changed) = (stamp_of(&file), HashSet::new());
        replace(&journal, &self.journal.print())
    }

    /// The header, the digest of the collection, the prefix, the folder, a line for each video and file, and a checksum. Ids contain
    /// no line breaks.
    fn print(&self) -> String {
        let mut text = format!("{HEADER}\n{}\n{PREFIX}{}\n", hex(&self.collection_digest), self.prefix);
        if let Some(folder) = self.folder.to_str().filter(|folder| !folder.contains('\n')) {
            text += &format!("{FOLDER}{folder}\n");
        }
        for (id, (Stamp { bytes, modified }, frames)) in &self.containers {
            text += &format!("{VIDEO}{bytes} {modified} {frames} {id}\n");
        }
        text.extend(self.indexed.iter().map(|(id, indexed)| indexed.print(id)));
        let checksum = blake3::hash(text.as_bytes());
        text + &format!("{CHECKSUM}{checksum}\n")
    }
}

/// Whether the text of a record is as it was written.
pub(crate) fn has_checksum(text: &str) -> bool {
    let is_right =
        |(lines, checksum): (&str, &str)| blake3::hash(lines.as_bytes()).to_hex().as_str() == checksum.trim_end();
    text.rsplit_once(CHECKSUM).is_some_and(is_right)
}

fn video_line(line: &str) -> Option<(String, (Stamp, u64))> {
    let mut parts = line.strip_prefix(VIDEO)?.splitn(4, ' ');
    let stamp = Stamp {
        bytes: parts.next()?.parse().ok()?,
        modified: parts.next()?.parse().ok()?,
    };
    let frames = parts.next()?.parse().ok()?;
    Some((parts.next()?.to_owned(), (stamp, frames)))
}

fn parse(text: &str) -> Option<IndexRecord> {
    let (digest, lines) = text.strip_prefix(HEADER)?.strip_prefix('\n')?.split_once('\n')?;
    let byte = |at: usize| u8::from_str_radix(digest.get(at..at + 2)?, 16).ok();
    let collection_digest = (0..digest.len()).step_by(2).map(byte).collect::<Option<Vec<u8>>>();
    Some(IndexRecord {
        // Without this digest, the next run checks the lines that are left, and writes the record again.
        collection_digest: collection_digest.filter(|_| has_checksum(text)).unwrap_or_default(),
        indexed: lines.lines().filter_map(IndexedFile::parse).collect(),
        containers: lines.lines().filter_map(video_line).collect(),
        ..IndexRecord::default()
    })
}

#[cfg(test)]
mod tests;
