use std::collections::BTreeMap;

use omma_cluster::attribute_order::sort_value;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, NumberList, StringList};
use proptest::prelude::*;

use super::*;

fn values() -> impl Strategy<Value = Kind> {
    // Some strings are truncated in the index, possibly in the middle of a character.
    let text = "(a{126}|b{130})?[abé]{0,3}";
    let near = (1i64 << 53) - 3..(1 << 53) + 3;
    prop_oneof![
        prop_oneof![-3i64..3, near.clone(), Just(i64::MIN), Just(i64::MAX)].prop_map(Kind::IntegerValue),
        prop_oneof![Just(-0.0), Just(0.5), -3f64..3.0, near.prop_map(|n| n as f64)].prop_map(Kind::FloatValue),
        (-2i64..2, 0..2).prop_map(|(seconds, nanos)| Kind::TimestampValue(prost_types::Timestamp { seconds, nanos })),
        any::<bool>().prop_map(Kind::BoolValue),
        text.prop_map(Kind::StringValue),
        prop::collection::vec(text, 0..4).prop_map(|values| Kind::StringListValue(StringList { values })),
        prop::collection::vec((-3i32..3).prop_map(f64::from), 0..4)
            .prop_map(|values| Kind::NumberListValue(NumberList { values })),
    ]
}

fn options(after: &[u8], count: usize) -> PageOptions<'_> {
    PageOptions {
        after,
        count,
        ..PageOptions::default()
    }
}

proptest! {
    /// The pages alternate between two indexes that have the same records in opposite order.
    #[test]
    fn pages_together_are_the_list_sorted_by_value_and_id(
        kinds in prop::collection::vec(values(), 0..60), removed in prop::collection::vec(0usize..60, 0..9),
        descending: bool, count in 1usize..9,
    ) {
        let value = |i: usize| AttributeValue { kind: Some(kinds[i].clone()) };
        let index = |images: &mut dyn Iterator<Item = usize>| {
            let mut index = AttributeIndex::default();
            for (key, i) in (1..).zip(images) {
                let attributes = BTreeMap::from([("a".to_owned(), value(i))]);
                index.insert_image(key, &i.to_string(), InsertionPosition::default(), &attributes);
                if removed.contains(&i) {
                    index.remove(key);
                }
            }
            index
        };
        let indexes = [index(&mut (0..kinds.len())), index(&mut (0..kinds.len()).rev())];
        let live = (0..kinds.len()).filter(|i| !removed.contains(i));
        let direction = Direction::from_descending(descending);
        let encode = |i: usize| sort_value(&value(i), direction).unwrap_or_else(|| LAST_SORT_VALUE.to_vec());
        let mut all: Vec<_> = live.map(|i| [encode(i), i.to_string().into_bytes()]).collect();
        all.sort();
        let mut listed = Vec::new();
        let mut after = Vec::new();
        for index in indexes.iter().cycle() {
            let read_value = |key| index.doc_values([]).id(key).unwrap().parse().map(value);
            let order = Order { attribute: "a", descending, truncates_strings: false };
            let page = index.page_by_attribute(order, options(&after, count)).finish(read_value).unwrap();
            prop_assert!(page.len() <= count);
            let Some((last, _)) = page.last() else { break };
            after.clone_from(last);
            listed.extend(page.into_iter().map(|(sort_key, _)| sort_key));
        }
        prop_assert_eq!(listed, all.into_iter().map(|value_and_id| value_and_id.concat()).collect::<Vec<_>>());
    }
}

proptest! {
    /// Every image is replaced between two pages: it gets a greater key, but must keep its position.
    #[test]
    fn images_stay_in_the_order_of_insertion_when_they_are_replaced(
        times in prop::collection::vec(0i64..5, 1..50), descending: bool, count in 1usize..9,
    ) {
        let no_attributes = BTreeMap::new();
        let mut index = AttributeIndex::default();
        let inserted = |i: usize| InsertionPosition { time: times[i], tie_break: (i as u32).wrapping_mul(0x9e37_79b9) >> 1 };
        let mut keys = Vec::new();
        let mut next_key = 1;
        for i in 0..times.len() {
            index.insert_image(next_key, "", inserted(i), &no_attributes);
            keys.push(next_key);
            next_key += 1;
        }
        let mut expected: Vec<usize> = (0..times.len()).collect();
        expected.sort_by_key(|i| inserted(*i).as_time());
        if descending {
            expected.reverse();
        }
        let mut listed = Vec::new();
        let mut after = Vec::new();
        loop {
            let order = Order { attribute: INSERTION_TIME_ATTRIBUTE, descending, truncates_strings: false };
            let page = index.page_by_attribute(order, options(&after, count)).finish(Err).unwrap();
            let Some((last, _)) = page.last() else { break };
            after.clone_from(last);
            listed.extend(page.iter().filter_map(|(_, key)| keys.iter().position(|k| k == key)));
            for (i, key) in keys.iter_mut().enumerate() {
                index.insert_image(next_key, "", inserted(i), &no_attributes);
                index.remove(std::mem::replace(key, next_key));
                next_key += 1;
            }
        }
        prop_assert_eq!(listed, expected);
    }

    #[test]
    fn pages_by_id_are_the_sorted_list(ids in prop::collection::btree_set("[ab]{1,6}", 0..60), count in 1usize..9) {
        let mut index = AttributeIndex::default();
        let mut shuffled: Vec<&String> = ids.iter().collect();
        shuffled.sort_by_key(|id| blake3::hash(id.as_bytes()).to_hex());
        for (key, id) in (1..).zip(&shuffled) {
            index.insert_image(key, id, InsertionPosition::default(), &BTreeMap::new());
        }
        let mut listed = Vec::new();
        let mut after = Vec::new();
        loop {
            let is_wanted = &|id: &str| id.starts_with('a') && !id.ends_with("bb");
            let page = index.page_by_id(PageOptions { id_filter: is_wanted, ..options(&after, count) });
            prop_assert!(page.len() <= count);
            let Some((last, _)) = page.last() else { break };
            after.clone_from(last);
            for (id, key) in page {
                let id = String::from_utf8(id).unwrap();
                prop_assert_eq!(shuffled[key as usize - 1], &id);
                listed.push(id);
            }
        }
        let expected = ids.iter().filter(|id| id.starts_with('a') && !id.ends_with("bb")).cloned();
        prop_assert_eq!(listed, expected.collect::<Vec<_>>());
    }
}

/// While nodes are upgraded, their sort keys must be comparable with those of nodes that always truncate strings.
#[test]
fn truncated_strings_tie() {
    let mut index = AttributeIndex::default();
    let prefix = "x".repeat(MAX_PREFIX_BYTES);
    for (key, id, end) in [(1, "a", "3"), (2, "b", "1"), (3, "c", "")] {
        let attributes = [("a".to_owned(), omma_proto::attributes::string(prefix.clone() + end))];
        index.insert_image(key, id, InsertionPosition::default(), &attributes.into());
    }

    let order = Order {
        attribute: "a",
        descending: false,
        truncates_strings: true,
    };
    let value = Sortable::String(prefix.as_bytes()).encode(Direction::Ascending);
    let expected = [(b'a', 1), (b'b', 2), (b'c', 3)].map(|(id, key)| ([&value[..], &[id]].concat(), key));
    let page = index.page_by_attribute(order, options(&[], 3));
    assert_eq!(page.finish(Err).unwrap(), expected);
}
