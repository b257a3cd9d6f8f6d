//! The stored form of the objects that a detector has found in an image.
//!
//! A field with the source `objects` has the kind `ATTRIBUTES`. If it is named `objects`, the attribute `objects` lists
//! the labels that were found, and `objects.car` counts the cars. The boxes and scores are in the value's payload.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_proto::attributes::{integer, strings};
use omma_proto::v1::{DetectedObject, ObjectsPayload};
use prost::Message;

use super::Schema;
use super::values::{self, Values};

/// Returns the names of all attributes that a field with these labels can give to an image.
pub fn attribute_names(field_name: &str, labels: &[String]) -> Vec<String> {
    let mut names = vec![field_name.to_owned()];
    names.extend(labels.iter().map(|label| count_attribute(field_name, label)));
    names
}

/// Returns the name of the attribute that counts the objects with a label.
pub fn count_attribute(field_name: &str, label: &str) -> String {
    format!("{field_name}.{label}")
}

/// Encodes the value of a field. The result is never empty, so that an image without objects can be told from an image
/// that the detector has not processed yet.
pub fn encode(field_name: &str, objects: Vec<DetectedObject>) -> Bytes {
    let mut counts: BTreeMap<&str, i64> = BTreeMap::new();
    for object in &objects {
        *counts.entry(&object.label).or_default() += 1;
    }

    let mut attributes = Attributes::from([(field_name.to_owned(), strings(counts.keys().copied()))]);
    for (label, count) in counts {
        attributes.insert(count_attribute(field_name, label), integer(count));
    }
    values::encode_attributes(attributes, ObjectsPayload { objects }.encode_to_vec().into())
}

/// Returns the objects in one field, in descending order of score. A missing value has none.
pub fn decode(values: &Values, field: FieldId) -> Vec<DetectedObject> {
    let payload = values::decode_attributes(values, field).payload;
    ObjectsPayload::decode(payload).unwrap_or_default().objects
}

/// Returns the objects in all fields of an image.
pub fn all(schema: Schema, values: &Values) -> Vec<DetectedObject> {
    let fields = schema.user_fields().filter(|field| field.is_objects());
    fields.flat_map(|field| decode(values, field.id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_common::boxes::WHOLE_IMAGE;

    #[test]
    fn labels_are_listed_once_and_counted() {
        let objects = ["person", "car", "person"].map(|label| DetectedObject {
            label: label.to_owned(),
            score: 0.5,
            r#box: Some(WHOLE_IMAGE),
        });
        let values = Values::from([(16, encode("seen", objects.to_vec()))]);

        let expected = Attributes::from([
            ("seen".to_owned(), strings(["car", "person"])),
            ("seen.car".to_owned(), integer(1)),
            ("seen.person".to_owned(), integer(2)),
        ]);
        assert_eq!(values::decode_attributes(&values, 16).attributes, expected);
        assert_eq!(decode(&values, 16), objects);
    }

    #[test]
    fn an_image_without_objects_has_a_value() {
        assert!(!encode("seen", Vec::new()).is_empty());
    }
}
