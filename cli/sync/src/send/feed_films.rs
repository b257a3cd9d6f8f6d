//! Frames of films, on their way to the collection.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use futures::stream::{self, Stream, StreamExt};
use omma_client::attributes::{float, string};
use omma_client::proto::Image;
use omma_client::{ClientError, ListOptions, ReadOptions};
use omma_common::limits::MAX_IDS;
use tempfile::TempPath;

use super::RecordTrust;
use super::feed::{Feed, HashedFile};
use super::plan::decide;
use crate::attributes::Attributes;
use crate::ids::{frame_of, frames_of, id_of_frame};
use crate::lookup::{LOOKUP_IMAGES, by_id};
use crate::sources::failure::Failure;
use crate::sources::films::{Film, Frame};
use crate::sources::left_out::LeftOutReason;
use crate::sources::picture::{self, PictureError};
use crate::sources::picture_file::PictureFile;
use crate::tally::FilmOutcome;

/// What ffmpeg says of a file that has only sound.
const NO_PICTURES: &str = "matches no streams";

struct OpenFilm {
    file: PictureFile,
    /// The process that decodes it, and the copy that it reads of a film elsewhere.
    film: Result<(Film, Option<TempPath>), String>,
    /// Ids of the frames so far.
    frames: HashSet<String>,
    /// The attributes that all frames of its earlier version have.
    attributes: Attributes,
}

impl OpenFilm {
    fn new(file: PictureFile, film: Result<(Film, Option<TempPath>), String>, attributes: Attributes) -> Self {
        Self { file, film, frames: HashSet::new(), attributes }
    }
}

impl Feed<'_> {
    /// The frames of all films, one film after the other. `None` stands for a frame that cannot be sent.
    pub(super) fn frames(
        &self,
        films: Vec<PictureFile>,
    ) -> impl Stream<Item = Result<Option<HashedFile>, ClientError>> {
        let frames_by_film = if films.is_empty() { Default::default() } else { self.settings.record.frames() };
        let opened = stream::iter(films).then(move |file| {
            let frames = frames_by_film.get(&file.id).cloned().unwrap_or_default();
            async move { self.open(file, &frames).await }
        });
        opened.flat_map(|opened| match opened {
            Ok(None) => stream::empty().boxed_local(),
            Ok(Some(open)) => stream::unfold(open, |open| self.next_frame(open)).map(Ok).boxed_local(),
            Err(error) => stream::once(std::future::ready(Err(error))).boxed_local(),
        })
    }

    /// Starts to decode a film; `None` if the collection has all its frames, or those of another film under its
    /// id. `frames`: those that an earlier run has
    /// sent.
    async fn open(
        &self,
        file: PictureFile,
        frames: &[(String, blake3::Hash)],
    ) -> Result<Option<OpenFilm>, ClientError> {
        if !frames.is_empty() && self.settings.record.has_film(&file) && self.has_frames(&file, frames).await? {
            let (expired, stored): (Vec<_>, Vec<_>) =
                frames.iter().partition(|(id, _)| self.settings.record.has_expired(id));
            let count = frames.len() as u64;
            let mut tally = self.tally.lock();
            expired.iter().for_each(|(id, _)| tally.expired.add(id));
            tally.unchanged += stored.len() as u64;
            tally.unlisted += count;
            tally.films.insert(file.id, FilmOutcome { frames: count, decoded: None });
            return Ok(None);
        }
        let copy = match self.settings.origin.copy(&file).await {
            Ok(copy) => copy,
            Err(reason) => return Ok(Some(OpenFilm::new(file, Err(reason), Attributes::new()))),
        };
        let path = copy.as_deref().unwrap_or(&file.path);
        let (stored, mut foreign) = (self.stored_frames(&file.id).await?, HashMap::new());
        let attributes = if self.settings.former.has_moved(&file.id) { Attributes::new() } else { shared(&stored) };
        // In a second pass, the frames are those of the first.
        if self.again.is_none() {
            for Image { id, content_digest: digest, .. } in stored {
                if !self.may_replace(&id, &digest).await {
                    foreign.insert(id, digest);
                }
            }
        }
        let film = match self.shows(&file.id, path, foreign).await {
            Ok(true) => self.settings.ffmpeg.open(path),
            Ok(false) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                tally.conflicts.push(file.id);
                return Ok(None);
            }
            Err(reason) => Err(reason),
        };
        Ok(Some(OpenFilm::new(file, film.map(|film| (film, copy)), attributes)))
    }

    /// The frames that the collection has under the id of a film.
    async fn stored_frames(&self, film: &str) -> Result<Vec<Image>, ClientError> {
        let options = ListOptions { id_prefix: frames_of(film), ..ListOptions::default() };
        let mut frames = Vec::new();
        let take = |image: Image| {
            if frame_of(&image.id).is_some_and(|(of, _)| of == film) {
                frames.push(image);
            }
            true
        };
        self.omma.each_image(self.collection, &options, take).await?;
        Ok(frames)
    }

    /// Whether the film at `path` has all these frames, which are digests by id. Two films may begin alike, so all of
    /// them are compared before one frame is sent.
    async fn shows(&self, id: &str, path: &Path, mut frames: HashMap<String, Vec<u8>>) -> Result<bool, String> {
        if frames.is_empty() {
            return Ok(true);
        }
        let mut film = self.settings.ffmpeg.open(path)?;
        while let Some(frame) = film.next().await? {
            let stored = frames.remove(&id_of_frame(id, frame.second));
            if stored.is_some_and(|digest| digest != blake3::hash(&frame.jpeg).as_bytes()) {
                return Ok(false);
            }
        }
        Ok(frames.is_empty())
    }

    /// Whether the collection has these frames, with the right attributes, but for those that have expired.
    async fn has_frames(&self, file: &PictureFile, frames: &[(String, blake3::Hash)]) -> Result<bool, ClientError> {
        let given = self.settings.given.get(&file.id);
        match self.settings.trust {
            RecordTrust::Nothing => return Ok(false),
            RecordTrust::Stored if given.is_none() => return Ok(true),
            _ => {}
        }
        for frames in frames.chunks(LOOKUP_IMAGES) {
            let ids = frames.iter().map(|(id, _)| id.clone()).collect();
            let stored = by_id(self.omma.batch_get_images(self.collection, ids, &ReadOptions::default()).await?);
            for (id, digest) in frames {
                let mut attributes = attributes(&file.id, frame_of(id).map_or(0.0, |(_, second)| second));
                attributes.extend(given.cloned().unwrap_or_default());
                let is_same = decide(digest.as_bytes(), stored.get(id), Some(&attributes), self.replaces(id)).is_none();
                // Only a frame that the record knows as expired is counted as such.
                let is_marked = self.settings.record.has_expired(id);
                if !(if is_marked { self.has_expired(id, digest, &[], &stored).await } else { is_same }) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn next_frame(&self, mut open: OpenFilm) -> Option<(Option<HashedFile>, OpenFilm)> {
        let next = match &mut open.film {
            Ok((film, _)) => film.next().await,
            Err(reason) => Err(reason.clone()),
        };
        match next {
            Ok(Some(frame)) => {
                open.frames.insert(id_of_frame(&open.file.id, frame.second));
                let hashed = self.frame(&open.file, &open.attributes, frame).await;
                Some((hashed, open))
            }
            Ok(None) => {
                let deleted = self.delete_old_frames(&open).await;
                let mut tally = self.tally.lock();
                // If old frames are left, the next run decodes it again.
                let decoded = deleted.is_ok().then_some(open.file.stamp);
                tally.films.insert(open.file.id.clone(), FilmOutcome { frames: open.frames.len() as u64, decoded });
                if let Err(error) = deleted {
                    let reason = format!("frames of its earlier version cannot be deleted: {error}");
                    tally.failures.push(Failure { id: open.file.id, reason });
                }
                None
            }
            Err(reason) => {
                let mut tally = self.tally.lock();
                tally.unlisted += 1;
                match reason.contains(NO_PICTURES) {
                    true => tally.left_out.add(LeftOutReason::NoPicture, &open.file.id),
                    false => tally.failures.push(Failure { id: open.file.id, reason }),
                }
                None
            }
        }
    }

    /// Deletes frames that a film had before it was changed.
    async fn delete_old_frames(&self, open: &OpenFilm) -> Result<(), ClientError> {
        if self.again.is_some() {
            return Ok(());
        }
        let mut old = Vec::new();
        for image in self.stored_frames(&open.file.id).await? {
            if !open.frames.contains(&image.id) && self.may_replace(&image.id, &image.content_digest).await {
                old.push(image);
            }
        }
        // The earlier version may have another name now, and will need their attributes.
        let (record, images) = (self.settings.record, old.iter().cloned());
        let replaced: Vec<_> = images.filter_map(|image| Some((record.stamp(&image.id)?, image))).collect();
        if !replaced.is_empty() {
            record.journal.note(&[], replaced).await;
        }
        for old in old.chunks(MAX_IDS) {
            let etags = old.iter().map(|image| (image.id.clone(), image.etag.clone())).collect();
            self.omma.delete_unchanged(self.collection, etags).await?;
            self.tally.lock().old_frames.extend(old.iter().map(|image| image.id.clone()));
        }
        Ok(())
    }

    /// Makes a frame a picture like others.
    async fn frame(&self, film: &PictureFile, of_film: &Attributes, frame: Frame) -> Option<HashedFile> {
        let (id, limits) = (id_of_frame(&film.id, frame.second), self.limits);
        match self.again {
            Some(again) if !again.contains(&id) => return None,
            Some(_) => {}
            None => {
                self.tally.lock().unlisted += 1;
                self.progress.inc_length(1);
            }
        }
        // The server may have lower limits than usual.
        let read = tokio::task::spawn_blocking(move || picture::from_bytes(frame.jpeg, &limits)).await;
        let reason = match read {
            Ok(Ok(picture)) => {
                let (own, of_film) = (attributes(&film.id, frame.second), of_film.clone());
                let file = PictureFile { id, ..film.clone() };
                return Some(HashedFile { file, digest: picture.digest, bytes: Some(picture.bytes), own, of_film });
            }
            Ok(Err(PictureError::Failed(reason))) => reason,
            Ok(Err(_)) | Err(_) => "cannot be read".to_owned(),
        };
        self.tally.lock().failures.push(Failure { id, reason });
        None
    }
}

/// The attributes that all frames have, with the same values.
fn shared(frames: &[Image]) -> Attributes {
    let mut shared = frames.first().map(|frame| frame.attributes.clone()).unwrap_or_default();
    shared.retain(|name, value| frames.iter().all(|frame| frame.attributes.get(name) == Some(value)));
    shared
}

fn attributes(film: &str, second: f64) -> Attributes {
    Attributes::from([("film".to_owned(), string(film)), ("second".to_owned(), float(second))])
}
