//! Decides whether an image that is marked as hidden is actually hidden.
//!
//! A user can mark a duplicate as hidden, so that another image, its *kept copy*, is shown in its place. The marked
//! image refers to the kept copy by *content key*, a 64-bit hash of the kept copy's file.
//!
//! A read only omits a marked image if the same read can return the kept copy. The two images are usually in different
//! shard groups, so each group reports the keys that its marked images refer to, and the keys of its visible images.
//! Keys that are referred to, but belong to no visible image, are [`OrphanedKeys`].
//!
//! For example, `small.jpg` is marked as hidden in favor of `large.jpg`. If a search's filter matches only `small.jpg`,
//! the key of `large.jpg` is orphaned in that search, and `small.jpg` is returned despite its mark.
//!
//! The *hidden mark* is the boolean attribute `omma.duplicates.hidden`, which filters can test like any other.

use std::collections::BTreeSet;

use omma_common::filter::{all_of, exists, is_in, not};
use omma_proto::attributes::integer;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, EqualsCondition, ExistsCondition, Filter, InCondition};
use omma_proto_internal::v1::GetKeptCopiesResponse;

use super::state::{HIDDEN_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};

/// The content keys of the kept copies that a read cannot return, because they are deleted or filtered out. A marked
/// image that refers to one of these keys stays visible in that read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrphanedKeys(BTreeSet<i64>);

impl OrphanedKeys {
    /// Combines the responses of all shard groups to one request.
    ///
    /// A response reports keys separately for several sets of images, called *selections*: the images that match the
    /// filter, and those that match each keyword of the query. A key is orphaned if an image in a selection refers to
    /// it, but no group has its kept copy in the same selection. If a group did not respond, its kept copies count as
    /// missing.
    pub fn from_responses(responses: &[GetKeptCopiesResponse]) -> Self {
        let has_kept_copy = |selection: usize, key: i64| {
            responses
                .iter()
                .filter_map(|response| response.selections.get(selection))
                .any(|keys| keys.kept.binary_search(&key).is_ok())
        };

        let mut orphans = BTreeSet::new();
        for response in responses {
            for (selection, keys) in response.selections.iter().enumerate() {
                orphans.extend(keys.referenced.iter().filter(|key| !has_kept_copy(selection, **key)));
            }
        }
        Self(orphans)
    }

    /// Whether the images that refer to `key` lack a kept copy.
    pub fn contains(&self, key: i64) -> bool {
        self.0.contains(&key)
    }

    /// Estimates the memory, in bytes, that [`OrphanedKeys::exclude_orphans_from`] adds to a request.
    pub fn filter_bytes(&self) -> usize {
        // The filter is cloned several times on its way to a shard group.
        const FILTER_CLONES: usize = 4;
        FILTER_CLONES * size_of::<AttributeValue>() * self.0.len()
    }

    /// Returns a filter for the images that are actually hidden.
    pub fn hidden_filter(&self) -> Filter {
        let mut filter = exists(HIDDEN_ATTRIBUTE);
        self.exclude_orphans_from(&mut filter);
        filter
    }

    /// Rewrites a `condition` on the hidden mark to `condition and not (kept_copy in ORPHANED_KEYS)`, so that a marked
    /// image without a kept copy does not count as hidden.
    pub fn exclude_orphans_from(&self, condition: &mut Filter) {
        if self.0.is_empty() {
            return;
        }
        let is_orphan = is_in(KEPT_COPY_ATTRIBUTE, self.0.iter().copied().map(integer));
        *condition = all_of([std::mem::take(condition), not(is_orphan)]);
    }
}

/// A condition on the hidden mark within a filter.
#[derive(Debug)]
pub struct HiddenCondition<'a> {
    /// The condition itself, without any enclosing `not`. Pass it to [`OrphanedKeys::exclude_orphans_from`].
    pub condition: &'a mut Filter,
    /// Whether the condition is inside an odd number of negations, so that it excludes hidden images.
    pub is_negated: bool,
    /// The filter that a kept copy must satisfy, or `None` if there is no such requirement. For `not hidden and x and
    /// y` it is `x and y`, because a duplicate may only be left out of results that include its kept copy.
    pub kept_copy_filter: Option<Filter>,
}

/// Returns all conditions on the hidden mark in a parsed filter.
pub fn hidden_conditions(filter: &mut Filter) -> Vec<HiddenCondition<'_>> {
    let mut conditions = Vec::new();
    let is_negated = false;
    collect_conditions(filter, is_negated, None, &mut conditions);
    conditions
}

/// Recursively adds the conditions on the hidden mark in `filter` to `conditions`. `is_negated` and `kept_copy_filter`
/// describe the enclosing filters, and become the fields of the same names in [`HiddenCondition`].
fn collect_conditions<'a>(
    filter: &'a mut Filter,
    is_negated: bool,
    kept_copy_filter: Option<Filter>,
    conditions: &mut Vec<HiddenCondition<'a>>,
) {
    if is_hidden_condition(filter) {
        conditions.push(HiddenCondition {
            condition: filter,
            is_negated,
            kept_copy_filter,
        });
        return;
    }

    match &mut filter.condition {
        Some(Condition::Not(inner)) => collect_conditions(inner, !is_negated, kept_copy_filter, conditions),
        Some(Condition::AllOf(list)) => {
            // In `not hidden and x and y`, the kept copy must satisfy the sibling conditions `x and y`.
            let mut siblings = None;
            if !is_negated && list.filters.iter().any(excludes_hidden) {
                siblings = conjunction_without_hidden(&list.filters);
            }
            for part in &mut list.filters {
                let kept_copy_filter = if excludes_hidden(part) { siblings.clone() } else { None };
                collect_conditions(part, is_negated, kept_copy_filter, conditions);
            }
        }
        Some(Condition::AnyOf(list)) => {
            for part in &mut list.filters {
                collect_conditions(part, is_negated, None, conditions);
            }
        }
        _ => {}
    }
}

/// Joins the `parts` that do not mention the hidden mark by `and`. Returns `None` if there are none.
fn conjunction_without_hidden(parts: &[Filter]) -> Option<Filter> {
    let other_parts: Vec<Filter> = parts.iter().filter(|part| !mentions_hidden(part)).cloned().collect();
    (!other_parts.is_empty()).then(|| all_of(other_parts))
}

/// Whether a parsed filter has a condition on the hidden mark.
pub fn mentions_hidden(filter: &Filter) -> bool {
    count_hidden_conditions(filter) > 0
}

/// Whether a parsed filter has a condition on the hidden mark inside any `not`.
pub fn negates_hidden(filter: &Filter) -> bool {
    match &filter.condition {
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().any(negates_hidden),
        Some(Condition::Not(inner)) => mentions_hidden(inner),
        _ => false,
    }
}

/// Counts the conditions on the hidden mark in a parsed filter.
pub fn count_hidden_conditions(filter: &Filter) -> usize {
    match &filter.condition {
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().map(count_hidden_conditions).sum(),
        Some(Condition::Not(inner)) => count_hidden_conditions(inner),
        _ => usize::from(is_hidden_condition(filter)),
    }
}

/// Whether `filter` has exactly the form `not hidden`.
fn excludes_hidden(filter: &Filter) -> bool {
    matches!(&filter.condition, Some(Condition::Not(inner)) if is_hidden_condition(inner))
}

/// Whether `filter` itself tests the hidden mark. The mark is a boolean, so only `=`, `in` and `exists` can match it.
fn is_hidden_condition(filter: &Filter) -> bool {
    match &filter.condition {
        Some(
            Condition::Equals(EqualsCondition { attribute, .. })
            | Condition::In(InCondition { attribute, .. })
            | Condition::Exists(ExistsCondition { attribute }),
        ) => attribute == HIDDEN_ATTRIBUTE,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::ContentKeys;

    use super::*;
    use omma_common::filter::parse;

    /// A response with one pair of referenced and kept keys for each selection.
    fn response(selections: &[(&[i64], &[i64])]) -> GetKeptCopiesResponse {
        let keys = |(referenced, kept): &(&[i64], &[i64])| ContentKeys {
            referenced: referenced.to_vec(),
            kept: kept.to_vec(),
        };
        GetKeptCopiesResponse {
            selections: selections.iter().map(keys).collect(),
        }
    }

    fn filter(text: &str) -> Filter {
        parse(&text.replace("HIDDEN", "omma.duplicates.hidden = true")).unwrap()
    }

    #[test]
    fn a_key_is_an_orphan_unless_some_group_has_a_kept_copy() {
        let groups = [response(&[(&[1, 2, 3], &[3, 9])]), response(&[(&[2, 4], &[1])])];

        assert_eq!(OrphanedKeys::from_responses(&groups), OrphanedKeys([2, 4].into()));
        assert_eq!(OrphanedKeys::from_responses(&groups[..1]), OrphanedKeys([1, 2].into()));
    }

    #[test]
    fn a_kept_copy_must_be_in_every_selection_that_refers_to_it() {
        let groups = [
            response(&[(&[1, 2], &[]), (&[1, 2], &[])]),
            response(&[(&[], &[1, 2]), (&[], &[2])]),
        ];

        assert_eq!(OrphanedKeys::from_responses(&groups), OrphanedKeys([1].into()));
    }

    #[test]
    fn a_rewritten_hidden_condition_excludes_orphaned_keys() {
        let mut rewritten = filter("a = 1 or not (HIDDEN)");
        for hidden in hidden_conditions(&mut rewritten) {
            OrphanedKeys::default().exclude_orphans_from(hidden.condition);
            OrphanedKeys([2, 4].into()).exclude_orphans_from(hidden.condition);
        }

        let expected = "a = 1 or not (HIDDEN and not (omma.duplicates.kept_copy in (2, 4)))";
        assert_eq!(rewritten, filter(expected));
    }

    #[test]
    fn kept_copy_filter_consists_of_the_siblings_of_not_hidden() {
        for (text, is_negated, kept_copy_filter) in [
            ("not HIDDEN", true, None),
            ("a = 1 and not HIDDEN and b = 2", true, Some("a = 1 and b = 2")),
            (
                "(not HIDDEN and a = 1 and b = 2) and c = 3",
                true,
                Some("a = 1 and b = 2"),
            ),
            ("not HIDDEN or a = 1", true, None),
            ("HIDDEN and a = 1", false, None),
            ("not (not HIDDEN and a = 1)", false, None),
        ] {
            let mut parsed = filter(text);
            assert_eq!(count_hidden_conditions(&parsed), 1, "{text}");
            assert_eq!(negates_hidden(&parsed), text.contains("not"), "{text}");

            let conditions = hidden_conditions(&mut parsed);
            assert_eq!(conditions.len(), 1, "{text}");
            assert_eq!(conditions[0].is_negated, is_negated, "{text}");
            assert_eq!(conditions[0].kept_copy_filter, kept_copy_filter.map(filter), "{text}");
        }
    }
}
