//! Reads and writes tombstones, which remember the external versions of deleted images.
//!
//! An *external version* is a number that the client assigns to a write. A write is *stale* unless its external version
//! is greater than the stored one. Without a tombstone, a late or replayed upsert would bring a deleted image back.
//!
//! Like a document (a stored image), a tombstone is keyed by the position of its write in the Raft log, and a second
//! entry maps its image ID to that key. Backups and resharding therefore read both with a single cursor.
//!
//! A tombstone may also hold an [absent image](super::absent). Such tombstones have their own range of keys, because
//! they are kept for another length of time.

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::{StoredCollection, StoredSchema, Tombstone, UpsertMode, UpsertRecord};
use omma_raft::format::{damaged, message_with_checksum, read_message, read_u64, with_checksum};
use omma_raft::store::{Batch, Lookup, TableView};
use prost::Message;

use super::documents::DocumentReader;
use super::keys::{self, Version};
use super::{absent, digest};
use crate::error::StateError;

/// Approximate size in bytes of the keys and checksums of a tombstone's two entries, excluding the image ID.
const OVERHEAD_BYTES: usize = 64;

/// Approximate size in bytes of a stored tombstone.
pub(in crate::images) fn tombstone_bytes(tombstone: &Tombstone) -> u64 {
    (OVERHEAD_BYTES + tombstone.id.len() + tombstone.encoded_len()) as u64
}

/// The external version that a tombstone remembers.
pub(in crate::images) fn external_version_of(tombstone: &Tombstone) -> Option<u64> {
    let is_set = tombstone.image.as_ref().is_none_or(|image| image.has_external_version);
    is_set.then_some(tombstone.external_version)
}

/// Converts a tombstone to a write that restores it.
pub(in crate::images) fn tombstone_record(schema: &StoredSchema, tombstone: Tombstone) -> UpsertRecord {
    let external_version = external_version_of(&tombstone);
    let last_job_id = tombstone.image.as_ref().map(|image| image.last_job_id);
    let image = tombstone.image.unwrap_or_default();
    UpsertRecord {
        id: tombstone.id,
        mode: UpsertMode::Restore.into(),
        external_version,
        values: absent::current_values(schema, &image),
        content_digest: image.content_digest,
        is_expired: image.is_expired,
        create_micros: tombstone.create_micros,
        is_tombstone: true,
        last_job_id,
        ..UpsertRecord::default()
    }
}

fn table_key(uid: CollectionUid, tombstone: &Tombstone) -> Vec<u8> {
    match tombstone.image {
        Some(_) => keys::absent_image(uid, tombstone.key),
        None => keys::image_tombstone(uid, tombstone.key),
    }
}

fn missing_since_key(uid: CollectionUid, tombstone: &Tombstone) -> Option<Vec<u8>> {
    let is_missing = tombstone.image.as_ref().is_some_and(|image| !image.is_expired);
    is_missing.then(|| keys::missing_since(uid, tombstone.create_micros, tombstone.key))
}

/// Adds a tombstone to `batch`, and updates the size and digest of `collection`. The image ID must have neither a
/// document nor a tombstone.
pub(in crate::images) fn write_tombstone(batch: &mut Batch, collection: &mut StoredCollection, tombstone: &Tombstone) {
    let uid = collection.uid();
    let key = tombstone.key;
    batch.insert(keys::deleted_id(uid, &tombstone.id), with_checksum(&key.to_be_bytes()));
    batch.insert(table_key(uid, tombstone), message_with_checksum(tombstone));
    if let Some(key) = missing_since_key(uid, tombstone) {
        batch.insert(key, []);
    }
    collection.tombstone_bytes += tombstone_bytes(tombstone);
    digest::add(
        &mut collection.tombstones_digest,
        digest::hash_tombstone(uid, tombstone),
    );
}

/// Removes a tombstone in `batch`, and updates the size and digest of `collection`.
pub(in crate::images) fn remove_tombstone(batch: &mut Batch, collection: &mut StoredCollection, tombstone: &Tombstone) {
    let uid = collection.uid();
    batch.remove(keys::deleted_id(uid, &tombstone.id));
    batch.remove(table_key(uid, tombstone));
    if let Some(key) = missing_since_key(uid, tombstone) {
        batch.remove(key);
    }
    collection.tombstone_bytes = collection.tombstone_bytes.saturating_sub(tombstone_bytes(tombstone));
    digest::add(
        &mut collection.tombstones_digest,
        -digest::hash_tombstone(uid, tombstone),
    );
}

/// Iterates over the tombstones of the collection `uid` from `first_key` on, in the order in which they were written.
pub(in crate::images) fn scan_tombstones(
    table: &TableView,
    uid: CollectionUid,
    first_key: Version,
) -> impl Iterator<Item = Result<Tombstone, StateError>> + Send + use<> {
    let mut versions = scan_version_tombstones(table, uid, first_key).peekable();
    let mut images = scan_absent_images(table, uid, first_key).peekable();
    // An error sorts first, so that no cursor can move past the entry that caused it.
    let key = |entry: &Result<Tombstone, StateError>| entry.as_ref().ok().map(|tombstone| tombstone.key);
    std::iter::from_fn(move || match (versions.peek(), images.peek()) {
        (Some(version), Some(image)) if key(image) < key(version) => images.next(),
        (Some(_), _) => versions.next(),
        (None, _) => images.next(),
    })
}

/// Like [`scan_tombstones`], for the tombstones that hold only an external version.
pub(in crate::images) fn scan_version_tombstones(
    table: &TableView,
    uid: CollectionUid,
    first_key: Version,
) -> impl Iterator<Item = Result<Tombstone, StateError>> + Send + use<> {
    table
        .range(keys::image_tombstone(uid, first_key)..=keys::image_tombstone(uid, Version::MAX))
        .map(|entry| Ok(read_message("tombstone", &entry?.1)?))
}

/// Like [`scan_tombstones`], for the tombstones that hold an absent image.
pub(in crate::images) fn scan_absent_images(
    table: &TableView,
    uid: CollectionUid,
    first_key: Version,
) -> impl Iterator<Item = Result<Tombstone, StateError>> + Send + use<> {
    table
        .range(keys::absent_image(uid, first_key)..=keys::absent_image(uid, Version::MAX))
        .map(|entry| Ok(read_message("tombstone", &entry?.1)?))
}

impl<T: Lookup> DocumentReader<'_, T> {
    /// Reads the tombstone with this key, if it exists.
    pub(in crate::images) fn tombstone(&self, key: Version) -> Result<Option<Tombstone>, StateError> {
        let uid = self.collection.uid();
        for table_key in [keys::image_tombstone(uid, key), keys::absent_image(uid, key)] {
            if let Some(value) = self.table.look_up(&table_key)? {
                return Ok(read_message("tombstone", &value).map(Some)?);
            }
        }
        Ok(None)
    }

    /// Looks up the tombstone of an image ID. A collection without tombstones needs no table lookup.
    pub(in crate::images) fn find_tombstone(&self, id: &str) -> Result<Option<Tombstone>, StateError> {
        if self.collection.tombstone_bytes == 0 {
            return Ok(None);
        }
        let Some(entry) = self.table.look_up(&keys::deleted_id(self.collection.uid(), id))? else {
            return Ok(None);
        };
        match self.tombstone(read_u64("id entry", &entry)?)? {
            Some(tombstone) => Ok(Some(tombstone)),
            None => Err(damaged("id entry", "its tombstone does not exist").into()),
        }
    }

    /// Whether a write of `id` with this external version is stale. The version of an expired image still counts.
    pub(in crate::images) fn is_stale(&self, id: &str, external_version: Option<u64>) -> Result<bool, StateError> {
        let Some(new_version) = external_version else {
            return Ok(false);
        };
        let stored_version = match self.find_doc_id(id)? {
            Some(doc) => self.existing_record(doc)?.external_version,
            None => self.find_tombstone(id)?.as_ref().and_then(external_version_of),
        };
        Ok(stored_version.is_some_and(|stored_version| new_version <= stored_version))
    }
}
