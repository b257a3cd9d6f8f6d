//! Finds the record of a folder that is part of an indexed one, or that had another path or prefix.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use omma_client::proto::Collection;

use super::ids::{frame_of, id_of};
use super::index_record::{FOLDER, IndexRecord, parse, record_file};
use super::indexed_file::IndexedFile;
use super::picture_file::PictureFile;
use super::source::Source;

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
    let folder = source.common_folder().or_else(|| source.folder().filter(|_| source.is_whole()))?;
    let own = record_file(collection, &folder, prefix).filter(|own| !own.exists())?;
    let former = |record: PathBuf| {
        let indexed = folder_of(&record).filter(|indexed| folder.starts_with(indexed) || !indexed.exists())?;
        let former = prefix_of(&record, collection, &indexed).filter(|former| former != prefix)?;
        let (is_same, depth) = match folder.starts_with(&indexed) {
            true if indexed == folder => (true, indexed.components().count()),
            true => (base_folder(collection, source, &former)? == indexed, indexed.components().count()),
            false => (looks_moved_to(&record, &former, &folder), 0),
        };
        let time = record.metadata().and_then(|metadata| metadata.modified()).ok();
        is_same.then_some((depth, time, former))
    };
    let records = std::fs::read_dir(own.parent()?).ok()?.flatten();
    // The nearest folder, and its last run.
    records.filter_map(|entry| former(entry.path())).max().map(|(_, _, former)| former)
}

/// Whether the folder of `record`, which is gone, seems to have moved to `folder`: at least half of its files are there.
fn looks_moved_to(record: &Path, prefix: &str, folder: &Path) -> bool {
    let text = std::fs::read_to_string(record).ok();
    let Some(record) = text.as_deref().and_then(parse) else { return false };
    let file = |id: &String| {
        let metadata = folder.join(id.strip_prefix(prefix)?).metadata().ok()?;
        Some(PictureFile { id: id.clone(), stamp: (&metadata).into(), ..PictureFile::default() })
    };
    has_moved(&record, &record.indexed.keys().filter_map(file).collect::<Vec<_>>())
}

/// The prefix of the ids in a record; `None` if it is of another collection. The name of the record follows from both.
fn prefix_of(record: &Path, collection: &Collection, folder: &Path) -> Option<String> {
    let lines = BufReader::new(std::fs::File::open(record).ok()?).lines();
    let (id, _) = lines.map_while(Result::ok).find_map(|line| IndexedFile::parse(&line))?;
    let mut starts = (0..=id.len()).filter_map(|end| id.get(..end));
    starts.find(|start| record_file(collection, folder, start).as_deref() == Some(record)).map(str::to_owned)
}

/// Takes over the record of a folder that is gone if at least half of its files are now in this folder, which has no
/// record yet. Returns the former path. Blocks.
pub(crate) fn take_over(
    record: &mut IndexRecord,
    collection: &Collection,
    prefix: &str,
    files: &[PictureFile],
) -> Option<PathBuf> {
    let own = record.file.clone().filter(|own| !own.exists() && record.indexed.is_empty())?;
    for entry in std::fs::read_dir(own.parent()?).ok()?.flatten() {
        let path = entry.path();
        let Some(folder) = folder_of(&path).filter(|folder| !folder.exists()) else { continue };
        if record_file(collection, &folder, prefix).as_ref() != Some(&path) {
            continue;
        }
        let text = std::fs::read_to_string(&path).ok();
        if let Some(found) = text.as_deref().and_then(parse).filter(|found| has_moved(found, files)) {
            std::fs::rename(&path, &own).ok()?;
            let before = std::mem::replace(record, found);
            (record.file, record.folder, record.expiry) = (before.file, before.folder, before.expiry);
            // It names the former path until then. If this fails, only the next renaming is not recognised.
            let digest = std::mem::take(&mut record.collection_digest);
            let _ = record.write(digest);
            return Some(folder);
        }
    }
    None
}

/// Whether at least half of the recorded files are among `files`, unchanged.
fn has_moved(record: &IndexRecord, files: &[PictureFile]) -> bool {
    let is_same = |file: &&PictureFile| {
        record.indexed.get(&file.id).is_some_and(|known| {
            known.stamp == file.stamp || (known.stamp.modified == 0 && known.stamp.bytes == file.stamp.bytes)
        })
    };
    let same = files.iter().filter(is_same).count();
    same > 0 && same * 2 >= record.indexed.keys().filter(|id| frame_of(id).is_none()).count()
}

/// The folder that a record names in its third line.
fn folder_of(record: &Path) -> Option<PathBuf> {
    let line = BufReader::new(std::fs::File::open(record).ok()?).lines().nth(2)?.ok()?;
    line.strip_prefix(FOLDER).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::indexing::Stamp;

    #[test]
    fn half_of_the_files_show_that_a_folder_has_moved() {
        let file = |id: &str, bytes| PictureFile {
            id: id.into(),
            stamp: Stamp { bytes, modified: 7 },
            ..PictureFile::default()
        };
        let all = [file("a", 1), file("b", 2), file("c", 3), file("d", 4)];
        let indexed =
            |file: &PictureFile| (file.id.clone(), IndexedFile::new(file.stamp, blake3::hash(file.id.as_bytes())));
        let mut record = IndexRecord::default();
        record.indexed.extend(all.iter().map(indexed));
        assert!(has_moved(&record, &all[..2]) && !has_moved(&record, &all[..1]));
        // Another camera has the same names.
        assert!(!has_moved(&record, &["a", "b", "c", "d"].map(|id| file(id, 9))));
    }
}
