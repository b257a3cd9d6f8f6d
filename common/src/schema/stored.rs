//! A schema as replicas have it: kinds and origins, but no sources.

use omma_proto::internal::v1::{GroupRequestHeader, Origin, StoredField, StoredSchema};
use omma_proto::v1::FieldKind;

use super::{FieldView, Schema};
use crate::ids::FieldId;

/// The schema for the commands of a request.
pub fn of(header: &GroupRequestHeader) -> StoredSchema {
    let stored = |field: FieldView| StoredField {
        kind: field.kind,
        origin: field.origin().into(),
        input_id: field.computed_from().map_or(0, |input| input.id),
        dimension: field.dimension() as u32,
        name: if field.is_scalar() { field.name.clone() } else { String::new() },
    };
    let fields = Schema::from(header).all().map(|field| (field.id, stored(field))).collect();
    StoredSchema { last_id: header.last_field_id, fields, quantization: header.quantization }
}

/// Whether a field has a vector index.
pub fn has_embeddings(field: &StoredField) -> bool {
    matches!(field.kind(), FieldKind::Vector | FieldKind::MultiVector)
}

/// The ids of the fields that filters see.
pub fn filterable(schema: &StoredSchema) -> impl Iterator<Item = FieldId> + Clone {
    let is_seen = |kind| matches!(kind, FieldKind::Attributes | FieldKind::Number | FieldKind::Keywords);
    schema.fields.iter().filter(move |(_, field)| is_seen(field.kind())).map(|(id, _)| *id)
}

/// Whether the value of a field is from a caller, in an image with this digest. Without a picture, all embeddings are that are
/// not derived from others.
pub fn is_sent(field: &StoredField, content_digest: &[u8]) -> bool {
    match field.origin() {
        Origin::Caller => true,
        Origin::Picture => content_digest.is_empty() && has_embeddings(field),
        Origin::Input | Origin::Annotation | Origin::Unspecified => false,
    }
}
