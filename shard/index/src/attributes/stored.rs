//! Serializes the index for a checkpoint, and single columns to save memory.
//!
//! The format is a sequence of [`StoredAttributes`] messages, each prefixed with its length as a little-endian `u32`.
//! Each message is a chunk that adds to the previous ones: first come the keys and IDs, and then the columns. An empty
//! chunk marks the end. Removed records are left out, so the stored rows are consecutive. So are the names, values
//! and words that only removed records had, which erasure relies on.
//!
//! The index identifies a record externally by its *key*, and internally by its *row*, a dense number assigned in key
//! order. Each record also has an image ID, which is a string. A *column* is the index of one attribute.

use std::borrow::Cow;
use std::io::{Read, Write};

use bytes::Bytes;
use omma_proto_internal::v1::{StoredAttributes, StoredColumn, StoredPosting, StoredText};
use omma_text::{FieldNorm, has_hiragana};
use parking_lot::RwLock;
use prost::Message;
use roaring::RoaringBitmap;

use super::bounds::Float;
use super::column::Column;
use super::dictionary::{Dictionary, Rows};
use super::posting::PostingList;
use super::{ALLOCATION_OVERHEAD_BYTES, AttributeIndex, dense_row_map};

/// The format version. An index with a different version is rebuilt from the records.
const FORMAT_VERSION: u32 = 8;
/// The maximum number of rows, or of values of one type, in a chunk.
const MAX_CHUNK_ITEMS: usize = if cfg!(test) { 50 } else { 1 << 16 };
/// The maximum number of forward index entries in a chunk. Each can have several kilobytes.
const MAX_CHUNK_TEXTS: usize = MAX_CHUNK_ITEMS / 16;
/// The maximum size of a [`PackedColumn`]. Unpacking one of this size takes about ten microseconds.
const MAX_PACKED_BYTES: usize = 1024;

/// The error for bytes that are not a valid serialized index.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the attribute index is damaged or of another version: {0}")]
pub struct RestoreError(String);

fn corruption_error(reason: impl std::fmt::Display) -> RestoreError {
    RestoreError(reason.to_string())
}

/// Serializes the index for [`AttributeIndex::restore`]. The output has no checksum.
///
/// Searches and writes are blocked for at most the time it takes to copy one column. A record that is updated during
/// the export may therefore be written with a mix of old and new values.
///
/// # Errors
/// Fails if `out` fails, or if [`compact()`](super::compact()) renumbers the rows during the export.
pub fn export(index: &RwLock<AttributeIndex>, out: &mut dyn Write) -> std::io::Result<()> {
    let guard = index.read();
    let generation = guard.generation;
    let keys = guard.keys.clone();
    let live_rows = guard.live_rows.clone();
    let names = guard.columns.names();
    drop(guard);

    // Takes the read lock again. Fails if the generation has changed, which means that the rows were renumbered, and
    // no longer match the copies above.
    let lock_same_generation = || {
        let guard = index.read();
        if guard.generation != generation {
            return Err(std::io::Error::other(
                "the attribute index was compacted during its export",
            ));
        }
        Ok(guard)
    };

    // Keys are delta-encoded.
    let mut rows = live_rows.iter().peekable();
    let mut previous_key = 0;
    while rows.peek().is_some() {
        let guard = lock_same_generation()?;
        let mut chunk = StoredAttributes::default();
        let mut ids: Vec<u8> = Vec::new();
        for row in rows.by_ref().take(MAX_CHUNK_ITEMS) {
            let key = keys.key(row);
            chunk.key_deltas.push(key - previous_key);
            previous_key = key;

            let id = guard.ids.get(row);
            chunk.id_lengths.push(id.len() as u32);
            ids.extend_from_slice(id);
        }
        drop(guard);

        chunk.ids = ids.into();
        write_chunk(out, chunk)?;
    }

    let row_map = dense_row_map(&live_rows, keys.len());
    for name in names {
        let Some(mut column) = lock_same_generation()?.columns.get(&name).map(Cow::into_owned) else {
            continue;
        };
        // This also drops the rows of removed records.
        column.renumber(&row_map);
        if !column.present.is_empty() {
            write_column(out, &name, &column)?;
        }
    }
    write_chunk(out, StoredAttributes::default())
}

fn write_chunk(out: &mut dyn Write, mut chunk: StoredAttributes) -> std::io::Result<()> {
    chunk.format = FORMAT_VERSION;
    let bytes = chunk.encode_to_vec();
    out.write_all(&[&(bytes.len() as u32).to_le_bytes(), &bytes[..]].concat())
}

fn write_column(out: &mut dyn Write, name: &str, column: &Column) -> std::io::Result<()> {
    for mut stored_column in column_chunks(column) {
        stored_column.name = name.to_owned();
        let chunk = StoredAttributes {
            columns: vec![stored_column],
            ..StoredAttributes::default()
        };
        write_chunk(out, chunk)?;
    }
    Ok(())
}

/// Splits a non-empty column into as many chunks as its values need. The first one also has the bitmaps.
fn column_chunks(column: &Column) -> impl Iterator<Item = StoredColumn> {
    let mut bitmaps = Some(StoredColumn {
        present_rows: serialize_bitmap(&column.present.as_bitmap()),
        false_rows: serialize_bitmap(&column.false_rows.as_bitmap()),
        true_rows: serialize_bitmap(&column.true_rows.as_bitmap()),
        ..StoredColumn::default()
    });
    let mut strings = column.texts.strings.iter().map(serialize_posting);
    let mut words = column.texts.words.dictionary.iter().map(serialize_posting);
    let mut texts = column.texts.words.forward.iter().map(|entry| StoredText {
        row: entry.row,
        norm: entry.norm.0.into(),
        sequence: entry.sequence.to_vec().into(),
    });
    let mut list_numbers = column.number_lists.members.iter().map(serialize_posting);
    let mut integers = column.integers.iter();
    let mut floats = column.floats.iter().map(|(value, row)| (value.0, row));
    let mut times = column
        .times
        .iter()
        .map(|((seconds, nanos), row)| (seconds, nanos as u32, row));
    std::iter::from_fn(move || {
        let mut stored_column = StoredColumn {
            list_numbers: list_numbers.by_ref().take(MAX_CHUNK_ITEMS).collect(),
            strings: strings.by_ref().take(MAX_CHUNK_ITEMS).collect(),
            words: words.by_ref().take(MAX_CHUNK_ITEMS).collect(),
            texts: texts.by_ref().take(MAX_CHUNK_TEXTS).collect(),
            ..bitmaps.take().unwrap_or_default()
        };
        (stored_column.integers, stored_column.integer_rows) = integers.by_ref().take(MAX_CHUNK_ITEMS).unzip();
        (stored_column.floats, stored_column.float_rows) = floats.by_ref().take(MAX_CHUNK_ITEMS).unzip();
        (stored_column.seconds, stored_column.nanos, stored_column.time_rows) =
            times.by_ref().take(MAX_CHUNK_ITEMS).collect();

        (stored_column != StoredColumn::default()).then_some(stored_column)
    })
}

/// A small column, encoded as one [`StoredColumn`] without a name.
pub(super) struct PackedColumn(Box<[u8]>);

impl PackedColumn {
    /// Returns `None` if the column would take more than [`MAX_PACKED_BYTES`].
    pub(super) fn new(column: &Column) -> Option<Self> {
        if column.present.len() > MAX_PACKED_BYTES as u64 {
            return None;
        }

        // Protobuf decodes concatenated messages as one message.
        let mut bytes = Vec::new();
        for mut chunk in column_chunks(column) {
            if column.false_rows.is_empty() {
                chunk.false_rows.clear();
            }
            if column.true_rows.is_empty() {
                chunk.true_rows.clear();
            }
            if bytes.len() + chunk.encoded_len() > MAX_PACKED_BYTES {
                return None;
            }
            bytes.extend(chunk.encode_to_vec());
        }
        Some(Self(bytes.as_slice().into()))
    }

    pub(super) fn unpack(&self) -> Column {
        let mut column = Column::default();
        let result = StoredColumn::decode(&self.0[..])
            .map_err(corruption_error)
            .and_then(|stored_column| read_column(&mut column, stored_column, u32::MAX));
        assert_eq!(result, Ok(()), "a packed column must be readable");
        sort_values(&mut column);
        column
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() + ALLOCATION_OVERHEAD_BYTES
    }
}

fn serialize_posting((key, rows): (&[u8], Rows<'_>)) -> StoredPosting {
    match rows {
        Rows::Inline(_) => StoredPosting {
            key: key.to_vec().into(),
            rows: rows.iter().collect(),
            bitmap: Bytes::new(),
        },
        Rows::Bitmap(bitmap) => StoredPosting {
            key: key.to_vec().into(),
            rows: Vec::new(),
            bitmap: serialize_bitmap(bitmap),
        },
    }
}

fn serialize_bitmap(rows: &RoaringBitmap) -> Bytes {
    let mut bytes = Vec::with_capacity(rows.serialized_size());
    // Writing to memory does not fail.
    let _ = rows.serialize_into(&mut bytes);
    bytes.into()
}

impl AttributeIndex {
    /// Reads an index that [`export`] wrote.
    ///
    /// # Errors
    /// Fails if `input` cannot be read, is truncated or inconsistent, has a different format version, or has words that
    /// text analysis no longer produces.
    pub fn restore(mut input: impl Read) -> Result<Self, RestoreError> {
        let mut index = Self::default();
        // The chunks of a column are consecutive, so only one column is incomplete at a time.
        let mut incomplete: Option<(String, Column)> = None;
        loop {
            let chunk = read_chunk(&mut input)?;
            if chunk.key_deltas.is_empty() && chunk.columns.is_empty() {
                break;
            }

            index.read_rows(&chunk)?;
            let row_count = index.keys.len() as u32;
            for stored_column in chunk.columns {
                // Version 0.1.0 did not fold kana. A new format version would also rebuild all unaffected indexes.
                if stored_column.words.iter().any(|word| has_hiragana(&word.key)) {
                    return Err(corruption_error("its words were analyzed by an earlier version"));
                }
                if let Some((name, column)) = incomplete.take_if(|(name, _)| *name != stored_column.name) {
                    index.add_restored_column(name, column);
                }
                let (_, column) = incomplete.get_or_insert_with(|| (stored_column.name.clone(), Column::default()));
                read_column(column, stored_column, row_count)?;
            }
        }

        if let Some((name, column)) = incomplete {
            index.add_restored_column(name, column);
        }
        index.live_rows = super::posting::all_rows(index.keys.len());
        Ok(index)
    }

    fn add_restored_column(&mut self, name: String, mut column: Column) {
        sort_values(&mut column);
        self.columns.insert(name.into(), column);
    }

    /// Appends the keys and IDs in `chunk`.
    fn read_rows(&mut self, chunk: &StoredAttributes) -> Result<(), RestoreError> {
        for delta in &chunk.key_deltas {
            let key = self.keys.last().unwrap_or(0).checked_add(*delta).filter(|_| *delta > 0);
            self.keys
                .push(key.ok_or_else(|| corruption_error("the keys do not ascend"))?);
        }

        let mut remaining_id_bytes = &chunk.ids[..];
        for length in &chunk.id_lengths {
            let id = remaining_id_bytes
                .split_off(..*length as usize)
                .ok_or_else(|| corruption_error("an ID is truncated"))?;
            self.ids.push(id);
        }

        if self.ids.len() != self.keys.len() || !remaining_id_bytes.is_empty() {
            return Err(corruption_error("the numbers of IDs and keys differ"));
        }
        Ok(())
    }
}

fn read_chunk(input: &mut impl Read) -> Result<StoredAttributes, RestoreError> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map_err(corruption_error)?;
    let length = u32::from_le_bytes(length) as usize;

    // The buffer grows as data arrives, so a damaged length cannot cause a huge allocation.
    let mut bytes = Vec::new();
    input
        .take(length as u64)
        .read_to_end(&mut bytes)
        .map_err(corruption_error)?;

    let chunk = StoredAttributes::decode(&bytes[..]).map_err(corruption_error)?;
    if bytes.len() != length || chunk.format != FORMAT_VERSION {
        return Err(corruption_error(
            "a chunk is truncated, or has a different format version",
        ));
    }
    Ok(chunk)
}

/// Sorts the numbers and timestamps that [`read_column`] has appended.
fn sort_values(column: &mut Column) {
    column.integers.sort();
    column.floats.sort();
    column.times.sort();
}

/// Adds one chunk to `column`. After the last chunk, the caller must call [`sort_values`].
fn read_column(column: &mut Column, stored_column: StoredColumn, row_count: u32) -> Result<(), RestoreError> {
    let lengths_agree = stored_column.integers.len() == stored_column.integer_rows.len()
        && stored_column.floats.len() == stored_column.float_rows.len()
        && stored_column.nanos.len() == stored_column.seconds.len()
        && stored_column.time_rows.len() == stored_column.seconds.len();
    let rows_exist = [
        &stored_column.integer_rows,
        &stored_column.float_rows,
        &stored_column.time_rows,
    ]
    .into_iter()
    .flatten()
    .all(|row| *row < row_count);
    if !lengths_agree || !rows_exist {
        return Err(corruption_error("values and rows do not agree"));
    }

    // Only the first chunk of a column has the bitmaps.
    if !stored_column.present_rows.is_empty() {
        column.present = read_bitmap(&stored_column.present_rows, row_count)?;
        column.false_rows = read_bitmap(&stored_column.false_rows, row_count)?;
        column.true_rows = read_bitmap(&stored_column.true_rows, row_count)?;
    }

    let floats = stored_column.floats.into_iter().map(Float);
    let nanos = stored_column.nanos.into_iter().map(|nanos| nanos as i32);
    let times = stored_column.seconds.into_iter().zip(nanos);
    column
        .integers
        .append(stored_column.integers.into_iter().zip(stored_column.integer_rows));
    column.floats.append(floats.zip(stored_column.float_rows));
    column.times.append(times.zip(stored_column.time_rows));

    read_postings(&mut column.number_lists.members, stored_column.list_numbers, row_count)?;
    read_postings(&mut column.texts.strings, stored_column.strings, row_count)?;
    read_postings(&mut column.texts.words.dictionary, stored_column.words, row_count)?;
    read_texts(column, stored_column.texts, row_count)
}

fn read_texts(column: &mut Column, texts: Vec<StoredText>, row_count: u32) -> Result<(), RestoreError> {
    for StoredText { row, norm, sequence } in texts {
        if row >= row_count {
            return Err(corruption_error("a row does not exist"));
        }
        let norm = FieldNorm(u8::try_from(norm).map_err(corruption_error)?);
        column.texts.words.forward.insert(row, norm, &sequence);
    }
    Ok(())
}

fn read_bitmap(bytes: &[u8], row_count: u32) -> Result<PostingList, RestoreError> {
    if bytes.is_empty() {
        return Ok(PostingList::default());
    }
    let rows = RoaringBitmap::deserialize_from(bytes).map_err(corruption_error)?;
    if rows.max().is_some_and(|row| row >= row_count) {
        return Err(corruption_error("a row does not exist"));
    }
    Ok(PostingList::Many(rows))
}

fn read_postings(
    dictionary: &mut Dictionary,
    postings: Vec<StoredPosting>,
    row_count: u32,
) -> Result<(), RestoreError> {
    for StoredPosting { key, mut rows, bitmap } in postings {
        if !bitmap.is_empty() {
            // A damaged bitmap can have billions of rows, so read at most `row_count + 1`. Only `row_count` rows exist,
            // so a bitmap that is cut short here still contains an invalid row, and fails the check below.
            let bitmap = RoaringBitmap::deserialize_from(&bitmap[..]).map_err(corruption_error)?;
            rows = bitmap.iter().take(row_count as usize + 1).collect();
        }

        let are_valid = rows.is_sorted_by(|a, b| a < b) && rows.last().is_some_and(|last| *last < row_count);
        if !are_valid || !dictionary.push(&key, &rows) {
            return Err(corruption_error("a row does not exist, or keys are out of order"));
        }
    }
    Ok(())
}
