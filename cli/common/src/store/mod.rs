//! Storage of backups, and of pictures in buckets: folders and buckets behind one interface. The only folder that names
//! `object_store`.

mod cleanup;
mod folder;
mod http;
pub mod layout;
mod location;
mod odd_keys;
mod s3;
mod store_error;

use std::fs::{File, TryLockError};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, WriteMultipart};

use layout::MANIFEST;
pub use location::{BackupLocation, is_bucket};
pub use s3::other_endpoint;
pub use store_error::StoreError;
use store_error::{BucketNames, Kind, explain};

/// Bytes per request: the smallest part of an upload that S3 accepts.
const CHUNK: u64 = 5 << 20;
/// Concurrent requests of one reader.
const READ_AHEAD: usize = 4;
/// Parts of one upload that are sent while the next one fills.
const UPLOADING: usize = 1;

/// Why a store is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// `omma backup`: creates the folder if it is missing.
    Writing,
    /// `omma restore`.
    Reading,
    /// `omma index`.
    Pictures,
}

/// An open folder or bucket. Writes are atomic, and durable when the call returns.
#[derive(Debug)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// Where the files are.
    pub location: BackupLocation,
    /// Names of the bucket, if it is one.
    names: Option<BucketNames>,
    /// The error that makes further reads useless.
    gone: OnceLock<StoreError>,
}

/// An object, as a list shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Name without the location's prefix.
    pub name: String,
    /// Size of the object.
    pub bytes: u64,
    /// Nanoseconds since 1970.
    pub modified: u64,
}

impl ObjectInfo {
    /// Whether no request can name the object: a part of its key is empty, `.` or `..`, or has a control character.
    pub fn has_odd_key(&self) -> bool {
        !self.name.is_empty() && self.name.split('/').any(odd_keys::is_odd)
    }
}

impl Store {
    /// Opens a location and checks that it can be reached. This check fails within seconds; later requests are retried
    /// for longer.
    pub async fn open(location: BackupLocation, purpose: Purpose) -> Result<Self, StoreError> {
        let gone = OnceLock::new();
        match &location {
            BackupLocation::Folder(path) => {
                let opened = folder::open(path, purpose);
                let objects = opened.map_err(|e| StoreError::cannot(&format!("use {location}"), e))?;
                Ok(Self {
                    objects,
                    location,
                    names: None,
                    gone,
                })
            }
            BackupLocation::Bucket { name, prefix } => {
                let opened = s3::open(name, prefix, std::env::vars())?;
                let mut store = Self {
                    objects: opened.first,
                    location,
                    names: Some(opened.names),
                    gone,
                };
                store.check_access(purpose).await?;
                store.objects = opened.objects;
                Ok(store)
            }
        }
    }

    /// Keeps other backups out of a folder until the file is dropped. Buckets and some network drives have no locks.
    pub fn lock(&self) -> Result<Option<File>, StoreError> {
        let BackupLocation::Folder(path) = &self.location else {
            return Ok(None);
        };
        let folder = File::open(path).ok();
        if let Some(Err(TryLockError::WouldBlock)) = folder.as_ref().map(File::try_lock) {
            return Err(StoreError::cannot(
                &format!("use {}", self.location),
                "another backup is being written there",
            ));
        }
        Ok(folder)
    }

    /// Checks that the bucket exists and may be read.
    async fn check_access(&self, purpose: Purpose) -> Result<(), StoreError> {
        let what = match purpose {
            // Pictures have no manifest.
            Purpose::Pictures => format!("read {}", self.location),
            Purpose::Writing | Purpose::Reading => self.reading(MANIFEST),
        };
        // Not `size`: the response to a HEAD request has no text that explains an error.
        let Err(error) = self.objects.get_range(&path(MANIFEST), 0..1).await else {
            return Ok(());
        };
        let explained = self.explain(&what, &error);
        match (explained.kind, &error) {
            (Kind::NoBucket, _) => return Err(explained),
            (_, Error::NotFound { .. }) => {}
            (Kind::Other, _) => return Ok(()),
            _ => return Err(explained),
        }
        // For a missing bucket some servers report a missing object, unless they are asked for a list. The credentials
        // may not permit that; the next request will tell.
        let Some(Err(error)) = self.objects.list(None).next().await else {
            return Ok(());
        };
        let explained = self.explain(&what, &error);
        if explained.kind == Kind::NoBucket {
            Err(explained)
        } else {
            Ok(())
        }
    }

    /// Lists all objects, in pages of 1000.
    pub async fn list(&self) -> Result<Vec<ObjectInfo>, StoreError> {
        let object = |meta: ObjectMeta| {
            let modified = meta
                .last_modified
                .timestamp_nanos_opt()
                .and_then(|nanos| u64::try_from(nanos).ok());
            ObjectInfo {
                name: odd_keys::unescape(meta.location.as_ref()),
                bytes: meta.size,
                modified: modified.unwrap_or_default(),
            }
        };
        let listed = self.objects.list(None).map_ok(object).try_collect().await;
        listed.map_err(|e| self.explain(&format!("list {}", self.location), &e))
    }

    /// Reads a whole file, if it exists. Fails if it has more than `most` bytes.
    pub async fn read(&self, name: &str, most: u64) -> Result<Option<Bytes>, StoreError> {
        match self.size(name).await? {
            None => Ok(None),
            Some(size) if size > most => {
                let reason = format!("it has {size} bytes, and at most {most} are expected");
                Err(StoreError::cannot(&self.reading(name), reason))
            }
            Some(size) => self.read_first(name, size).await.map(Some),
        }
    }

    /// The first `bytes` bytes of a file. Fails if it has fewer.
    pub async fn read_first(&self, name: &str, bytes: u64) -> Result<Bytes, StoreError> {
        let whole = BytesMut::with_capacity(bytes as usize);
        let all = self.chunks(name, bytes).try_fold(whole, async |mut all, chunk| {
            all.extend_from_slice(&chunk);
            Ok(all)
        });
        all.await.map(BytesMut::freeze)
    }

    /// As [`Store::read_first`], chunk by chunk.
    pub fn chunks(&self, name: &str, bytes: u64) -> impl Stream<Item = Result<Bytes, StoreError>> {
        let ranges = (0..bytes)
            .step_by(CHUNK as usize)
            .map(move |at| at..bytes.min(at + CHUNK));
        let read = move |range: Range<u64>| async move {
            // Each request is tried again for a while, and there may be thousands.
            if let Some(error) = self.gone.get() {
                return Err(error.clone());
            }
            let expected = range.end - range.start;
            match self.objects.get_range(&path(name), range).await {
                Ok(chunk) if chunk.len() as u64 == expected => Ok(chunk),
                Ok(_) => Err(StoreError::cannot(&self.reading(name), "it is shorter than before")),
                Err(error) => {
                    let error = self.explain(&self.reading(name), &error);
                    if error.is_unavailable() {
                        let _ = self.gone.set(error.clone());
                    }
                    Err(error)
                }
            }
        };
        stream::iter(ranges).map(read).buffered(READ_AHEAD)
    }

    /// Size of a file in bytes; `None` if it does not exist.
    pub async fn size(&self, name: &str) -> Result<Option<u64>, StoreError> {
        let error = match self.objects.head(&path(name)).await {
            Ok(meta) => return Ok(Some(meta.size)),
            Err(error) => error,
        };
        let explained = self.explain(&self.reading(name), &error);
        let is_missing = matches!(error, Error::NotFound { .. }) && explained.kind != Kind::NoBucket;
        if is_missing { Ok(None) } else { Err(explained) }
    }

    /// Creates or replaces a file.
    pub async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        let put = self.objects.put(&path(name), bytes.into()).await;
        put.map(drop).map_err(|e| self.explain(&self.writing(name), &e))
    }

    /// Creates a file, unless there is one. Returns whether the file has these bytes now.
    pub async fn create(&self, name: &str, bytes: Vec<u8>) -> Result<bool, StoreError> {
        // Some servers ignore the condition of the request.
        if self.size(name).await?.is_none() {
            match self
                .objects
                .put_opts(&path(name), bytes.clone().into(), PutMode::Create.into())
                .await
            {
                Ok(_) => return Ok(true),
                // Perhaps from an earlier try of this very request.
                Err(Error::AlreadyExists { .. }) => {}
                Err(_) if self.size(name).await?.is_some() => {}
                // Other servers refuse the condition, and so do file systems without hard links.
                Err(_) => return self.write(name, bytes).await.map(|()| true),
            }
        }
        let length = bytes.len() as u64;
        Ok(self.size(name).await? == Some(length) && self.read_first(name, length).await? == bytes)
    }

    /// Starts an upload that creates or replaces a file. An existing file stays until the upload is finished.
    pub async fn upload(&self, name: &str) -> Result<Upload, StoreError> {
        let (what, names) = (self.writing(name), self.names.clone());
        let upload = self
            .objects
            .put_multipart(&path(name))
            .await
            .map_err(|e| self.explain(&what, &e))?;
        Ok(Upload {
            write: WriteMultipart::new_with_chunk_size(upload, CHUNK as usize),
            what,
            names,
        })
    }

    fn explain(&self, what: &str, error: &Error) -> StoreError {
        explain(what, self.names.as_ref(), error)
    }

    fn reading(&self, name: &str) -> String {
        format!("read {}", self.location.of(name))
    }

    fn writing(&self, name: &str) -> String {
        format!("write {}", self.location.of(name))
    }
}

/// The path of a file. What the name of an object cannot have is encoded.
fn path(name: &str) -> Path {
    Path::parse(name).unwrap_or_else(|_| Path::from(name))
}

/// A file that is uploaded in parts. At most three of them are in memory.
#[derive(Debug)]
pub struct Upload {
    write: WriteMultipart,
    what: String,
    names: Option<BucketNames>,
}

impl Upload {
    /// Appends bytes. Waits while too many parts are being sent.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let waited = self.write.wait_for_capacity(UPLOADING + 1).await;
        waited.map_err(|e| explain(&self.what, self.names.as_ref(), &e))?;
        self.write.write(bytes);
        Ok(())
    }

    /// Finishes the upload. The file is complete and durable when this returns.
    pub async fn finish(self) -> Result<(), StoreError> {
        let finished = self.write.finish().await;
        finished
            .map(drop)
            .map_err(|e| explain(&self.what, self.names.as_ref(), &e))
    }

    /// Gives the upload up. An existing file stays.
    pub async fn abort(self) {
        // If this fails, the parts stay as after an interruption, until the bucket's lifecycle rules delete them.
        let _ = self.write.abort().await;
    }
}
