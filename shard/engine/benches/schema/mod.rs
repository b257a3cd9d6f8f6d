//! The schema of a collection with one added field, for benches and examples.

use omma_cluster::schema::built_in::LAST_RESERVED_ID;
use omma_cluster::schema::stored;
use omma_common::ids::FieldId;
use omma_common::source;
use omma_proto::v1::{Field, FieldKind, VectorSpace};
use omma_proto_internal::v1::{GroupRequestHeader, StoredSchema};

/// The ID of the vector field, whose embeddings the client supplies.
pub(crate) const FIELD: FieldId = LAST_RESERVED_ID + 1;

pub(crate) fn one_vector(dimension: usize) -> StoredSchema {
    let field = Field {
        id: FIELD,
        name: "embedding".into(),
        kind: FieldKind::Vector.into(),
        source: source::CLIENT_SUPPLIED.into(),
        vector_space: Some(VectorSpace {
            id: "space".into(),
            dimension: dimension as u32,
        }),
        ..Field::default()
    };
    stored::from_header(&GroupRequestHeader {
        fields: vec![field],
        last_field_id: FIELD,
        ..GroupRequestHeader::default()
    })
}
