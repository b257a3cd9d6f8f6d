//! The values of fields, which travel and are stored as bytes.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_proto::internal::v1::{StoredField, StoredSchema};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, AttributesValue, FieldKind, TextLine, TextValue};
use prost::Message;

use super::built_in::{ATTRIBUTES, FILE};
use crate::embeddings::Embeddings;
use crate::file_attributes::{self, Attributes};
use crate::ids::FieldId;
use crate::limits::{MAX_EXTRACTED_TEXT_BYTES, MAX_TEXT_LINES};

/// The values of one image, by the ids of their fields.
pub type Values = BTreeMap<FieldId, Bytes>;

/// A value of the kind `ATTRIBUTES`. Without attributes and payload it is empty, which is no value.
pub fn of_attributes(attributes: Attributes, payload: Bytes) -> Bytes {
    AttributesValue { attributes, payload }.encode_to_vec().into()
}

/// A value of the kind `NUMBER` or `KEYWORDS`.
pub fn of_scalar(value: &AttributeValue) -> Bytes {
    value.encode_to_vec().into()
}

/// The value of a field of the kind `ATTRIBUTES`; empty if there is none.
pub fn attributes_value(values: &Values, field: FieldId) -> AttributesValue {
    values
        .get(&field)
        .and_then(|value| AttributesValue::decode(value.clone()).ok())
        .unwrap_or_default()
}

/// A value of the kind `TEXT`, with the first lines that fit. It is not empty, even without any.
pub fn of_lines(lines: impl IntoIterator<Item = TextLine>) -> Bytes {
    let mut texts = Vec::new();
    let mut boxes = Vec::new();
    let mut bytes = 0;
    for TextLine { text, r#box } in lines.into_iter().take(MAX_TEXT_LINES) {
        bytes += text.len() + 1;
        if bytes <= MAX_EXTRACTED_TEXT_BYTES {
            texts.push(text.replace('\n', " "));
            boxes.push(r#box.unwrap_or_default());
        }
    }
    TextValue {
        text: Some(texts.join("\n")),
        boxes,
    }
    .encode_to_vec()
    .into()
}

/// The value of a field of the kind `TEXT`.
pub fn lines(values: &Values, field: FieldId) -> Vec<TextLine> {
    let value = values
        .get(&field)
        .and_then(|value| TextValue::decode(value.clone()).ok())
        .unwrap_or_default();
    let line = |(text, own): (&str, &_)| TextLine {
        text: text.to_owned(),
        r#box: Some(*own),
    };
    value.text().split('\n').zip(&value.boxes).map(line).collect()
}

/// The value of a field of the kind `NUMBER`, `KEYWORDS` or `TEXT`.
pub fn scalar(values: &Values, field: FieldId) -> Option<AttributeValue> {
    AttributeValue::decode(values.get(&field)?.clone()).ok()
}

/// The embedding of the whole image in a field.
pub fn whole_embedding(values: &Values, field: FieldId) -> Option<Vec<f32>> {
    Some(Embeddings::from_value(values.get(&field)?).ok()?.whole).filter(|whole| !whole.is_empty())
}

/// The attributes that the caller has given, and those of the file.
pub fn own_and_file(values: &Values) -> (Attributes, Attributes) {
    let [own, mut file] = [ATTRIBUTES, FILE].map(|field| attributes_value(values, field).attributes);
    file.retain(|name, _| !file_attributes::is_evidence(name));
    if let Some(taken) = own.get(file_attributes::TAKEN) {
        file_attributes::set_year(&mut file, taken);
    }
    (own, file)
}

/// What filters, counts and orders see of an image. Where two fields have the same name, the caller's attributes win.
pub fn filterable(schema: &StoredSchema, values: &Values) -> Attributes {
    let (mut own, mut all) = own_and_file(values);
    for (&id, field) in schema.fields.iter().filter(|(id, _)| ![ATTRIBUTES, FILE].contains(id)) {
        match field.kind() {
            FieldKind::Attributes => all.extend(attributes_value(values, id).attributes),
            FieldKind::Number | FieldKind::Keywords | FieldKind::Text => {
                all.extend(scalar(values, id).map(|one| (field.name.clone(), one)))
            }
            _ => {}
        }
    }
    all.append(&mut own);
    all
}

/// Whether `value` has the form that the kind of `field` demands.
pub fn fits(field: &StoredField, value: &Bytes) -> bool {
    let scalar = || AttributeValue::decode(value.clone()).ok().and_then(|value| value.kind);
    match field.kind() {
        FieldKind::Vector | FieldKind::MultiVector => Embeddings::has_dimension(value, field.dimension as usize),
        FieldKind::Number => matches!(scalar(), Some(Kind::FloatValue(number)) if number.is_finite()),
        FieldKind::Keywords => matches!(scalar(), Some(Kind::StringListValue(_))),
        FieldKind::Text => matches!(scalar(), Some(Kind::StringValue(_))) && TextValue::decode(value.clone()).is_ok(),
        FieldKind::Attributes => AttributesValue::decode(value.clone()).is_ok(),
        FieldKind::Bytes => true,
        FieldKind::Unspecified => false,
    }
}
