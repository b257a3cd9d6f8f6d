//! Fixtures for tests of the metadata.

use omma_common::source;
use omma_proto::v1::{Collection, Field, FieldKind, FieldState, VectorSpace};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::{CreateCollection, Metadata, MetadataCommand, MetadataOutcome};
use omma_raft::LogIndex;

use crate::state;

/// Returns the metadata of an initialized cluster without nodes or collections.
pub(crate) fn empty_cluster() -> Metadata {
    Metadata {
        cluster_id: "c".into(),
        next_collection_uid: 1,
        ..Metadata::default()
    }
}

/// Applies `command` as the Raft log entry at `index`, without a request ID.
pub(crate) fn apply_at(metadata: &mut Metadata, index: u64, command: Command) -> MetadataOutcome {
    let command = MetadataCommand {
        command: Some(command),
        request: None,
    };
    state::apply(metadata, LogIndex(index), command)
}

/// Returns a field whose embeddings the client supplies, in a vector space with the same name.
pub(crate) fn client_supplied_field(name: &str) -> Field {
    Field {
        name: name.into(),
        kind: FieldKind::Vector.into(),
        source: source::CLIENT_SUPPLIED.into(),
        vector_space: Some(VectorSpace {
            id: name.into(),
            dimension: 4,
        }),
        state: FieldState::Ready.into(),
        ..Field::default()
    }
}

/// Returns a collection with `fields`, of which the first is the default field.
pub(crate) fn collection_with_fields(name: &str, fields: Vec<Field>) -> Collection {
    Collection {
        name: name.into(),
        default_field: fields[0].name.clone(),
        fields,
        ..Collection::default()
    }
}

/// Returns a collection with one field, whose embeddings the client supplies.
pub(crate) fn collection(name: &str) -> Collection {
    collection_with_fields(name, vec![client_supplied_field("v")])
}

pub(crate) fn create_collection_command(collection: Collection) -> Command {
    Command::CreateCollection(CreateCollection {
        collection: Some(collection),
    })
}
