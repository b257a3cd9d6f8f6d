//! The parts of containers, on their way to the collection: frames of videos, members of archives, and further pages.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use futures::stream::{self, Stream, StreamExt};
use omma_client::proto::Image;
use omma_client::{ClientError, ListOptions, ReadOptions};
use omma_common::limits::{MAX_ID_BYTES, MAX_IDS};
use omma_decode::MAX_PAGES;
use tempfile::TempPath;

use super::RecordTrust;
use super::feed::{Feed, HashedFile};
use super::plan::decide;
use crate::attributes::Attributes;
use crate::ids::{container_of, id_of_page};
use crate::lookup::{LOOKUP_IMAGES, by_id};
use crate::sources::container::{Container, ContainerKind, Item, Part, frame_attributes};
use crate::sources::failure::Failure;
use crate::sources::left_out::LeftOutReason;
use crate::sources::picture::{self, Picture, PictureError};
use crate::sources::picture_file::PictureFile;
use crate::tally::ContainerOutcome;

/// What ffmpeg says of a file that has only sound.
const NO_PICTURES: &str = "matches no streams";
const NO_PICTURE: &str = "is no picture";

struct Open {
    file: PictureFile,
    /// What reads it, and the copy of a file that is elsewhere.
    container: Result<(Container, Option<TempPath>), String>,
    /// Ids of the parts so far.
    parts: HashSet<String>,
    /// A part could not be read.
    has_failures: bool,
    /// The attributes that all parts of its earlier version have.
    attributes: Attributes,
}

impl Open {
    fn failed(file: PictureFile, reason: String) -> Self {
        Self {
            file,
            container: Err(reason),
            parts: HashSet::new(),
            has_failures: false,
            attributes: Attributes::new(),
        }
    }
}

impl Feed<'_> {
    /// The parts of all containers, one container after the other. `None` stands for a part that cannot be sent.
    pub(super) fn parts(&self, files: Vec<PictureFile>) -> impl Stream<Item = Result<Option<HashedFile>, ClientError>> {
        let mut recorded = if files.is_empty() {
            Default::default()
        } else {
            self.settings.record.parts()
        };
        let opened = stream::iter(files).then(move |file| {
            let parts = recorded.remove(&file.id).unwrap_or_default();
            async move {
                if self.is_settled(&file, &parts).await? {
                    Ok(None)
                } else {
                    self.open(file).await
                }
            }
        });
        opened.flat_map(|opened| match opened {
            Ok(None) => stream::empty().boxed_local(),
            Ok(Some(open)) => stream::unfold(open, |open| self.next_part(open)).map(Ok).boxed_local(),
            Err(error) => stream::once(std::future::ready(Err(error))).boxed_local(),
        })
    }

    /// Whether a container need not be opened, which the tally then records: the collection has all its parts, or it has none.
    /// `parts`: those that an earlier run has sent.
    async fn is_settled(&self, file: &PictureFile, parts: &[(String, blake3::Hash)]) -> Result<bool, ClientError> {
        let record = self.settings.record;
        let kind = ContainerKind::of(file);
        let count = parts.len() as u64;
        let is_recorded = record.has_container(file) && record.part_count(&file.id) == Some(count);
        if is_recorded && self.again.is_none() && self.has_parts(file, parts).await? {
            let (expired, stored): (Vec<_>, Vec<_>) = parts.iter().partition(|(id, _)| record.has_expired(id));
            let mut tally = self.tally.lock();
            expired.iter().for_each(|(id, _)| tally.expired.add(id));
            tally.unchanged += stored.len() as u64;
            tally.unlisted += count;
            tally.containers.insert(
                file.id.clone(),
                ContainerOutcome {
                    kind,
                    parts: count,
                    decoded: None,
                },
            );
            return Ok(true);
        }
        if kind != ContainerKind::Pages {
            return Ok(false);
        }
        let known = self.tally.lock().page_counts.get(&file.id).copied();
        let read = async || Some(self.settings.origin.read(file, self.limits, None).await.ok()??.0.pages);
        // If it cannot be read, its first page has said so.
        let Some(pages) = (if known.is_some() { known } else { read().await }).flatten() else {
            return Ok(true);
        };
        let mut tally = self.tally.lock();
        let is_single = pages == 1 && !record.indexed.contains_key(&id_of_page(&file.id, 2));
        if is_single {
            tally.containers.insert(
                file.id.clone(),
                ContainerOutcome {
                    kind,
                    parts: 0,
                    decoded: Some(file.stamp),
                },
            );
        }
        Ok(is_single || tally.conflicts.contains(&file.id))
    }

    /// Starts to read a container; `None` if the collection has the parts of another one under its id.
    async fn open(&self, file: PictureFile) -> Result<Option<Open>, ClientError> {
        if id_of_page(&file.id, MAX_PAGES).len() > MAX_ID_BYTES {
            return Ok(Some(Open::failed(
                file,
                "has too long a path for the ids of its further pages".to_owned(),
            )));
        }
        let copy = match self.settings.origin.copy(&file).await {
            Ok(copy) => copy,
            Err(reason) => return Ok(Some(Open::failed(file, reason))),
        };
        let path = copy.as_deref().unwrap_or(&file.path);
        let stored = self.stored_parts(&file.id).await?;
        let mut foreign = HashMap::new();
        // The members of an archive are pictures of their own.
        let is_new = self.settings.former.has_moved(&file.id) || ContainerKind::of(&file) == ContainerKind::Archive;
        let attributes = if is_new { Attributes::new() } else { shared(&stored) };
        // In a second pass, the parts are those of the first.
        if self.again.is_none() {
            for Image {
                id,
                content_digest: digest,
                ..
            } in stored
            {
                if !self.may_replace(&id, &digest).await {
                    foreign.insert(id, digest);
                }
            }
        }
        let container = match self.shows(&file, path, foreign).await {
            Ok(true) => Container::open(&file, path, self.settings.ffmpeg),
            Ok(false) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                tally.conflicts.push(file.id);
                return Ok(None);
            }
            Err(reason) => Err(reason),
        };
        Ok(Some(Open {
            file,
            container: container.map(|open| (open, copy)),
            parts: HashSet::new(),
            has_failures: false,
            attributes,
        }))
    }

    /// The parts that the collection has under the id of a container.
    async fn stored_parts(&self, container: &str) -> Result<Vec<Image>, ClientError> {
        let options = ListOptions {
            id_prefix: format!("{container}#"),
            ..ListOptions::default()
        };
        let mut parts = Vec::new();
        let take = |image: Image| {
            if container_of(&image.id) == Some(container) {
                parts.push(image);
            }
            true
        };
        self.omma.each_image(self.collection, &options, take).await?;
        Ok(parts)
    }

    /// Whether the container at `path` has all these parts, which are digests by id. Two videos may begin alike, so all of
    /// them are compared before one part is sent.
    async fn shows(
        &self,
        file: &PictureFile,
        path: &Path,
        mut parts: HashMap<String, Vec<u8>>,
    ) -> Result<bool, String> {
        if parts.is_empty() {
            return Ok(true);
        }
        let mut container = Container::open(file, path, self.settings.ffmpeg)?;
        while let Some(item) = container.next().await? {
            if let Item::Part(part) = item
                && let Some(digest) = parts.remove(&part.id)
                && !self
                    .picture(&part)
                    .await
                    .is_ok_and(|picture| digest == picture.digest.as_bytes())
            {
                return Ok(false);
            }
        }
        Ok(parts.is_empty())
    }

    /// Whether the collection has these parts, with the right attributes, but for those that have expired.
    async fn has_parts(&self, file: &PictureFile, parts: &[(String, blake3::Hash)]) -> Result<bool, ClientError> {
        let given = self.settings.given.get(&file.id);
        match self.settings.trust {
            RecordTrust::Nothing => return Ok(false),
            RecordTrust::Stored if given.is_none() => return Ok(true),
            _ => {}
        }
        for parts in parts.chunks(LOOKUP_IMAGES) {
            let ids = parts.iter().map(|(id, _)| id.clone()).collect();
            let stored = by_id(
                self.omma
                    .batch_get_images(self.collection, ids, &ReadOptions::default())
                    .await?,
            );
            for (id, digest) in parts {
                let mut attributes = frame_attributes(id);
                attributes.extend(given.cloned().unwrap_or_default());
                let is_same = decide(digest.as_bytes(), stored.get(id), Some(&attributes), self.replaces(id)).is_none();
                // Only a part that the record knows as expired is counted as such.
                let is_marked = self.settings.record.has_expired(id);
                if !(if is_marked {
                    self.has_expired(id, digest, &[], &stored).await
                } else {
                    is_same
                }) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn next_part(&self, mut open: Open) -> Option<(Option<HashedFile>, Open)> {
        let next = match &mut open.container {
            Ok((container, _)) => container.next().await,
            Err(reason) => Err(reason.clone()),
        };
        match next {
            Ok(Some(item)) => return Some((self.hashed(&mut open, item).await, open)),
            // The first pass has dealt with that.
            Ok(None) if self.again.is_some() => {}
            Ok(None) => {
                let deleted = self.delete_old_parts(&open).await;
                let mut tally = self.tally.lock();
                // If old parts are left, the next run reads it again.
                let kind = ContainerKind::of(&open.file);
                let decoded = matches!(deleted, Ok(true)).then_some(open.file.stamp);
                tally.containers.insert(
                    open.file.id.clone(),
                    ContainerOutcome {
                        kind,
                        parts: open.parts.len() as u64,
                        decoded,
                    },
                );
                if let Err(error) = deleted {
                    let reason = format!("pictures of its earlier version cannot be deleted: {error}");
                    tally.failures.push(Failure {
                        id: open.file.id,
                        reason,
                    });
                }
            }
            Err(reason) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                match reason.contains(NO_PICTURES) {
                    true => tally.left_out.add(LeftOutReason::NoPicture, &open.file.id),
                    false => tally.failures.push(Failure {
                        id: open.file.id,
                        reason,
                    }),
                }
            }
        }
        None
    }

    /// Deletes the parts that a container had before it was changed. Returns whether none is left.
    async fn delete_old_parts(&self, open: &Open) -> Result<bool, ClientError> {
        let kind = ContainerKind::of(&open.file);
        // It may be cut off.
        if open.has_failures && kind == ContainerKind::Pages {
            return Ok(false);
        }
        let mut old = Vec::new();
        for image in self.stored_parts(&open.file.id).await? {
            if !open.parts.contains(&image.id) && self.may_replace(&image.id, &image.content_digest).await {
                old.push(image);
            }
        }
        // Members are like the files of a folder.
        if kind == ContainerKind::Archive && !self.settings.prune {
            old.iter()
                .for_each(|image| self.tally.lock().gone_members.add(&image.id));
            return Ok(old.is_empty());
        }
        // The earlier version may have another name now, and will need their attributes.
        let record = self.settings.record;
        let images = old.iter().cloned();
        let replaced: Vec<_> = images
            .filter_map(|image| Some((record.stamp(&image.id)?, image)))
            .collect();
        if !replaced.is_empty() {
            record.journal.note(&[], replaced).await;
        }
        for old in old.chunks(MAX_IDS) {
            let etags = old.iter().map(|image| (image.id.clone(), image.etag.clone())).collect();
            self.omma.delete_unchanged(self.collection, etags).await?;
            self.tally
                .lock()
                .old_parts
                .extend(old.iter().map(|image| image.id.clone()));
        }
        Ok(true)
    }

    /// Makes a part a picture like others. `None` if it is not sent, and the tally records why.
    async fn hashed(&self, open: &mut Open, item: Item) -> Option<HashedFile> {
        let (id, part) = match self.unless_excluded(&open.file, item) {
            Item::Part(part) => (part.id.clone(), Ok(part)),
            Item::Failed(Failure { id, reason }) => (id, Err(reason)),
            Item::LeftOut(why, id) => {
                let mut tally = self.tally.lock();
                if self.again.is_none() {
                    // The total leaves those out again.
                    tally.unlisted += u64::from(why == LeftOutReason::NoPicture);
                    tally.left_out.add(why, &id);
                }
                return None;
            }
        };
        // One that cannot be read is still there, so that its image must stay.
        let is_first = open.parts.insert(id.clone());
        let part = part.and_then(|part| {
            if is_first {
                Ok(part)
            } else {
                Err("is in the archive twice".to_owned())
            }
        });
        match self.again {
            Some(again) if !again.contains(&id) => return None,
            Some(_) => {}
            None => {
                self.tally.lock().unlisted += 1;
                self.progress.inc_length(1);
            }
        }
        let read = async { self.picture(part.as_ref().map_err(Clone::clone)?).await };
        match (read.await, part) {
            (Ok(picture), Ok(Part { own, of_file, .. })) => {
                self.tally.lock().scaled.extend(picture.scaled.then(|| id.clone()));
                if picture.pages > Some(1) && self.again.is_none() {
                    self.tally.lock().left_out.add(LeftOutReason::FurtherPages, &id);
                }
                let own = self.kept(own);
                let mut hashed = HashedFile::of(
                    PictureFile {
                        id,
                        ..open.file.clone()
                    },
                    picture,
                );
                hashed.of_file.extend(of_file);
                Some(
                    self.with_surroundings(HashedFile {
                        own,
                        of_container: open.attributes.clone(),
                        ..hashed
                    })
                    .await,
                )
            }
            (Err(reason), _) if reason == NO_PICTURE => {
                self.tally.lock().left_out.add(LeftOutReason::NoPicture, &id);
                open.parts.remove(&id);
                None
            }
            (Err(reason), _) | (_, Err(reason)) => {
                open.has_failures = true;
                self.tally.lock().failures.push(Failure { id, reason });
                None
            }
        }
    }

    /// What would be left out of a folder is left out of an archive, too.
    fn unless_excluded(&self, container: &PictureFile, item: Item) -> Item {
        let (Item::Part(Part { id, .. }) | Item::Failed(Failure { id, .. }) | Item::LeftOut(_, id)) = &item;
        let member = id
            .get(container.id.len() + 1..)
            .filter(|_| ContainerKind::of(container) == ContainerKind::Archive);
        match member.and_then(|member| self.settings.exclude.reason_within(Path::new(member))) {
            Some((_, why)) => Item::LeftOut(why, id.clone()),
            None => item,
        }
    }

    /// A part, as small as the server needs it.
    async fn picture(&self, part: &Part) -> Result<Picture, String> {
        let bytes = part.bytes.clone();
        let limits = self.limits;
        match tokio::task::spawn_blocking(move || picture::from_bytes(bytes, &limits)).await {
            Ok(Ok(picture)) => Ok(picture),
            Ok(Err(PictureError::Failed(reason))) => Err(reason),
            Ok(Err(PictureError::Unreadable(format))) => Err(format!("cannot be read: Omma does not decode {format}")),
            Ok(Err(PictureError::NoPicture)) => Err(NO_PICTURE.to_owned()),
            Ok(Err(_)) | Err(_) => Err("cannot be read".to_owned()),
        }
    }
}

/// The attributes that all parts have, with the same values.
fn shared(parts: &[Image]) -> Attributes {
    let mut shared = parts.first().map(|part| part.attributes.clone()).unwrap_or_default();
    shared.retain(|name, value| parts.iter().all(|part| part.attributes.get(name) == Some(value)));
    shared
}
