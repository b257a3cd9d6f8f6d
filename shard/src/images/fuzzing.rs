//! Fuzz targets for snapshots from peers and for stored records.

use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use omma_proto::internal::v1::{CheckpointManifest, StoredCollection, StoredOutcome, StoredRecord};
use prost::Message;

use super::replica::generations::state_table;
use super::store::documents::{Images, open_embeddings, open_value};
use super::store::{digest, keys};
use super::transfer::snapshot;
use crate::format::{open_message, open_u64, with_checksum};
use crate::store::Store;

const GROUP: u32 = 1;

/// Installs a snapshot, which may be refused. If it is accepted, its records must be readable.
///
/// # Panics
/// If they are not, or if the store fails.
pub fn snapshot(store: &Store, bytes: &[u8]) {
    let chunks = [Ok(Bytes::copy_from_slice(bytes))];
    let table = state_table(store, GROUP, 0).unwrap_or_else(|e| panic!("{e}"));
    let taken = snapshot::write(&table, &Bytes::new(), Box::new(chunks.into_iter()), &AtomicU64::new(0));
    if taken.is_ok() {
        for uid in 0..4 {
            let stored = table.get(keys::collection(uid)).unwrap_or_else(|e| panic!("{e}"));
            let collection: StoredCollection = stored.and_then(|stored| message(&stored)).unwrap_or_default();
            let images = Images {
                table: &*table,
                collection: &collection,
            };
            images
                .scan(0, &Vec::from_iter(images.all_fields()))
                .for_each(|one| drop(one.unwrap_or_else(|e| panic!("{e}"))));
        }
    }
    table.remove_prefix(&[], || ()).unwrap_or_else(|e| panic!("{e}"));
}

/// Decodes a stored record. The first byte selects its type. The rest is decoded as it is, and also with a valid header
/// and checksum.
pub fn stored(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    for value in [bytes.to_owned(), with_checksum(bytes)] {
        match kind % 6 {
            0 => drop(message::<StoredRecord>(&value)),
            1 => drop(message::<StoredCollection>(&value).map(|m| digest::from_bytes(&m.digest))),
            2 => drop(message::<StoredOutcome>(&value)),
            3 => drop(open_value(1, &value).and_then(|value| open_embeddings(&value.bytes))),
            4 => drop(open_u64("number", &value)),
            _ => drop(message::<CheckpointManifest>(&value)),
        }
    }
}

fn message<M: Message + Default>(value: &[u8]) -> Option<M> {
    open_message("record", value).ok()
}
