//! Uploads the parts of containers: video frames, archive members and additional pages.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use futures::stream::{self, Stream, StreamExt};
use omma_client::proto::Image;
use omma_client::{ClientError, ListOptions, ReadOptions};
use omma_common::limits::{MAX_ID_BYTES, MAX_IDS};
use omma_decode::MAX_PAGES;
use tempfile::TempPath;

use super::RecordTrust;
use super::plan::attributes_to_send;
use super::uploader::{HashedFile, Uploader};
use crate::attributes::Attributes;
use crate::ids::{container_id, page_id};
use crate::lookup::{MAX_LOOKUP_IMAGES, by_id};
use crate::sources::container::{Container, ContainerKind, Item, Part, frame_attributes};
use crate::sources::failure::Failure;
use crate::sources::listing::SourceFile;
use crate::sources::prepare::{self, PreparedImage, ReadError};
use crate::sources::skipped::SkipReason;
use crate::tally::ContainerOutcome;

/// Part of ffmpeg's error message for an audio-only file.
const NO_VIDEO_STREAM_MESSAGE: &str = "matches no streams";
const NOT_AN_IMAGE_MESSAGE: &str = "is not an image";

struct OpenContainer {
    file: SourceFile,
    /// The reader, and the temporary copy of a remote file.
    container: Result<(Container, Option<TempPath>), String>,
    /// The IDs of the parts read so far.
    parts: HashSet<String>,
    /// Whether any part was unreadable.
    has_failures: bool,
    /// The attributes that all stored parts of the previous version share.
    attributes: Attributes,
}

impl OpenContainer {
    fn failed(file: SourceFile, reason: String) -> Self {
        Self {
            file,
            container: Err(reason),
            parts: HashSet::new(),
            has_failures: false,
            attributes: Attributes::new(),
        }
    }
}

impl Uploader<'_> {
    /// Streams the parts of each container in turn. `None` represents a part that is not sent.
    pub(super) fn parts(&self, files: Vec<SourceFile>) -> impl Stream<Item = Result<Option<HashedFile>, ClientError>> {
        let mut recorded = if files.is_empty() {
            Default::default()
        } else {
            self.settings.record.parts()
        };
        let opened = stream::iter(files).then(move |file| {
            let parts = recorded.remove(&file.id).unwrap_or_default();
            async move {
                if self.can_skip(&file, &parts).await? {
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

    /// Returns whether a container can be skipped, because all its parts are stored or it has none, and updates the
    /// tally if so. `parts` are the parts in the record.
    async fn can_skip(&self, file: &SourceFile, parts: &[(String, blake3::Hash)]) -> Result<bool, ClientError> {
        let record = self.settings.record;
        let kind = ContainerKind::from_file(file);
        let count = parts.len() as u64;
        let is_recorded = record.has_container(file) && record.part_count(&file.id) == Some(count);
        if is_recorded && self.retry_ids.is_none() && self.are_parts_stored(file, parts).await? {
            let (expired, stored): (Vec<_>, Vec<_>) = parts.iter().partition(|(id, _)| record.has_expired(id));
            let mut tally = self.tally.lock();
            for (id, _) in expired {
                tally.expired.add(id);
            }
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
        let cached_count = self.tally.lock().page_counts.get(&file.id).copied();
        let page_count = match cached_count {
            Some(count) => count,
            None => match self.settings.origin.read(file, self.limits, None).await {
                Ok(Some((image, _))) => image.pages,
                _ => None,
            },
        };
        // An unreadable file has already been reported for its first page.
        let Some(pages) = page_count else {
            return Ok(true);
        };

        let mut tally = self.tally.lock();
        let is_single_page = pages == 1 && !record.indexed.contains_key(&page_id(&file.id, 2));
        if is_single_page {
            tally.containers.insert(
                file.id.clone(),
                ContainerOutcome {
                    kind,
                    parts: 0,
                    decoded: Some(file.stamp),
                },
            );
        }
        Ok(is_single_page || tally.conflicts.contains(&file.id))
    }

    /// Opens a container. Returns `None` if its ID conflicts with a different container in the collection.
    async fn open(&self, file: SourceFile) -> Result<Option<OpenContainer>, ClientError> {
        if page_id(&file.id, MAX_PAGES).len() > MAX_ID_BYTES {
            return Ok(Some(OpenContainer::failed(
                file,
                "has too long a path for the IDs of its additional pages".to_owned(),
            )));
        }

        let copy = match self.settings.origin.copy(&file).await {
            Ok(copy) => copy,
            Err(reason) => return Ok(Some(OpenContainer::failed(file, reason))),
        };
        let path = copy.as_deref().unwrap_or(&file.path);

        let stored = self.stored_parts(&file.id).await?;
        let mut unowned_parts = HashMap::new();
        // Archive members are independent images, so they do not inherit attributes from each other.
        let is_new =
            self.settings.renames.has_moved(&file.id) || ContainerKind::from_file(&file) == ContainerKind::Archive;
        let attributes = if is_new {
            Attributes::new()
        } else {
            shared_attributes(&stored)
        };
        // A retry pass would mistake the parts that the first pass stored for conflicts.
        if self.retry_ids.is_none() {
            for Image {
                id,
                content_digest: digest,
                ..
            } in stored
            {
                if !self.may_replace(&id, &digest).await {
                    unowned_parts.insert(id, digest);
                }
            }
        }

        let container = match self.contains_parts(&file, path, unowned_parts).await {
            Ok(true) => Container::open(&file, path, self.settings.ffmpeg),
            Ok(false) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                tally.conflicts.push(file.id);
                return Ok(None);
            }
            Err(reason) => Err(reason),
        };
        Ok(Some(OpenContainer {
            file,
            container: container.map(|open| (open, copy)),
            parts: HashSet::new(),
            has_failures: false,
            attributes,
        }))
    }

    /// Lists the stored parts of a container.
    async fn stored_parts(&self, container: &str) -> Result<Vec<Image>, ClientError> {
        let options = ListOptions {
            id_prefix: format!("{container}#"),
            ..ListOptions::default()
        };
        let mut parts = Vec::new();
        let visit = |image: Image| {
            if container_id(&image.id) == Some(container) {
                parts.push(image);
            }
            true
        };
        self.omma.for_each_image(self.collection, &options, visit).await?;
        Ok(parts)
    }

    /// Returns whether the container at `path` contains all `parts`, given as digests by ID. Two videos may start with
    /// the same frames, so all parts are compared before any is sent.
    async fn contains_parts(
        &self,
        file: &SourceFile,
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
                    .prepare_part(&part)
                    .await
                    .is_ok_and(|image| digest == image.digest.as_bytes())
            {
                return Ok(false);
            }
        }
        Ok(parts.is_empty())
    }

    /// Returns whether all unexpired `parts` are stored with the expected attributes.
    async fn are_parts_stored(&self, file: &SourceFile, parts: &[(String, blake3::Hash)]) -> Result<bool, ClientError> {
        let user_attributes = self.settings.user_attributes.get(&file.id);
        match self.settings.trust {
            RecordTrust::Nothing => return Ok(false),
            RecordTrust::Stored if user_attributes.is_none() => return Ok(true),
            _ => {}
        }

        for parts in parts.chunks(MAX_LOOKUP_IMAGES) {
            let ids = parts.iter().map(|(id, _)| id.clone()).collect();
            let stored = by_id(
                self.omma
                    .batch_get_images(self.collection, ids, &ReadOptions::default())
                    .await?,
            );
            for (id, digest) in parts {
                let mut attributes = frame_attributes(id);
                attributes.extend(user_attributes.cloned().unwrap_or_default());
                let is_same = attributes_to_send(
                    digest.as_bytes(),
                    stored.get(id),
                    Some(&attributes),
                    self.replaces_attributes(id),
                )
                .is_none();
                // An expired part only counts as up to date once the record marks it as expired.
                let is_up_to_date = if self.settings.record.has_expired(id) {
                    self.has_expired(id, digest, &[], &stored).await
                } else {
                    is_same
                };
                if !is_up_to_date {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn next_part(&self, mut open: OpenContainer) -> Option<(Option<HashedFile>, OpenContainer)> {
        let next = match &mut open.container {
            Ok((container, _)) => container.next().await,
            Err(reason) => Err(reason.clone()),
        };
        match next {
            Ok(Some(item)) => return Some((self.hash_part(&mut open, item).await, open)),
            // The first pass has already deleted obsolete parts.
            Ok(None) if self.retry_ids.is_some() => {}
            Ok(None) => {
                let deleted = self.delete_old_parts(&open).await;
                let mut tally = self.tally.lock();
                // If obsolete parts remain, omit the stamp, so that the next run reads the container again.
                let kind = ContainerKind::from_file(&open.file);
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
                    let reason = format!("images of its earlier version cannot be deleted: {error}");
                    tally.failures.push(Failure {
                        id: open.file.id,
                        reason,
                    });
                }
            }
            Err(reason) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                if reason.contains(NO_VIDEO_STREAM_MESSAGE) {
                    tally.skipped.add(SkipReason::NotAnImage, &open.file.id)
                } else {
                    tally.failures.push(Failure {
                        id: open.file.id,
                        reason,
                    })
                }
            }
        }
        None
    }

    /// Deletes the stored parts that a changed container no longer has. Returns whether none remain.
    async fn delete_old_parts(&self, open: &OpenContainer) -> Result<bool, ClientError> {
        let kind = ContainerKind::from_file(&open.file);
        // The file may be truncated, so keep the later pages.
        if open.has_failures && kind == ContainerKind::Pages {
            return Ok(false);
        }

        let mut obsolete = Vec::new();
        for image in self.stored_parts(&open.file.id).await? {
            if !open.parts.contains(&image.id) && self.may_replace(&image.id, &image.content_digest).await {
                obsolete.push(image);
            }
        }

        // Like the files in a folder, archive members are only deleted with --prune.
        if kind == ContainerKind::Archive && !self.settings.prune {
            for image in &obsolete {
                self.tally.lock().missing_members.add(&image.id);
            }
            return Ok(obsolete.is_empty());
        }

        // Journal the attributes, in case the previous version of the container was renamed.
        let record = self.settings.record;
        let images = obsolete.iter().cloned();
        let replaced: Vec<_> = images
            .filter_map(|image| Some((record.stamp(&image.id)?, image)))
            .collect();
        if !replaced.is_empty() {
            record.journal.append(&[], replaced).await;
        }
        for obsolete in obsolete.chunks(MAX_IDS) {
            let etags = obsolete
                .iter()
                .map(|image| (image.id.clone(), image.etag.clone()))
                .collect();
            self.omma.delete_unchanged(self.collection, etags).await?;
            self.tally
                .lock()
                .deleted_parts
                .extend(obsolete.iter().map(|image| image.id.clone()));
        }
        Ok(true)
    }

    /// Prepares and hashes a part. If it is not to be sent, records the reason in the tally and returns `None`.
    async fn hash_part(&self, open: &mut OpenContainer, item: Item) -> Option<HashedFile> {
        let (id, part) = match self.apply_exclusions(&open.file, item) {
            Item::Part(part) => (part.id.clone(), Ok(part)),
            Item::Failed(Failure { id, reason }) => (id, Err(reason)),
            Item::Skipped(reason, id) => {
                let mut tally = self.tally.lock();
                if self.retry_ids.is_none() {
                    // Non-images are subtracted from the total later.
                    tally.unlisted += u64::from(reason == SkipReason::NotAnImage);
                    tally.skipped.add(reason, &id);
                }
                return None;
            }
        };

        // Also record unreadable parts, so that their stored images are not deleted.
        let is_first = open.parts.insert(id.clone());
        let part = part.and_then(|part| {
            if is_first {
                Ok(part)
            } else {
                Err("is in the archive twice".to_owned())
            }
        });
        match self.retry_ids {
            Some(retry_ids) if !retry_ids.contains(&id) => return None,
            Some(_) => {}
            None => {
                self.tally.lock().unlisted += 1;
                self.progress.inc_length(1);
            }
        }

        let read = async { self.prepare_part(part.as_ref().map_err(Clone::clone)?).await };
        match (read.await, part) {
            (
                Ok(image),
                Ok(Part {
                    attributes,
                    file_metadata,
                    ..
                }),
            ) => {
                if image.scaled {
                    self.tally.lock().scaled.insert(id.clone());
                }
                if image.pages > Some(1) && self.retry_ids.is_none() {
                    self.tally.lock().skipped.add(SkipReason::AdditionalPages, &id);
                }
                let part_attributes = self.apply_gps_policy(attributes);
                let mut hashed = HashedFile::from_image(
                    SourceFile {
                        id,
                        ..open.file.clone()
                    },
                    image,
                );
                hashed.file_metadata.extend(file_metadata);
                Some(
                    self.add_external_metadata(HashedFile {
                        part_attributes,
                        container_attributes: open.attributes.clone(),
                        ..hashed
                    })
                    .await,
                )
            }
            (Err(reason), _) if reason == NOT_AN_IMAGE_MESSAGE => {
                self.tally.lock().skipped.add(SkipReason::NotAnImage, &id);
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

    /// Applies the rules for skipping files to an archive member.
    fn apply_exclusions(&self, container: &SourceFile, item: Item) -> Item {
        if ContainerKind::from_file(container) != ContainerKind::Archive {
            return item;
        }

        let (Item::Part(Part { id, .. }) | Item::Failed(Failure { id, .. }) | Item::Skipped(_, id)) = &item;
        let member = id.get(container.id.len() + 1..);
        match member.and_then(|member| self.settings.exclude.reason_within(Path::new(member))) {
            Some((_, reason)) => Item::Skipped(reason, id.clone()),
            None => item,
        }
    }

    /// Prepares a part for upload, downscaling it if necessary.
    async fn prepare_part(&self, part: &Part) -> Result<PreparedImage, String> {
        let bytes = part.bytes.clone();
        let limits = self.limits;
        match tokio::task::spawn_blocking(move || prepare::from_bytes(bytes, &limits)).await {
            Ok(Ok(image)) => Ok(image),
            Ok(Err(ReadError::Failed(reason))) => Err(reason),
            Ok(Err(ReadError::Unsupported(format))) => Err(format!("cannot be read: Omma does not decode {format}")),
            Ok(Err(ReadError::NotAnImage)) => Err(NOT_AN_IMAGE_MESSAGE.to_owned()),
            Ok(Err(_)) | Err(_) => Err("cannot be read".to_owned()),
        }
    }
}

/// Returns the attributes that have the same value in all parts.
fn shared_attributes(parts: &[Image]) -> Attributes {
    let mut shared = parts.first().map(|part| part.attributes.clone()).unwrap_or_default();
    shared.retain(|name, value| parts.iter().all(|part| part.attributes.get(name) == Some(value)));
    shared
}
