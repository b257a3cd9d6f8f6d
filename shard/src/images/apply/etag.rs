//! Entity tags (RFC 9110, section 8.8.3), which make a put conditional.
//!
//! A tag covers what a client has put, and nothing that the cluster has made of it. So it survives moves of slots, backups
//! and a new encoding of the picture.

use omma_proto::internal::v1::StoredRecord;

use super::command::add_sent;
use crate::group::state_machine::StateError;

/// Hexadecimal digits of a tag.
const DIGITS: usize = 32;

/// The tag of a record. `embedding` reads its bytes, and is only called if the record has no picture.
pub(in crate::images) fn of(
    record: &StoredRecord,
    embedding: impl FnOnce() -> Result<Option<bytes::Bytes>, StateError>,
) -> Result<String, StateError> {
    let embedding =
        if record.content_digest.is_empty() { embedding()?.unwrap_or_default() } else { Default::default() };
    let mut hasher = blake3::Hasher::new();
    add_sent(&mut hasher, &record.content_digest, &embedding, &record.attributes);
    Ok(hasher.finalize().to_hex()[..DIGITS].to_owned())
}
