//! What an update of attributes makes of an image. Pure: every replica computes it.

use bytes::Bytes;
use omma_proto::internal::v1::{AttributeLimits, RecordProblem};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeUpdate, AttributeValue};
use prost::Message;

use super::built_in::{ATTRIBUTES, FILE};
use super::file_value::FileValue;
use super::succession::Predecessor;
use super::values::{self, Values};
use crate::file_attributes::Attributes;

/// The size of attributes, as their limit counts it.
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

/// The values of the `old` image after an update, whose conditions are not looked at. `old` needs only its attributes and those of
/// its file.
///
/// # Errors
/// If the attributes would grow beyond a limit, or an image without a picture would get file attributes.
pub fn updated(old: Predecessor, update: &AttributeUpdate, limits: AttributeLimits) -> Result<Values, RecordProblem> {
    let sizes = |all: &Attributes| [all.len(), byte_count(all), list_string_count(all)];
    let mut own = values::attributes_value(old.values, ATTRIBUTES).attributes;
    let before = sizes(&own);
    own.retain(|name, _| !update.remove_others && !update.remove.contains(name));
    own.extend(update.set.iter().map(|(name, value)| (name.clone(), value.clone())));
    let limits = [
        (limits.attributes, RecordProblem::TooManyAttributes),
        (limits.bytes, RecordProblem::TooManyBytes),
        (limits.list_strings, RecordProblem::TooManyStrings),
    ];
    for ((after, before), (most, problem)) in sizes(&own).into_iter().zip(before).zip(limits) {
        // The image may be older than the limit.
        if after > before.max(most as usize) {
            return Err(problem);
        }
    }
    let mut new = old.values.clone();
    new.insert(ATTRIBUTES, values::of_attributes(own, Bytes::new()));
    if !update.file_attributes.is_empty() {
        if old.record.content_digest.is_empty() {
            return Err(RecordProblem::NoContent);
        }
        let mut file = FileValue::from_values(old.values);
        file.merge(update.file_attributes.clone());
        new.insert(FILE, file.encode());
    }
    new.retain(|_, value| !value.is_empty());
    Ok(new)
}
