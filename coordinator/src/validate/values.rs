//! Validates values that Omma has stored before, and that a caller hands back: those of a backup, and those of a
//! renamed image.

use bytes::Bytes;
use omma_common::boxes;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES, MAX_FIELDS};
use omma_common::schema::image::micros;
use omma_common::schema::values::{self, Values};
use omma_common::schema::{FieldView, built_in};
use omma_proto::internal::v1::{RenameToken, StoredField, UpsertRecord};
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{AttributesValue, BackupImage, BackupValue, FieldKind, NewImage};
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use super::attributes::{attributes, of_file};
use super::{at_most, bytes_at_most, collection_name, image_id};
use crate::Limits;
use crate::cluster_map::Collection;

/// Largest value of the kind `BYTES`. The encoder's thumbnails have 256 × 1024 pixels at most, which take less even
/// without compression.
const MAX_BYTES: usize = 1 << 20;
/// Largest value with attributes of Omma's own.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;
/// Largest number or list of keywords. Each replica indexes their strings anew with each update of the image.
const MAX_SCALAR_BYTES: usize = 1 << 10;
/// Most bytes of a text with its boxes.
const MAX_TEXT_VALUE_BYTES: usize = 32 << 10;
/// Largest `NewImage.rename_token`: it has embeddings, and two values with such attributes.
const MAX_RENAME_TOKEN_BYTES: usize = 2 << 20;
/// The end of the year 9999, and of the range of a `Timestamp`.
const LAST_SECOND: i64 = 253_402_300_799;
/// Tolerated deviation of a stored embedding's length from 1.
const LENGTH_TOLERANCE: f32 = 1e-3;

/// Checks an image of a backup, and returns it as a record. Its values stay as they are, to the last bit.
pub(crate) fn backup_image(
    path: &str,
    image: &BackupImage,
    collection: &Collection,
    limits: &Limits,
) -> Result<UpsertRecord, ApiError> {
    image_id(&format!("{path}.id"), &image.id)?;
    let digest = image.content_digest.len();
    let field = format!("{path}.content_digest");
    bytes_at_most(&field, digest, "digest bytes", blake3::OUT_LEN)?;
    if (1..blake3::OUT_LEN).contains(&digest) {
        return Err(ApiError::field(
            field,
            format!("has {digest} bytes; a digest has {}", blake3::OUT_LEN),
        ));
    }
    if image.create_time.is_some_and(|time| time.seconds > LAST_SECOND) {
        return Err(ApiError::field(format!("{path}.create_time"), "is after the year 9999"));
    }
    let schema = collection.schema();
    let mut values = Values::new();
    at_most(
        &format!("{path}.values"),
        ["has", "entries"],
        image.values.len(),
        "fields",
        MAX_FIELDS + built_in::LAST_RESERVED as usize,
    )?;
    for (i, BackupValue { field: name, value }) in image.values.iter().enumerate() {
        let path = format!("{path}.values[{i}]");
        let value = value.clone();
        collection_name(
            &format!("{path}.field"),
            name.strip_prefix(built_in::PREFIX).unwrap_or(name),
        )?;
        let field = schema
            .all()
            .find(|field| field.name == *name)
            .map_or_else(|| collection.field(&format!("{path}.field"), name), Ok)?;
        stored_value(&format!("{path}.value"), field, &value, limits)?;
        if values.insert(field.id, value).is_some() {
            return Err(ApiError::field(format!("{path}.field"), "is there twice"));
        }
    }
    Ok(UpsertRecord {
        id: image.id.clone(),
        values,
        content_digest: Bytes::copy_from_slice(&image.content_digest),
        create_micros: image.create_time.map_or(0, |time| micros(time).max(0)),
        ..Default::default()
    })
}

/// Checks what a renamed image brings along. Values of fields that were dropped since are ignored.
pub(super) fn rename_token(
    path: &str,
    image: &NewImage,
    collection: &Collection,
    limits: &Limits,
) -> Result<(), ApiError> {
    if image.rename_token.is_empty() {
        return Ok(());
    }
    bytes_at_most(
        path,
        image.rename_token.len(),
        "rename-token bytes",
        MAX_RENAME_TOKEN_BYTES,
    )?;
    let carried = decode_short::<RenameToken>(&image.rename_token)
        .filter(|carried| carried.collection_uid == collection.entry.uid);
    let carried = carried.ok_or_else(|| ApiError::field(path, "is not that of an image of this collection"))?;
    if !matches!(image.data, Some(Data::Content(_))) {
        return Err(ApiError::field(path, "needs a picture"));
    }
    let known = carried
        .values
        .iter()
        .filter_map(|(id, value)| Some((collection.schema().get(*id)?, value)));
    known
        .into_iter()
        .try_for_each(|(field, value)| stored_value(path, field, value, limits))
}

/// Decodes a message that has few entries. Those within bytes do not count among the fields of their request.
fn decode_short<M: Message + Default>(encoded: &[u8]) -> Option<M> {
    let mut rest = encoded;
    for _ in 0..4 * MAX_ATTRIBUTES {
        if rest.is_empty() {
            return M::decode(encoded).ok();
        }
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    }
    None
}

/// Decodes attributes, unless their bytes hide more, such as under a name that comes twice. They are stored as they
/// are, and each replica would decode that again and again.
fn decode_attributes(encoded: &[u8]) -> Option<AttributesValue> {
    const MOST_FIELDS: usize = 4096;
    omma_proto::codec::field_count("AttributesValue", encoded)
        .ok()
        .filter(|fields| *fields <= MOST_FIELDS)?;
    AttributesValue::decode(encoded)
        .ok()
        .filter(|decoded| encoded.len() <= decoded.encoded_len())
}

/// Checks that a value has the form that the kind of its field demands.
fn stored_value(path: &str, field: FieldView, value: &Bytes, limits: &Limits) -> Result<(), ApiError> {
    let unreadable = || ApiError::field(path, format!("is no value of the field {:?}", field.name));
    bytes_at_most(path, value.len(), "value bytes", MAX_BYTES)?;
    match field.kind() {
        FieldKind::Vector | FieldKind::MultiVector => embeddings(path, field, value),
        FieldKind::Attributes => of_attributes(path, field, &decode_attributes(value).ok_or_else(unreadable)?, limits),
        FieldKind::Number | FieldKind::Keywords => {
            bytes_at_most(path, value.len(), "value bytes", MAX_SCALAR_BYTES)?;
            values::fits(
                &StoredField {
                    kind: field.kind,
                    ..Default::default()
                },
                value,
            )
            .then_some(())
            .ok_or_else(unreadable)
        }
        FieldKind::Text => {
            bytes_at_most(path, value.len(), "value bytes", MAX_TEXT_VALUE_BYTES)?;
            // Only what a reader could have made.
            let again = values::of_lines(values::lines(&[(field.id, value.clone())].into(), field.id));
            (again == value).then_some(()).ok_or_else(unreadable)
        }
        FieldKind::Bytes | FieldKind::Unspecified => Ok(()),
    }
}

fn embeddings(path: &str, field: FieldView, value: &Bytes) -> Result<(), ApiError> {
    let is_valid = |(place, embedding): (Option<_>, &[f32])| {
        let length = embedding.iter().map(|x| x * x).sum::<f32>().sqrt();
        (length - 1.0).abs() <= LENGTH_TOLERANCE && place.is_none_or(|place| boxes::check(place).is_ok())
    };
    let fits = |all: Embeddings| {
        all.whole.is_empty() != field.is_vector()
            && (all.parts.is_empty() || field.has_parts())
            && all.iter().all(is_valid)
    };
    if Embeddings::has_dimension(value, field.dimension()) && Embeddings::from_value(value).is_ok_and(fits) {
        return Ok(());
    }
    let problem = format!(
        "must have embeddings of {} numbers with length 1, and valid boxes",
        field.dimension()
    );
    Err(ApiError::bad_field(Reason::InvalidEmbedding, path, problem))
}

fn of_attributes(path: &str, field: FieldView, value: &AttributesValue, limits: &Limits) -> Result<(), ApiError> {
    // Flags do not lower these: the image may be older than the flags.
    let limits = &Limits {
        max_attributes: MAX_ATTRIBUTES,
        max_attribute_bytes: MAX_ATTRIBUTE_BYTES,
        ..*limits
    };
    bytes_at_most(path, value.payload.len(), "payload bytes", MAX_ANNOTATION_BYTES)?;
    if field.id == built_in::FILE {
        return of_file(path, &value.attributes);
    }
    attributes(path, &value.attributes, limits)?;
    // One field must not speak for another.
    let is_foreign = |name: &&String| match field.id {
        built_in::ATTRIBUTES => name.starts_with(built_in::PREFIX),
        id if id > built_in::LAST_RESERVED => !field.attributes.contains(name),
        _ => !name.starts_with(built_in::PREFIX),
    };
    match value.attributes.keys().find(is_foreign) {
        Some(name) => Err(ApiError::field(
            path,
            format!(
                "has the attribute {name:.64?}, which the field {:?} cannot have",
                field.name
            ),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, strings};
    use omma_proto::v1::BoundingBox;
    use prost_types::Timestamp;

    use super::*;
    use crate::validate::tests::collection;

    fn image(field: &str, value: Bytes) -> BackupImage {
        BackupImage {
            id: "a".into(),
            values: vec![BackupValue {
                field: field.into(),
                value,
            }],
            ..Default::default()
        }
    }

    fn read(image: &BackupImage) -> Result<UpsertRecord, ApiError> {
        backup_image("images[0]", image, &collection(2), &Limits::default())
    }

    fn embedded(numbers: &[f32]) -> BackupImage {
        image("default", Embeddings::from(numbers.to_vec()).to_value())
    }

    #[test]
    fn attributes_may_hide_nothing() {
        let encoded = |value| {
            AttributesValue {
                attributes: [("x".to_owned(), value)].into(),
                ..Default::default()
            }
            .encode_to_vec()
        };
        let plain = encoded(boolean(true));
        assert!(decode_attributes(&plain).is_some());
        assert!(decode_attributes(&plain.repeat(2)).is_none());
        assert!(decode_attributes(&encoded(strings([""; 5000]))).is_none());
    }

    #[test]
    fn embeddings_are_restored_as_they_are_if_they_fit_their_field() {
        let good = embedded(&[0.6, 0.800_01]);
        assert_eq!(
            read(&good).unwrap().values.into_values().collect::<Vec<_>>(),
            [good.values[0].value.clone()]
        );
        let part = (
            BoundingBox {
                left: 0.0,
                top: 0.0,
                width: 0.5,
                height: 0.5,
            },
            vec![0.6, 0.8],
        );
        let with_part = image(
            "default",
            Embeddings {
                whole: vec![0.6, 0.8],
                parts: vec![part],
            }
            .to_value(),
        );
        for bad in [&[0.6, 0.9][..], &[1.0], &[f32::NAN, 1.0], &[0.0, 0.0]]
            .map(embedded)
            .into_iter()
            .chain([with_part])
        {
            assert_eq!(read(&bad).unwrap_err().reason, Reason::InvalidEmbedding, "{bad:?}");
        }
    }

    #[test]
    fn invalid_images_are_not_restored() {
        let good = embedded(&[0.6, 0.8]);
        let with = |field, name: &str, value| {
            image(
                field,
                values::of_attributes([(name.to_owned(), value)].into(), Bytes::new()),
            )
        };
        let many = (0..65).map(|n| (n.to_string(), boolean(true))).collect();
        for bad in [
            BackupImage {
                id: String::new(),
                ..good.clone()
            },
            BackupImage {
                create_time: Some(Timestamp {
                    seconds: 1 << 62,
                    nanos: 0,
                }),
                ..good.clone()
            },
            BackupImage {
                content_digest: vec![1],
                ..good.clone()
            },
            BackupImage {
                values: [good.values.clone(), good.values].concat(),
                ..good
            },
            image("other", Bytes::new()),
            image("omma.colors", values::of_scalar(&boolean(true))),
            image("omma.attributes", values::of_attributes(many, Bytes::new())),
            with("omma.attributes", "omma.duplicates.hidden", boolean(true)),
            with("omma.duplicates", "price", boolean(true)),
            with("omma.file", "width", boolean(true)),
        ] {
            assert!(read(&bad).is_err(), "{bad:?}");
        }
        // It may be older than the limit of strings.
        read(&with("omma.attributes", "tags", strings(vec!["x"; 1_000]))).unwrap();
    }
}
