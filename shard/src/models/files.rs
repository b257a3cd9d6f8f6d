//! The files of models on this node's disk. All methods block.
//!
//! `files/DIGEST` has its digest and is on disk before it gets that name. What is in `partial` is still being received, from a
//! client or a peer. `folders/RANDOM/NAME` is a model's folder, which consists of links. Only `files` outlasts a restart.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_MODEL_FILE_BYTES, MAX_MODEL_FILES, MAX_MODEL_PART_BYTES, MAX_MODELS, MAX_VECTOR_FIELDS};
use omma_common::model_files::{self, Digest};
use omma_proto::v1::{ModelFile, UploadModelFileRequest};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::disk_space::DiskSpace;

/// How long a file that no model has is kept after its last use.
const KEEP_UNUSED: Duration = Duration::from_secs(3600);
/// Most unfinished files, and the most bytes that they have once they are finished.
const MAX_PARTIAL: (usize, u64) = (16, 2 * MAX_MODEL_FILE_BYTES);
/// An unfinished file makes room for another one after this time without data.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of finished files that the metadata do not list. Quotas bound the listed ones.
const MAX_FILES: usize = 2 * MAX_MODELS * MAX_MODEL_FILES;
/// Most projections of one client that no field has, and most unfinished ones among them. Cancelled requests leave them behind.
const MAX_OF_CLIENT: (usize, usize) = (2 * MAX_VECTOR_FIELDS, MAX_PARTIAL.0 / 4);

pub(crate) struct ModelFiles {
    root: PathBuf,
    disk_space: DiskSpace,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The finished files, and until when each is kept although no model has it.
    finished: HashMap<Digest, Option<Instant>>,
    partial: HashMap<Digest, Partial>,
    /// The files of the cluster's models at the last sweep.
    listed: HashSet<Digest>,
    /// The clients who have sent the projections that are not listed.
    senders: HashMap<Digest, u64>,
    /// Files outside this folder that peers may read.
    elsewhere: HashMap<Digest, PathBuf>,
}

struct Partial {
    /// Deletes the file when it is dropped.
    file: tempfile::NamedTempFile,
    size: u64,
    /// Of the bytes so far; it also counts them.
    hasher: blake3::Hasher,
    last_data: Instant,
}

impl ModelFiles {
    /// Opens the folder `root`, which need not exist: it is created with the first file.
    pub(crate) fn open(root: &Path, disk_space: DiskSpace) -> Self {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        for left_over in ["partial", "folders"] {
            let _ = fs::remove_dir_all(root.join(left_over));
        }
        let digest = |file: fs::DirEntry| blake3::Hash::from_hex(file.file_name().as_encoded_bytes()).ok();
        let found = fs::read_dir(root.join("files"))
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(digest);
        let finished = found
            .map(|digest| (digest.into(), Some(Instant::now() + KEEP_UNUSED)))
            .collect();
        Self {
            root,
            disk_space,
            state: Mutex::new(State {
                finished,
                ..State::default()
            }),
        }
    }

    fn path(&self, digest: Digest) -> PathBuf {
        self.root
            .join("files")
            .join(blake3::Hash::from(digest).to_hex().as_str())
    }

    fn folder(&self, name: &str) -> io::Result<PathBuf> {
        let folder = self.root.join(name);
        fs::create_dir_all(&folder).map(|()| folder)
    }

    /// Whether there is a finished file of this digest and size. It may have been damaged since.
    pub(super) fn has(&self, digest: Digest, size: u64) -> bool {
        self.path(digest).metadata().is_ok_and(|file| file.len() == size)
    }

    /// Appends a part to its file, if that ends at the part's offset. Returns the bytes that the file has.
    ///
    /// # Errors
    /// If the part is invalid, or there is no room. If the finished file has another digest, it is deleted.
    pub(crate) fn store(&self, part: &UploadModelFileRequest) -> Result<u64, ApiError> {
        self.store_for(None, part)
    }

    /// As [`ModelFiles::store`], and charges `client` with the file until it is listed.
    pub(crate) fn store_for(&self, client: Option<u64>, part: &UploadModelFileRequest) -> Result<u64, ApiError> {
        let (digest, size, now) = (model_files::check_part(part)?, part.size_bytes, Instant::now());
        let mut state = self.state.lock();
        client.map_or(Ok(()), |client| state.charge(client, digest, now))?;
        if self.has(digest, size) {
            state.finished.insert(digest, Some(now + KEEP_UNUSED));
            return Ok(size);
        }
        let received = state
            .partial
            .get(&digest)
            .filter(|file| file.size == size)
            .map_or(0, |file| file.hasher.count());
        self.disk_space
            .check_for_model(size - received)
            .map_err(|full| ApiError::new(Reason::DiskFull, full.to_string()))?;
        if part.offset != received || part.data.is_empty() && size > 0 {
            return Ok(received);
        }
        // After an error the file is dropped, since it may have got a piece of the part.
        let mut partial = match state.partial.remove(&digest).filter(|file| file.size == size) {
            Some(partial) => partial,
            None => {
                state.make_room(size, now)?;
                let file = self
                    .folder("partial")
                    .and_then(tempfile::NamedTempFile::new_in)
                    .map_err(failed)?;
                Partial {
                    file,
                    size,
                    hasher: blake3::Hasher::new(),
                    last_data: now,
                }
            }
        };
        // Each part is synced: gigabytes at once would hold up the Raft logs on the same disk.
        let file = partial.file.as_file();
        file.write_all_at(&part.data, received)
            .and_then(|()| file.sync_data())
            .map_err(failed)?;
        let received = partial.hasher.update(&part.data).count();
        if received < size {
            state.partial.insert(
                digest,
                Partial {
                    last_data: now,
                    ..partial
                },
            );
            return Ok(received);
        }
        if partial.hasher.finalize() != digest {
            return Err(ApiError::field(
                "digest",
                "is not the BLAKE3-256 of the file's bytes: hash and upload it again",
            ));
        }
        let folder = self.folder("files").map_err(failed)?;
        partial
            .file
            .persist(self.path(digest))
            .map_err(|refused| failed(refused.error))?;
        // Its model may be dropped before the next sweep.
        let keep_until = (!state.listed.contains(&digest)).then_some(now + KEEP_UNUSED);
        state.finished.insert(digest, keep_until);
        for folder in folder.ancestors().take(3) {
            File::open(folder)
                .and_then(|folder| folder.sync_all())
                .map_err(failed)?;
        }
        Ok(size)
    }

    /// Lets [`ModelFiles::read`] read a file outside this folder.
    pub(super) fn serve_from(&self, digest: Digest, path: PathBuf) {
        self.state.lock().elsewhere.insert(digest, path);
    }

    /// Reads the part of a finished file that begins at `offset`; it is empty at the end.
    pub(crate) fn read(&self, digest: Digest, offset: u64) -> Result<Bytes, ApiError> {
        let elsewhere = |missing| {
            self.state
                .lock()
                .elsewhere
                .get(&digest)
                .ok_or(missing)
                .and_then(File::open)
        };
        let file = File::open(self.path(digest))
            .or_else(elsewhere)
            .map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => ApiError::new(Reason::ModelNotFound, "it does not have the file"),
                _ => failed(error),
            })?;
        let left = file.metadata().map_err(failed)?.len().saturating_sub(offset);
        let mut data = vec![0; left.min(MAX_MODEL_PART_BYTES as u64) as usize];
        file.read_exact_at(&mut data, offset).map_err(failed)?;
        Ok(data.into())
    }

    /// Whether the file is there and has its digest. A damaged one is deleted.
    pub(super) fn verify(&self, digest: Digest) -> Result<bool, ApiError> {
        let (path, mut hasher) = (self.path(digest), blake3::Hasher::new());
        match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => hasher.update_reader(opened.map_err(failed)?).map_err(failed)?,
        };
        let is_intact = hasher.finalize() == digest;
        if !is_intact {
            tracing::warn!(path = %path.display(), "a file of a model is damaged; it is fetched again from another node");
            fs::remove_file(&path).map_err(failed)?;
        }
        Ok(is_intact)
    }

    /// Creates a folder `name` with `files`, which have been checked, and nothing else. It is in the returned one.
    pub(super) fn link(&self, name: &str, files: &[ModelFile]) -> Result<TempDir, ApiError> {
        let outer = self.folder("folders").and_then(TempDir::new_in).map_err(failed)?;
        for file in files {
            let (link, digest) = (
                outer.path().join(name).join(&file.path),
                model_files::digest("digest", &file.digest)?,
            );
            link.parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| symlink(self.path(digest), &link))
                .map_err(failed)?;
        }
        Ok(outer)
    }

    /// Deletes the files that are neither `listed` in the metadata nor `prepared`: at once if they have been listed, and
    /// otherwise an hour after their last use.
    pub(super) fn sweep(&self, listed: &HashSet<Digest>, prepared: &HashSet<Digest>, now: Instant) {
        let mut state = self.state.lock();
        state.partial.retain(|_, file| now < file.last_data + KEEP_UNUSED);
        state.listed.clone_from(listed);
        state.finished.retain(|digest, keep_until| {
            if listed.contains(digest) {
                *keep_until = None;
            }
            let keeps =
                listed.contains(digest) || prepared.contains(digest) || keep_until.is_some_and(|until| now < until);
            keeps || fs::remove_file(self.path(*digest)).is_err_and(|error| error.kind() != io::ErrorKind::NotFound)
        });
        let State {
            senders,
            finished,
            partial,
            ..
        } = &mut *state;
        senders.retain(|digest, _| partial.contains_key(digest) || finished.get(digest).is_some_and(Option::is_some));
    }
}

impl State {
    fn charge(&mut self, client: u64, digest: Digest, now: Instant) -> Result<(), ApiError> {
        let others = self
            .senders
            .iter()
            .filter(|(other, sender)| **sender == client && **other != digest);
        let unfinished = others.clone().filter_map(|(other, _)| self.partial.get(other));
        if others.count() >= MAX_OF_CLIENT.0
            || unfinished.filter(|file| now < file.last_data + ABANDONED_AFTER).count() >= MAX_OF_CLIENT.1
        {
            let text =
                "too many requests of this client have left projections behind: these are deleted within an hour";
            return Err(ApiError::new(Reason::QuotaExceeded, text).with_limit("unused projections", MAX_OF_CLIENT.0));
        }
        self.senders.insert(digest, client);
        Ok(())
    }

    /// Checks that another file of `size` may begin. If there are too many, it drops the abandoned ones.
    fn make_room(&mut self, size: u64, now: Instant) -> Result<(), ApiError> {
        let fits = |partial: &HashMap<Digest, Partial>| {
            partial.len() < MAX_PARTIAL.0 && size + partial.values().map(|file| file.size).sum::<u64>() <= MAX_PARTIAL.1
        };
        if !fits(&self.partial) {
            self.partial.retain(|_, file| now < file.last_data + ABANDONED_AFTER);
        }
        let unlisted = self.finished.keys().filter(|digest| !self.listed.contains(*digest));
        match fits(&self.partial) && unlisted.count() < MAX_FILES {
            true => Ok(()),
            false => Err(ApiError::new(
                Reason::Overloaded,
                "too many files of models are unfinished or unused: try again later",
            )),
        }
    }
}

fn failed(error: io::Error) -> ApiError {
    let reason = if error.kind() == io::ErrorKind::StorageFull {
        Reason::DiskFull
    } else {
        Reason::Internal
    };
    ApiError::new(reason, format!("a shard node cannot use its folder of models: {error}"))
}

#[cfg(test)]
mod tests;
