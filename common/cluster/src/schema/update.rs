//! Applies a partial update to an image's attributes. It is deterministic, because every replica runs it.
//!
//! An image has two sets of key-value pairs: the *attributes* that clients set, and the *file attributes*, which are
//! the metadata of its image file.

use bytes::Bytes;
use omma_common::file_attributes::Attributes;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeUpdate, AttributeValue};
use omma_proto_internal::v1::{AttributeLimits, RecordProblem};
use prost::Message;

use super::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use super::file_edits::drop_if_file_changed;
use super::file_value::StoredFileAttributes;
use super::inheritance::ImageBeforeWrite;
use super::values::{self, Values};

/// Returns the size of the attributes, as counted for `AttributeLimits.max_bytes`.
pub fn byte_count(attributes: &Attributes) -> usize {
    attributes
        .iter()
        .map(|(name, value)| name.len() + value.encoded_len())
        .sum()
}

/// The number of values in all lists.
pub fn list_value_count(attributes: &Attributes) -> usize {
    let list_length = |value: &AttributeValue| match &value.kind {
        Some(Kind::StringListValue(list)) => list.values.len(),
        Some(Kind::NumberListValue(list)) => list.values.len(),
        _ => 0,
    };
    attributes.values().map(list_length).sum()
}

/// Returns the values of `old` after `update`, without checking the update's conditions. `old` only needs to contain
/// the attributes and the file attributes.
///
/// # Errors
/// Fails if the attributes would grow beyond a limit, or if the update sets file attributes on an image that was
/// upserted without a file.
pub fn apply_update(
    old: ImageBeforeWrite,
    update: &AttributeUpdate,
    limits: AttributeLimits,
) -> Result<Values, RecordProblem> {
    let mut attributes = values::decode_attributes(old.values, ATTRIBUTES).attributes;
    let old_count = attributes.len();
    let old_bytes = byte_count(&attributes);
    let old_list_values = list_value_count(&attributes);

    // `remove_others` removes every attribute that the update does not set.
    if update.remove_others {
        attributes.clear();
    } else {
        attributes.retain(|name, _| !update.remove.contains(name));
    }
    attributes.extend(update.set.iter().map(|(name, value)| (name.clone(), value.clone())));

    // An image that already exceeds a lowered limit may still be updated, as long as it does not grow.
    if attributes.len() > old_count.max(limits.max_attributes as usize) {
        return Err(RecordProblem::TooManyAttributes);
    }
    if byte_count(&attributes) > old_bytes.max(limits.max_bytes as usize) {
        return Err(RecordProblem::TooManyBytes);
    }
    if list_value_count(&attributes) > old_list_values.max(limits.max_list_values as usize) {
        return Err(RecordProblem::TooManyListValues);
    }

    let mut new_values = old.values.clone();
    new_values.insert(
        ATTRIBUTES,
        values::encode_attributes(attributes, /* payload */ Bytes::new()),
    );
    if !update.file_attributes.is_empty() {
        // Only an image that was upserted with a file (its "content") has a digest.
        if old.record.content_digest.is_empty() {
            return Err(RecordProblem::NoContent);
        }
        let mut file = StoredFileAttributes::from_values(old.values);
        file.merge(update.file_attributes.clone());
        new_values.insert(FILE_ATTRIBUTES, file.encode());
        drop_if_file_changed(old.values, &mut new_values);
    }
    new_values.retain(|_, value| !value.is_empty());
    Ok(new_values)
}
