//! Serialises the index for a checkpoint.

use bytes::Bytes;
use omma_proto::internal::v1::stored_posting::Rows;
use omma_proto::internal::v1::{StoredAttributes, StoredField, StoredPosting};
use parking_lot::RwLock;
use prost::Message;
use roaring::RoaringBitmap;

use super::AttributeIndex;
use super::bounds::Float;
use super::field::Field;
use super::ids::Ids;
use super::keys::Keys;
use super::posting::{Posting, renumbered};

/// Format 1 had neither ids nor the order of insertion. Such an index is rebuilt from the records.
const FORMAT: u32 = 2;

/// The bytes are not a valid index.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the attribute index is damaged or of another version: {0}")]
pub struct StoredError(String);

fn damaged(why: impl std::fmt::Display) -> StoredError {
    StoredError(why.to_string())
}

/// Serialises the records with keys up to `watermark`, for [`AttributeIndex::restore`]. Without a checksum. Searches and writes wait at
/// most for the copy of one attribute.
pub fn export(index: &RwLock<AttributeIndex>, watermark: u64) -> Vec<u8> {
    loop {
        // Rows are renumbered rarely, so this hardly ever repeats.
        if let Some(stored) = read_all(index, watermark) {
            return stored.encode_to_vec();
        }
    }
}

/// `None` if rows were renumbered meanwhile.
fn read_all(index: &RwLock<AttributeIndex>, watermark: u64) -> Option<StoredAttributes> {
    let (numbering, names, key_steps, new_rows) = {
        let index = index.read();
        let rows: Vec<u32> = index.living.iter().take_while(|row| index.keys.key(*row) <= watermark).collect();
        let mut new_rows = vec![None; index.keys.len()];
        (0..).zip(&rows).for_each(|(new, old)| new_rows[*old as usize] = Some(new));
        let mut last = 0;
        let step = |row: u32| {
            let key = index.keys.key(row);
            key - std::mem::replace(&mut last, key)
        };
        let key_steps = rows.into_iter().map(step).collect();
        (index.numbering, index.fields.keys().cloned().collect::<Vec<_>>(), key_steps, new_rows)
    };
    let (ids, id_lengths) = {
        let index = index.read();
        if index.numbering != numbering {
            return None;
        }
        let ids = (0..).zip(&new_rows).filter(|(_, new)| new.is_some()).map(|(row, _)| index.ids.get(row));
        let lengths = ids.clone().map(|id| id.len() as u32).collect();
        (ids.flatten().copied().collect::<Vec<u8>>().into(), lengths)
    };
    let mut fields = Vec::with_capacity(names.len());
    for name in names {
        let field = {
            let index = index.read();
            if index.numbering != numbering {
                return None;
            }
            index.fields.get(&name).cloned()
        };
        fields.extend(field.and_then(|field| write_field(&name, &field, &new_rows)));
    }
    Some(StoredAttributes { format: FORMAT, key_steps, fields, ids, id_lengths })
}

impl AttributeIndex {
    /// Restores what [`export`] returned.
    pub fn restore(mut export: impl std::io::Read) -> Result<Self, StoredError> {
        let mut bytes = Vec::new();
        export.read_to_end(&mut bytes).map_err(damaged)?;
        let stored = StoredAttributes::decode(&bytes[..]).map_err(damaged)?;
        if stored.format != FORMAT {
            return Err(damaged(format!("it has format {}; this version reads format {FORMAT}", stored.format)));
        }
        let mut keys = Keys::default();
        for step in stored.key_steps {
            let key = keys.last().unwrap_or(0).checked_add(step).filter(|_| step > 0);
            keys.push(key.ok_or_else(|| damaged("the keys do not ascend"))?);
        }
        let rows = keys.len() as u32;
        let ids = read_ids(&stored.ids, &stored.id_lengths, keys.len())?;
        let mut index = Self { living: (0..rows).collect(), keys, ids, ..Self::default() };
        for field in stored.fields {
            let (name, field) = read_field(field, rows)?;
            index.fields.insert(name, field);
        }
        Ok(index)
    }
}

fn read_ids(mut text: &[u8], lengths: &[u32], rows: usize) -> Result<Ids, StoredError> {
    let mut ids = Ids::default();
    for length in lengths {
        let (id, rest) = text.split_at_checked(*length as usize).ok_or_else(|| damaged("an id is truncated"))?;
        ids.push(id);
        text = rest;
    }
    if ids.len() == rows && text.is_empty() { Ok(ids) } else { Err(damaged("there are more ids than keys, or fewer")) }
}

fn write_rows(rows: &Posting, new_rows: &[Option<u32>]) -> Bytes {
    write_bitmap(&renumbered(&rows.to_rows(), new_rows))
}

fn write_bitmap(rows: &RoaringBitmap) -> Bytes {
    let mut bytes = Vec::with_capacity(rows.serialized_size());
    // Writing to memory does not fail.
    let _ = rows.serialize_into(&mut bytes);
    bytes.into()
}

/// `None` if no exported row has the attribute.
fn write_field(name: &str, field: &Field, new_rows: &[Option<u32>]) -> Option<StoredField> {
    let present = renumbered(&field.present(), new_rows);
    if present.is_empty() {
        return None;
    }
    let strings = field.strings.iter().filter_map(|(digest, rows)| {
        let rows = renumbered(&rows.to_rows(), new_rows);
        let rows = match (rows.len(), rows.min()) {
            (0, _) => return None,
            (1, Some(row)) => Rows::Row(row),
            _ => Rows::Bitmap(write_bitmap(&rows)),
        };
        Some(StoredPosting { digest: digest.to_vec().into(), rows: Some(rows) })
    });
    let mut stored = StoredField {
        name: name.to_owned(),
        present: write_bitmap(&present),
        falses: write_rows(&field.falses, new_rows),
        trues: write_rows(&field.trues, new_rows),
        strings: strings.collect(),
        ..StoredField::default()
    };
    let new = |row: u32| new_rows.get(row as usize).copied().flatten();
    for (value, row) in field.integers.entries().into_iter().filter_map(|(v, row)| Some((v, new(row)?))) {
        stored.integers.push(value);
        stored.integer_rows.push(row);
    }
    for (value, row) in field.floats.entries().into_iter().filter_map(|(v, row)| Some((v, new(row)?))) {
        stored.floats.push(value.0);
        stored.float_rows.push(row);
    }
    for ((seconds, nanos), row) in field.times.entries().into_iter().filter_map(|(v, row)| Some((v, new(row)?))) {
        stored.seconds.push(seconds);
        stored.nanos.push(nanos as u32);
        stored.time_rows.push(row);
    }
    Some(stored)
}

fn read_field(stored: StoredField, rows: u32) -> Result<(String, Field), StoredError> {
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
    if !lengths_agree || ![&stored.integer_rows, &stored.float_rows, &stored.time_rows].iter().all(|r| known(r)) {
        return Err(damaged("values and rows do not agree"));
    }
    let mut field = Field {
        present: bitmap(&stored.present)?,
        falses: bitmap(&stored.falses)?,
        trues: bitmap(&stored.trues)?,
        integers: stored.integers.into_iter().zip(stored.integer_rows).collect(),
        floats: stored.floats.into_iter().map(Float).zip(stored.float_rows).collect(),
        ..Field::default()
    };
    let times = stored.seconds.into_iter().zip(stored.nanos.into_iter().map(|nanos| nanos as i32));
    field.times = times.zip(stored.time_rows).collect();
    for posting in stored.strings {
        let digest = posting.digest[..].try_into().map_err(|_| damaged("a string's digest is truncated"))?;
        let rows = match posting.rows {
            Some(Rows::Row(row)) if row < rows => Posting::One(row),
            Some(Rows::Bitmap(bytes)) => bitmap(&bytes)?,
            _ => return Err(damaged("a row does not exist")),
        };
        field.strings.insert(digest, rows);
    }
    Ok((stored.name, field))
}
