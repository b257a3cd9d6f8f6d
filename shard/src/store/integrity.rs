//! Tells damage from torn writes where fjall does not. It reads the files of the pinned version of fjall.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Buf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// In a journal, a batch is a start, its items and an end. Each begins with its tag.
const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
/// Size of a start, and of an end.
const MARK_BYTES: usize = 13;
/// fjall panics at a higher sequence number.
const MAX_SEQUENCE: u64 = i64::MAX as u64;

/// Checks the store in the folder `path`, and changes nothing. Damage is an error of the kind `InvalidData`.
pub(super) fn check(path: &Path) -> io::Result<()> {
    check_lists(path)?;
    check_journals(path)
}

fn damaged(file: &Path, problem: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{} {problem}", file.display()))
}

/// Checks each table's list of its sorted files. fjall keeps the lists' checksums but never compares them: a flipped bit
/// could remove records, or end every start in a panic. That cannot be caught, because fjall's cleanup panics, too.
///
/// No kill leaves a wrong checksum: fjall syncs a list before the file `current` names it, and never changes it after that.
fn check_lists(path: &Path) -> io::Result<()> {
    for table in std::fs::read_dir(path.join("keyspaces"))
        .into_iter()
        .flatten()
        .flatten()
    {
        // Missing files are left to fjall, which removes what remains of a table that was being created or dropped.
        let Ok(current) = std::fs::read(table.path().join("current")) else {
            continue;
        };
        let Some((number, checksum)) = current.split_first_chunk::<8>() else {
            continue;
        };
        let list = table.path().join(format!("v{}", u64::from_le_bytes(*number)));
        let Ok(bytes) = std::fs::read(&list) else { continue };
        if checksum.first_chunk::<16>() != Some(&xxh3_128(&bytes).to_le_bytes()) {
            return Err(damaged(&list, "does not have the checksum that it was written with"));
        }
    }
    Ok(())
}

/// Checks that the batches are in order, and have no gap. No checksum covers a batch's sequence number, so a flipped bit could make
/// old values the newest. And fjall takes damage in any journal for a torn write, and goes on with the next journal.
///
/// No kill leaves a gap: fjall syncs a journal before it begins the next one.
fn check_journals(path: &Path) -> io::Result<()> {
    // The order holds only within a table, because fjall may give out the numbers of a dropped table again.
    let mut newest = HashMap::new();
    let mut torn: Option<&Path> = None;
    let files = journals(path)?;
    for (number, file) in &files {
        let mut journal = match File::open(file) {
            // Another process has the store open, which fjall will say.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            opened => BufReader::with_capacity(64 << 10, opened?),
        };
        while has_more(&mut journal)? {
            let (table, sequence) = match next_batch(&mut journal) {
                Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
                    torn = Some(file);
                    break;
                }
                batch => batch?,
            };
            if let Some(earlier) = torn {
                return Err(damaged(earlier, "cannot be read to its end"));
            }
            if newest.insert(table, sequence) >= Some(sequence) || sequence > MAX_SEQUENCE {
                return Err(damaged(file, "has changes that are out of order"));
            }
        }
        if files.contains_key(&(number + 1)) && !is_rest_unused(&mut journal)? {
            torn = Some(file);
        }
    }
    Ok(())
}

/// Cuts the newest journal off before its first batch with a wrong checksum, unless that was flushed; returns whether it did.
/// A power failure can leave any part of what was not flushed unwritten, but fjall only expects that of the end.
pub(super) fn cut_torn_write(path: &Path, first_unflushed: u64) -> io::Result<bool> {
    let Some((_, newest)) = journals(path)?.pop_last() else {
        return Ok(false);
    };
    let mut journal = BufReader::new(File::options().read(true).write(true).open(newest)?);
    let mut start = 0;
    while let Ok((_, sequence)) = next_batch(&mut journal) {
        let mut batch = vec![0; (journal.stream_position()? - start) as usize];
        let file = journal.get_ref();
        file.read_exact_at(&mut batch, start)?;
        let (items, end) = batch[MARK_BYTES..].split_at(batch.len() - 2 * MARK_BYTES);
        if !end[1..].starts_with(&xxh3_64(items).to_le_bytes()) {
            let is_torn = sequence >= first_unflushed;
            if is_torn {
                tracing::warn!(store = %path.display(), "a torn write is removed from the journal, with all after it");
                file.set_len(start).and_then(|()| file.sync_all())?;
            }
            return Ok(is_torn);
        }
        start += batch.len() as u64;
    }
    Ok(false)
}

/// The journals by their numbers; the last is the newest.
fn journals(path: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let numbered = |file: PathBuf| Some((file.file_name()?.to_str()?.strip_suffix(".jnl")?.parse().ok()?, file));
    Ok(std::fs::read_dir(path)?
        .flatten()
        .filter_map(|entry| numbered(entry.path()))
        .collect())
}

/// The unused end of a journal is zeros. One flipped bit cannot clear both a batch's tag and its number of items.
fn has_more(journal: &mut BufReader<File>) -> io::Result<bool> {
    let mut next = Vec::new();
    journal.by_ref().take(5).read_to_end(&mut next)?;
    journal.seek_relative(-(next.len() as i64))?;
    Ok(next.iter().any(|byte| *byte != 0))
}

/// Tells the unused end of a journal from a sector that has become zeros.
fn is_rest_unused(journal: &mut BufReader<File>) -> io::Result<bool> {
    Ok(journal
        .bytes()
        .find(|byte| !matches!(byte, Ok(0)))
        .transpose()?
        .is_none())
}

/// Reads the table and the sequence number of a batch. It skips keys and values, whose checksum fjall compares.
fn next_batch(journal: &mut BufReader<File>) -> io::Result<(u64, u64)> {
    let invalid = || Err(ErrorKind::InvalidData.into());
    let [START, start @ ..] = read::<MARK_BYTES>(journal)? else {
        return invalid();
    };
    let mut start = start.as_slice();
    let (items, sequence, mut table) = (start.get_u32_le(), start.get_u64_le(), 0);
    for _ in 0..items {
        // An item is an insertion or a removal, and is not compressed.
        let [ITEM, 0 | 1, 0, item @ ..] = read::<21>(journal)? else {
            return invalid();
        };
        let mut item = item.as_slice();
        table = item.get_u64_le();
        let (key_bytes, _uncompressed, value_bytes) = (item.get_u16_le(), item.get_u32_le(), item.get_u32_le());
        journal.seek_relative(i64::from(key_bytes) + i64::from(value_bytes))?;
    }
    let [END, .., b'F', b'J', b'L', 3] = read::<MARK_BYTES>(journal)? else {
        return invalid();
    };
    Ok((table, sequence))
}

fn read<const N: usize>(journal: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    journal.read_exact(&mut bytes).map(|()| bytes)
}
