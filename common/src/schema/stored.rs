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
        name: if field.is_scalar() {
            field.name.clone()
        } else {
            String::new()
        },
        attributes: field.attributes.clone(),
    };
    let fields = Schema::from(header)
        .all()
        .map(|field| (field.id, stored(field)))
        .collect();
    StoredSchema {
        last_id: header.last_field_id,
        fields,
        quantization: header.quantization,
    }
}

/// Whether a field has a vector index.
pub fn has_embeddings(field: &StoredField) -> bool {
    matches!(field.kind(), FieldKind::Vector | FieldKind::MultiVector)
}

/// Whether filters see a field.
pub fn is_filterable(field: &StoredField) -> bool {
    matches!(
        field.kind(),
        FieldKind::Attributes | FieldKind::Number | FieldKind::Keywords | FieldKind::Text
    )
}

/// The ids of the fields that filters see.
pub fn filterable(schema: &StoredSchema) -> impl Iterator<Item = FieldId> + Clone {
    schema
        .fields
        .iter()
        .filter(|(_, field)| is_filterable(field))
        .map(|(id, _)| *id)
}

/// What it costs to decode and index a value of such a field: its bytes, and more for each name, each string of a list and each word.
/// All of these begin where the kind of byte changes; in other scripts, each character may be a word.
pub fn cost(value: &[u8]) -> usize {
    const OF_WORD: usize = 32;
    let begins = |pair: &&[u8]| {
        let kind = |byte: u8| (byte.is_ascii_alphabetic(), byte.is_ascii_digit());
        pair[1] >= 0xC0 || pair[1] == b'\n' || (pair[1].is_ascii_alphanumeric() && kind(pair[0]) != kind(pair[1]))
    };
    value.len() + OF_WORD * (1 + value.windows(2).filter(begins).count())
}

/// Whether a job can compute the field from an image's thumbnail. Text is too small there.
pub fn follows_from_thumbnail(field: &StoredField) -> bool {
    field.kind() != FieldKind::Text
}

/// Whether the value of a field is from a caller, in an image with this digest. Without a picture, all embeddings are that are
/// not derived from others.
pub fn is_sent(field: &StoredField, content_digest: &[u8]) -> bool {
    match field.origin() {
        Origin::Caller => true,
        Origin::Content => content_digest.is_empty() && has_embeddings(field),
        Origin::Input | Origin::Annotation | Origin::Unspecified => false,
    }
}
