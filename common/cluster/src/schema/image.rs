//! Converts the field values that shard groups return into the public `Image` message.
//!
//! A field stores one value for each image, such as an embedding, the thumbnail or the attributes. Shards return these
//! values as bytes, in a [`GroupImage`].

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::file_attributes::{Attributes, FILE_DIGEST};
use omma_common::ids::FieldId;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{Absence, Collection, Embedding, Image, NewImage};
use omma_proto_internal::v1::{FormerName, GroupImage, RenameToken, UpsertRecord};
use prost::Message;
use prost_types::Timestamp;

use super::built_in::{ATTRIBUTES, FILE_ATTRIBUTES, THUMBNAIL};
use super::file_edits::describes_file;
use super::file_value::StoredFileAttributes;
use super::inheritance::{ImageChange, is_inherited};
use super::objects;
use super::values::{self, Values};
use super::{FieldView, Schema};

const MICROS_PER_SECOND: i64 = 1_000_000;

/// The optional parts of an `Image` that a request asks for. Attributes and scalar fields are always included.
#[derive(Debug, Clone, Copy, Default)]
pub struct ImageSelection {
    /// Whether to include the image's embedding in each vector field.
    pub embeddings: bool,
    /// Whether to include the JPEG thumbnail.
    pub thumbnail: bool,
    /// Whether to include a rename token, with which a client carries the image's stored values over to a new ID.
    pub rename_token: bool,
}

impl ImageSelection {
    /// Returns the fields that must be read in order to build these parts.
    pub fn field_ids(self, schema: Schema) -> Vec<FieldId> {
        let is_needed = |field: &FieldView| {
            [ATTRIBUTES, FILE_ATTRIBUTES].contains(&field.id)
                || field.attribute_names().next().is_some()
                || (self.embeddings && field.is_vector())
                || (self.thumbnail && field.id == THUMBNAIL)
                || (self.rename_token && is_in_rename_token(*field))
        };
        schema.all_fields().filter(is_needed).map(|field| field.id).collect()
    }

    /// Builds the public message from an image that was read with [`Self::field_ids`].
    pub fn build_image(self, collection: &Collection, image: GroupImage) -> Image {
        let schema = Schema::from(collection);
        let values = &image.values;
        let (attributes, file_attributes) = values::user_and_file_attributes(values);
        let text_fields = schema.user_fields().filter(|field| field.is_ocr_text());
        let lines = text_fields
            .flat_map(|field| values::RecognizedText::decode(values, field.id).lines)
            .collect();

        let mut embeddings = BTreeMap::new();
        if self.embeddings {
            for field in schema.user_fields().filter(|field| field.is_vector()) {
                if let Some(values) = values::whole_image_embedding(values, field.id) {
                    embeddings.insert(field.name.clone(), Embedding { values });
                }
            }
        }
        let rename_token = if self.rename_token {
            encode_rename_token(collection, &image)
        } else {
            Vec::new()
        };

        let is_stored = image.absence() == Absence::Unspecified;
        Image {
            id: image.id,
            attributes,
            file_attributes,
            fields: scalar_field_values(schema, values),
            lines,
            objects: objects::all(schema, values),
            embeddings,
            thumbnail: values.get(&THUMBNAIL).map(|jpeg| jpeg.to_vec()).unwrap_or_default(),
            rename_token,
            content_digest: image.content_digest.to_vec(),
            create_time: is_stored.then(|| micros_to_timestamp(image.create_micros)),
            etag: image.etag,
            external_version: image.external_version,
            needs_content: image.needs_content,
            absence: image.absence,
        }
    }
}

/// Encodes a rename token: the field values that `image` keeps when it is renamed. A client renames an image by
/// upserting it under the new ID, together with this token. The token is empty if there is nothing to rename.
fn encode_rename_token(collection: &Collection, image: &GroupImage) -> Vec<u8> {
    let schema = Schema::from(collection);
    let mut inherited_values = image.values.clone();
    inherited_values.retain(|id, _| schema.get(*id).is_some_and(is_in_rename_token));

    let mut stored_file = values::decode_attributes(&image.values, FILE_ATTRIBUTES).attributes;
    let mut file_attributes = StoredFileAttributes::from_values(&image.values).inherited_on_rename();
    // The digest is not inherited. It names the file for which the duplicate state holds.
    if describes_file(&image.values) {
        file_attributes.extend(stored_file.remove_entry(FILE_DIGEST));
    }
    if !file_attributes.is_empty() {
        inherited_values.insert(
            FILE_ATTRIBUTES,
            values::encode_attributes(file_attributes, Bytes::new()),
        );
    }
    if inherited_values.is_empty() && image.content_digest.is_empty() {
        return Vec::new();
    }

    let folder = match stored_file.get("folder").and_then(|value| value.kind.clone()) {
        Some(Kind::StringValue(folder)) => Some(folder),
        _ => None,
    };
    let former_name = FormerName {
        id: image.id.clone(),
        folder,
    };
    let token = RenameToken {
        former_name: Some(former_name),
        collection_uid: collection.uid,
        content_digest: image.content_digest.clone(),
        values: inherited_values,
    };
    token.encode_to_vec()
}

/// Whether the field's value is copied into `Image.rename_token` unchanged. This is false for the user's attributes,
/// which the client sends again anyway, and for the file attributes, of which the token only includes some.
pub fn is_in_rename_token(field: FieldView) -> bool {
    field.id != ATTRIBUTES && is_inherited(field.origin(), ImageChange::Renamed)
}

/// Returns the contents of `Image.fields`: the value of each scalar field, and the named values (attributes) of fields
/// that have several, such as `map.x` and `map.y`.
pub fn scalar_field_values(schema: Schema, values: &Values) -> Attributes {
    let mut scalars = Attributes::new();
    for field in schema.all_fields().filter(|field| field.is_scalar()) {
        if let Some(value) = values::decode_scalar(values, field.id) {
            scalars.insert(field.name.clone(), value);
        }
    }
    for field in schema.user_fields().filter(|field| !field.attributes.is_empty()) {
        scalars.extend(values::decode_attributes(values, field.id).attributes);
    }
    scalars
}

/// Converts microseconds since the Unix epoch to a timestamp.
pub fn micros_to_timestamp(micros: i64) -> Timestamp {
    Timestamp {
        seconds: micros.div_euclid(MICROS_PER_SECOND),
        nanos: (micros.rem_euclid(MICROS_PER_SECOND) * 1000) as i32,
    }
}

/// The inverse of [`micros_to_timestamp`].
pub fn timestamp_to_micros(time: Timestamp) -> i64 {
    time.seconds
        .saturating_mul(MICROS_PER_SECOND)
        .saturating_add(i64::from(time.nanos) / 1000)
}

/// Builds the record with which a shard looks up whether it has already applied this upsert. If it has, the request is
/// a retry, and the shard returns the stored result. `request_fingerprint` identifies what the client sent for `image`.
pub fn replay_record(image: &NewImage, request_fingerprint: &[u8]) -> UpsertRecord {
    // The lookup only needs to know whether the upsert is conditional, so an empty etag stands for any precondition.
    let expected_etag = (image.if_absent || !image.if_match.is_empty()).then(String::new);
    UpsertRecord {
        id: image.id.clone(),
        request_fingerprint: request_fingerprint.to_vec().into(),
        expected_etag,
        ..UpsertRecord::default()
    }
}
