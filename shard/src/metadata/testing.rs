//! Collections for tests of the metadata.

use omma_common::schema::source;
use omma_proto::internal::v1::CreateCollection;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1::{Collection, Field, FieldKind, FieldState, VectorSpace};

/// A field whose embeddings callers send, in a vector space of the same name.
pub(crate) fn supplied(name: &str) -> Field {
    Field {
        name: name.into(),
        kind: FieldKind::Vector.into(),
        source: source::SUPPLIED.into(),
        vector_space: Some(VectorSpace {
            id: name.into(),
            dimension: 4,
        }),
        state: FieldState::Ready.into(),
        ..Field::default()
    }
}

/// The first of the `fields` is the default.
pub(crate) fn collection_of(name: &str, fields: Vec<Field>) -> Collection {
    Collection {
        name: name.into(),
        default_field: fields[0].name.clone(),
        fields,
        ..Collection::default()
    }
}

/// A collection with one [`supplied`] field.
pub(crate) fn collection(name: &str) -> Collection {
    collection_of(name, vec![supplied("v")])
}

pub(crate) fn create(collection: Collection) -> Command {
    Command::CreateCollection(CreateCollection {
        collection: Some(collection),
    })
}
