//! Entity tags (RFC 9110, section 8.8.3) for conditional writes.
//!
//! An etag covers only what the client sent, not what the cluster computed from it. It therefore stays the same across
//! resharding, backup and restore, and recomputation of the image's embeddings.

use omma_cluster::schema::stored::is_client_supplied;
use omma_cluster::schema::values::Values;
use omma_proto_internal::v1::StoredSchema;

/// Length of an etag in hexadecimal digits.
const ETAG_HEX_DIGITS: usize = 32;

/// Computes the etag of an image. `values` must include every value that the client sent.
pub(in crate::images) fn compute(schema: &StoredSchema, content_digest: &[u8], values: &Values) -> String {
    let mut hasher = blake3::Hasher::new();
    hash_client_data(&mut hasher, schema, content_digest, values);
    hasher.finalize().to_hex()[..ETAG_HEX_DIGITS].to_owned()
}

/// Hashes what the client sent for an image: the content digest and the client-supplied field values.
///
/// Computed values such as embeddings are excluded, because model inference is not bit-identical on different nodes.
/// Field IDs are excluded, because restoring a backup may assign different IDs.
pub(in crate::images) fn hash_client_data(
    hasher: &mut blake3::Hasher,
    schema: &StoredSchema,
    content_digest: &[u8],
    values: &Values,
) {
    hash_bytes(hasher, content_digest);
    let is_from_client = |id| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| is_client_supplied(field, content_digest))
    };
    for (id, value) in values {
        if is_from_client(id) {
            hash_bytes(hasher, value);
        }
    }
}

/// Hashes `bytes` with a length prefix, so that different sequences of byte strings cannot produce the same input.
pub(in crate::images) fn hash_bytes(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
}
