//! One interface to local folders and S3 buckets, for backups and for indexing images in buckets. This is the only
//! module that depends on `object_store`.

mod cleanup;
mod folder;
mod http;
pub mod layout;
mod location;
mod s3;
mod store_error;
mod unsupported_keys;

use std::fs::{File, TryLockError};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, WriteMultipart};

use layout::MANIFEST;
pub use location::{StoreLocation, is_bucket};
pub use s3::custom_endpoint;
pub use store_error::StoreError;
use store_error::{BucketDetails, ErrorKind, explain_error};

/// Bytes per request. This is the smallest part size that S3 accepts in a multipart upload.
const CHUNK_BYTES: u64 = 5 << 20;
/// Maximum number of concurrent requests of one reader.
const READ_AHEAD_CHUNKS: usize = 4;
/// Number of parts of one upload that are in flight while the next part is being filled.
const PARTS_IN_FLIGHT: usize = 1;

/// How a store will be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessMode {
    /// `omma backup`: creates the folder if it is missing.
    Writing,
    /// `omma restore`: reads an existing backup.
    Reading,
    /// `omma index`: reads image files instead of a backup.
    Indexing,
}

/// An open folder or bucket. Writes are atomic, and durable when the call returns.
#[derive(Debug)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    /// Where the files are.
    pub location: StoreLocation,
    /// Details for error messages, or `None` for a folder.
    bucket: Option<BucketDetails>,
    /// Set when a read finds the server unavailable. Later reads then fail immediately with this error.
    outage_error: OnceLock<StoreError>,
}

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Name without the location's prefix.
    pub name: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Modification time in nanoseconds since the Unix epoch.
    pub mtime_nanos: u64,
}

impl ObjectInfo {
    /// Returns whether the object cannot be requested, because a segment of its key is empty, `.` or `..`, or contains
    /// a control character.
    pub fn has_unsupported_key(&self) -> bool {
        !self.name.is_empty() && self.name.split('/').any(unsupported_keys::is_unsupported_segment)
    }
}

impl Store {
    /// Opens a location and checks that it is reachable. The check is retried only briefly, so that a misconfiguration
    /// is reported within seconds.
    ///
    /// # Errors
    /// Fails if the folder or bucket is missing or inaccessible, or if the S3 settings are invalid.
    pub async fn open(location: StoreLocation, mode: AccessMode) -> Result<Self, StoreError> {
        let outage_error = OnceLock::new();
        match &location {
            StoreLocation::Folder(path) => {
                let backend = folder::open(path, mode);
                let objects = backend.map_err(|e| StoreError::action_failed(&format!("use {location}"), e))?;
                Ok(Self {
                    objects,
                    location,
                    bucket: None,
                    outage_error,
                })
            }
            StoreLocation::Bucket { name, prefix } => {
                let backend = s3::open(name, prefix, std::env::vars())?;
                // Check access through `probe_store`, which retries only briefly, and then switch to the normal store.
                let mut store = Self {
                    objects: backend.probe_store,
                    location,
                    bucket: Some(backend.details),
                    outage_error,
                };
                store.check_access(mode).await?;
                store.objects = backend.objects;
                Ok(store)
            }
        }
    }

    /// Locks a folder against concurrent backups until the returned file is dropped. Buckets and some network drives do
    /// not support locks, and stay unlocked.
    ///
    /// # Errors
    /// Fails if another backup holds the lock.
    pub fn lock(&self) -> Result<Option<File>, StoreError> {
        let StoreLocation::Folder(path) = &self.location else {
            return Ok(None);
        };
        let folder = File::open(path).ok();
        if let Some(Err(TryLockError::WouldBlock)) = folder.as_ref().map(File::try_lock) {
            return Err(StoreError::action_failed(
                &format!("use {}", self.location),
                "another backup is being written there",
            ));
        }
        Ok(folder)
    }

    /// Checks that the bucket exists and may be read.
    async fn check_access(&self, mode: AccessMode) -> Result<(), StoreError> {
        let action = match mode {
            // A bucket of images has no manifest, so the message should not mention one.
            AccessMode::Indexing => format!("read {}", self.location),
            AccessMode::Writing | AccessMode::Reading => self.describe_read(MANIFEST),
        };

        // Test access by requesting the first byte of the backup manifest, which need not exist. Use GET instead of
        // HEAD, because the response to HEAD has no body that explains an error.
        let Err(error) = self.objects.get_range(&object_path(MANIFEST), 0..1).await else {
            return Ok(());
        };
        let store_error = self.explain_error(&action, &error);
        match (store_error.kind, &error) {
            (ErrorKind::NoBucket, _) => return Err(store_error),
            (_, Error::NotFound { .. }) => {}
            // The error is not about access, so leave it to later requests.
            (ErrorKind::Other, _) => return Ok(()),
            _ => return Err(store_error),
        }

        // The manifest was not found, but some servers respond the same way if the whole bucket is missing. A list
        // request tells the two cases apart. Its other errors, such as a lack of permission to list, are ignored here.
        let Some(Err(error)) = self.objects.list(None).next().await else {
            return Ok(());
        };
        let store_error = self.explain_error(&action, &error);
        if store_error.kind == ErrorKind::NoBucket {
            Err(store_error)
        } else {
            Ok(())
        }
    }

    /// Lists all objects, requesting 1,000 at a time.
    ///
    /// # Errors
    /// Fails if a request fails or the server truncates the listing.
    pub async fn list(&self) -> Result<Vec<ObjectInfo>, StoreError> {
        let to_object_info = |meta: ObjectMeta| {
            let mtime_nanos = meta
                .last_modified
                .timestamp_nanos_opt()
                .and_then(|nanos| u64::try_from(nanos).ok());
            ObjectInfo {
                name: unsupported_keys::unescape(meta.location.as_ref()),
                bytes: meta.size,
                mtime_nanos: mtime_nanos.unwrap_or_default(),
            }
        };
        let result = self.objects.list(None).map_ok(to_object_info).try_collect().await;
        result.map_err(|e| self.explain_error(&format!("list {}", self.location), &e))
    }

    /// Reads a whole file. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file is larger than `max_bytes` or cannot be read.
    pub async fn read(&self, name: &str, max_bytes: u64) -> Result<Option<Bytes>, StoreError> {
        match self.size(name).await? {
            None => Ok(None),
            Some(size) if size > max_bytes => {
                let reason = format!("it has {size} bytes, and at most {max_bytes} are expected");
                Err(StoreError::action_failed(&self.describe_read(name), reason))
            }
            Some(size) => self.read_exact(name, size).await.map(Some),
        }
    }

    /// Reads the first `bytes` bytes of a file.
    ///
    /// # Errors
    /// Fails if the file is shorter or cannot be read.
    pub async fn read_exact(&self, name: &str, bytes: u64) -> Result<Bytes, StoreError> {
        let buffer = BytesMut::with_capacity(bytes as usize);
        let content = self
            .read_chunks(name, bytes)
            .try_fold(buffer, async |mut content, chunk| {
                content.extend_from_slice(&chunk);
                Ok(content)
            });
        content.await.map(BytesMut::freeze)
    }

    /// Streams the first `bytes` bytes of a file in chunks. Yields an error if the file is shorter or cannot be read.
    pub fn read_chunks(&self, name: &str, bytes: u64) -> impl Stream<Item = Result<Bytes, StoreError>> {
        let ranges = (0..bytes)
            .step_by(CHUNK_BYTES as usize)
            .map(move |offset| offset..bytes.min(offset + CHUNK_BYTES));
        let read = move |range: Range<u64>| async move {
            // Fail at once if an earlier read found the server unavailable. Otherwise, each of possibly thousands of
            // reads would go through its own retries.
            if let Some(error) = self.outage_error.get() {
                return Err(error.clone());
            }
            let expected_bytes = range.end - range.start;
            match self.objects.get_range(&object_path(name), range).await {
                Ok(chunk) if chunk.len() as u64 == expected_bytes => Ok(chunk),
                Ok(_) => Err(StoreError::action_failed(
                    &self.describe_read(name),
                    "it is shorter than before",
                )),
                Err(error) => {
                    let error = self.explain_error(&self.describe_read(name), &error);
                    if error.is_unavailable() {
                        let _ = self.outage_error.set(error.clone());
                    }
                    Err(error)
                }
            }
        };
        stream::iter(ranges).map(read).buffered(READ_AHEAD_CHUNKS)
    }

    /// Returns the size of a file in bytes, or `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the request fails or the bucket does not exist.
    pub async fn size(&self, name: &str) -> Result<Option<u64>, StoreError> {
        let error = match self.objects.head(&object_path(name)).await {
            Ok(meta) => return Ok(Some(meta.size)),
            Err(error) => error,
        };
        let store_error = self.explain_error(&self.describe_read(name), &error);
        let is_missing = matches!(error, Error::NotFound { .. }) && store_error.kind != ErrorKind::NoBucket;
        if is_missing { Ok(None) } else { Err(store_error) }
    }

    /// Creates or replaces a file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        let put = self.objects.put(&object_path(name), bytes.into()).await;
        put.map(drop)
            .map_err(|e| self.explain_error(&self.describe_write(name), &e))
    }

    /// Creates a file unless it already exists. Returns whether the file now has exactly this content.
    ///
    /// # Errors
    /// Fails if the file can neither be written nor read back.
    pub async fn create_if_absent(&self, name: &str, bytes: Vec<u8>) -> Result<bool, StoreError> {
        // Check explicitly whether the file exists, because some servers ignore `PutMode::Create` and overwrite it.
        if self.size(name).await?.is_none() {
            match self
                .objects
                .put_opts(&object_path(name), bytes.clone().into(), PutMode::Create.into())
                .await
            {
                Ok(_) => return Ok(true),
                // An earlier attempt of this same request may have created the file, so compare the content below.
                Err(Error::AlreadyExists { .. }) => {}
                Err(_) if self.size(name).await?.is_some() => {}
                // Some servers do not support conditional writes, nor do file systems without hard links. The file
                // still does not exist, so fall back to an unconditional write.
                Err(_) => return self.write(name, bytes).await.map(|()| true),
            }
        }

        let length = bytes.len() as u64;
        Ok(self.size(name).await? == Some(length) && self.read_exact(name, length).await? == bytes)
    }

    /// Starts an upload that creates or replaces a file. An existing file stays until the upload is finished.
    ///
    /// # Errors
    /// Fails if the server rejects the upload or cannot be reached.
    pub async fn start_upload(&self, name: &str) -> Result<Upload, StoreError> {
        let action = self.describe_write(name);
        let bucket = self.bucket.clone();

        let upload = self
            .objects
            .put_multipart(&object_path(name))
            .await
            .map_err(|e| self.explain_error(&action, &e))?;
        Ok(Upload {
            writer: WriteMultipart::new_with_chunk_size(upload, CHUNK_BYTES as usize),
            action,
            bucket,
        })
    }

    fn explain_error(&self, action: &str, error: &Error) -> StoreError {
        explain_error(action, self.bucket.as_ref(), error)
    }

    fn describe_read(&self, name: &str) -> String {
        format!("read {}", self.location.display_path(name))
    }

    fn describe_write(&self, name: &str) -> String {
        format!("write {}", self.location.display_path(name))
    }
}

/// Converts a file name to an object path, percent-encoding it if it is not valid as it is.
fn object_path(name: &str) -> Path {
    Path::parse(name).unwrap_or_else(|_| Path::from(name))
}

/// A multipart upload. At most three parts are in memory at a time.
#[derive(Debug)]
pub struct Upload {
    writer: WriteMultipart,
    /// Describes the upload in error messages, for example "write s3://bucket/file".
    action: String,
    bucket: Option<BucketDetails>,
}

impl Upload {
    /// Appends bytes. Waits while too many parts are being sent.
    ///
    /// # Errors
    /// Fails if an earlier part could not be uploaded.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let result = self.writer.wait_for_capacity(PARTS_IN_FLIGHT + 1).await;
        result.map_err(|e| explain_error(&self.action, self.bucket.as_ref(), &e))?;
        self.writer.write(bytes);
        Ok(())
    }

    /// Finishes the upload. The file is complete and durable when this returns.
    ///
    /// # Errors
    /// Fails if a part could not be uploaded or the server cannot complete the upload.
    pub async fn finish(self) -> Result<(), StoreError> {
        let result = self.writer.finish().await;
        result
            .map(drop)
            .map_err(|e| explain_error(&self.action, self.bucket.as_ref(), &e))
    }

    /// Aborts the upload. An existing file is left unchanged.
    pub async fn abort(self) {
        // Errors are ignored. The uploaded parts then remain until the bucket's lifecycle rules delete them, as they
        // do when the process is killed.
        let _ = self.writer.abort().await;
    }
}
