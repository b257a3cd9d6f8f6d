//! Files with several pictures, which are read one after the other: videos, archives, and files with pages.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use omma_client::attributes::{float, integer, string};
use omma_common::file_attributes::from_json;
use omma_decode::{MAX_PAGES, Renderer};
use tokio::sync::mpsc;

use super::archive;
use super::failure::Failure;
use super::left_out::LeftOutReason;
use super::picture::{Limits, file_digest};
use super::picture_file::PictureFile;
use super::stamp::digest_of;
use super::videos::{Ffmpeg, Video};
use crate::attributes::Attributes;
use crate::ids::{frame_of, id_of_frame, id_of_page};
use crate::kind::{self, Kind, extension};

/// After so many pages in a row that cannot be read, a file is given up.
const MAX_FAILURES: u32 = 8;

/// What the parts of a file are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContainerKind {
    /// Frames.
    Video,
    /// The pictures among its members.
    Archive,
    /// The pages of a PDF or TIFF, or the frames of a DICOM file, from the second on.
    Pages,
}

impl ContainerKind {
    pub(crate) fn of(file: &PictureFile) -> Self {
        match kind::of_name(&file.name) {
            Kind::Archive => Self::Archive,
            kind if kind == Kind::Video || extension(&file.name) == "ts" => Self::Video,
            _ => Self::Pages,
        }
    }
}

/// One picture of a container.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) id: String,
    pub(crate) bytes: Bytes,
    /// Its ordinary attributes.
    pub(crate) own: Attributes,
    /// What its file knows, and `bytes` do not.
    pub(crate) of_file: Attributes,
}

#[derive(Debug)]
pub(crate) enum Item {
    Part(Part),
    Failed(Failure),
    /// With its id.
    LeftOut(LeftOutReason, String),
}

/// Hands on an item. An error means that nobody wants more.
pub(super) type Emit<'a> = &'a mut dyn FnMut(Item) -> Result<(), String>;

/// A container that is being read. That ends when this is dropped.
pub(crate) enum Container {
    Video(Box<Frames>),
    /// A thread reads it, one item ahead. `None` marks its end.
    Other(mpsc::Receiver<Result<Option<Item>, String>>),
}

/// The frames of a video, each with what its file knows.
pub(crate) struct Frames {
    video: Video,
    file: PictureFile,
    /// Has its bytes.
    path: PathBuf,
    of_file: Attributes,
    count: i64,
}

impl Frames {
    async fn next(&mut self) -> Result<Option<Item>, String> {
        let Some(frame) = self.video.next().await? else {
            return Ok(None);
        };
        if self.count == 0 {
            let path = self.path.clone();
            let file = &self.file;
            let digest = tokio::task::spawn_blocking(move || digest_of(&path))
                .await
                .map_err(|error| error.to_string())?;
            let format = string(extension(&file.name).to_uppercase());
            let bytes = integer(file.stamp.bytes as i64);
            self.of_file = from_json(&self.video.facts());
            self.of_file
                .extend([("format".to_owned(), format), ("bytes".to_owned(), bytes)]);
            self.of_file
                .extend([file_digest(digest.map_err(|error| format!("cannot be read: {error}"))?)]);
        }
        self.count += 1;
        let id = id_of_frame(&self.file.id, frame.second);
        let mut of_file = self.of_file.clone();
        of_file.insert("page".to_owned(), integer(self.count));
        Ok(Some(Item::Part(Part {
            own: frame_attributes(&id),
            id,
            bytes: frame.jpeg,
            of_file,
        })))
    }
}

impl Container {
    /// `path` has the bytes of `file`.
    pub(crate) fn open(file: &PictureFile, path: &Path, ffmpeg: Ffmpeg) -> Result<Self, String> {
        let read = match ContainerKind::of(file) {
            ContainerKind::Video => {
                let video = ffmpeg.open(path)?;
                let file = file.clone();
                let path = path.to_owned();
                return Ok(Self::Video(Box::new(Frames {
                    video,
                    file,
                    path,
                    of_file: Attributes::new(),
                    count: 0,
                })));
            }
            ContainerKind::Archive => archive::read,
            ContainerKind::Pages => read_pages,
        };
        let (sender, receiver) = mpsc::channel(1);
        let file = file.clone();
        let path = path.to_owned();
        tokio::task::spawn_blocking(move || {
            let ended = read(&file, &path, &mut |item| {
                sender.blocking_send(Ok(Some(item))).map_err(|e| e.to_string())
            });
            let _ = sender.blocking_send(ended.map(|()| None));
        });
        Ok(Self::Other(receiver))
    }

    /// `None` at the end. An error says why the rest cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Item>, String> {
        match self {
            // Without the mark, the missing parts would count as deleted.
            Self::Other(items) => items
                .recv()
                .await
                .unwrap_or_else(|| Err("cannot be read to its end".to_owned())),
            Self::Video(frames) => frames.next().await,
        }
    }
}

/// The attributes of the frame with this id; none for other parts.
pub(crate) fn frame_attributes(id: &str) -> Attributes {
    let both = |(video, second)| {
        [
            ("video".to_owned(), string(video)),
            ("second".to_owned(), float(second)),
        ]
        .into()
    };
    frame_of(id).map(both).unwrap_or_default()
}

fn read_pages(file: &PictureFile, path: &Path, emit: Emit<'_>) -> Result<(), String> {
    let bytes = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"))?;
    let mut renderer = Renderer::default();
    let limits = Limits::default().into();
    let pages = renderer.inspect(&bytes, limits).1.ok_or("cannot be read any more")?;
    let mut failures = 0;
    let digest = file_digest(blake3::hash(&bytes));
    for page in 1..pages.min(MAX_PAGES) {
        let id = id_of_page(&file.id, page + 1);
        let read = renderer.render(&bytes, true, page, limits);
        failures = if read.is_ok() { 0 } else { failures + 1 };
        emit(match read {
            Ok(read) => {
                let of_file = from_json(&read.metadata).into_iter().chain([digest.clone()]).collect();
                Item::Part(Part {
                    id,
                    bytes: read.jpeg.into(),
                    of_file,
                    ..Part::default()
                })
            }
            Err(_) if failures > MAX_FAILURES => {
                return Err(format!("is not read from page {} of {pages} on", page + 1));
            }
            Err(reason) => Item::Failed(Failure { id, reason }),
        })?;
    }
    if pages > MAX_PAGES {
        Err(format!("has more than {MAX_PAGES} pages; the others are left out"))
    } else {
        Ok(())
    }
}
