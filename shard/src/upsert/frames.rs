//! Describes a video frame in the subscription events that it causes. The coordinator merges the events of nearby
//! frames into one *appearance*: a run of matching frames that is reported as one event.

use std::collections::BTreeSet;

use omma_cluster::schema::objects;
use omma_common::file_attributes::{Attributes, FILE_DIGEST};
use omma_common::frames;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter};
use omma_proto_internal::v1::FrameRange;

/// Returns the position of a frame in its video, or `None` for an image that is not a frame.
pub(super) fn frame_range(attributes: &Attributes) -> Option<FrameRange> {
    let string = |name: &str| match &attributes.get(name)?.kind {
        Some(Kind::StringValue(text)) => Some(text.as_str()),
        _ => None,
    };
    let number = |name: &str| match attributes.get(name)?.kind {
        Some(Kind::FloatValue(number)) => Some(number),
        Some(Kind::IntegerValue(number)) => Some(number as f64),
        _ => None,
    };

    let mut hasher = blake3::Hasher::new();
    hasher.update(string(frames::VIDEO)?.as_bytes());
    // A recording that replaces another one under the same name has its own appearances.
    hasher.update(string(FILE_DIGEST).unwrap_or_default().as_bytes());

    let millis = (number(frames::SECOND)? * 1000.0).round() as u64;
    let frame_number = number(frames::PAGE).unwrap_or_default() as u64;
    Some(FrameRange {
        video_hash: u64::from_le_bytes(*hasher.finalize().as_bytes().first_chunk()?),
        first_number: frame_number,
        last_number: frame_number,
        start_millis: millis,
        end_millis: millis,
        object_count: 0,
    })
}

/// Counts the detected objects that have a label which `filter` asks for, as in `objects = 'car'`.
pub(super) fn count_objects(filter: &Filter, attributes: &Attributes) -> u32 {
    let count = |name: &String| match attributes.get(name)?.kind {
        Some(Kind::IntegerValue(count)) => u32::try_from(count).ok(),
        _ => None,
    };
    count_attributes(filter)
        .iter()
        .filter_map(count)
        .fold(0, u32::saturating_add)
}

/// Returns the names of the attributes that hold the object counts for the labels in `filter`.
fn count_attributes(filter: &Filter) -> BTreeSet<String> {
    let (field, labels) = match &filter.condition {
        Some(Condition::Equals(equals)) => (&equals.attribute, equals.value.as_slice()),
        Some(Condition::In(is_in)) => (&is_in.attribute, is_in.values.as_slice()),
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => {
            return list.filters.iter().flat_map(count_attributes).collect();
        }
        _ => return BTreeSet::new(),
    };

    let attribute_name = |label: &AttributeValue| match &label.kind {
        Some(Kind::StringValue(label)) => Some(objects::count_attribute(field, label)),
        _ => None,
    };
    labels.iter().filter_map(attribute_name).collect()
}

#[cfg(test)]
mod tests {
    use omma_common::filter::parse;
    use omma_proto::attributes::integer;

    use super::*;

    #[test]
    fn only_requested_labels_are_counted() {
        let attributes = Attributes::from([("objects.car".into(), integer(2)), ("objects.dog".into(), integer(1))]);
        let filters = [
            "video = 'a' and objects = 'car'",
            "objects in ('car', 'dog', 'cat')",
            "not objects = 'car'",
            "(objects = 'car' and video = 'a') or (objects = 'car' and video = 'b')",
        ];
        assert_eq!(
            filters.map(|text| count_objects(&parse(text).unwrap(), &attributes)),
            [2, 3, 0, 2]
        );
    }
}
