//! Locates and manages the sync state files in the cache folder. There is one for each combination of collection,
//! indexed folder and ID prefix.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed. Its *journal*
//! is a file next to it that logs the uploads in progress. An image's ID is the *ID prefix* (`--prefix`) followed by
//! the file's path in the indexed folder.

use std::collections::HashSet;
use std::fs::{DirBuilder, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use super::sync_state::{FOLDER_TAG, PREFIX_TAG, SyncState, has_valid_checksum};
use crate::ids::{container_id, path_id};
use crate::indexed_file::IndexedFile;
use crate::sources::file_stat::FileStat;
use crate::sources::listing::canonical_parent;
use crate::sources::source::Source;

/// Identifies a collection across clusters, by its UID and creation time. Its name cannot do that, because a deletion
/// frees the name for another collection, and an undelete can change it.
pub fn collection_key(collection: &Collection) -> String {
    let created = collection.create_time.unwrap_or_default();
    format!("{}-{}-{}", collection.uid, created.seconds, created.nanos)
}

/// Returns the folder that holds a collection's sync state files, or `None` if there is no cache folder.
fn state_folder(collection: &Collection) -> Option<PathBuf> {
    let cache = omma_common::cache::folder()?;
    Some(cache.join("indexed").join(collection_key(collection)))
}

/// Returns the path of a sync state, or `None` if there is no cache folder.
pub(crate) fn state_file_path(collection: &Collection, folder: &Path, prefix: &str) -> Option<PathBuf> {
    let key = [prefix.as_bytes(), b"\n", folder.as_os_str().as_encoded_bytes()].concat();
    Some(state_folder(collection)?.join(hashed_name(&key)))
}

/// Derives a file name from the first 32 hexadecimal digits of the hash of `key`.
pub fn hashed_name(key: &[u8]) -> String {
    blake3::hash(key).to_hex()[..32].to_owned()
}

/// Lists the sync states and journals in a folder. Skips the lock and temporary files, whose names start with a dot.
fn list_state_files(folder: Option<&Path>) -> Vec<PathBuf> {
    let entries = folder
        .and_then(|folder| std::fs::read_dir(folder).ok())
        .into_iter()
        .flatten()
        .flatten();
    entries
        .filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'))
        .map(|entry| entry.path())
        .collect()
}

/// Replaces a file atomically, so that a concurrent run never reads half of it. Deletes it if `text` is empty.
///
/// # Errors
/// Fails if the file cannot be written or deleted.
pub fn write_atomically(file: &Path, text: &str) -> std::io::Result<()> {
    if text.is_empty() {
        return if file.exists() {
            std::fs::remove_file(file)
        } else {
            Ok(())
        };
    }

    let mut temporary = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(Path::new(".")))?;
    temporary.write_all(text.as_bytes())?;
    temporary.as_file().sync_data()?;
    temporary.persist(file).map(drop).map_err(|error| error.error)
}

/// Creates the folder of a sync state or a journal. Only its owner may open it.
pub(super) fn create_state_folder(state_path: &Path) -> std::io::Result<()> {
    let folder = state_path.parent().unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Creates a sync state's folder, and locks it against other runs until the returned file is dropped.
pub(crate) fn lock_state_folder(state_path: &Path) -> std::io::Result<File> {
    create_state_folder(state_path)?;
    let lock = File::create(state_path.with_file_name(".lock"))?;
    // Continue without the lock if locking fails, because some network drives do not support it.
    let _ = lock.lock();
    Ok(lock)
}

pub(crate) fn read_stat(file: &Path) -> Option<FileStat> {
    Some(FileStat::from(&file.metadata().ok()?))
}

fn read_lines(file: &Path) -> impl Iterator<Item = String> + use<> {
    let lines = File::open(file)
        .into_iter()
        .flat_map(|file| BufReader::new(file).split(b'\n'));
    lines
        .map_while(Result::ok)
        .map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// Reads the ID prefix and the indexed folder from a sync state.
fn read_header(state_path: &Path) -> Option<(String, PathBuf)> {
    // Skip the version line and the collection digest.
    let mut lines = read_lines(state_path).skip(2);
    Some((
        lines.next()?.strip_prefix(PREFIX_TAG)?.to_owned(),
        lines.next()?.strip_prefix(FOLDER_TAG)?.into(),
    ))
}

/// Returns the ID prefix and path of each folder that this machine has indexed into a collection.
/// Performs blocking I/O.
pub(crate) fn indexed_folders(collection: &Collection) -> Vec<(String, PathBuf)> {
    list_state_files(state_folder(collection).as_deref())
        .iter()
        .filter_map(|file| read_header(file))
        .collect()
}

/// Returns the IDs that start with `prefix`, and their digests, from all of the collection's sync states except
/// `state_path`. If one of them is damaged, returns its path as the error. Performs blocking I/O.
pub(crate) fn images_of_other_folders(
    state_path: &Path,
    prefix: &str,
) -> Result<HashSet<(String, blake3::Hash)>, PathBuf> {
    // Two sync states can only contain the same ID if one's ID prefix starts with the other's.
    let may_overlap = |file: &PathBuf| {
        file.file_stem() != state_path.file_stem()
            && read_header(file)
                .is_none_or(|(other_prefix, _)| other_prefix.starts_with(prefix) || prefix.starts_with(&other_prefix))
    };
    let other_state_files: Vec<_> = list_state_files(state_path.parent())
        .into_iter()
        .filter(may_overlap)
        .collect();

    // Only sync state files have a checksum. Journals, which are recognized by their extension, do not.
    let is_damaged = |file: &&PathBuf| {
        file.extension().is_none() && !std::fs::read_to_string(file).is_ok_and(|text| has_valid_checksum(&text))
    };
    if let Some(damaged) = other_state_files.iter().find(is_damaged) {
        return Err(damaged.clone());
    }

    let images = other_state_files
        .iter()
        .flat_map(|file| read_lines(file))
        .filter_map(|line| IndexedFile::parse(&line));
    Ok(images
        .filter(|(id, _)| id.starts_with(prefix))
        .map(|(id, file)| (id, file.digest))
        .collect())
}

/// Returns the previously indexed folder that contains `source`, so that its files can keep their IDs. Returns `None`
/// if there is no such folder, or the source has its own sync state. Performs blocking I/O.
pub(crate) fn find_base_folder(collection: &Collection, source: &Source, prefix: &str) -> Option<PathBuf> {
    let folder = source.common_folder()?;
    let base = SyncState::nearest_indexed_ancestor(collection, &folder, prefix)?;
    if source.location().as_ref() == Some(&base) {
        return None;
    }

    let sync_state = SyncState::open(collection, Some(&base), prefix);
    let id_prefix = format!("{}/", path_id(prefix, folder.strip_prefix(&base).ok()?));
    let was_indexed = match source {
        Source::Folder(_) => sync_state.indexed.keys().any(|id| id.starts_with(&id_prefix)),
        _ => !sync_state.indexed.is_empty(),
    };
    was_indexed.then_some(base)
}

/// Returns the ID prefix that earlier runs used for `source` or a parent folder, if it differs from `prefix`. Returns
/// `None` if `source` has also been indexed with `prefix`. Performs blocking I/O.
pub(crate) fn previous_prefix(collection: &Collection, source: &Source, prefix: &str) -> Option<String> {
    // URLs from the command line have no folder that links them to earlier runs.
    let folder = source
        .common_folder()
        .or_else(|| source.location().filter(|_| source.has_complete_listing()))?;
    let state_path = state_file_path(collection, &folder, prefix)?;
    if read_lines(&state_path).any(|line| IndexedFile::parse(&line).is_some()) {
        return None;
    }
    // A run whose IDs were all rejected leaves an empty sync state. Only later runs take precedence over it.
    let modification_time = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let empty_run_time = modification_time(&state_path);

    // Returns `(folder depth, modification time, ID prefix)` if the sync state at `other_path` has a different prefix
    // and covers the source. That requires its folder to contain the source, or to have been moved to the source's
    // path. A moved folder gets a depth of 0, so that it ranks last.
    let to_candidate = |other_path: PathBuf| {
        let (old_prefix, old_folder) = read_header(&other_path).filter(|(old_prefix, _)| old_prefix != prefix)?;
        let (covers_source, depth) = if folder.starts_with(&old_folder) {
            let covers_source =
                old_folder == folder || find_base_folder(collection, source, &old_prefix)? == old_folder;
            (covers_source, old_folder.components().count())
        } else if old_folder.exists() {
            return None;
        } else {
            let old_state = SyncState::open(collection, Some(&old_folder), &old_prefix);
            (looks_moved_to(&old_state, &old_prefix, &folder), 0)
        };
        let modified = modification_time(&other_path);
        (covers_source && modified >= empty_run_time).then_some((depth, modified, old_prefix))
    };

    // Prefer the nearest folder, and then the latest run.
    let (_, _, old_prefix) = list_state_files(state_path.parent())
        .into_iter()
        .filter_map(to_candidate)
        .max()?;
    Some(old_prefix)
}

/// Guesses whether an indexed folder was moved to `folder`, by checking that at least half of its files exist there
/// unchanged.
///
/// The guess only selects the ID prefix. The sync state is not transferred, because `folder` could be a partial copy,
/// and `--prune` would then delete the images of all files that were not copied.
fn looks_moved_to(sync_state: &SyncState, prefix: &str, folder: &Path) -> bool {
    let stat = |id: &str| read_stat(&folder.join(id.strip_prefix(prefix)?));
    let unchanged_count = sync_state
        .indexed
        .iter()
        .filter(|(id, file)| stat(id) == Some(file.stat))
        .count();
    // Frames, pages and archive members have IDs, but are not files of their own.
    let file_count = sync_state
        .indexed
        .keys()
        .filter(|id| container_id(id).is_none())
        .count();
    unchanged_count > 0 && unchanged_count * 2 >= file_count
}

/// Transfers the sync states of the folder `from`, which need not exist, to the folder `to`. Returns whether there were
/// any. Performs blocking I/O.
pub(crate) fn transfer_sync_states(collection: &Collection, from: &Path, to: &Path) -> std::io::Result<bool> {
    // Resolve only the parent, because `from` may now be a link to the new location.
    let canonical = std::path::absolute(canonical_parent(from).join(from.file_name().unwrap_or_default()))?;
    let folders = indexed_folders(collection).into_iter();
    let mut has_sync_states = false;
    for (prefix, folder) in folders.filter(|(_, folder)| (folder == from || *folder == canonical) && folder != to) {
        let old_state = SyncState::open(collection, Some(&folder), &prefix);
        SyncState::open(collection, Some(to), &prefix).merge(old_state)?;
        has_sync_states = true;
    }
    Ok(has_sync_states)
}
