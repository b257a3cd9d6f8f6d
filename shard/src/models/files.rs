//! A content-addressed store for model files on this node's disk. All methods block.
//!
//! - `files/DIGEST` is a complete file. It gets this name only after it has been verified and synced.
//! - `partial/` holds the files that are still being received from a client or a peer.
//! - `folders/RANDOM/NAME` is the directory of a loaded model, which consists of symlinks into `files`.
//! - `registered` lists the files that were registered at the last sweep.
//!
//! Only `files` and `registered` survive a restart. The store also holds *weight files*. Each contains a projection: a
//! matrix that computes the values of a collection's field from the embeddings in another field. A file is *registered*
//! if a model or a field in the cluster metadata refers to it. A *sweep* deletes the files that are no longer needed.

mod registered;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_cluster::model_files::{self, Digest};
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{
    MAX_MODEL_CHUNK_BYTES, MAX_MODEL_FILE_BYTES, MAX_MODEL_FILES, MAX_MODELS, MAX_VECTOR_FIELDS,
};
use omma_proto::v1::{ModelFile, UploadModelFileRequest};
use parking_lot::Mutex;
use tempfile::TempDir;

pub(super) use self::registered::RegisteredFiles;
use omma_raft::disk_space::DiskSpace;

/// How long an unregistered file is kept after its last use.
const UNUSED_TTL: Duration = Duration::from_secs(3600);
/// Maximum number of partial files.
const MAX_PARTIAL_FILES: usize = 16;
/// Maximum total size that the partial files will have once they are complete.
const MAX_PARTIAL_BYTES: u64 = 2 * MAX_MODEL_FILE_BYTES;
/// After this time without new data, a partial file may be deleted to make room for another.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of complete files that are not registered. Quotas limit the registered ones.
const MAX_UNREGISTERED_FILES: usize = 2 * MAX_MODELS * MAX_MODEL_FILES;
/// Maximum number of unregistered weight files from one client. Canceled requests leave such files behind.
const MAX_FILES_PER_CLIENT: usize = 2 * MAX_VECTOR_FIELDS;
/// Maximum number of one client's weight files that are still being received.
const MAX_PARTIAL_FILES_PER_CLIENT: usize = MAX_PARTIAL_FILES / 4;

/// The model files of this node.
pub(crate) struct ModelFiles {
    root: PathBuf,
    disk_space: DiskSpace,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The complete files, each with the time until which it is kept while unregistered. The time is `None` once the
    /// file has been registered.
    complete: HashMap<Digest, Option<Instant>>,
    partial: HashMap<Digest, PartialFile>,
    /// The files that were registered at the last sweep.
    registered: RegisteredFiles,
    /// The client that sent each unregistered weight file.
    senders: HashMap<Digest, u64>,
    /// Files outside the store that peers may read.
    external: HashMap<Digest, PathBuf>,
}

/// A file that is being received. Dropping it deletes it.
struct PartialFile {
    file: tempfile::NamedTempFile,
    /// The size of the complete file, in bytes.
    size: u64,
    /// Hashes and counts the bytes received so far.
    hasher: blake3::Hasher,
    last_write: Instant,
}

impl PartialFile {
    fn received_bytes(&self) -> u64 {
        self.hasher.count()
    }

    fn is_active(&self, now: Instant) -> bool {
        now < self.last_write + ABANDONED_AFTER
    }

    /// Appends and syncs `data`. Syncing gigabytes at the end instead would stall the Raft logs on the same disk.
    fn append(&mut self, data: &[u8], now: Instant) -> io::Result<()> {
        let file = self.file.as_file();
        file.write_all_at(data, self.received_bytes())?;
        file.sync_data()?;
        self.hasher.update(data);
        self.last_write = now;
        Ok(())
    }
}

impl ModelFiles {
    /// Opens the store in the directory `root`, which is created along with the first file.
    pub(crate) fn open(root: &Path, disk_space: DiskSpace) -> Self {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        for temporary in ["partial", "folders"] {
            let _ = fs::remove_dir_all(root.join(temporary));
        }

        let mut state = State {
            registered: RegisteredFiles::read(&root).unwrap_or_default(),
            ..State::default()
        };
        if let Ok(entries) = fs::read_dir(root.join("files")) {
            for entry in entries.flatten() {
                if let Ok(hash) = blake3::Hash::from_hex(entry.file_name().as_encoded_bytes()) {
                    let was_registered = state.registered.digests.contains(hash.as_bytes());
                    let keep_until = (!was_registered).then(|| Instant::now() + UNUSED_TTL);
                    state.complete.insert(hash.into(), keep_until);
                }
            }
        }
        Self {
            root,
            disk_space,
            state: Mutex::new(state),
        }
    }

    fn path(&self, digest: Digest) -> PathBuf {
        self.root
            .join("files")
            .join(blake3::Hash::from(digest).to_hex().as_str())
    }

    fn ensure_directory(&self, name: &str) -> io::Result<PathBuf> {
        let directory = self.root.join(name);
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    /// Whether there is a complete file with this digest and size. Its contents are not verified.
    pub(super) fn contains(&self, digest: Digest, size: u64) -> bool {
        self.path(digest).metadata().is_ok_and(|file| file.len() == size)
    }

    /// Appends an uploaded chunk to its file, and returns how many bytes of the file are stored. A chunk that does not
    /// start at the current end of the file is ignored, so the result tells the sender where to resume.
    ///
    /// # Errors
    /// Fails if the chunk is invalid, if there is no room, or on a disk error. If the complete file does not match its
    /// digest, it is deleted and this fails.
    pub(crate) fn store(&self, chunk: &UploadModelFileRequest) -> Result<u64, ApiError> {
        self.store_for_client(None, chunk)
    }

    /// Stores a chunk like [`ModelFiles::store`], and counts the file toward the limits of `client` until it is
    /// registered.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if the client has too many unregistered files, and the errors of [`ModelFiles::store`].
    pub(crate) fn store_for_client(
        &self,
        client: Option<u64>,
        chunk: &UploadModelFileRequest,
    ) -> Result<u64, ApiError> {
        let digest = model_files::check_upload_chunk(chunk)?;
        let size = chunk.size_bytes;
        let now = Instant::now();

        let mut state = self.state.lock();
        if let Some(client) = client {
            state.count_toward_client_limits(client, digest, now)?;
        }
        if self.contains(digest, size) {
            state.complete.insert(digest, Some(now + UNUSED_TTL));
            return Ok(size);
        }

        let received = state
            .partial
            .get(&digest)
            .filter(|file| file.size == size)
            .map_or(0, PartialFile::received_bytes);
        self.disk_space
            .check_room_for_model(size - received)
            .map_err(|full| ApiError::new(Reason::DiskFull, full.to_string()))?;
        if chunk.offset != received || (chunk.data.is_empty() && size > 0) {
            return Ok(received);
        }

        // Take the file out of the map, so that it is deleted after an error. A failed write may leave it corrupt.
        let mut partial = match state.partial.remove(&digest).filter(|file| file.size == size) {
            Some(partial) => partial,
            None => {
                state.make_room(size, now)?;
                self.create_partial(size, now).map_err(disk_error)?
            }
        };
        partial.append(&chunk.data, now).map_err(disk_error)?;

        let received = partial.received_bytes();
        if received < size {
            state.partial.insert(digest, partial);
            return Ok(received);
        }
        self.commit(&mut state, digest, partial, now)?;
        Ok(size)
    }

    fn create_partial(&self, size: u64, now: Instant) -> io::Result<PartialFile> {
        let directory = self.ensure_directory("partial")?;
        Ok(PartialFile {
            file: tempfile::NamedTempFile::new_in(directory)?,
            size,
            hasher: blake3::Hasher::new(),
            last_write: now,
        })
    }

    /// Verifies a fully received file, and durably moves it into `files`.
    fn commit(&self, state: &mut State, digest: Digest, partial: PartialFile, now: Instant) -> Result<(), ApiError> {
        if partial.hasher.finalize() != digest {
            return Err(ApiError::invalid_field(
                "digest",
                "is not the BLAKE3-256 of the file's bytes: hash and upload it again",
            ));
        }

        let directory = self.ensure_directory("files").map_err(disk_error)?;
        partial
            .file
            .persist(self.path(digest))
            .map_err(|failure| disk_error(failure.error))?;
        // Only an unregistered file gets a grace period. If a registered file had one, and its model were deleted
        // before the next sweep, the file would stay on the disk for the whole period.
        let keep_until = (!state.registered.digests.contains(&digest)).then_some(now + UNUSED_TTL);
        state.complete.insert(digest, keep_until);

        // Sync `files`, the root and the root's parent, because the first two may have just been created.
        for directory in directory.ancestors().take(3) {
            File::open(directory)
                .and_then(|directory| directory.sync_all())
                .map_err(disk_error)?;
        }
        Ok(())
    }

    /// Makes a file outside the store available to [`ModelFiles::read`].
    pub(super) fn add_external_file(&self, digest: Digest, path: PathBuf) {
        self.state.lock().external.insert(digest, path);
    }

    /// Reads up to [`MAX_MODEL_CHUNK_BYTES`] of a complete file, starting at `offset`. Returns no bytes at the end of
    /// the file.
    ///
    /// # Errors
    /// `MODEL_NOT_FOUND` if this node does not have the file. Also fails on a disk error.
    pub(crate) fn read(&self, digest: Digest, offset: u64) -> Result<Bytes, ApiError> {
        let file = self.open_file(digest).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ApiError::new(Reason::ModelNotFound, "it does not have the file"),
            _ => disk_error(error),
        })?;

        let remaining = file.metadata().map_err(disk_error)?.len().saturating_sub(offset);
        let mut data = vec![0; remaining.min(MAX_MODEL_CHUNK_BYTES as u64) as usize];
        file.read_exact_at(&mut data, offset).map_err(disk_error)?;
        Ok(data.into())
    }

    /// Opens a complete file in the store, or else an external file with this digest.
    fn open_file(&self, digest: Digest) -> io::Result<File> {
        File::open(self.path(digest)).or_else(|error| match self.state.lock().external.get(&digest) {
            Some(path) => File::open(path),
            None => Err(error),
        })
    }

    /// Returns whether the file exists and matches its digest. A corrupt file is deleted.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub(super) fn verify(&self, digest: Digest) -> Result<bool, ApiError> {
        let path = self.path(digest);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(disk_error(error)),
        };

        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(file).map_err(disk_error)?;
        let is_intact = hasher.finalize() == digest;
        if !is_intact {
            tracing::warn!(path = %path.display(), "a file of a model is damaged; it is fetched again from another node");
            fs::remove_file(&path).map_err(disk_error)?;
        }
        Ok(is_intact)
    }

    /// Returns a temporary directory with a subdirectory `name`, which contains only symlinks to `files`. The caller
    /// must have validated `files`.
    ///
    /// # Errors
    /// Fails if a digest is malformed, or on a disk error.
    pub(super) fn create_model_directory(&self, name: &str, files: &[ModelFile]) -> Result<TempDir, ApiError> {
        let directory = self
            .ensure_directory("folders")
            .and_then(TempDir::new_in)
            .map_err(disk_error)?;
        for file in files {
            let link = directory.path().join(name).join(&file.path);
            let digest = model_files::parse_digest("digest", &file.digest)?;
            if let Some(parent) = link.parent() {
                fs::create_dir_all(parent).map_err(disk_error)?;
            }
            symlink(self.path(digest), &link).map_err(disk_error)?;
        }
        Ok(directory)
    }

    /// Deletes the files that are neither `registered` nor `prepared` (needed by a model that is about to be
    /// registered). A file that used to be registered is deleted at once. Any other file is deleted [`UNUSED_TTL`]
    /// after its last use.
    pub(super) fn sweep(&self, registered: RegisteredFiles, prepared: &HashSet<Digest>, now: Instant) {
        let mut state = self.state.lock();
        state.partial.retain(|_, file| now < file.last_write + UNUSED_TTL);
        // After a restart, the metadata is behind until the log has been replayed, and may lack files that are in use.
        if registered.metadata_version < state.registered.metadata_version {
            return;
        }

        state.complete.retain(|digest, keep_until| {
            if registered.digests.contains(digest) {
                *keep_until = None;
                return true;
            }
            if prepared.contains(digest) || keep_until.is_some_and(|until| now < until) {
                return true;
            }
            // If the deletion fails, the entry stays, and the next sweep tries again.
            fs::remove_file(self.path(*digest)).is_err_and(|error| error.kind() != io::ErrorKind::NotFound)
        });

        // The record is written after the deletions, so that a restart repeats those that were interrupted.
        if registered.digests != state.registered.digests
            && let Err(error) = fs::create_dir_all(&self.root).and_then(|()| registered.write(&self.root))
        {
            tracing::debug!(%error, "cannot record which files of models are registered");
        }
        state.registered = registered;

        // A file stops counting toward its sender's limits once it is registered or deleted.
        let State {
            senders,
            complete,
            partial,
            ..
        } = &mut *state;
        senders.retain(|digest, _| partial.contains_key(digest) || complete.get(digest).is_some_and(Option::is_some));
    }
}

impl State {
    /// Records `client` as the sender of a file, unless its other files have already reached a limit.
    fn count_toward_client_limits(&mut self, client: u64, digest: Digest, now: Instant) -> Result<(), ApiError> {
        let other_files = self
            .senders
            .iter()
            .filter(|(other, sender)| **sender == client && **other != digest);
        let active_uploads = other_files
            .clone()
            .filter_map(|(other, _)| self.partial.get(other))
            .filter(|file| file.is_active(now))
            .count();
        if other_files.count() >= MAX_FILES_PER_CLIENT || active_uploads >= MAX_PARTIAL_FILES_PER_CLIENT {
            let message =
                "too many requests of this client have left projections behind: these are deleted within an hour";
            return Err(
                ApiError::new(Reason::QuotaExceeded, message).with_limit("unused projections", MAX_FILES_PER_CLIENT)
            );
        }

        self.senders.insert(digest, client);
        Ok(())
    }

    fn has_room_for_partial(&self, size: u64) -> bool {
        self.partial.len() < MAX_PARTIAL_FILES
            && size + self.partial.values().map(|file| file.size).sum::<u64>() <= MAX_PARTIAL_BYTES
    }

    /// Checks that a new file of `size` bytes may be received, after deleting abandoned partial files if necessary.
    fn make_room(&mut self, size: u64, now: Instant) -> Result<(), ApiError> {
        if !self.has_room_for_partial(size) {
            self.partial.retain(|_, file| file.is_active(now));
        }

        let unregistered_count = self
            .complete
            .keys()
            .filter(|digest| !self.registered.digests.contains(*digest))
            .count();
        if !self.has_room_for_partial(size) || unregistered_count >= MAX_UNREGISTERED_FILES {
            return Err(ApiError::new(
                Reason::Overloaded,
                "too many files of models are unfinished or unused: try again later",
            ));
        }
        Ok(())
    }
}

fn disk_error(error: io::Error) -> ApiError {
    let reason = if error.kind() == io::ErrorKind::StorageFull {
        Reason::DiskFull
    } else {
        Reason::Internal
    };
    ApiError::new(reason, format!("a shard node cannot use its folder of models: {error}"))
}

#[cfg(test)]
mod tests;
