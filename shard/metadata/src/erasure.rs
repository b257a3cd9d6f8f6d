//! Requests to erase deleted data from the disks. Each node compares them with the last erasure that it has completed,
//! so a node that was down also learns of them.

use omma_proto_internal::v1::Metadata;

use crate::feature_level::is_upgraded;

/// Requests an erasure on behalf of a client.
pub(crate) fn request(metadata: &mut Metadata) {
    metadata.last_erasure_id = next_id(metadata);
    metadata.last_manual_erasure_id = metadata.last_erasure_id;
}

/// Requests an erasure because a collection has been purged.
pub(crate) fn request_after_purge(metadata: &mut Metadata) {
    if is_upgraded(metadata) {
        metadata.last_erasure_id = next_id(metadata);
    }
}

/// A recovery from quorum loss can turn a counter back, so that an ID would seem complete before it was requested. The
/// version of the metadata always increases.
fn next_id(metadata: &Metadata) -> u64 {
    metadata.version + 1
}
