//! Entity tags (RFC 9110, section 8.8.3), which make a put conditional.
//!
//! A tag covers what a client has put, and nothing that the cluster has made of it. So it survives moves of slots, backups
//! and a new encoding of the picture.

use omma_proto::internal::v1::{StoredCollection, StoredRecord};

use super::command::{add_sent, is_sent};
use crate::images::persist::embeddings::Embeddings;

/// Hexadecimal digits of a tag.
const DIGITS: usize = 32;

/// Whether the tag of a record may cover embeddings. If not, they need not be read.
pub(in crate::images) fn has_embeddings(record: &StoredRecord, collection: &StoredCollection) -> bool {
    collection.vectors.keys().any(|id| is_sent(&record.content_digest, &collection.vectors, id))
}

/// The tag of a record.
pub(in crate::images) fn of(record: &StoredRecord, collection: &StoredCollection, embeddings: &Embeddings) -> String {
    let sent = embeddings.iter().filter(|(id, _)| is_sent(&record.content_digest, &collection.vectors, id));
    let mut hasher = blake3::Hasher::new();
    add_sent(&mut hasher, &record.content_digest, sent.map(|(_, sent)| &sent.values), &record.attributes);
    hasher.finalize().to_hex()[..DIGITS].to_owned()
}
