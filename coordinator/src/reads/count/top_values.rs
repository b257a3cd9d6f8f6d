//! Finds the most frequent values of an attribute from the counts of all shard groups, without any I/O.
//!
//! A group with many distinct values lists only its most frequent ones. A value that it omits may still occur in it, at
//! most as often as the last value that it lists. That gives each value a lower and an upper bound. The values that may
//! be among the top ones are then counted again, and the upper bounds of the others tell whether the ranking is
//! certain. This follows Cao and Wang, "Efficient Top-K Query Calculation in Distributed Networks" (2004).

use std::cmp::Reverse;
use std::collections::HashSet;

use omma_common::attribute_keys::{CountKey, value_key};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeCounts, AttributeValue, ValueCount};
use omma_proto_internal::v1::CountGroupResponse;

/// The maximum number of values that are counted again because they may overtake the leading ones.
const MAX_CONTENDERS: usize = 1000;

/// What is known about the counts of one attribute.
pub(super) struct MergedCounts {
    /// Ordered by descending `min_count`, and then by key.
    values: Vec<MergedValue>,
    /// An upper bound on the count of each value that is not in `values`.
    max_unlisted_count: u64,
}

struct MergedValue {
    key: CountKey,
    /// `None` if the groups have sent only the key.
    value: Option<AttributeValue>,
    min_count: u64,
    max_count: u64,
}

impl MergedValue {
    fn is_exact(&self) -> bool {
        self.min_count == self.max_count
    }
}

impl MergedCounts {
    /// The memory for merging one count of one group.
    pub(super) const BYTES_PER_VALUE: usize = size_of::<MergedValue>();

    /// Sums the counts of the attribute at `position` in all `responses`.
    pub(super) fn new(responses: &[CountGroupResponse], position: usize) -> Self {
        let groups: Vec<_> = responses
            .iter()
            .map(|response| group_counts(response, position))
            .collect();
        let max_unlisted_count: u64 = groups.iter().map(|group| group.max_unlisted_count).sum();

        // Each entry at first assumes that all other groups have omitted the value.
        let mut values = Vec::with_capacity(groups.iter().map(|group| group.values.len()).sum());
        for group in groups {
            let others_bound = max_unlisted_count - group.max_unlisted_count;
            values.extend(group.values.into_iter().map(|value| MergedValue {
                max_count: value.max_count + others_bound,
                ..value
            }));
        }
        values.sort_unstable_by_key(|value| value.key);
        values.dedup_by(|other, sum| {
            if other.key != sum.key {
                return false;
            }
            sum.min_count += other.min_count;
            // Both bounds include each group's allowance for an omitted value, which must count only once.
            sum.max_count = (sum.max_count + other.max_count).saturating_sub(max_unlisted_count);
            // 5 and 5.0 are the same value. Prefer the integer, so that the order of the groups does not matter.
            if sum.value.is_none() || other.value.as_ref().is_some_and(is_integer) {
                sum.value = other.value.take();
            }
            true
        });

        values.sort_unstable_by_key(|value| (Reverse(value.min_count), value.key));
        Self {
            values,
            max_unlisted_count,
        }
    }

    /// Returns the values to count again, most promising first. Returns none if that would not improve the top `limit`.
    pub(super) fn keys_to_recount(&self, limit: usize) -> Vec<CountKey> {
        let (leaders, others) = self.values.split_at(limit.min(self.values.len()));
        let threshold = leaders.last().map_or(u64::MAX, |last| last.min_count);
        let mut contenders: Vec<_> = others.iter().filter(|value| value.max_count > threshold).collect();
        if contenders.is_empty() && leaders.iter().all(|value| value.is_exact() && value.value.is_some()) {
            return Vec::new();
        }

        contenders.sort_by_key(|value| Reverse(value.max_count));
        contenders.truncate(MAX_CONTENDERS);
        leaders.iter().chain(contenders).map(|value| value.key).collect()
    }

    /// Replaces the counts with those of a second round, which has counted the values with these `keys`.
    pub(super) fn apply_recount(&mut self, keys: &[CountKey], recount: Self) {
        let keys: HashSet<_> = keys.iter().collect();
        let others = self.values.iter().filter(|value| !keys.contains(&value.key));
        let max_other_count = others
            .map(|value| value.max_count)
            .fold(self.max_unlisted_count, u64::max);
        self.max_unlisted_count = max_other_count.max(recount.max_unlisted_count);
        self.values = recount.values;
    }

    /// Returns up to `limit` of the most frequent values whose counts are exact.
    pub(super) fn into_top(self, attribute: &str, limit: usize) -> AttributeCounts {
        let mut values = Vec::new();
        let mut max_omitted_count = self.max_unlisted_count;
        let mut is_full = false;
        for merged in self.values {
            // A value is missing if it did not fit into the groups' responses.
            is_full |= values.len() == limit || merged.value.is_none();
            if is_full || !merged.is_exact() {
                max_omitted_count = max_omitted_count.max(merged.max_count);
            } else {
                values.push(ValueCount {
                    value: merged.value,
                    image_count: merged.min_count,
                });
            }
        }

        // Keys have chosen among the ties, which are now sorted by value for display.
        values.sort_by_cached_key(|value| (Reverse(value.image_count), value.value.as_ref().map(value_key)));
        AttributeCounts {
            attribute: attribute.to_owned(),
            truncated: max_omitted_count > 0,
            ranking_uncertain: values.last().is_some_and(|last| last.image_count < max_omitted_count),
            values,
        }
    }
}

fn is_integer(value: &AttributeValue) -> bool {
    matches!(value.kind, Some(Kind::IntegerValue(_)))
}

/// Returns one group's counts of the attribute at `position`, in the order of its response.
fn group_counts(response: &CountGroupResponse, position: usize) -> MergedCounts {
    let counts = response.attributes.get(position);
    let rarer = response.rarer_values.get(position);
    let exact = |key, value, count| MergedValue {
        key,
        value,
        min_count: count,
        max_count: count,
    };

    let mut values = Vec::new();
    for count in counts.iter().flat_map(|counts| &counts.values) {
        if let Some(value) = &count.value {
            values.push(exact(CountKey::new(value), Some(value.clone()), count.image_count));
        }
    }
    if let Some(rarer) = rarer {
        let entries = CountKey::split(&rarer.keys).zip(&rarer.image_counts);
        values.extend(entries.map(|(key, count)| exact(key, None, *count)));
    }

    let is_truncated = rarer.map_or(counts.is_some_and(|counts| counts.truncated), |rarer| rarer.truncated);
    let last_count = values.last().map_or(0, |last| last.min_count);
    MergedCounts {
        values,
        max_unlisted_count: if is_truncated { last_count } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_proto::attributes::{float, integer};
    use omma_proto_internal::v1::RarerValues;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn key(number: i64) -> CountKey {
        CountKey::new(&integer(number))
    }

    /// Builds a group's response with `value_count` of the `counts` as values, and the next `rarer_count` as keys.
    fn respond(counts: &[(i64, u64)], value_count: usize, rarer_count: usize) -> CountGroupResponse {
        let to_value = |(number, count): &(i64, u64)| ValueCount {
            // Equal numbers occur with both types.
            value: Some(if count % 2 == 0 {
                integer(*number)
            } else {
                float(*number as f64)
            }),
            image_count: *count,
        };
        let rarer = counts.iter().skip(value_count).take(rarer_count);
        CountGroupResponse {
            attributes: vec![AttributeCounts {
                values: counts.iter().take(value_count).map(to_value).collect(),
                truncated: counts.len() > value_count,
                ..AttributeCounts::default()
            }],
            rarer_values: vec![RarerValues {
                keys: CountKey::concat(rarer.clone().map(|(number, _)| key(*number))),
                image_counts: rarer.map(|(_, count)| *count).collect(),
                truncated: counts.len() > value_count + rarer_count,
            }],
            ..CountGroupResponse::default()
        }
    }

    /// Runs both rounds on groups that list `limit` values and `rarer_count` keys.
    fn top_values(groups: &[BTreeMap<i64, u64>], limit: usize, rarer_count: usize) -> AttributeCounts {
        let first_round = groups.iter().map(|group| {
            let mut counts: Vec<_> = group.clone().into_iter().collect();
            counts.sort_by_key(|(_, count)| Reverse(*count));
            respond(&counts, limit, rarer_count)
        });
        let mut merged = MergedCounts::new(&first_round.collect::<Vec<_>>(), 0);

        let keys = merged.keys_to_recount(limit);
        if !keys.is_empty() {
            let second_round = groups.iter().map(|group| {
                let mut counts: Vec<_> = group.clone().into_iter().collect();
                counts.retain(|(number, _)| keys.contains(&key(*number)));
                respond(&counts, counts.len(), 0)
            });
            merged.apply_recount(&keys, MergedCounts::new(&second_round.collect::<Vec<_>>(), 0));
        }
        merged.into_top("a", limit)
    }

    proptest! {
        #[test]
        fn counts_are_exact_and_are_the_top_ones_unless_flagged(
            groups in vec(btree_map(-20i64..20, prop_oneof![1u64..4, 1u64..100], 0..40), 1..6),
            limit in 1usize..12,
            rarer_count in prop_oneof![0usize..10, Just(40)],
        ) {
            let mut totals = BTreeMap::<CountKey, u64>::new();
            for (number, count) in groups.iter().flatten() {
                *totals.entry(key(*number)).or_default() += count;
            }
            let top = top_values(&groups, limit, rarer_count);
            prop_assert_eq!(top.values.len(), limit.min(totals.len()));
            prop_assert_eq!(top.truncated, totals.len() > limit);

            for value in &top.values {
                let total = totals.remove(&CountKey::new(value.value.as_ref().unwrap()));
                prop_assert_eq!(total, Some(value.image_count));
            }
            let last_count = top.values.last().map_or(0, |last| last.image_count);
            prop_assert!(top.ranking_uncertain || totals.values().all(|total| *total <= last_count));

            let is_all_listed = groups.iter().all(|group| group.len() <= limit + rarer_count);
            prop_assert!(!top.ranking_uncertain || (!is_all_listed && groups.len() > 1));
        }
    }
}
