//! The fuzz target for metadata commands.

use omma_proto::internal::v1::{Metadata, MetadataCommand};
use prost::Message;

use super::state::apply;

/// Applies commands, each preceded by its length, to two copies of the metadata that are empty at first.
///
/// # Panics
/// If the copies get different results, or if the metadata cannot be read back.
pub fn metadata(bytes: &[u8]) {
    let (mut metadata, mut other) = (Metadata::default(), Metadata::default());
    let mut rest = bytes;
    for index in 1.. {
        if rest.is_empty() {
            break;
        }
        let Ok(command) = MetadataCommand::decode_length_delimited(&mut rest) else {
            break;
        };
        let outcomes = [
            apply(&mut metadata, index, command.clone()),
            apply(&mut other, index, command),
        ];
        assert!(outcomes[0] == outcomes[1] && metadata == other);
    }
    let read = Metadata::decode(&metadata.encode_to_vec()[..]);
    assert!(read.as_ref() == Ok(&metadata), "{metadata:?} became {read:?}");
}
