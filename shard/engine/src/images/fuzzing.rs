//! Fuzz targets for snapshots from peers and for stored records.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use omma_cluster::uid::CollectionUid;
use omma_proto_internal::v1::{CheckpointManifest, StoredCollection, StoredOutcome, StoredRecord};
use omma_raft::format::{read_message, read_u64, with_checksum};
use omma_raft::store::Store;
use prost::Message;

use super::replica::generations::state_table;
use super::store::documents::{DocumentReader, decode_embeddings, decode_value};
use super::store::{digest, keys};
use super::transfer::snapshot;

const GROUP: u32 = 1;
/// A replica numbers the successive copies of its state on disk. The fuzz target always uses the first copy.
const GENERATION: u64 = 0;
/// Only the collections with a UID below this limit are read back.
const CHECKED_UID_LIMIT: u64 = 4;

/// Installs `bytes` as a snapshot. It may be rejected, but if it is accepted, all of its records must be readable.
///
/// # Panics
/// Panics if an accepted record cannot be read, or if the store fails.
pub fn snapshot(store: &Store, bytes: &[u8]) {
    let chunks = [Ok(Bytes::copy_from_slice(bytes))];
    let table = state_table(store, GROUP, GENERATION).unwrap_or_else(|error| panic!("{error}"));
    let raft_state = Bytes::new();
    let progress = AtomicU64::new(0);
    let chunks = Box::new(chunks.into_iter());
    let no_segments = Box::new(std::iter::empty());
    let config = super::IndexingConfig::default();
    let install_result = snapshot::install(&table, &raft_state, chunks, no_segments, &config, &progress);

    if install_result.is_ok() {
        for uid in (0..CHECKED_UID_LIMIT).map(CollectionUid) {
            let encoded = table
                .get(keys::collection(uid))
                .unwrap_or_else(|error| panic!("{error}"));
            let collection: StoredCollection = encoded.and_then(|encoded| decode(&encoded)).unwrap_or_default();
            let images = DocumentReader {
                table: &*table,
                collection: &collection,
            };
            let fields: Vec<_> = images.all_fields().collect();
            let first_doc_id = 0;
            for document in images.scan(first_doc_id, &fields) {
                if let Err(error) = document {
                    panic!("{error}");
                }
            }
        }
    }

    // Clear the table for the next input. The empty prefix matches every key.
    let after_each_batch = || ();
    table
        .remove_prefix(&[], after_each_batch)
        .unwrap_or_else(|error| panic!("{error}"));
}

/// Decodes a stored value, whose type the first byte selects.
///
/// The remaining bytes are decoded twice: unchanged, and wrapped in a valid header and checksum so that they reach the
/// parser.
pub fn stored(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    let doc_id = 1;
    for value in [bytes.to_owned(), with_checksum(bytes)] {
        match kind % 6 {
            0 => drop(decode::<StoredRecord>(&value)),
            1 => drop(decode::<StoredCollection>(&value).map(|collection| digest::from_bytes(&collection.digest))),
            2 => drop(decode::<StoredOutcome>(&value)),
            3 => drop(decode_value(doc_id, &value).and_then(|value| decode_embeddings(&value.bytes))),
            4 => drop(read_u64("number", &value)),
            _ => drop(decode::<CheckpointManifest>(&value)),
        }
    }
}

fn decode<M: Message + Default>(value: &[u8]) -> Option<M> {
    read_message("record", value).ok()
}
