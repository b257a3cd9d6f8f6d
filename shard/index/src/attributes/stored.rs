//! Serialises the index for a checkpoint, in pieces: a sequence of [`StoredAttributes`], each after its length (u32, little-endian).
//! Each piece adds to those before it: first the keys and ids, then the attributes. The last one is empty.

use std::io::{Read, Write};

use bytes::Bytes;
use omma_proto::internal::v1::{StoredAttributes, StoredColumn, StoredPosting};
use parking_lot::RwLock;
use prost::Message;
use roaring::RoaringBitmap;

use super::AttributeIndex;
use super::bounds::Float;
use super::column::Column;
use super::dictionary::{Dictionary, Rows};
use super::posting::Posting;

/// An index of another format is built again from the records.
const FORMAT: u32 = 5;
/// Most rows or values in a piece.
const PIECE: usize = if cfg!(test) { 50 } else { 1 << 16 };

/// The bytes are not a valid index.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the attribute index is damaged or of another version: {0}")]
pub struct StoredError(String);

fn damaged(why: impl std::fmt::Display) -> StoredError {
    StoredError(why.to_string())
}

/// Serialises the records for [`AttributeIndex::restore`], without a checksum. Searches and writes wait at most for the copy of one
/// attribute, so a record that is updated meanwhile may have old and new values. Fails if [`compact()`](super::compact()) renumbers the rows meanwhile.
pub fn export(index: &RwLock<AttributeIndex>, out: &mut dyn Write) -> std::io::Result<()> {
    let (numbering, keys, living, names) = {
        let index = index.read();
        (
            index.numbering,
            index.keys.clone(),
            index.living.clone(),
            Vec::from_iter(index.columns.keys().cloned()),
        )
    };
    let unchanged = || {
        let index = Some(index.read()).filter(|index| index.numbering == numbering);
        index.ok_or_else(|| std::io::Error::other("the attribute index was compacted during its export"))
    };
    let mut write = |piece: StoredAttributes| {
        let bytes = StoredAttributes {
            format: FORMAT,
            ..piece
        }
        .encode_to_vec();
        out.write_all(&[&(bytes.len() as u32).to_le_bytes(), &bytes[..]].concat())
    };
    let (mut rows, mut last) = (living.iter().peekable(), 0);
    while rows.peek().is_some() {
        let (index, mut piece, mut ids) = (unchanged()?, StoredAttributes::default(), Vec::new());
        for row in rows.by_ref().take(PIECE) {
            piece
                .key_steps
                .push(keys.key(row) - std::mem::replace(&mut last, keys.key(row)));
            piece.id_lengths.push(index.ids.get(row).len() as u32);
            ids.extend(index.ids.get(row));
        }
        drop(index);
        write(StoredAttributes {
            ids: ids.into(),
            ..piece
        })?;
    }
    let mut new_rows = vec![None; keys.len()];
    (0..)
        .zip(&living)
        .for_each(|(new, old)| new_rows[old as usize] = Some(new));
    for name in names {
        let Some(mut column) = unchanged()?.columns.get(&name).cloned() else {
            continue;
        };
        if column.renumber(&new_rows) {
            let named = |piece| StoredAttributes {
                columns: vec![StoredColumn {
                    name: name.clone(),
                    ..piece
                }],
                ..Default::default()
            };
            pieces(&column).map(named).try_for_each(&mut write)?;
        }
    }
    write(StoredAttributes::default())
}

impl AttributeIndex {
    /// Restores what [`export`] wrote.
    pub fn restore(mut export: impl Read) -> Result<Self, StoredError> {
        let mut index = Self::default();
        loop {
            let piece = read_piece(&mut export)?;
            if piece.key_steps.is_empty() && piece.columns.is_empty() {
                index.living.insert_range(0..index.keys.len() as u32);
                for column in index.columns.values_mut() {
                    column.integers.merge();
                    column.floats.merge();
                    column.times.merge();
                }
                return Ok(index);
            }
            index.read_rows(&piece)?;
            for stored in piece.columns {
                read_column(
                    index.columns.entry(stored.name.clone()).or_default(),
                    stored,
                    index.keys.len() as u32,
                )?;
            }
        }
    }

    fn read_rows(&mut self, piece: &StoredAttributes) -> Result<(), StoredError> {
        for step in &piece.key_steps {
            let key = self.keys.last().unwrap_or(0).checked_add(*step).filter(|_| *step > 0);
            self.keys.push(key.ok_or_else(|| damaged("the keys do not ascend"))?);
        }
        let mut text = &piece.ids[..];
        for length in &piece.id_lengths {
            self.ids.push(
                text.split_off(..*length as usize)
                    .ok_or_else(|| damaged("an id is truncated"))?,
            );
        }
        let agree = self.ids.len() == self.keys.len() && text.is_empty();
        if agree {
            Ok(())
        } else {
            Err(damaged("there are more ids than keys, or fewer"))
        }
    }
}

fn read_piece(export: &mut impl Read) -> Result<StoredAttributes, StoredError> {
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    export.read_exact(&mut length).map_err(damaged)?;
    let length = u32::from_le_bytes(length) as usize;
    export.take(length as u64).read_to_end(&mut bytes).map_err(damaged)?;
    let piece = StoredAttributes::decode(&bytes[..]).map_err(damaged)?;
    if (bytes.len(), piece.format) == (length, FORMAT) {
        Ok(piece)
    } else {
        Err(damaged("a piece is truncated, or of another format"))
    }
}

fn write_bitmap(rows: &RoaringBitmap) -> Bytes {
    let mut bytes = Vec::with_capacity(rows.serialized_size());
    // Writing to memory does not fail.
    let _ = rows.serialize_into(&mut bytes);
    bytes.into()
}

/// The values of an attribute in pieces, without its name. The first one has its sets of rows.
fn pieces(column: &Column) -> impl Iterator<Item = StoredColumn> {
    let [present, falses, trues] =
        [&column.present, &column.falses, &column.trues].map(|rows| write_bitmap(&rows.to_rows()));
    let posting = |(key, rows): (&[u8], Rows)| match rows {
        Rows::Few(_) => StoredPosting {
            key: key.to_vec().into(),
            rows: rows.iter().collect(),
            bitmap: Bytes::new(),
        },
        Rows::Many(many) => StoredPosting {
            key: key.to_vec().into(),
            rows: Vec::new(),
            bitmap: write_bitmap(many),
        },
    };
    let [mut strings, mut words] = [&column.texts.strings, &column.texts.words].map(|own| own.from(&[]).map(posting));
    let (mut integers, mut floats, mut times) = (column.integers.all(), column.floats.all(), column.times.all());
    let values = std::iter::from_fn(move || {
        let mut piece = StoredColumn {
            strings: strings.by_ref().take(PIECE).collect(),
            ..StoredColumn::default()
        };
        piece.words = words.by_ref().take(PIECE).collect();
        (piece.integers, piece.integer_rows) = integers.by_ref().take(PIECE).unzip();
        (piece.floats, piece.float_rows) = floats.by_ref().take(PIECE).map(|(value, row)| (value.0, row)).unzip();
        let times = times
            .by_ref()
            .take(PIECE)
            .map(|((seconds, nanos), row)| (seconds, nanos as u32, row));
        (piece.seconds, piece.nanos, piece.time_rows) = times.collect();
        (piece != StoredColumn::default()).then_some(piece)
    });
    std::iter::once(StoredColumn {
        present,
        falses,
        trues,
        ..StoredColumn::default()
    })
    .chain(values)
}

/// Adds a piece to `column`, whose sorted lists must then be merged.
fn read_column(column: &mut Column, stored: StoredColumn, rows: u32) -> Result<(), StoredError> {
    let bitmap = |bytes: &Bytes| -> Result<Posting, StoredError> {
        let found = RoaringBitmap::deserialize_from(&bytes[..]).map_err(damaged)?;
        if found.max().is_some_and(|row| row >= rows) {
            return Err(damaged("a row does not exist"));
        }
        Ok(Posting::Many(found))
    };
    let known = |all: &[u32]| all.iter().all(|row| *row < rows);
    let lengths_agree = stored.integers.len() == stored.integer_rows.len()
        && stored.floats.len() == stored.float_rows.len()
        && [stored.nanos.len(), stored.time_rows.len()] == [stored.seconds.len(); 2];
    if !lengths_agree
        || ![&stored.integer_rows, &stored.float_rows, &stored.time_rows]
            .iter()
            .all(|r| known(r))
    {
        return Err(damaged("values and rows do not agree"));
    }
    if !stored.present.is_empty() {
        (column.present, column.falses, column.trues) = (
            bitmap(&stored.present)?,
            bitmap(&stored.falses)?,
            bitmap(&stored.trues)?,
        );
    }
    column
        .integers
        .append(stored.integers.into_iter().zip(stored.integer_rows));
    column
        .floats
        .append(stored.floats.into_iter().map(Float).zip(stored.float_rows));
    let times = stored
        .seconds
        .into_iter()
        .zip(stored.nanos.into_iter().map(|nanos| nanos as i32));
    column.times.append(times.zip(stored.time_rows));
    read_postings(&mut column.texts.strings, stored.strings, rows)?;
    read_postings(&mut column.texts.words, stored.words, rows)
}

fn read_postings(dictionary: &mut Dictionary, postings: Vec<StoredPosting>, count: u32) -> Result<(), StoredError> {
    for StoredPosting { key, mut rows, bitmap } in postings {
        if !bitmap.is_empty() {
            rows = RoaringBitmap::deserialize_from(&bitmap[..])
                .map_err(damaged)?
                .iter()
                .take(count as usize + 1)
                .collect();
        }
        let are_valid = rows.is_sorted_by(|a, b| a < b) && rows.last().is_some_and(|last| *last < count);
        if !are_valid || !dictionary.push(&key, &rows) {
            return Err(damaged("a row does not exist, or keys are out of order"));
        }
    }
    Ok(())
}
