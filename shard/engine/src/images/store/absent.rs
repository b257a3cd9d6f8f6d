//! Decides what is remembered of an *absent* image: one that has left its collection although no client has deleted it.
//!
//! - A *missing* image's file has disappeared from its folder. The image keeps what a client would need to bring it
//!   back, and what a delete by filter needs to match it.
//! - An *expired* image keeps only its digest and its expiry time, so that indexing its folder does not store it again.
//!
//! An absent image is stored in the tombstone of its ID, and therefore follows digests, snapshots, resharding and
//! backups.

use bytes::Bytes;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::file_value::StoredFileAttributes;
use omma_cluster::schema::inheritance::{ImageChange, is_inherited};
use omma_cluster::schema::stored;
use omma_cluster::schema::values::{self, Values};
use omma_proto_internal::v1::{AbsentImage, StoredSchema};

use super::documents::Document;
use super::etag;

/// Returns what is remembered of `document` while its file is missing, or `None` if it was stored without a file.
pub(in crate::images) fn as_missing(schema: &StoredSchema, document: &Document) -> Option<AbsentImage> {
    let mut values = document.values.clone();
    values.retain(|id, _| {
        let field = schema.fields.get(id);
        field.is_some_and(|field| stored::is_filterable(field) || is_inherited(field.origin(), ImageChange::Renamed))
    });
    remember(document, values)
}

/// Returns what is remembered of `document` once it has expired, or `None` if it was not indexed from a folder.
pub(in crate::images) fn as_expired(document: &Document, expiry_attribute: &str) -> Option<AbsentImage> {
    if !StoredFileAttributes::from_values(&document.values).is_from_folder() {
        return None;
    }

    let mut attributes = values::decode_attributes(&document.values, ATTRIBUTES).attributes;
    attributes.retain(|name, _| name == expiry_attribute);
    let values = [(ATTRIBUTES, values::encode_attributes(attributes, Bytes::new()))].into();
    Some(AbsentImage {
        is_expired: true,
        ..remember(document, values)?
    })
}

fn remember(document: &Document, values: Values) -> Option<AbsentImage> {
    let content_digest = document.record.content_digest.clone();
    (!content_digest.is_empty()).then(|| AbsentImage {
        content_digest,
        values,
        last_job_id: document.record.last_job_id,
        ..AbsentImage::default()
    })
}

/// The values of an absent image, without those of fields that have been dropped.
pub(in crate::images) fn current_values(schema: &StoredSchema, image: &AbsentImage) -> Values {
    let mut values = image.values.clone();
    values.retain(|id, _| schema.fields.contains_key(id));
    values
}

/// The etag of an absent image. It differs from the etag that the image had, so that a write that expects the stored
/// image fails.
pub(in crate::images) fn etag(schema: &StoredSchema, image: &AbsentImage) -> String {
    etag::compute(schema, &[b"absent", &image.content_digest[..]].concat(), &image.values)
}
