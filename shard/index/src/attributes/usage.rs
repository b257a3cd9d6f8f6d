//! Lists the attributes that a selection of records has, with their counts and types.

use std::collections::BTreeSet;

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeSchema, AttributeType, AttributeUsage, AttributeValue};
use roaring::RoaringBitmap;

use super::column::Column;
use super::dictionary::Dictionary;
use super::row_values::RowValues;
use super::{AttributeIndex, INSERTION_TIME_ATTRIBUTE, Selection, cost, row_sets};

/// The number of names that one listing examines. Clients may put data into names, such as `liked_by_123`, and writes
/// wait while the index is read.
const MAX_EXAMINED_NAMES: usize = if cfg!(test) { 300 } else { 20_000 };
/// A walk of a column ends at its first selected value, so it is quick if at least `1 / FEW_ROWS_DIVISOR` is selected.
const FEW_ROWS_DIVISOR: u64 = 64;

impl AttributeIndex {
    /// Returns the attributes of the selected records, in no particular order. If the index has too many names, the
    /// rarest are the first to be left out. The index must not have changed since `selection` was computed.
    pub fn schema(&self, selection: &Selection) -> AttributeSchema {
        let mut names = self.columns.iter_names();
        let examined_names = names.by_ref().take(MAX_EXAMINED_NAMES);
        let attributes = examined_names
            .filter(|name| ![ID_ATTRIBUTE, INSERTION_TIME_ATTRIBUTE].contains(name))
            .filter_map(|name| {
                let column = self.columns.get(name)?;
                let image_count = column.present.intersection_len(&selection.rows);
                (image_count > 0).then(|| AttributeUsage {
                    attribute: name.to_owned(),
                    image_count,
                    types: self.value_types(name, &column, &selection.rows),
                })
            })
            .collect();
        AttributeSchema {
            attributes,
            truncated: names.next().is_some(),
        }
    }

    /// Returns the types of the values that `rows` have in `column`, in ascending order.
    fn value_types(&self, attribute: &str, column: &Column, rows: &RoaringBitmap) -> Vec<i32> {
        if rows.len() * FEW_ROWS_DIVISOR >= column.present.len() {
            return walk_for_types(column, rows);
        }

        // Most columns have one type, and then need no doc values.
        let rows = &row_sets::intersection(rows, &column.present.as_bitmap());
        if let [only_type] = possible_types(column)[..] {
            let empty_count = row_sets::intersection_len(rows, column.rows_with_empty_lists(self.keys.len()));
            return Vec::from_iter((empty_count < rows.len()).then_some(only_type.into()));
        }
        let values = RowValues {
            index: self,
            records: None,
            attribute,
            column,
            rows,
            cost_per_value: 0.0,
        };
        if !values.is_cheaper_than(column.present.len() as f64 * cost::PROBE) {
            return walk_for_types(column, rows);
        }
        let mut types = BTreeSet::new();
        values.for_each(|_, value| types.extend(type_of(&value).map(i32::from)));
        types.into_iter().collect()
    }
}

/// Returns the type of a value, or of its members.
fn type_of(value: &AttributeValue) -> Option<AttributeType> {
    Some(match value.kind.as_ref()? {
        Kind::StringValue(_) | Kind::StringListValue(_) => AttributeType::String,
        Kind::IntegerValue(_) => AttributeType::Integer,
        Kind::FloatValue(_) | Kind::NumberListValue(_) => AttributeType::Float,
        Kind::BoolValue(_) => AttributeType::Boolean,
        Kind::TimestampValue(_) => AttributeType::Timestamp,
    })
}

/// Returns the types for which `column` has entries, including deleted ones.
fn possible_types(column: &Column) -> Vec<AttributeType> {
    let types = [
        (AttributeType::String, !column.texts.strings.is_empty()),
        (AttributeType::Integer, column.integers.max_len() > 0),
        (
            AttributeType::Float,
            column.floats.max_len() > 0 || !column.number_lists.members.is_empty(),
        ),
        (
            AttributeType::Boolean,
            column.true_rows.len() + column.false_rows.len() > 0,
        ),
        (AttributeType::Timestamp, column.times.max_len() > 0),
    ];
    let used_types = types.into_iter().filter(|(_, is_used)| *is_used);
    used_types.map(|(kind, _)| kind).collect()
}

/// Finds the types of the values that `rows` have by walking `column`.
fn walk_for_types(column: &Column, rows: &RoaringBitmap) -> Vec<i32> {
    let is_in = |dictionary: &Dictionary| dictionary.iter().any(|(_, entry)| entry.intersection_len(rows) > 0);
    let has_integers = column.integers.iter().any(|(_, row)| rows.contains(row));
    let has_floats = column.floats.iter().any(|(_, row)| rows.contains(row)) || is_in(&column.number_lists.members);
    let has_booleans = column.true_rows.intersects(rows) || column.false_rows.intersects(rows);
    let has_times = column.times.iter().any(|(_, row)| rows.contains(row));

    let types = [
        (AttributeType::String, is_in(&column.texts.strings)),
        (AttributeType::Integer, has_integers),
        (AttributeType::Float, has_floats),
        (AttributeType::Boolean, has_booleans),
        (AttributeType::Timestamp, has_times),
    ];
    let used_types = types.into_iter().filter(|(_, is_used)| *is_used);
    used_types.map(|(kind, _)| kind.into()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_common::filter::exists;
    use omma_proto::attributes::{boolean, float, integer, numbers, string, strings, timestamp};
    use omma_proto::v1::Filter;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;
    use crate::attributes::random;

    fn list(index: &AttributeIndex, filter: &Filter) -> BTreeMap<String, (u64, Vec<AttributeType>)> {
        let attributes = index.schema(&index.select(filter)).attributes.into_iter();
        attributes
            .map(|usage| (usage.attribute.clone(), (usage.image_count, usage.types().collect())))
            .collect()
    }

    #[test]
    fn only_the_names_and_types_of_selected_records_are_listed() {
        let values = [
            (string("red"), AttributeType::String),
            (strings(["red"]), AttributeType::String),
            (integer(1), AttributeType::Integer),
            (float(0.5), AttributeType::Float),
            (numbers([1.0]), AttributeType::Float),
            (boolean(false), AttributeType::Boolean),
            (timestamp(Default::default()), AttributeType::Timestamp),
        ];
        let mut index = AttributeIndex::default();
        for (key, (value, _)) in (1..).zip(&values) {
            let attributes = [
                ("mixed".to_owned(), value.clone()),
                (format!("own{key}"), boolean(true)),
            ];
            index.add(key, "an-id", None, &attributes.into());
        }

        for (key, (_, kind)) in (1..).zip(values) {
            let own_name = format!("own{key}");
            let listed = list(&index, &exists(&own_name));
            let expected = [
                ("mixed".to_owned(), (1, vec![kind])),
                (own_name, (1, vec![AttributeType::Boolean])),
            ];
            assert_eq!(listed, expected.into());
        }

        index.remove(7);
        let listed = list(&index, &Filter::default());
        assert!(!listed.contains_key("own7"));
        assert_eq!((listed["mixed"].0, listed["mixed"].1.len()), (6, 4));
    }

    #[test]
    fn few_records_have_the_types_that_a_walk_finds() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut index = AttributeIndex::default();
        for key in 0..3_000 {
            let mut attributes = random::attributes(&mut rng);
            attributes.insert("tags".into(), strings((key % 3 == 0).then_some("red")));
            index.insert(key, &attributes);
        }
        for first_row in 0..200 {
            let rows = RoaringBitmap::from_iter([first_row, first_row + 300]);
            for name in ["a", "tags"] {
                let column = index.columns.get(name).unwrap();
                assert_eq!(index.value_types(name, &column, &rows), walk_for_types(&column, &rows));
            }
        }
    }

    #[test]
    fn a_frequent_attribute_is_listed_among_too_many_rare_ones() {
        let mut index = AttributeIndex::default();
        for key in 1..2_000 {
            let mut attributes = BTreeMap::from([(format!("liked_by_{key}"), boolean(true))]);
            attributes.extend((key > 500).then(|| ("tag".to_owned(), string("a"))));
            index.insert(key, &attributes);
        }
        let schema = index.schema(&index.select(&Filter::default()));
        assert!(schema.truncated && schema.attributes.len() == MAX_EXAMINED_NAMES);
        assert!(schema.attributes.iter().any(|usage| usage.attribute == "tag"));
    }
}
