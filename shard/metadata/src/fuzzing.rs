//! The fuzz target for metadata commands.

use omma_proto_internal::v1::{Metadata, MetadataCommand};
use omma_raft::LogIndex;
use prost::Message;

use crate::state::apply;

/// Decodes `bytes` as length-delimited commands, and applies them to two replicas of initially empty metadata.
///
/// # Panics
/// If the replicas diverge, or if the metadata does not survive encoding and decoding.
pub fn metadata(bytes: &[u8]) {
    let mut metadata = Metadata::default();
    let mut replica = Metadata::default();
    let mut remaining = bytes;
    for index in (1..).map(LogIndex) {
        if remaining.is_empty() {
            break;
        }
        let Ok(command) = MetadataCommand::decode_length_delimited(&mut remaining) else {
            break;
        };

        let outcome = apply(&mut metadata, index, command.clone());
        let replica_outcome = apply(&mut replica, index, command);
        // Compare the encodings, because a message that contains NaN does not equal itself.
        assert_eq!(outcome.encode_to_vec(), replica_outcome.encode_to_vec());
        assert_eq!(metadata.encode_to_vec(), replica.encode_to_vec());
    }

    let encoded = metadata.encode_to_vec();
    let reencoded = Metadata::decode(&encoded[..]).map(|decoded| decoded.encode_to_vec());
    assert!(reencoded == Ok(encoded), "decoding changed {metadata:?}");
}

#[cfg(test)]
mod tests;
