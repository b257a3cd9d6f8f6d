//! Locates the index records of a collection in the cache folder.

use std::collections::HashSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use super::index_record::{FOLDER_TAG, IndexRecord, PREFIX_TAG, has_valid_checksum};
use super::indexed_file::IndexedFile;
use crate::ids::{container_id, path_id};
use crate::sources::listing::canonical_parent;
use crate::sources::source::Source;
use crate::sources::stamp::Stamp;

/// Returns the folder that holds a collection's records, or `None` if there is no cache folder. A collection with the
/// same name that was recreated, or is in another cluster, gets a different folder.
pub(crate) fn records_folder(collection: &Collection) -> Option<PathBuf> {
    let created = collection.create_time.unwrap_or_default();
    let key = format!(
        "{}\n{}\n{}.{}",
        collection.name, collection.uid, created.seconds, created.nanos
    );
    Some(
        omma_common::cache::folder()?
            .join("indexed")
            .join(file_name(key.as_bytes())),
    )
}

/// Returns the path of a record, or `None` if there is no cache folder.
pub(crate) fn record_file(collection: &Collection, folder: &Path, prefix: &str) -> Option<PathBuf> {
    let key = [prefix.as_bytes(), b"\n", folder.as_os_str().as_encoded_bytes()].concat();
    Some(records_folder(collection)?.join(file_name(&key)))
}

fn file_name(key: &[u8]) -> String {
    blake3::hash(key).to_hex()[..32].to_owned()
}

/// Lists the records and journals in a folder. Skips the lock and temporary files, whose names start with a dot.
fn list_records(folder: Option<&Path>) -> Vec<PathBuf> {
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
pub(crate) fn write_atomically(file: &Path, text: &str) -> std::io::Result<()> {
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

/// Creates a record's folder, and locks it against other runs until the returned file is dropped.
pub(crate) fn lock_records(record: &Path) -> std::io::Result<File> {
    std::fs::create_dir_all(record.parent().unwrap_or(Path::new(".")))?;
    let lock = File::create(record.with_file_name(".lock"))?;
    // Some network drives do not support locks.
    let _ = lock.lock();
    Ok(lock)
}

pub(crate) fn read_stamp(file: &Path) -> Option<Stamp> {
    Some(Stamp::from(&file.metadata().ok()?))
}

fn lines(file: &Path) -> impl Iterator<Item = String> + use<> {
    let lines = File::open(file)
        .into_iter()
        .flat_map(|file| BufReader::new(file).split(b'\n'));
    lines
        .map_while(Result::ok)
        .map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// Reads the ID prefix and the indexed folder from a record.
fn read_header(record: &Path) -> Option<(String, PathBuf)> {
    let mut lines = lines(record).skip(2);
    Some((
        lines.next()?.strip_prefix(PREFIX_TAG)?.to_owned(),
        lines.next()?.strip_prefix(FOLDER_TAG)?.into(),
    ))
}

/// Returns the ID prefix and path of each folder that this machine has indexed into a collection. Blocks.
pub(crate) fn indexed_folders(collection: &Collection) -> Vec<(String, PathBuf)> {
    list_records(records_folder(collection).as_deref())
        .iter()
        .filter_map(|file| read_header(file))
        .collect()
}

/// Returns the IDs that start with `prefix`, and their digests, from all of the collection's records except
/// `record_path`. If one of them is damaged, returns its path as the error. Blocks.
pub(crate) fn images_in_other_records(
    record_path: &Path,
    prefix: &str,
) -> Result<HashSet<(String, blake3::Hash)>, PathBuf> {
    let may_overlap = |file: &PathBuf| {
        file.file_stem() != record_path.file_stem()
            && read_header(file).is_none_or(|(other, _)| other.starts_with(prefix) || prefix.starts_with(&other))
    };
    let others: Vec<_> = list_records(record_path.parent())
        .into_iter()
        .filter(may_overlap)
        .collect();

    // Journals have an extension, and no checksum.
    let is_damaged = |file: &&PathBuf| {
        file.extension().is_none() && !std::fs::read_to_string(file).is_ok_and(|text| has_valid_checksum(&text))
    };
    if let Some(damaged) = others.iter().find(is_damaged) {
        return Err(damaged.clone());
    }

    let images = others
        .iter()
        .flat_map(|file| lines(file))
        .filter_map(|line| IndexedFile::parse(&line));
    Ok(images
        .filter(|(id, _)| id.starts_with(prefix))
        .map(|(id, file)| (id, file.digest))
        .collect())
}

/// Returns the previously indexed folder that contains `source`, so that its files can keep their IDs. Returns `None`
/// if there is no such folder, or the source has its own record. Blocks.
pub(crate) fn base_folder(collection: &Collection, source: &Source, prefix: &str) -> Option<PathBuf> {
    let folder = source.common_folder()?;
    let base = IndexRecord::nearest(collection, &folder, prefix)?;
    if source.folder().as_ref() == Some(&base) {
        return None;
    }

    let record = IndexRecord::open(collection, Some(&base), prefix);
    let id_prefix = format!("{}/", path_id(prefix, folder.strip_prefix(&base).ok()?));
    let was_indexed = match source {
        Source::Folder(_) => record.indexed.keys().any(|id| id.starts_with(&id_prefix)),
        _ => !record.indexed.is_empty(),
    };
    was_indexed.then_some(base)
}

/// Returns the ID prefix of earlier runs over `source` or a parent folder, unless one of them used `prefix`. Blocks.
pub(crate) fn previous_prefix(collection: &Collection, source: &Source, prefix: &str) -> Option<String> {
    // URLs from the command line have no folder that links them to earlier runs.
    let folder = source
        .common_folder()
        .or_else(|| source.folder().filter(|_| source.is_exhaustive()))?;
    let record_path = record_file(collection, &folder, prefix).filter(|record_path| !record_path.exists())?;

    let to_candidate = |record: PathBuf| {
        let (old_prefix, old_folder) = read_header(&record).filter(|(old_prefix, _)| old_prefix != prefix)?;
        let (is_same, depth) = if folder.starts_with(&old_folder) {
            let is_same = old_folder == folder || base_folder(collection, source, &old_prefix)? == old_folder;
            (is_same, old_folder.components().count())
        } else if old_folder.exists() {
            return None;
        } else {
            let old_record = IndexRecord::open(collection, Some(&old_folder), &old_prefix);
            (looks_moved_to(&old_record, &old_prefix, &folder), 0)
        };
        let modified = record.metadata().and_then(|metadata| metadata.modified()).ok();
        is_same.then_some((depth, modified, old_prefix))
    };

    // Prefer the nearest folder, and then the latest run.
    let (_, _, old_prefix) = list_records(record_path.parent())
        .into_iter()
        .filter_map(to_candidate)
        .max()?;
    Some(old_prefix)
}

/// Returns whether at least half of a record's files exist unchanged in `folder`. This is only used to choose the
/// prefix: a partial copy looks the same, and must not be allowed to prune the other images.
fn looks_moved_to(record: &IndexRecord, prefix: &str, folder: &Path) -> bool {
    let stamp = |id: &str| read_stamp(&folder.join(id.strip_prefix(prefix)?));
    let unchanged = record
        .indexed
        .iter()
        .filter(|(id, file)| stamp(id) == Some(file.stamp))
        .count();
    unchanged > 0 && unchanged * 2 >= record.indexed.keys().filter(|id| container_id(id).is_none()).count()
}

/// Transfers the records of the folder `from`, which need not exist, to the folder `to`. Returns whether there were
/// any. Blocks.
pub(crate) fn transfer_records(collection: &Collection, from: &Path, to: &Path) -> std::io::Result<bool> {
    // Resolve only the parent, because `from` may now be a link to the new location.
    let canonical = std::path::absolute(canonical_parent(from).join(from.file_name().unwrap_or_default()))?;
    let records = indexed_folders(collection).into_iter();
    let mut has_records = false;
    for (prefix, folder) in records.filter(|(_, folder)| (folder == from || *folder == canonical) && folder != to) {
        let old_record = IndexRecord::open(collection, Some(&folder), &prefix);
        IndexRecord::open(collection, Some(to), &prefix).merge(old_record)?;
        has_records = true;
    }
    Ok(has_records)
}
