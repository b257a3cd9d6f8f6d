//! Applies a partial update to an image's attributes. It is deterministic, because every replica runs it.

use bytes::Bytes;
use omma_proto::internal::v1::{AttributeLimits, RecordProblem};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeUpdate, AttributeValue};
use prost::Message;

use super::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use super::file_value::StoredFileAttributes;
use super::inheritance::ImageBeforeWrite;
use super::values::{self, Values};
use crate::file_attributes::Attributes;

/// Returns the size of the attributes, as counted for `AttributeLimits.max_bytes`.
pub fn byte_count(attributes: &Attributes) -> usize {
    attributes
        .iter()
        .map(|(name, value)| name.len() + value.encoded_len())
        .sum()
}

/// The number of strings in all lists.
pub fn list_string_count(attributes: &Attributes) -> usize {
    let strings = |value: &AttributeValue| match &value.kind {
        Some(Kind::StringListValue(list)) => list.values.len(),
        _ => 0,
    };
    attributes.values().map(strings).sum()
}

/// Returns the values of `old` after `update`, without checking the update's conditions. `old` only needs to contain
/// the attributes and the file attributes.
///
/// # Errors
/// Fails if the attributes would grow beyond a limit, or if an image without content would get file attributes.
pub fn apply_update(
    old: ImageBeforeWrite,
    update: &AttributeUpdate,
    limits: AttributeLimits,
) -> Result<Values, RecordProblem> {
    let sizes = |attributes: &Attributes| [attributes.len(), byte_count(attributes), list_string_count(attributes)];
    let mut attributes = values::decode_attributes(old.values, ATTRIBUTES).attributes;
    let before = sizes(&attributes);
    attributes.retain(|name, _| !update.remove_others && !update.remove.contains(name));
    attributes.extend(update.set.iter().map(|(name, value)| (name.clone(), value.clone())));

    let limits = [
        (limits.max_attributes, RecordProblem::TooManyAttributes),
        (limits.max_bytes, RecordProblem::TooManyBytes),
        (limits.max_list_strings, RecordProblem::TooManyStrings),
    ];
    for ((after, before), (limit, problem)) in sizes(&attributes).into_iter().zip(before).zip(limits) {
        // An image that already exceeds a lowered limit may still be updated, as long as it does not grow.
        if after > before.max(limit as usize) {
            return Err(problem);
        }
    }

    let mut new = old.values.clone();
    new.insert(ATTRIBUTES, values::encode_attributes(attributes, Bytes::new()));
    if !update.file_attributes.is_empty() {
        if old.record.content_digest.is_empty() {
            return Err(RecordProblem::NoContent);
        }
        let mut file = StoredFileAttributes::from_values(old.values);
        file.merge(update.file_attributes.clone());
        new.insert(FILE_ATTRIBUTES, file.encode());
    }
    new.retain(|_, value| !value.is_empty());
    Ok(new)
}
