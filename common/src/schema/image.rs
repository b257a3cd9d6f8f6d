//! Turns the values that shard groups return into what callers see.

use bytes::Bytes;
use omma_proto::internal::v1::{GroupImage, RenameToken, UpsertRecord};
use omma_proto::v1::{Collection, Embedding, Image, NewImage};
use prost::Message;
use prost_types::Timestamp;

use super::built_in::{ATTRIBUTES, FILE, THUMBNAIL};
use super::file_value::FileValue;
use super::succession::{Fate, passes_on};
use super::values::{self, Values};
use super::{FieldView, Schema};
use crate::file_attributes::Attributes;
use crate::ids::FieldId;

const MICROS: i64 = 1_000_000;

/// What a caller wants of an image besides its attributes, and the values of its scalar fields.
#[derive(Debug, Clone, Copy, Default)]
pub struct Parts {
    /// See `Image.embeddings`.
    pub embeddings: bool,
    /// See `Image.thumbnail`.
    pub thumbnail: bool,
    /// See `Image.rename_token`.
    pub rename_token: bool,
}

impl Parts {
    /// The fields whose values these need.
    pub fn field_ids(self, schema: Schema) -> Vec<FieldId> {
        let is_needed = |field: &FieldView| {
            [ATTRIBUTES, FILE].contains(&field.id)
                || field.attribute_names().next().is_some()
                || (self.embeddings && field.is_vector())
                || (self.thumbnail && field.id == THUMBNAIL)
                || (self.rename_token && is_carried_over(*field))
        };
        schema.all().filter(is_needed).map(|field| field.id).collect()
    }

    /// The image of `collection` that has the values of [`Parts::field_ids`].
    pub fn image(self, collection: &Collection, image: GroupImage) -> Image {
        let schema = Schema::from(collection);
        let GroupImage {
            id,
            content_digest,
            create_micros,
            etag,
            needs_content,
            values,
        } = image;
        let (attributes, file_attributes) = values::own_and_file(&values);
        let embedding = |field: FieldView| {
            Some((
                field.name.clone(),
                Embedding {
                    values: values::whole_embedding(&values, field.id)?,
                },
            ))
        };
        let mut carried = values.clone();
        carried.retain(|id, _| self.rename_token && schema.get(*id).is_some_and(is_carried_over));
        if self.rename_token {
            let supplied = FileValue::from_values(&values).supplied_for_rename();
            if !supplied.is_empty() {
                carried.insert(FILE, values::of_attributes(supplied, Bytes::new()));
            }
        }
        let rename_token = RenameToken {
            collection_uid: collection.uid,
            content_digest: content_digest.clone(),
            values: carried,
        };
        Image {
            id,
            attributes,
            file_attributes,
            fields: scalars(schema, &values),
            lines: schema
                .added()
                .filter(|field| field.is_text())
                .flat_map(|field| values::lines(&values, field.id))
                .collect(),
            embeddings: schema
                .added()
                .filter(|field| self.embeddings && field.is_vector())
                .filter_map(embedding)
                .collect(),
            thumbnail: values
                .get(&THUMBNAIL)
                .map(|thumbnail| thumbnail.to_vec())
                .unwrap_or_default(),
            rename_token: if rename_token.values.is_empty() {
                Vec::new()
            } else {
                rename_token.encode_to_vec()
            },
            content_digest: content_digest.to_vec(),
            create_time: Some(timestamp(create_micros)),
            etag,
            needs_content,
        }
    }
}

/// Returns whether `Image.rename_token` has the whole value of the field. It never has the attributes, which each put sends, and
/// only the supplied part of the file attributes.
pub fn is_carried_over(field: FieldView) -> bool {
    field.id != ATTRIBUTES && passes_on(field.origin(), Fate::Renamed)
}

/// See `Image.fields`.
pub fn scalars(schema: Schema, values: &Values) -> Attributes {
    let named = |field: FieldView| Some((field.name.clone(), values::scalar(values, field.id)?));
    let several = schema.added().filter(|field| !field.attributes.is_empty());
    let several = several.flat_map(|field| values::attributes_value(values, field.id).attributes);
    schema
        .all()
        .filter(|field| field.is_scalar())
        .filter_map(named)
        .chain(several)
        .collect()
}

/// Converts microseconds since 1970.
pub fn timestamp(micros: i64) -> Timestamp {
    Timestamp {
        seconds: micros.div_euclid(MICROS),
        nanos: (micros.rem_euclid(MICROS) * 1000) as i32,
    }
}

/// The inverse of [`timestamp`].
pub fn micros(time: Timestamp) -> i64 {
    time.seconds
        .saturating_mul(MICROS)
        .saturating_add(i64::from(time.nanos) / 1000)
}

/// As much of an image's record as it takes to recognise a retry, and to answer it.
pub fn outline(image: &NewImage, intent: &[u8]) -> UpsertRecord {
    let expected_etag = (image.if_absent || !image.if_match.is_empty()).then(String::new);
    UpsertRecord {
        id: image.id.clone(),
        intent: intent.to_vec().into(),
        expected_etag,
        ..UpsertRecord::default()
    }
}
