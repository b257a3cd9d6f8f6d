//! Integrity checks for fjall, the LSM storage engine.
//!
//! fjall misses some corruption, or mistakes it for a torn write; this module detects such corruption. fjall also
//! rejects some harmless torn writes as corruption; this module repairs them.
//!
//! This module parses fjall's files directly, so it depends on the on-disk format of the pinned fjall version:
//!
//! - `keyspaces/ID/vN` is a *manifest*: the list of the SSTables of one *table* (which fjall calls a keyspace).
//! - `keyspaces/ID/current` holds the number `N` of the current manifest, and its checksum.
//! - `N.jnl` is a journal. It is a sequence of batches, followed by zeros. Each batch consists of a start marker, its
//!   items, and an end marker with the checksum of the items. Each of these begins with a one-byte tag.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Buf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

const TAG_START: u8 = 1;
const TAG_ITEM: u8 = 2;
const TAG_END: u8 = 3;
/// Size of a batch's start marker, and also of its end marker.
const MARKER_BYTES: usize = 13;
/// Size of an item without its key and value.
const ITEM_HEADER_BYTES: usize = 21;
/// The highest sequence number that does not make fjall panic.
const MAX_SEQUENCE: u64 = i64::MAX as u64;

/// Checks the manifests and journals of the store in the directory `path`, without modifying them.
///
/// # Errors
/// Reports damage as [`ErrorKind::InvalidData`]. Also fails on I/O errors.
pub(super) fn check(path: &Path) -> io::Result<()> {
    check_manifests(path)?;
    check_journals(path)
}

fn damaged(file: &Path, problem: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{} {problem}", file.display()))
}

/// Verifies the checksum of each table's current manifest.
///
/// fjall stores these checksums but never verifies them, so a flipped bit could silently drop records, or make every
/// startup panic. That panic cannot be caught, because fjall panics again while it cleans up.
///
/// A crash cannot cause a mismatch: fjall fsyncs a manifest before `current` points to it, and never modifies it
/// afterward.
fn check_manifests(path: &Path) -> io::Result<()> {
    let Ok(table_dirs) = std::fs::read_dir(path.join("keyspaces")) else {
        return Ok(());
    };

    for table_dir in table_dirs.flatten() {
        // Leave missing files to fjall, which cleans up after the interrupted creation or deletion of a table.
        let Ok(current) = std::fs::read(table_dir.path().join("current")) else {
            continue;
        };
        let Some((number, checksum)) = current.split_first_chunk::<8>() else {
            continue;
        };
        let manifest_path = table_dir.path().join(format!("v{}", u64::from_le_bytes(*number)));
        let Ok(manifest) = std::fs::read(&manifest_path) else {
            continue;
        };

        if checksum.first_chunk::<16>() != Some(&xxh3_128(&manifest).to_le_bytes()) {
            return Err(damaged(&manifest_path, "does not match its checksum"));
        }
    }
    Ok(())
}

/// Checks that the batches in the journals are in order, and that none is missing in the middle.
///
/// No checksum covers a batch's sequence number, so a flipped bit could make old values override newer ones. Also,
/// fjall treats damage in any journal as a torn write, skips the rest of that journal, and continues with the next one.
///
/// A crash cannot leave such a gap, because fjall fsyncs a journal before it starts the next one.
fn check_journals(path: &Path) -> io::Result<()> {
    // Sequence numbers increase only within a table, because fjall may reuse those of a dropped table.
    let mut last_sequence_by_table = HashMap::new();
    // A journal that could not be read to its end. It counts as damaged if a later journal has a batch.
    let mut incomplete_journal: Option<&Path> = None;

    let journal_paths = list_journals(path)?;
    for (number, journal_path) in &journal_paths {
        let mut journal = match File::open(journal_path) {
            Ok(file) => BufReader::with_capacity(64 << 10, file),
            // Another process has the store open and has just deleted the journal. fjall will report the lock conflict.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };

        while has_next_batch(&mut journal)? {
            let BatchInfo { table_id, sequence } = match read_batch(&mut journal) {
                Ok(batch) => batch,
                Err(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) => {
                    incomplete_journal = Some(journal_path);
                    break;
                }
                Err(error) => return Err(error),
            };
            if let Some(earlier_journal) = incomplete_journal {
                return Err(damaged(earlier_journal, "is incomplete, but a later journal has data"));
            }

            let previous_sequence = last_sequence_by_table.insert(table_id, sequence);
            if previous_sequence >= Some(sequence) || sequence > MAX_SEQUENCE {
                return Err(damaged(journal_path, "has batches that are out of order"));
            }
        }

        // Zeros that are followed by more data are a lost sector, not the end of the journal.
        let has_next_journal = journal_paths.contains_key(&(number + 1));
        if has_next_journal && !is_rest_all_zeros(&mut journal)? {
            incomplete_journal = Some(journal_path);
        }
    }
    Ok(())
}

/// Truncates the newest journal before its first batch with a wrong checksum, and returns whether it did.
///
/// A power failure can leave holes anywhere in the unflushed part of the journal, but fjall only tolerates a missing
/// end. A bad batch with a sequence number below `flush_watermark` was already fsynced. It is damaged, not torn, and is
/// left in place.
pub(super) fn truncate_torn_write(path: &Path, flush_watermark: u64) -> io::Result<bool> {
    let Some((_, newest_path)) = list_journals(path)?.pop_last() else {
        return Ok(false);
    };
    let mut journal = BufReader::new(File::options().read(true).write(true).open(newest_path)?);

    let mut batch_start = 0;
    while let Ok(batch) = read_batch(&mut journal) {
        let batch_end = journal.stream_position()?;
        let file = journal.get_ref();
        let mut batch_bytes = vec![0; (batch_end - batch_start) as usize];
        file.read_exact_at(&mut batch_bytes, batch_start)?;

        if !has_valid_checksum(&batch_bytes) {
            if batch.sequence < flush_watermark {
                return Ok(false);
            }
            tracing::warn!(store = %path.display(), "truncating the journal at a torn write");
            file.set_len(batch_start)?;
            file.sync_all()?;
            return Ok(true);
        }
        batch_start = batch_end;
    }
    Ok(false)
}

/// Returns whether the items of an encoded batch match the checksum that follows the tag of its end marker.
fn has_valid_checksum(batch: &[u8]) -> bool {
    let (items, end_marker) = batch[MARKER_BYTES..].split_at(batch.len() - 2 * MARKER_BYTES);
    end_marker[1..].starts_with(&xxh3_64(items).to_le_bytes())
}

/// Returns the paths of the journals by number. The highest number is the newest journal.
pub(super) fn list_journals(path: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut journals = BTreeMap::new();
    for entry in std::fs::read_dir(path)?.flatten() {
        let file = entry.path();
        if let Some(number) = journal_number(&file) {
            journals.insert(number, file);
        }
    }
    Ok(journals)
}

fn journal_number(file: &Path) -> Option<u64> {
    file.file_name()?.to_str()?.strip_suffix(".jnl")?.parse().ok()
}

/// Returns whether a batch follows, as opposed to the zeros at the end of a journal. Does not advance the reader.
///
/// Checks both the tag (1 byte) and the item count (4 bytes). A single flipped bit could zero the tag alone, and a
/// damaged batch would then be mistaken for the end of the journal.
fn has_next_batch(journal: &mut BufReader<File>) -> io::Result<bool> {
    let mut peeked = Vec::new();
    journal.by_ref().take(5).read_to_end(&mut peeked)?;
    journal.seek_relative(-(peeked.len() as i64))?;
    Ok(peeked.iter().any(|byte| *byte != 0))
}

fn is_rest_all_zeros(journal: &mut BufReader<File>) -> io::Result<bool> {
    for byte in journal.bytes() {
        if byte? != 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The fields of a journal batch that the checks need.
struct BatchInfo {
    /// fjall's ID of the table. Omma never writes to more than one table in a batch.
    table_id: u64,
    sequence: u64,
}

/// Reads past the next batch. Keys and values are skipped, because fjall verifies their checksum itself.
///
/// # Errors
/// Returns [`ErrorKind::InvalidData`] or [`ErrorKind::UnexpectedEof`] if the batch is malformed or incomplete.
fn read_batch(journal: &mut BufReader<File>) -> io::Result<BatchInfo> {
    let [TAG_START, start_marker @ ..] = read_array::<MARKER_BYTES>(journal)? else {
        return Err(ErrorKind::InvalidData.into());
    };
    let mut start_marker = start_marker.as_slice();
    let item_count = start_marker.get_u32_le();
    let sequence = start_marker.get_u64_le();

    let mut table_id = 0;
    for _ in 0..item_count {
        // The tag is followed by the value type (0 for an insertion, 1 for a tombstone) and the compression (0 for
        // none).
        let [TAG_ITEM, 0 | 1, 0, item_header @ ..] = read_array::<ITEM_HEADER_BYTES>(journal)? else {
            return Err(ErrorKind::InvalidData.into());
        };
        let mut item_header = item_header.as_slice();
        table_id = item_header.get_u64_le();
        let key_len = item_header.get_u16_le();
        let _uncompressed_value_len = item_header.get_u32_le();
        let value_len = item_header.get_u32_le();
        journal.seek_relative(i64::from(key_len) + i64::from(value_len))?;
    }

    // The end marker closes with fjall's magic number.
    let [TAG_END, .., b'F', b'J', b'L', 3] = read_array::<MARKER_BYTES>(journal)? else {
        return Err(ErrorKind::InvalidData.into());
    };
    Ok(BatchInfo { table_id, sequence })
}

fn read_array<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}
