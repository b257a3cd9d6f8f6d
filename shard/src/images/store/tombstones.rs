//! Reads and writes tombstones, which remember the external versions of deleted images.
//!
//! An *external version* is a number that the client assigns to a write. A write is *stale* unless its external version
//! is greater than the stored one. Without a tombstone, a late or replayed upsert would bring a deleted image back.
//!
//! Like a document (a stored image), a tombstone is keyed by the position of its write in the Raft log, and a second
//! entry maps its image ID to that key. Backups and resharding therefore read both with a single cursor.

use omma_proto::internal::v1::{StoredCollection, Tombstone};
use prost::Message;

use super::digest;
use super::documents::DocumentReader;
use super::keys::{self, Version};
use crate::format::{damaged, message_with_checksum, read_message, read_u64, with_checksum};
use crate::group::state_machine::StateError;
use crate::store::{Batch, Lookup, TableView};

/// Approximate size in bytes of the keys and checksums of a tombstone's two entries, excluding the image ID.
const OVERHEAD_BYTES: usize = 64;

/// Approximate size in bytes of a stored tombstone.
pub(in crate::images) fn tombstone_bytes(tombstone: &Tombstone) -> u64 {
    (OVERHEAD_BYTES + tombstone.id.len() + tombstone.encoded_len()) as u64
}

/// Adds a tombstone to `batch`, and updates the size and digest of `collection`. The image ID must have neither a
/// document nor a tombstone.
pub(in crate::images) fn write_tombstone(batch: &mut Batch, collection: &mut StoredCollection, tombstone: &Tombstone) {
    let uid = collection.uid;
    let key = tombstone.key;
    batch.insert(keys::deleted_id(uid, &tombstone.id), with_checksum(&key.to_be_bytes()));
    batch.insert(keys::image_tombstone(uid, key), message_with_checksum(tombstone));
    collection.tombstone_bytes += tombstone_bytes(tombstone);
    digest::add(
        &mut collection.tombstones_digest,
        digest::hash_tombstone(uid, tombstone),
    );
}

/// Removes a tombstone in `batch`, and updates the size and digest of `collection`.
pub(in crate::images) fn remove_tombstone(batch: &mut Batch, collection: &mut StoredCollection, tombstone: &Tombstone) {
    let uid = collection.uid;
    batch.remove(keys::deleted_id(uid, &tombstone.id));
    batch.remove(keys::image_tombstone(uid, tombstone.key));
    collection.tombstone_bytes = collection.tombstone_bytes.saturating_sub(tombstone_bytes(tombstone));
    digest::add(
        &mut collection.tombstones_digest,
        -digest::hash_tombstone(uid, tombstone),
    );
}

/// Iterates over the tombstones of the collection `uid` from `first_key` on, in the order in which they were written.
pub(in crate::images) fn scan_tombstones(
    table: &TableView,
    uid: u64,
    first_key: Version,
) -> impl Iterator<Item = Result<Tombstone, StateError>> + Send + use<> {
    table
        .range(keys::image_tombstone(uid, first_key)..=keys::image_tombstone(uid, Version::MAX))
        .map(|entry| read_message("tombstone", &entry?.1))
}

impl<T: Lookup> DocumentReader<'_, T> {
    /// Reads the tombstone with this key, if it exists.
    pub(in crate::images) fn tombstone(&self, key: Version) -> Result<Option<Tombstone>, StateError> {
        self.table
            .look_up(&keys::image_tombstone(self.collection.uid, key))?
            .map(|value| read_message("tombstone", &value))
            .transpose()
    }

    /// Looks up the tombstone of an image ID. A collection without tombstones needs no table lookup.
    pub(in crate::images) fn find_tombstone(&self, id: &str) -> Result<Option<Tombstone>, StateError> {
        if self.collection.tombstone_bytes == 0 {
            return Ok(None);
        }
        let Some(entry) = self.table.look_up(&keys::deleted_id(self.collection.uid, id))? else {
            return Ok(None);
        };
        match self.tombstone(read_u64("id entry", &entry)?)? {
            Some(tombstone) => Ok(Some(tombstone)),
            None => Err(damaged("id entry", "its tombstone does not exist")),
        }
    }

    /// Whether a write of `id` with this external version is stale. The version of an expired image still counts.
    pub(in crate::images) fn is_stale(&self, id: &str, external_version: Option<u64>) -> Result<bool, StateError> {
        let Some(new_version) = external_version else {
            return Ok(false);
        };
        let stored_version = match self.find_doc_id(id)? {
            Some(doc) => self.existing_record(doc)?.external_version,
            None => self.find_tombstone(id)?.map(|tombstone| tombstone.external_version),
        };
        Ok(stored_version.is_some_and(|stored_version| new_version <= stored_version))
    }
}
