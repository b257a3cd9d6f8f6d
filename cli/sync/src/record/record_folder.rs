//! The records of a collection's folders: where they are, and which of them concern a folder.

use std::collections::HashSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use super::index_record::{FOLDER, IndexRecord, PREFIX, has_checksum};
use super::indexed_file::IndexedFile;
use crate::ids::{container_of, id_of};
use crate::sources::picture_file::real_parent;
use crate::sources::source::Source;
use crate::sources::stamp::Stamp;

/// The folder with the records of a collection; `None` without a cache folder. A collection that was deleted and
/// created again has another one, and so has one of another cluster.
pub(crate) fn records_folder(collection: &Collection) -> Option<PathBuf> {
    let created = collection.create_time.unwrap_or_default();
    let made = format!(
        "{}\n{}\n{}.{}",
        collection.name, collection.uid, created.seconds, created.nanos
    );
    Some(
        omma_common::cache::folder()?
            .join("indexed")
            .join(file_name(made.as_bytes())),
    )
}

/// File of a record; `None` without a cache folder.
pub(crate) fn record_file(collection: &Collection, folder: &Path, prefix: &str) -> Option<PathBuf> {
    let key = [prefix.as_bytes(), b"\n", folder.as_os_str().as_encoded_bytes()].concat();
    Some(records_folder(collection)?.join(file_name(&key)))
}

fn file_name(key: &[u8]) -> String {
    blake3::hash(key).to_hex()[..32].to_owned()
}

/// The records and journals in a folder. The lock and temporary files begin with a dot.
fn files(folder: Option<&Path>) -> Vec<PathBuf> {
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
pub(crate) fn replace(file: &Path, text: &str) -> std::io::Result<()> {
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

/// Creates the folder of a record, and waits until no other run writes there. Others wait until the result is dropped.
pub(crate) fn lock_beside(record: &Path) -> std::io::Result<File> {
    std::fs::create_dir_all(record.parent().unwrap_or(Path::new(".")))?;
    let lock = File::create(record.with_file_name(".lock"))?;
    // Some network drives have no locks.
    let _ = lock.lock();
    Ok(lock)
}

pub(crate) fn stamp_of(file: &Path) -> Option<Stamp> {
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

/// The prefix and the folder that a record names.
fn heading(record: &Path) -> Option<(String, PathBuf)> {
    let mut lines = lines(record).skip(2);
    Some((
        lines.next()?.strip_prefix(PREFIX)?.to_owned(),
        lines.next()?.strip_prefix(FOLDER)?.into(),
    ))
}

/// The folders that this machine has indexed into a collection, each after the prefix of its ids. Blocks.
pub(crate) fn indexed_folders(collection: &Collection) -> Vec<(String, PathBuf)> {
    files(records_folder(collection).as_deref())
        .iter()
        .filter_map(|file| heading(file))
        .collect()
}

/// Ids that begin with `prefix`, with their digests, in all records of a collection except `own`. Fails with the path of
/// a damaged record, which may have had any image. Blocks.
pub(crate) fn images_of_others(own: &Path, prefix: &str) -> Result<HashSet<(String, blake3::Hash)>, PathBuf> {
    let may_share = |file: &PathBuf| {
        file.file_stem() != own.file_stem()
            && heading(file).is_none_or(|(other, _)| other.starts_with(prefix) || prefix.starts_with(&other))
    };
    let others: Vec<_> = files(own.parent()).into_iter().filter(may_share).collect();
    // Journals have an extension, and no checksum.
    let is_damaged = |file: &&PathBuf| {
        file.extension().is_none() && !std::fs::read_to_string(file).is_ok_and(|text| has_checksum(&text))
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

/// The indexed folder that contains `source`, so that its pictures keep the ids that they have there. `None` if the
/// source has a record of its own, or none. Blocks.
pub(crate) fn base_folder(collection: &Collection, source: &Source, prefix: &str) -> Option<PathBuf> {
    let folder = source.common_folder()?;
    let base = IndexRecord::nearest(collection, &folder, prefix)?;
    if source.folder().as_ref() == Some(&base) {
        return None;
    }
    let record = IndexRecord::open(collection, Some(&base), prefix);
    let start = format!("{}/", id_of(prefix, folder.strip_prefix(&base).ok()?));
    let is_part = match source {
        Source::Folder(_) => record.indexed.keys().any(|id| id.starts_with(&start)),
        _ => !record.indexed.is_empty(),
    };
    is_part.then_some(base)
}

/// The prefix of the ids in earlier runs over `source`, or over a folder around it, if none was with `prefix`. Blocks.
pub(crate) fn former_prefix(collection: &Collection, source: &Source, prefix: &str) -> Option<String> {
    // Single URLs do not belong together.
    let folder = source
        .common_folder()
        .or_else(|| source.folder().filter(|_| source.is_whole()))?;
    let own = record_file(collection, &folder, prefix).filter(|own| !own.exists())?;
    let former = |record: PathBuf| {
        let (former, indexed) = heading(&record).filter(|(former, _)| former != prefix)?;
        let (is_same, depth) = match folder.starts_with(&indexed) {
            true if indexed == folder => (true, indexed.components().count()),
            true => (
                base_folder(collection, source, &former)? == indexed,
                indexed.components().count(),
            ),
            false if indexed.exists() => return None,
            false => (
                looks_moved_to(
                    &IndexRecord::open(collection, Some(&indexed), &former),
                    &former,
                    &folder,
                ),
                0,
            ),
        };
        let time = record.metadata().and_then(|metadata| metadata.modified()).ok();
        is_same.then_some((depth, time, former))
    };
    // The nearest folder, and its last run.
    files(own.parent())
        .into_iter()
        .filter_map(former)
        .max()
        .map(|(_, _, former)| former)
}

/// Whether at least half of the files of a record are in `folder`, unchanged. This only chooses the prefix: a copy of
/// some files looks the same, and must not get the right to delete the others.
fn looks_moved_to(record: &IndexRecord, prefix: &str, folder: &Path) -> bool {
    let stamp = |id: &str| stamp_of(&folder.join(id.strip_prefix(prefix)?));
    let same = record
        .indexed
        .iter()
        .filter(|(id, file)| stamp(id) == Some(file.stamp))
        .count();
    same > 0 && same * 2 >= record.indexed.keys().filter(|id| container_of(id).is_none()).count()
}

/// Gives the records of the folder `from`, which need not exist any more, to the folder `to`. Returns whether there
/// were any. Blocks.
pub(crate) fn take_over(collection: &Collection, from: &Path, to: &Path) -> std::io::Result<bool> {
    // `from` itself may be a link to the new place now.
    let real = std::path::absolute(real_parent(from).join(from.file_name().unwrap_or_default()))?;
    let records = indexed_folders(collection).into_iter();
    let mut has_found = false;
    for (prefix, folder) in records.filter(|(_, folder)| (folder == from || *folder == real) && folder != to) {
        let former = IndexRecord::open(collection, Some(&folder), &prefix);
        IndexRecord::open(collection, Some(to), &prefix).merge(former)?;
        has_found = true;
    }
    Ok(has_found)
}
