//! Decides which field values an image keeps when it is overwritten or renamed.
//!
//! A field stores one value for each image, such as an embedding or the thumbnail. The rule, [`is_inherited`], depends
//! on the kind of write ([`ImageChange`]) and on where a field's values come from ([`Origin`]):
//!
//! - `Client`: a client sent them.
//! - `Content`: the cluster computed them from the image file, which is called the image's *content*.
//! - `InputField`: the cluster derived them from another field, the *input*.
//! - `Annotation`: a job or a user attached them to the stored image, as with duplicate groups.
//!
//! An image that was upserted as embeddings without a file has an empty `content_digest`. In a write, an empty value
//! removes the stored value. File metadata comes partly from the file and partly from the client, so it has its own
//! rules in [`super::file_value`].

use omma_common::ids::FieldId;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::{Origin, StoredRecord, StoredSchema, UpsertMode, UpsertRecord};

use super::built_in::{DUPLICATES, THUMBNAIL};
use super::file_edits::drop_if_file_changed;
use super::stored::{has_embeddings, is_client_supplied};
use super::values::Values;

/// How a write changes an existing image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImageChange {
    /// The image's file stays the same. For an image without a file, its embeddings stay the same.
    SameContent,
    /// The same file is embedded again, with a different result.
    Reencoded,
    /// The same file is upserted under a new ID.
    Renamed,
    /// An image that only had embeddings gets a file, which is assumed to be their source.
    ContentAdded,
    /// An update changes an embedding of an image that has no file.
    EmbeddingUpdated,
    /// The image is deleted, expires, or is replaced by a different file, different embeddings or a backup.
    Replaced,
}

/// Whether an image keeps its old value in a field with this `origin`, if the write has no value for that field.
/// Derived fields follow a separate rule: their values are kept as long as the input field's value is unchanged.
pub fn is_inherited(origin: Origin, change: ImageChange) -> bool {
    match change {
        ImageChange::SameContent => true,
        ImageChange::Reencoded | ImageChange::Renamed => matches!(origin, Origin::Client | Origin::Annotation),
        ImageChange::ContentAdded => origin == Origin::Client,
        ImageChange::EmbeddingUpdated => origin != Origin::Annotation,
        ImageChange::Replaced => false,
    }
}

/// The stored image that a write applies to. An expired image counts as absent.
#[derive(Debug, Clone, Copy)]
pub struct ImageBeforeWrite<'a> {
    /// The image's ID, digest and creation time.
    pub record: &'a StoredRecord,
    /// The values of all its fields.
    pub values: &'a Values,
}

/// The image after a write.
#[derive(Debug, Clone, PartialEq)]
pub struct ImageAfterWrite {
    /// The values of all its fields. Fields without a value have no entry.
    pub values: Values,
    /// Whether the image keeps its document ID, the internal number by which the store and the indexes refer to it.
    pub is_same_document: bool,
    /// The effect to report. It is `UNCHANGED` if the image only gains computed values.
    pub effect: WriteEffect,
}

/// Returns the image that results from applying `write` to `old`, or `None` for an update of a missing image.
pub fn image_after_write(
    schema: &StoredSchema,
    old: Option<ImageBeforeWrite>,
    write: &UpsertRecord,
) -> Option<ImageAfterWrite> {
    let written_value = |id: &FieldId| write.values.get(id).filter(|value| !value.is_empty());
    let written_values = || {
        schema
            .fields
            .keys()
            .filter_map(|id| Some((*id, written_value(id)?.clone())))
            .collect()
    };

    let Some(old) = old else {
        if write.mode() == UpsertMode::Update {
            return None;
        }
        return Some(ImageAfterWrite {
            values: written_values(),
            is_same_document: false,
            effect: WriteEffect::Created,
        });
    };

    if write.mode() == UpsertMode::Restore {
        let values = written_values();
        // If `create_micros` is 0, the image keeps its stored creation time.
        let has_same_time = write.create_micros == 0 || write.create_micros == old.record.create_micros;
        let is_same = has_same_time && write.content_digest == old.record.content_digest && values == *old.values;
        return Some(ImageAfterWrite {
            values,
            is_same_document: is_same,
            effect: effect(is_same),
        });
    }

    let change = classify_write(schema, old, write);
    let is_unchanged = change == ImageChange::SameContent && changes_only_computed_values(schema, old, write);
    let mut values = Values::new();
    for (id, field) in &schema.fields {
        let old_value = old.values.get(id);
        let value = if field.origin() == Origin::InputField {
            // A derived value needs an input, and is only kept if that input is unchanged. An input field has a lower
            // ID than the fields that are derived from it, so its new value is already in `values`.
            let new_input = values.get(&field.input_id);
            if new_input.is_none() {
                None
            } else if new_input == old.values.get(&field.input_id) {
                old_value.or(written_value(id))
            } else {
                written_value(id)
            }
        } else if is_unchanged {
            // Keep the stored values, and only fill in those that are missing.
            old_value.or(written_value(id))
        } else if write.values.contains_key(id) {
            written_value(id)
        } else if is_inherited(field.origin(), change) {
            old_value
        } else {
            None
        };
        if let Some(value) = value {
            values.insert(*id, value.clone());
        }
    }
    if !write.values.contains_key(&DUPLICATES) {
        drop_if_file_changed(old.values, &mut values);
    }
    Some(ImageAfterWrite {
        values,
        is_same_document: change == ImageChange::SameContent,
        effect: effect(is_unchanged),
    })
}

/// Returns the fields whose values are lost as a side effect of `write`: the write does not mention them, and no job
/// can recompute them from the `new` values.
pub fn dropped_fields(schema: &StoredSchema, old: &Values, write: &UpsertRecord, new: &Values) -> Vec<FieldId> {
    // Image files are not stored, so a background job needs the thumbnail to recompute a `Content` value.
    let is_lost = |origin| origin == Origin::Client || (origin == Origin::Content && !new.contains_key(&THUMBNAIL));
    let removed_fields = old
        .keys()
        .filter(|id| !new.contains_key(id) && !write.values.contains_key(id));
    removed_fields
        .filter(|id| schema.fields.get(id).is_some_and(|field| is_lost(field.origin())))
        .copied()
        .collect()
}

fn effect(is_unchanged: bool) -> WriteEffect {
    if is_unchanged {
        WriteEffect::Unchanged
    } else {
        WriteEffect::Updated
    }
}

fn classify_write(schema: &StoredSchema, old: ImageBeforeWrite, write: &UpsertRecord) -> ImageChange {
    let had_content = !old.record.content_digest.is_empty();
    let has_content = !write.content_digest.is_empty();
    let is_update = write.mode() == UpsertMode::Update;
    let changes_field = |id: &FieldId| {
        old.values
            .get(id)
            .is_some_and(|old_value| write.values.get(id).is_some_and(|new| new != old_value))
    };
    let drops_field = |id: &FieldId| !is_update && old.values.contains_key(id) && !write.values.contains_key(id);
    let fields = || schema.fields.iter();

    // Without a file to compare, the embeddings that the client sent determine whether this is still the same image.
    if !had_content && !has_content {
        let mut client_supplied_fields =
            fields().filter(|(_, field)| has_embeddings(field) && is_client_supplied(field, &write.content_digest));
        let embeddings_change = client_supplied_fields.any(|(id, _)| changes_field(id) || drops_field(id));
        return if !embeddings_change {
            ImageChange::SameContent
        } else if is_update {
            ImageChange::EmbeddingUpdated
        } else {
            ImageChange::Replaced
        };
    }

    let mut computed_fields = fields().filter(|(_, field)| field.origin() == Origin::Content);
    match write.mode() {
        UpsertMode::Update => ImageChange::SameContent,
        _ if !had_content => ImageChange::ContentAdded,
        _ if write.content_digest != old.record.content_digest => ImageChange::Replaced,
        UpsertMode::Reencode if computed_fields.any(|(id, _)| changes_field(id)) => ImageChange::Reencoded,
        _ => ImageChange::SameContent,
    }
}

/// Whether a write with the same content differs from the stored image only in values that the cluster computes.
fn changes_only_computed_values(schema: &StoredSchema, old: ImageBeforeWrite, write: &UpsertRecord) -> bool {
    write.values.iter().all(|(id, new)| {
        let Some(field) = schema.fields.get(id) else {
            return true;
        };
        let is_computed =
            !is_client_supplied(field, &old.record.content_digest) && field.origin() != Origin::Annotation;
        match old.values.get(id) {
            // Another machine may compute a slightly different embedding of the same image.
            Some(old_value) => old_value == new || (is_computed && has_embeddings(field)),
            None => new.is_empty() || is_computed,
        }
    })
}
