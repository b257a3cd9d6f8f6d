//! Validates attributes, the key-value pairs on an image. In all functions, `path` is their location in the request.

use std::collections::BTreeMap;

use omma_cluster::schema::update::{byte_count, list_value_count};
use omma_cluster::schema::{Schema, built_in};
use omma_common::attribute_types::convert;
use omma_common::error::ApiError;
use omma_common::file_attributes;
use omma_common::limits::{MAX_ATTRIBUTE_NAME_BYTES, MAX_ATTRIBUTES};
use omma_nodes::cluster_map::Collection;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeDeclaration, AttributeValue};

use super::{DECLARED_TYPE_KEY, NamedLimit, check_entry_count, check_limit};
use crate::Limits;

/// Checks the attributes that a client sets in an upsert or an update, and converts them to their declared types.
pub(super) fn check_user_attributes(
    path: &str,
    attributes: &mut BTreeMap<String, AttributeValue>,
    collection: &Collection,
    limits: &Limits,
) -> Result<(), ApiError> {
    check_attributes(path, attributes, limits)?;
    check_list_values(path, attributes, limits)?;
    check_name_lengths(path, attributes)?;
    check_reserved_names(path, attributes, collection.schema())?;

    let declarations = &collection.entry.attribute_types;
    if !declarations.is_empty() {
        convert_to_declared_types(path, attributes, declarations)?;
        // A converted value may be larger than the original, or a time that is out of range.
        check_attributes(path, attributes, limits)?;
    }
    check_expiry_time(path, attributes, &collection.entry.expiry_attribute)
}

/// Converts attributes in place. Restores are exempt, because a backup may hold values that predate their declaration.
fn convert_to_declared_types(
    path: &str,
    attributes: &mut BTreeMap<String, AttributeValue>,
    declarations: &[AttributeDeclaration],
) -> Result<(), ApiError> {
    for declaration in declarations {
        let name = &declaration.attribute;
        if let Some(value) = attributes.get_mut(name) {
            *value = convert(value, declaration.r#type()).map_err(|problem| {
                ApiError::invalid_field(format!("{path}[{name:?}]"), problem)
                    .with_metadata(DECLARED_TYPE_KEY, declaration.r#type().as_str_name())
            })?;
        }
    }
    Ok(())
}

/// Rejects a value of the expiry attribute that is not a timestamp, because the image would never expire. The expiry
/// attribute is the attribute that a collection designates to hold the time at which each image is deleted.
///
/// Restores are exempt: a backup must be restorable whatever it contains.
fn check_expiry_time(
    path: &str,
    attributes: &BTreeMap<String, AttributeValue>,
    expiry_attribute: &str,
) -> Result<(), ApiError> {
    let actual_type = match attributes.get(expiry_attribute).and_then(|value| value.kind.as_ref()) {
        None | Some(Kind::TimestampValue(_)) => return Ok(()),
        Some(Kind::StringValue(_)) => "a string",
        Some(Kind::IntegerValue(_) | Kind::FloatValue(_)) => "a number",
        Some(Kind::BoolValue(_)) => "a boolean",
        Some(Kind::StringListValue(_) | Kind::NumberListValue(_)) => "a list",
    };

    let problem = format!(
        "is the expiry attribute and must be a time, not {actual_type}: \
         send {{\"time\": \"2030-01-31T12:00:00Z\"}} in JSON, \
         2030-01-31T12:00:00Z on the command line, timestamp_value in gRPC, or a datetime or Date in a client library"
    );
    Err(ApiError::invalid_field(
        format!("{path}[{expiry_attribute:?}]"),
        problem,
    ))
}

/// Checks the number, total size, names and values of attributes. This also applies to images from a backup.
pub(super) fn check_attributes(
    path: &str,
    attributes: &BTreeMap<String, AttributeValue>,
    limits: &Limits,
) -> Result<(), ApiError> {
    check_entry_count(
        path,
        attributes.len(),
        NamedLimit {
            name: "max-attributes",
            max: limits.max_attributes,
        },
    )?;
    let bytes = byte_count(attributes);
    check_limit(
        path,
        bytes,
        NamedLimit {
            name: "max-attribute-bytes",
            max: limits.max_attribute_bytes,
        },
        |count| format!("is {count} bytes long"),
    )?;

    for (name, value) in attributes {
        // The length of the name is checked separately by `check_name_lengths`, because backups are exempt from it.
        if name.is_empty() || name.contains(char::is_control) {
            let problem = format!("has the name {name:?}; names must not be empty or contain control characters");
            return Err(ApiError::invalid_field(path, problem));
        }
        check_value(value).map_err(|problem| ApiError::invalid_field(format!("{path}[{name:?}]"), problem))?;
    }
    Ok(())
}

/// Checks the file metadata of an image.
pub(super) fn check_file_attributes(path: &str, attributes: &BTreeMap<String, AttributeValue>) -> Result<(), ApiError> {
    check_entry_count(
        path,
        attributes.len(),
        NamedLimit {
            name: "file attributes",
            max: MAX_ATTRIBUTES,
        },
    )?;
    let bytes = byte_count(attributes);
    check_limit(
        path,
        bytes,
        NamedLimit {
            name: "file attribute bytes",
            max: file_attributes::MAX_BYTES,
        },
        |count| format!("is {count} bytes long"),
    )?;

    for (name, value) in attributes {
        file_attributes::check(name, value)
            .map_err(|problem| ApiError::invalid_field(format!("{path}[{name:?}]"), problem))?;
    }
    Ok(())
}

/// Checks the total number of values in the list-valued attributes of a new image. Images from a backup are exempt,
/// because they may have been stored before this limit was introduced.
pub(super) fn check_list_values(
    path: &str,
    attributes: &BTreeMap<String, AttributeValue>,
    limits: &Limits,
) -> Result<(), ApiError> {
    check_limit(
        path,
        list_value_count(attributes),
        NamedLimit {
            name: "max-list-values",
            max: limits.max_list_values,
        },
        |count| format!("has {count} values in its lists"),
    )
}

/// Checks the length of attribute names. Images from a backup are exempt, because they may have been stored before this
/// limit was introduced.
pub(super) fn check_name_lengths(path: &str, attributes: &BTreeMap<String, AttributeValue>) -> Result<(), ApiError> {
    let max_length = attributes.keys().map(String::len).max().unwrap_or(0);
    check_limit(
        path,
        max_length,
        NamedLimit {
            name: "attribute name bytes",
            max: MAX_ATTRIBUTE_NAME_BYTES,
        },
        |count| format!("has a name of {count} bytes"),
    )
}

/// Rejects attribute names that filters would confuse with built-in or computed fields.
pub(super) fn check_reserved_names(
    path: &str,
    attributes: &BTreeMap<String, AttributeValue>,
    schema: Schema,
) -> Result<(), ApiError> {
    attributes
        .keys()
        .try_for_each(|name| check_reserved_name(path, name, schema))
}

pub(super) fn check_reserved_name(path: &str, name: &str, schema: Schema) -> Result<(), ApiError> {
    if name.starts_with(built_in::PREFIX) {
        return Err(ApiError::invalid_field(
            path,
            format!("has the name {name:?}, which is reserved"),
        ));
    }
    if schema.field_by_attribute(name).is_some() {
        return Err(ApiError::invalid_field(
            path,
            format!("has the name {name:?}, which belongs to a field that Omma computes"),
        ));
    }
    Ok(())
}

/// Checks an attribute value. The error message completes the sentence "the value …".
pub(super) fn check_value(value: &AttributeValue) -> Result<(), &'static str> {
    // The range of google.protobuf.Timestamp: 0001-01-01 to 9999-12-31.
    const VALID_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
    match &value.kind {
        None => Err("has no value"),
        Some(Kind::FloatValue(number)) if !number.is_finite() => Err("must be finite"),
        Some(Kind::NumberListValue(list)) if list.values.iter().any(|number| !number.is_finite()) => {
            Err("must have only finite numbers")
        }
        Some(Kind::TimestampValue(time))
            if !VALID_SECONDS.contains(&time.seconds) || !(0..1_000_000_000).contains(&time.nanos) =>
        {
            Err("is not between the years 1 and 9999")
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, float, integer, numbers, string, strings, timestamp};
    use omma_proto::v1::new_image::Data;
    use omma_proto::v1::{AttributeType, AttributeUpdate, BackupImage, BackupValue, NewImage};

    use super::*;
    use crate as validate;
    use crate::{images, updates, values};

    /// Validates a write of `value` to the attribute `name` as an upsert, an update by ID, and an update by filter.
    fn validate_writes(collection: &Collection, name: &str, value: &AttributeValue) -> [Result<(), ApiError>; 3] {
        let limits = Limits::default();
        let attributes = BTreeMap::from([(name.to_owned(), value.clone())]);
        let mut image = NewImage {
            id: "a".into(),
            data: Some(Data::Content(vec![1].into())),
            attributes: attributes.clone(),
            ..NewImage::default()
        };
        let mut update = AttributeUpdate {
            id: "a".into(),
            set: attributes,
            ..AttributeUpdate::default()
        };

        [
            images::image("image", &mut image, collection, &limits),
            updates::validate(std::slice::from_ref(&update), collection, &limits).map(drop),
            updates::check_changes(&mut update, collection, &limits),
        ]
    }

    #[test]
    fn every_write_converts_values_before_checking_them() {
        let mut collection = validate::tests::collection(2);
        collection.entry.expiry_attribute = "until".into();
        collection.entry.attribute_types = vec![AttributeDeclaration {
            attribute: "until".into(),
            r#type: AttributeType::Timestamp.into(),
        }];

        for (name, value, is_valid) in [
            ("until", string("2030-01-31"), true),
            ("until", string("soon"), false),
            ("until", string("0000-01-01"), false),
            ("sizes", numbers([38.0; 256]), true),
            ("sizes", numbers([38.0; 257]), false),
            ("sizes", numbers([f64::NAN]), false),
        ] {
            for result in validate_writes(&collection, name, &value) {
                assert_eq!(result.is_ok(), is_valid, "{value:?}: {result:?}");
            }
        }
    }

    #[test]
    fn only_a_restore_may_store_an_expiry_value_that_is_not_a_time() {
        let mut collection = validate::tests::collection(2);
        collection.entry.expiry_attribute = "until".into();

        for result in validate_writes(&collection, "until", &timestamp(prost_types::Timestamp::default())) {
            result.unwrap();
        }

        let time = "2020-01-01T00:00:00Z";
        for value in [
            string(time),
            string(""),
            strings([time]),
            integer(1_577_836_800),
            float(1.5),
            boolean(false),
        ] {
            for result in validate_writes(&collection, "until", &value) {
                let message = result.unwrap_err().message;
                assert!(
                    message.contains("until") && message.contains(r#"{"time": "#),
                    "{message}"
                );
            }
            for result in validate_writes(&collection, "other", &value) {
                result.unwrap();
            }

            let attributes = [("until".to_owned(), value)].into();
            let backup = BackupImage {
                id: "a".into(),
                values: vec![BackupValue {
                    field: "omma.attributes".into(),
                    value: omma_cluster::schema::values::encode_attributes(attributes, bytes::Bytes::new()),
                }],
                ..BackupImage::default()
            };
            values::backup_image("image", &backup, &collection, &Limits::default()).unwrap();
        }
    }
}
