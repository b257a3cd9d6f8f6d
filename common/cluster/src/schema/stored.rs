//! The subset of a collection's schema that replicas store. It has each field's data type ([`FieldKind`]) and where its
//! values come from ([`Origin`]), but not the model or the settings that compute them.
//!
//! A field stores one value for each image, such as an embedding. The value is sent by a client (`Origin::Client`),
//! computed from the image file (`Content`), derived from another field (`InputField`), or attached later by a job or a
//! user (`Annotation`).

use omma_common::ids::FieldId;
use omma_proto::v1::FieldKind;
use omma_proto_internal::v1::{GroupRequestHeader, Origin, StoredField, StoredSchema};

use super::{FieldView, Schema};

/// Builds the schema to include in the Raft commands for a request.
pub fn from_header(header: &GroupRequestHeader) -> StoredSchema {
    let to_stored_field = |field: FieldView| StoredField {
        kind: field.kind,
        origin: field.origin().into(),
        // Field IDs start at 1, so 0 means that the field is not derived from another field.
        input_id: field.computed_from().map_or(0, |input| input.id),
        dimension: field.dimension() as u32,
        // Replicas only need the name of a scalar field, because filters use it as an attribute name.
        name: if field.is_scalar() {
            field.name.clone()
        } else {
            String::new()
        },
        attributes: field.attributes.clone(),
    };
    let fields = Schema::from(header)
        .all_fields()
        .map(|field| (field.id, to_stored_field(field)))
        .collect();
    StoredSchema {
        last_field_id: header.last_field_id,
        fields,
        quantization: header.quantization,
        index: header.index,
    }
}

/// Whether a field has a vector index.
pub fn has_embeddings(field: &StoredField) -> bool {
    matches!(field.kind(), FieldKind::Vector | FieldKind::MultiVector)
}

/// Whether a field's values are in the attribute index.
pub fn is_filterable(field: &StoredField) -> bool {
    matches!(
        field.kind(),
        FieldKind::Attributes | FieldKind::Number | FieldKind::Keywords | FieldKind::Text
    )
}

/// Returns the IDs of the fields whose values are in the attribute index.
pub fn filterable_field_ids(schema: &StoredSchema) -> impl Iterator<Item = FieldId> + Clone {
    schema
        .fields
        .iter()
        .filter(|(_, field)| is_filterable(field))
        .map(|(id, _)| *id)
}

/// Estimates the work of decoding and indexing a filterable value, in bytes: its size plus a fixed cost per token.
///
/// Tokens (names, list items and words) are counted without decoding the value. Each run of letters, each run of digits
/// and each newline byte counts as a token. So does each non-ASCII character, because in scripts such as Chinese, every
/// character can be a word.
pub fn indexing_cost(value: &[u8]) -> usize {
    const COST_PER_TOKEN: usize = 32;
    const MIN_UTF8_LEAD_BYTE: u8 = 0xC0;
    let character_class = |byte: u8| (byte.is_ascii_alphabetic(), byte.is_ascii_digit());
    let starts_token = |previous: u8, byte: u8| {
        byte >= MIN_UTF8_LEAD_BYTE
            || byte == b'\n'
            || (byte.is_ascii_alphanumeric() && character_class(previous) != character_class(byte))
    };

    let token_count = 1 + value.windows(2).filter(|pair| starts_token(pair[0], pair[1])).count();
    value.len() + COST_PER_TOKEN * token_count
}

/// Whether a job can compute the field from a thumbnail. Text fields are filled by OCR, which needs a higher
/// resolution.
pub fn is_computable_from_thumbnail(field: &StoredField) -> bool {
    field.kind() != FieldKind::Text
}

/// Whether an image's value in `field` was sent by a client, and not computed by the cluster.
///
/// An empty `content_digest` means that the image was upserted without a file. Its embeddings then came from the
/// client, even in a field that a model normally computes.
pub fn is_client_supplied(field: &StoredField, content_digest: &[u8]) -> bool {
    match field.origin() {
        Origin::Client => true,
        Origin::Content => content_digest.is_empty() && has_embeddings(field),
        Origin::InputField | Origin::Annotation | Origin::Unspecified => false,
    }
}
