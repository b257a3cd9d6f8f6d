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

/// Whether filters see a field.
pub fn is_filterable(field: &StoredField) -> bool {
    matches!(field.kind(), FieldKind::Attributes | FieldKind::Number | FieldKind::Keywords)
}

/// The ids of the fields that filters see.
pub fn filterable(schema: &StoredSchema) -> impl Iterator<Item = FieldId> + Clone {
    schema.fields.iter().filter(|(_, field)| is_filterable(field)).map(|(id, _)| *id)
}

/// What it costs to decode and index a value of such a field: its bytes, and more for each name and each string of a list. Those are
/// counted by the byte that begins them, so a text of line breaks costs too much.
pub fn cost(value: &[u8]) -> usize {
    const FIRST_FIELD: u8 = 0x0A;
    const OF_ENTRY: usize = 32;
    value.len() + OF_ENTRY * value.split(|byte| *byte == FIRST_FIELD).count()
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
