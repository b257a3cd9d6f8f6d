//! Reads and hashes files, looks up which of them are stored already, and passes on the others.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::pin::pin;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use indicatif::ProgressBar;
use omma_client::attributes::boolean;
use omma_client::proto::new_image::Data;
use omma_client::proto::{Image, NewImage};
use omma_client::{ClientError, Omma, ReadOptions};
use omma_common::file_attributes::{add, is_known_to};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::feed_surroundings::{lower_flags, mark_as_indexed};
use super::plan::decide;
use super::{IfStored, RecordTrust, Settings, rename_token};
use crate::attributes::Attributes;
use crate::ids::file_of;
use crate::kind::may_have_pages;
use crate::lookup::{LOOKUP_IMAGES, LOOKUPS, by_id, waits_for_first_picture};
use crate::record::indexed_file::IndexedFile;
use crate::sources::failure::{Failure, Unreadable};
use crate::sources::left_out::LeftOutReason;
use crate::sources::origin::Origin;
use crate::sources::picture::{Limits, Picture, PictureError};
use crate::sources::picture_file::{Inputs, PictureFile};
use crate::sources::stamp::nanos;
use crate::tally::Tally;

/// Files read at once, each on a thread for blocking work.
const READERS: usize = 4;
/// Bytes of pictures that are collected before their lookup starts.
const LOOKUP_BYTES: usize = 8 << 20;
/// Least size with which a picture counts, so that the first lookup starts early.
const LEAST_BYTES: usize = 128 << 10;
/// If no picture has come from the web for this long, those that wait for their batch to fill are sent.
const STALL: Duration = Duration::from_secs(2);

/// Reads files and passes on new pictures. Ends early, without an error, if the receiver is gone: the ingest stream
/// reports why.
pub(super) struct Feed<'a> {
    pub(super) omma: &'a Omma,
    pub(super) collection: &'a str,
    pub(super) settings: &'a Settings<'a>,
    pub(super) limits: Limits,
    /// In a later pass: ids of the pictures to send again. Videos have other frames, too.
    pub(super) again: Option<&'a HashSet<String>>,
    pub(super) tally: &'a Mutex<Tally>,
    pub(super) progress: &'a ProgressBar,
}

/// A file with a known digest. `bytes` is there if the file had to be read for it.
pub(super) struct HashedFile {
    pub(super) file: PictureFile,
    pub(super) digest: blake3::Hash,
    pub(super) bytes: Option<Bytes>,
    /// Attributes of a part: the video and the time of a frame, or what an archive has about a member.
    pub(super) own: Attributes,
    /// For a part: the attributes that all stored parts of its container have.
    pub(super) of_container: Attributes,
    /// What its file knows, and `bytes` do not.
    pub(super) of_file: Attributes,
}

impl HashedFile {
    fn unread(file: PictureFile, digest: blake3::Hash) -> Self {
        let [own, of_container, of_file] = [const { Attributes::new() }; 3];
        Self {
            file,
            digest,
            bytes: None,
            own,
            of_container,
            of_file,
        }
    }

    pub(super) fn of(file: PictureFile, picture: Picture) -> Self {
        Self {
            bytes: Some(picture.bytes),
            of_file: picture.of_file,
            ..Self::unread(file, picture.digest)
        }
    }

    pub(super) fn indexed(&self) -> IndexedFile {
        IndexedFile::new(self.file.stamp, self.digest).seen(nanos(SystemTime::now()))
    }
}

/// A batch of files whose ids are being looked up.
struct PendingLookup {
    batch: Vec<HashedFile>,
    /// For each file, the ids that its picture may have had before it was renamed.
    former: Vec<Vec<String>>,
    stored: JoinHandle<Result<Vec<Image>, ClientError>>,
}

impl Feed<'_> {
    pub(super) async fn run(&self, inputs: Inputs, sender: mpsc::Sender<NewImage>) -> Result<(), ClientError> {
        let files = futures::stream::iter(inputs.files)
            .map(|file| async { Some(self.with_surroundings(self.hash(file).await?).await) });
        let files = match self.settings.origin {
            // Pictures do not wait for the slow server of another one.
            Origin::Web(_) => files.buffer_unordered(READERS).left_stream(),
            Origin::Disk | Origin::Bucket(_) => files.buffered(READERS).right_stream(),
        };
        // The last pictures do not wait for a slow video.
        if self.send_all(files.map(Ok), &sender).await? {
            self.send_all(self.parts(inputs.containers), &sender).await?;
        }
        Ok(())
    }

    /// Looks up pictures in batches, and passes on the new ones; `false` if the receiver is gone.
    async fn send_all(
        &self,
        pictures: impl Stream<Item = Result<Option<HashedFile>, ClientError>>,
        sender: &mpsc::Sender<NewImage>,
    ) -> Result<bool, ClientError> {
        let mut looking = pin!(pictures);
        let stall = if matches!(self.settings.origin, Origin::Web(_)) {
            STALL
        } else {
            Duration::MAX
        };
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        let mut pending = VecDeque::new();
        loop {
            let next = tokio::time::timeout(stall, looking.next()).await;
            let flush = !matches!(next, Ok(Some(_)));
            let end = matches!(next, Ok(None));
            let next = next.unwrap_or(None).transpose()?;
            if let Some(hashed) = next.flatten() {
                batch_bytes += hashed.bytes.as_ref().map_or(0, |bytes| bytes.len().max(LEAST_BYTES));
                batch.push(hashed);
            }
            if !batch.is_empty() && (flush || batch.len() >= LOOKUP_IMAGES || batch_bytes >= LOOKUP_BYTES) {
                batch_bytes = 0;
                pending.push_back(self.look_up(std::mem::take(&mut batch)));
            }
            while pending.len() > LOOKUPS
                || pending
                    .front()
                    .is_some_and(|first: &PendingLookup| flush || first.stored.is_finished())
            {
                let Some(first) = pending.pop_front() else { break };
                if !self.send_new(first, sender).await? {
                    return Ok(false);
                }
            }
            if end {
                return Ok(true);
            }
        }
    }

    /// Looks up the ids of a batch in the background, and those that renamed pictures had before.
    fn look_up(&self, batch: Vec<HashedFile>) -> PendingLookup {
        let omma = self.omma.clone();
        let collection = self.collection.to_owned();
        let ids = batch.iter().map(|hashed| hashed.file.id.clone()).collect();
        for HashedFile { file, digest, .. } in &batch {
            let is_new = !self.settings.record.has_digest(&file.id, digest.as_bytes());
            self.settings.former.see(&file.id, digest, is_new);
        }
        let find = |new: &HashedFile| self.settings.former.find(self.settings.record, &new.digest, &new.file);
        let former: Vec<_> = batch.iter().map(find).collect();
        let old_ids: Vec<String> = former
            .iter()
            .flatten()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .cloned()
            .collect();
        let digests: HashMap<_, _> = batch
            .iter()
            .map(|hashed| (hashed.file.id.clone(), hashed.digest))
            .collect();
        let asking = async move {
            let mut stored = omma.batch_get_images(&collection, ids, &ReadOptions::default()).await?;
            for ids in old_ids.chunks(LOOKUP_IMAGES) {
                stored.extend(
                    omma.batch_get_images(&collection, ids.to_vec(), &ReadOptions::default())
                        .await?,
                );
            }
            // Only an image whose file has gone or changed can pass something on.
            let stays = |image: &Image| {
                digests
                    .get(&image.id)
                    .is_some_and(|digest| image.content_digest == digest.as_bytes())
                    && !old_ids.contains(&image.id)
            };
            let passing = stored.iter_mut().filter(|image| !stays(image)).collect();
            rename_token::fetch(&omma, &collection, passing).await?;
            Ok(stored)
        };
        PendingLookup {
            batch,
            former,
            stored: tokio::spawn(asking),
        }
    }

    /// Whether this run may replace or delete the stored image that has this id and digest.
    pub(super) async fn may_replace(&self, id: &str, digest: &[u8]) -> bool {
        let Settings { replace, record, .. } = self.settings;
        *replace || (record.has_digest(id, digest) && !record.other_folder_has(id, digest).await)
    }

    /// Whether the given attributes of an image replace all that it has.
    pub(super) fn replaces(&self, id: &str) -> bool {
        self.settings.replace_attributes && self.settings.given.contains_key(file_of(id))
    }

    /// The attributes with which a file is sent; `None` if that is not necessary. `inherited`: see
    /// [`Feed::inherited`].
    fn decide(&self, hashed: &HashedFile, inherited: Option<Attributes>, image: Option<&Image>) -> Option<Attributes> {
        let id = &hashed.file.id;
        let replace = self.replaces(id) || inherited.is_some();
        let has_any = replace || !hashed.own.is_empty() || self.settings.given.contains_key(file_of(id));
        let is_kept = image.is_some() && self.settings.if_stored == IfStored::Keep;
        let attributes = (has_any && !is_kept).then(|| self.with_given(hashed, inherited.unwrap_or_default()));
        let is_known = |image: &Image| is_known_to(&image.file_attributes, &hashed.of_file);
        decide(hashed.digest.as_bytes(), image, attributes.as_ref(), replace).or_else(|| {
            image
                .filter(|image| !is_known(image))
                .map(|image| image.attributes.clone())
        })
    }

    /// Adds a picture's own attributes, and those that the user gives it.
    pub(super) fn with_given(&self, hashed: &HashedFile, mut attributes: Attributes) -> Attributes {
        attributes.extend(hashed.own.clone());
        attributes.extend(
            self.settings
                .given
                .get(file_of(&hashed.file.id))
                .cloned()
                .unwrap_or_default(),
        );
        attributes
    }

    /// The attributes with which a file is sent. `None` if it is not sent, and the tally records why.
    async fn plan(
        &self,
        hashed: &HashedFile,
        former: &[String],
        stored: &HashMap<String, Image>,
    ) -> Result<Option<Attributes>, ClientError> {
        let id = &hashed.file.id;
        let image = stored.get(&hashed.file.id);
        if self.has_expired(id, &hashed.digest, former, stored).await {
            let mut tally = self.tally.lock();
            tally.expired.add(id);
            tally.indexed.push((
                id.clone(),
                IndexedFile {
                    is_expired: true,
                    ..hashed.indexed()
                },
            ));
            return Ok(None);
        }
        let other = image.filter(|image| image.content_digest != hashed.digest.as_bytes());
        if let Some(other) = other.filter(|other| !waits_for_first_picture(other))
            && !self.may_replace(id, &other.content_digest).await
        {
            self.tally.lock().conflicts.push(id.clone());
            return Ok(None);
        }
        let attributes = match self.inherited(hashed, former, stored).await? {
            Ok(inherited) => self.decide(hashed, inherited, image),
            Err(doubt) => {
                self.tally.lock().failures.push(Failure {
                    id: id.clone(),
                    reason: doubt.to_string(),
                });
                return Ok(None);
            }
        };
        let mut tally = self.tally.lock();
        if attributes.is_some() {
            tally
                .same_image
                .extend(image.filter(|_| other.is_none()).map(|_| id.clone()));
            tally
                .needed
                .extend(image.filter(|image| image.needs_content).map(|_| id.clone()));
        } else if self.settings.reencode {
            tally.to_reencode.insert(id.clone());
            return Ok(image.map(|image| image.attributes.clone()));
        } else {
            tally.indexed.push((id.clone(), hashed.indexed()));
            tally.unchanged += 1;
        }
        Ok(attributes)
    }

    /// Passes on the pictures of a batch that are not stored; `false` if the receiver is gone.
    async fn send_new(&self, pending: PendingLookup, sender: &mpsc::Sender<NewImage>) -> Result<bool, ClientError> {
        let PendingLookup { batch, former, stored } = pending;
        // Only fails while the runtime shuts down.
        let Ok(stored) = stored.await else { return Ok(false) };
        let stored = by_id(stored?);
        let record = self.settings.record;
        let mut wanted = Vec::new();
        let mut noted = Vec::new();
        let mut replaced = Vec::new();
        for (mut hashed, former) in batch.into_iter().zip(former) {
            let image = stored.get(&hashed.file.id);
            lower_flags(&mut hashed, image);
            let id = &hashed.file.id;
            let Some(attributes) = self.plan(&hashed, &former, &stored).await? else {
                self.progress.inc(1);
                continue;
            };
            let old = stored
                .get(id)
                .filter(|old| old.content_digest != hashed.digest.as_bytes());
            replaced.extend(record.stamp(id).zip(old.cloned()));
            noted.push((id.clone(), hashed.indexed()));
            // Another client may write to the image before the picture is stored.
            let if_match = stored.get(id).map(|image| image.etag.clone()).unwrap_or_default();
            let if_absent = !stored.contains_key(id);
            let reencode = self.settings.reencode;
            let rename_token = self.rename_token(&hashed, &former, &stored);
            let image = NewImage {
                attributes,
                rename_token,
                if_match,
                if_absent,
                reencode,
                ..NewImage::default()
            };
            wanted.push((hashed, image));
        }
        if !wanted.is_empty() {
            record.journal.note(&noted, replaced).await;
        }
        let wanted = self.update_in_place(wanted, &stored).await?;
        let read = |(hashed, image): (HashedFile, NewImage)| async move {
            let file_attributes = hashed.of_file.clone();
            let whole = if hashed.bytes.is_some() {
                hashed
            } else {
                self.read(hashed.file, None).await?
            };
            Some((
                whole,
                NewImage {
                    file_attributes,
                    ..image
                },
            ))
        };
        let mut reading = futures::stream::iter(wanted).map(read).buffered(READERS);
        while let Some(read) = reading.next().await {
            if let Some((hashed, image)) = read
                && !self.send(hashed, image, sender).await
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Sends `image` with the file's id and picture. Returns `false` if the receiver is gone.
    async fn send(&self, hashed: HashedFile, image: NewImage, sender: &mpsc::Sender<NewImage>) -> bool {
        self.tally
            .lock()
            .unanswered
            .insert(hashed.file.id.clone(), hashed.indexed());
        let picture = hashed.bytes.unwrap_or_default();
        let bytes = picture.len() as u64;
        let mut file_attributes = self.kept(hashed.of_file);
        let lowered = image.file_attributes.clone();
        add(&mut file_attributes, image.file_attributes);
        file_attributes.extend(lowered.into_iter().filter(|(_, value)| *value == boolean(false)));
        let image = NewImage {
            id: hashed.file.id,
            data: Some(Data::Content(picture)),
            file_attributes: mark_as_indexed(file_attributes),
            ..image
        };
        let sent = sender.send(image).await.is_ok();
        self.tally.lock().bytes_sent += if sent { bytes } else { 0 };
        sent
    }

    /// Gets the digest of a file from an earlier run, or reads the file. `None` if there is nothing more to do, which
    /// the tally records.
    async fn hash(&self, file: PictureFile) -> Option<HashedFile> {
        let Settings {
            record, given, trust, ..
        } = self.settings;
        match (record.digest(&file), trust) {
            (_, RecordTrust::Nothing) => self.read(file, None).await,
            (None, _) => {
                let before = record
                    .indexed
                    .get(&file.id)
                    .filter(|before| before.is_reliable())
                    .cloned();
                self.read(file, before).await
            }
            (Some(_), RecordTrust::Stored) if !given.contains_key(&file.id) && file.sidecars.is_empty() => {
                let mut tally = self.tally.lock();
                if record.has_expired(&file.id) {
                    tally.expired.add(&file.id)
                } else {
                    tally.unchanged += 1
                }
                self.progress.inc(1);
                None
            }
            (Some(digest), _) => Some(HashedFile::unread(file, digest)),
        }
    }

    /// Reads a file. `before`: what an earlier run has read; a web server tells whether it has changed.
    async fn read(&self, mut file: PictureFile, before: Option<IndexedFile>) -> Option<HashedFile> {
        let read = self
            .settings
            .origin
            .read(&file, self.limits, before.as_ref().map(|before| before.stamp))
            .await;
        let mut tally = self.tally.lock();
        match (read, before) {
            (Ok(Some((picture, stamp))), _) => {
                if picture.scaled {
                    tally.scaled.insert(file.id.clone());
                }
                file.stamp = stamp;
                tally
                    .page_counts
                    .extend(may_have_pages(&file.name).then(|| (file.id.clone(), picture.pages)));
                // The pages of a URL would have to be fetched again.
                if picture.pages > Some(1) && matches!(self.settings.origin, Origin::Web(_)) {
                    tally.left_out.add(LeftOutReason::FurtherPages, &file.id);
                }
                return Some(HashedFile::of(file, picture));
            }
            (Ok(None), Some(before)) => {
                file.stamp = before.stamp;
                return Some(HashedFile::unread(file, before.digest));
            }
            // Only said of what was read before.
            (Ok(None), None) => {}
            (Err(PictureError::Unreadable(format)), _) => tally.unreadable.push(Unreadable { id: file.id, format }),
            (Err(PictureError::NoPicture), _) => tally.left_out.add(LeftOutReason::NoPicture, &file.id),
            (Err(PictureError::Unavailable(reason)), _) => {
                tally.unavailable.push(file.id.clone());
                tally.failures.push(Failure { id: file.id, reason });
            }
            (Err(PictureError::Failed(reason)), _) => tally.failures.push(Failure { id: file.id, reason }),
        }
        self.progress.inc(1);
        None
    }
}
