//! Generates random attributes and filters for tests.

use std::collections::BTreeMap;

use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{
    AttributeValue, EqualsCondition, ExistsCondition, Filter, FilterList, InCondition, NumberList, RangeCondition,
    StringList, TextCondition,
};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// Draws from a small set of similar values, so that random filters often match.
fn value(rng: &mut StdRng) -> AttributeValue {
    let kind = match rng.random_range(0..9) {
        0 | 1 => Kind::StringValue(text(rng)),
        2 => Kind::StringListValue(StringList {
            values: (0..rng.random_range(0..3)).map(|_| text(rng)).collect(),
        }),
        3 => Kind::BoolValue(rng.random()),
        4 => Kind::TimestampValue(prost_types::Timestamp {
            seconds: rng.random_range(-1..2),
            nanos: 7,
        }),
        // The float 2^53 and the integer 2^53 + 1 would be equal if a comparison rounded the integer to a float.
        5 => Kind::FloatValue(*[-0.0, 0.5, 1.0, 9_007_199_254_740_992.0, -1e300].choose(rng).unwrap()),
        6 => Kind::IntegerValue(*[9_007_199_254_740_993, i64::MIN, i64::MAX].choose(rng).unwrap()),
        7 => Kind::NumberListValue(NumberList {
            values: (0..rng.random_range(0..4))
                .map(|_| f64::from(rng.random_range(-3..4_i32)) / 2.0)
                .collect(),
        }),
        _ => Kind::IntegerValue(rng.random_range(-1..2)),
    };
    AttributeValue { kind: Some(kind) }
}

fn text(rng: &mut StdRng) -> String {
    // The index truncates long strings, so include two that differ only at the end.
    let long_text = |end: &str| format!("{}{end}", "red ".repeat(40));
    [
        String::new(),
        "red".into(),
        "green".into(),
        "Red".into(),
        long_text("green"),
        long_text("re"),
    ]
    .choose(rng)
    .unwrap()
    .clone()
}

fn name(rng: &mut StdRng) -> String {
    ["a", "b", "c"].choose(rng).unwrap().to_string()
}

pub(crate) fn attributes(rng: &mut StdRng) -> BTreeMap<String, AttributeValue> {
    (0..rng.random_range(0..3)).map(|_| (name(rng), value(rng))).collect()
}

/// Generates a filter with at most `depth` levels of nested clauses.
pub(crate) fn filter(rng: &mut StdRng, depth: usize) -> Filter {
    // Cases 6 to 8 below contain nested filters, so they are excluded when no depth is left.
    let kind_count = if depth == 0 { 6 } else { 9 };
    let clauses = |rng: &mut StdRng| FilterList {
        filters: (0..rng.random_range(1..4)).map(|_| filter(rng, depth - 1)).collect(),
    };
    let attribute = name(rng);
    let condition = match rng.random_range(0..kind_count) {
        0 => Condition::Equals(EqualsCondition {
            attribute,
            value: Some(value(rng)),
        }),
        1 => Condition::In(InCondition {
            attribute,
            values: (0..3).map(|_| value(rng)).collect(),
        }),
        2 => Condition::Exists(ExistsCondition { attribute }),
        3 | 4 => {
            let lower = match rng.random_range(0..3) {
                0 => None,
                1 => Some(Lower::GreaterThan(value(rng))),
                _ => Some(Lower::AtLeast(value(rng))),
            };
            let upper = match rng.random_range(0..3) {
                0 => None,
                1 => Some(Upper::LessThan(value(rng))),
                _ => Some(Upper::AtMost(value(rng))),
            };
            Condition::Range(RangeCondition {
                attribute,
                lower,
                upper,
            })
        }
        5 => {
            let condition = TextCondition {
                attribute,
                text: ["re", "red", "green red"].choose(rng).unwrap().to_string(),
            };
            if rng.random() {
                Condition::HasWords(condition)
            } else {
                Condition::BeginsWith(condition)
            }
        }
        6 => Condition::AllOf(clauses(rng)),
        7 => Condition::AnyOf(clauses(rng)),
        _ => Condition::Not(Box::new(filter(rng, depth - 1))),
    };
    Filter::from(condition)
}
