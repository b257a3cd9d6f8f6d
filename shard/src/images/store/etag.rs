//! Entity tags (RFC 9110, section 8.8.3), which make a put conditional.
//!
//! A tag covers what a client has put, and nothing that the cluster has made of it. So it survives moves of slots, backups
//! and a new encoding of the picture.

use omma_common::schema::stored::is_sent;
use omma_common::schema::values::Values;
use omma_proto::internal::v1::StoredSchema;

/// Hexadecimal digits of a tag.
const DIGITS: usize = 32;

/// The tag of an image. `values` must have those that were sent.
pub(in crate::images) fn of(schema: &StoredSchema, content_digest: &[u8], values: &Values) -> String {
    let mut hasher = blake3::Hasher::new();
    add_sent(&mut hasher, schema, content_digest, values);
    hasher.finalize().to_hex()[..DIGITS].to_owned()
}

/// Adds what a client has sent of an image: its picture, and its own values. Two leaders may compute the others with a
/// different last bit. The ids of the fields are left out, because a restore may change them.
pub(in crate::images) fn add_sent(
    hasher: &mut blake3::Hasher,
    schema: &StoredSchema,
    content_digest: &[u8],
    values: &Values,
) {
    add(hasher, content_digest);
    let was_sent = |id| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| is_sent(field, content_digest))
    };
    values
        .iter()
        .filter(|(id, _)| was_sent(id))
        .for_each(|(_, value)| add(hasher, value));
}

/// Adds bytes in a way that tells where they end.
pub(in crate::images) fn add(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
}
