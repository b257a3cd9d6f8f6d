//! Selects the *parts* of files: the frames of videos and the pages of documents, each of which is stored as an image.
//!
//! The filter condition `omma.first_of_file = true` keeps one image of each file: the earliest part that satisfies the
//! conditions beside it. Usually that is the file's first part, which a filter can recognize. If that part is deleted
//! or filtered out, a later part is its *stand-in*. The parts of a file are spread over all shard groups, so the
//! coordinator finds the stand-ins, and replaces the condition by [`first_parts`].

use std::collections::HashMap;

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::file_attributes::{Attributes, FILE_DIGEST};
use omma_common::filter::{all_of, any_of, begins_with, equals, exists, greater_than, ids, not};
use omma_common::frames::{END_SECOND, LIVE, PAGE};
use omma_common::ids::{file_of, split_part_id};
use omma_proto::attributes::{boolean, integer};
use omma_proto::v1::Filter;
use omma_proto::v1::filter::Condition;
use omma_proto_internal::v1::EventContent;

use crate::duplicates::FileAttributesView;

/// The name in the condition that keeps one image of each file. No image stores such an attribute.
pub const FIRST_OF_FILE: &str = "omma.first_of_file";
/// The file attribute with the number of pages of a document.
pub const PAGE_COUNT: &str = "pages";

/// Whether the image `id` is a frame of a video file, or a page of a document with several pages. A camera's stream is
/// not a file.
pub fn is_part(id: &str, file_attributes: &Attributes) -> bool {
    let file = FileAttributesView(file_attributes);
    let has_siblings = file_of(id) != id || file.integer(PAGE_COUNT).is_some_and(|count| count > 1);
    has_siblings && file.integer(PAGE).is_some() && !file.flag(LIVE)
}

/// Returns the digest of the whole file that a part was read from, or `None` if the part does not record one. The
/// content of a first page may be the file itself.
pub fn file_digest(file_attributes: &Attributes) -> Option<[u8; 32]> {
    let text = FileAttributesView(file_attributes).string(FILE_DIGEST)?;
    let digest = blake3::Hash::from_hex(text).unwrap_or_else(|_| blake3::hash(text.as_bytes()));
    Some(digest.into())
}

/// Returns what identifies an image under any ID, or `None` if it was stored without a file.
pub fn event_content(content_digest: &[u8], file_attributes: &Attributes) -> Option<EventContent> {
    let file = FileAttributesView(file_attributes);
    Some(EventContent {
        digest_prefix: u64::from_le_bytes(*content_digest.first_chunk()?),
        file_bytes: file.integer("bytes").unwrap_or_default(),
        page: file.integer(PAGE).unwrap_or_default(),
    })
}

/// Returns a short hash of a file's ID.
pub fn file_key(file: &str) -> u64 {
    let hash = blake3::hash(file.as_bytes());
    hash.as_bytes()
        .first_chunk()
        .map_or(0, |word| u64::from_le_bytes(*word))
}

/// Returns a filter for the parts of `file`. It also matches the parts of files whose IDs begin with `FILE#`.
pub fn parts_of(file: &str) -> Filter {
    all_of([
        any_of([ids([file]), begins_with(ID_ATTRIBUTE, format!("{file}#"))]),
        exists(PAGE),
        not(equals(LIVE, boolean(true))),
    ])
}

/// Returns a filter for all parts of files except their first ones.
pub fn later_parts() -> Filter {
    all_of([
        greater_than(PAGE, integer(1)),
        any_of([exists(PAGE_COUNT), exists(END_SECOND)]),
    ])
}

/// Returns the filter that replaces the condition [`first_of_file`], given the IDs of the stand-ins.
pub fn first_parts(stand_ins: Vec<String>) -> Filter {
    any_of([not(later_parts()), ids(stand_ins)])
}

/// Returns the earliest of `ids` for each file, in no particular order.
pub fn earliest_of_each_file<'a>(ids: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut earliest = HashMap::new();
    for id in ids {
        let (file, position) = split_part_id(id);
        let entry = earliest.entry(file).or_insert((position, id));
        *entry = (position, id).min(*entry);
    }
    earliest.into_values().map(|(_, id)| id.to_owned()).collect()
}

/// Returns the condition that keeps one image of each file.
pub fn first_of_file() -> Filter {
    equals(FIRST_OF_FILE, boolean(true))
}

/// Finds the condition [`first_of_file`] in a parsed filter, outside any `not`. Also returns the conditions that `and`
/// joins to it.
pub fn find_condition(filter: &mut Filter) -> Option<(&mut Filter, Vec<Filter>)> {
    let wanted = first_of_file();
    if *filter == wanted {
        return Some((filter, Vec::new()));
    }

    let is_conjunction = matches!(filter.condition, Some(Condition::AllOf(_)));
    let Some(Condition::AllOf(list) | Condition::AnyOf(list)) = &mut filter.condition else {
        return None;
    };
    match list.filters.iter().position(|part| *part == wanted) {
        Some(position) if is_conjunction => {
            let mut siblings = list.filters.clone();
            siblings.remove(position);
            Some((&mut list.filters[position], siblings))
        }
        _ => list.filters.iter_mut().find_map(find_condition),
    }
}

/// Returns `filter` with a condition that all images satisfy in place of [`first_of_file`].
pub fn without_condition(mut filter: Filter) -> Filter {
    if let Some((condition, _)) = find_condition(&mut filter) {
        *condition = all_of([]);
    }
    filter
}

#[cfg(test)]
mod tests {
    use omma_common::filter::parse;

    use super::*;

    #[test]
    fn parentheses_limit_the_conditions_that_the_first_part_must_satisfy() {
        for (text, expected) in [
            ("FIRST", Some(vec![])),
            ("a = 1 and FIRST and b = 2", Some(vec!["a = 1", "b = 2"])),
            ("(FIRST and a = 1) and b = 2", Some(vec!["a = 1"])),
            ("FIRST or a = 1", Some(vec![])),
            ("not FIRST", None),
            ("omma.first_of_file = false", None),
        ] {
            let mut filter = parse(&text.replace("FIRST", "omma.first_of_file = true")).unwrap();
            let siblings = find_condition(&mut filter).map(|(_, siblings)| siblings);
            let expected = expected.map(|texts| texts.into_iter().map(|text| parse(text).unwrap()).collect());
            assert_eq!(siblings, expected, "{text}");
            assert!(find_condition(&mut without_condition(filter)).is_none(), "{text}");
        }
    }

    #[test]
    fn the_earliest_part_is_chosen_by_position_and_not_by_id() {
        let mut earliest = earliest_of_each_file([
            "a#t=10.0",
            "a#t=9.0",
            "a#track=2#t=0.0",
            "b#page=10",
            "b#page=2",
            "c#page=2",
            "c",
        ]);
        earliest.sort();
        assert_eq!(earliest, ["a#t=9.0", "b#page=2", "c"]);
    }
}
