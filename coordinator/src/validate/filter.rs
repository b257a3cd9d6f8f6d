//! Parses and validates filters (pure). Each error names the field and its problem.

use std::collections::BTreeSet;

use omma_common::error::ApiError;
use omma_common::filter::parse;
use omma_common::limits::{MAX_FILTER_BYTES, MAX_FILTER_CONDITIONS, MAX_FILTER_DEPTH, MAX_FILTER_VALUES};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeValue, Filter, RangeCondition, WithinCondition};
use prost::Message;

use crate::validate;

/// Checks a filter, if there is one, and parses it if it is a text. `field` is its path in the request.
pub(crate) fn read(field: &str, filter: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
    let Some(filter) = filter else { return Ok(None) };
    let Some(Condition::Text(text)) = &filter.condition else {
        return check(field, filter).map(|()| Some(filter.clone()));
    };
    validate::bytes_at_most(field, text.len(), "filter bytes", MAX_FILTER_BYTES)?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    let parsed = parse(text).map_err(|problem| ApiError::field(field, format!("cannot be read: {problem}")))?;
    // The path of a condition means nothing in a text.
    check(field, &parsed).map_err(|error| match error.fields.first() {
        Some((path, problem)) if path != field => ApiError {
            metadata: error.metadata.clone(),
            ..ApiError::field(field, format!("has a part that {problem}"))
        },
        _ => error,
    })?;
    Ok(Some(parsed))
}

fn check(field: &str, filter: &Filter) -> Result<(), ApiError> {
    let (bytes, mut conditions) = (filter.encoded_len(), 0);
    validate::at_most(field, ["is", "bytes large"], bytes, "filter bytes", MAX_FILTER_BYTES)
        .map_err(|error| error.with("actual", bytes))?;
    check_part(field, filter, 1, &mut conditions)?;
    validate::at_most(field, ["has", "conditions"], conditions, "filter conditions", MAX_FILTER_CONDITIONS)
        .map_err(|error| error.with("actual", conditions))
}

/// The attributes in those conditions that the filter negates, or in the others. Images without an attribute satisfy a
/// negated condition on it, and no other.
pub(crate) fn attributes(filter: &Filter, negated: bool) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    add_negated(filter, !negated, &mut found);
    found
}

/// The first attribute of a filter, negated or not, that `is_it`.
pub(crate) fn find_attribute(filter: &Filter, is_it: impl Fn(&str) -> bool) -> Option<String> {
    [false, true].into_iter().flat_map(|negated| attributes(filter, negated)).find(|name| is_it(name))
}

fn add_negated(filter: &Filter, negated: bool, found: &mut BTreeSet<String>) {
    let attribute = match &filter.condition {
        None | Some(Condition::Text(_)) => return,
        Some(Condition::Not(part)) => return add_negated(part, !negated, found),
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => {
            return list.filters.iter().for_each(|part| add_negated(part, negated, found));
        }
        Some(Condition::Equals(c)) => &c.attribute,
        Some(Condition::In(c)) => &c.attribute,
        Some(Condition::Range(c)) => &c.attribute,
        Some(Condition::Exists(c)) => &c.attribute,
        Some(Condition::Within(c)) => &format!("{}.latitude", c.attribute),
    };
    if negated {
        found.insert(attribute.clone());
    }
}

fn check_part(field: &str, filter: &Filter, depth: usize, conditions: &mut usize) -> Result<(), ApiError> {
    if depth > MAX_FILTER_DEPTH {
        let problem = format!("is deeper than {MAX_FILTER_DEPTH} levels");
        return Err(ApiError::field(field, problem).with_limit("filter depth", MAX_FILTER_DEPTH));
    }
    *conditions += 1;
    match &filter.condition {
        None => Err(ApiError::field(field, "has no condition")),
        Some(Condition::Text(_)) => Err(ApiError::field(field, "is a text, which can only be a whole filter")),
        Some(Condition::Equals(c)) => {
            let field = format!("{field}.equals");
            attribute(&field, &c.attribute)?;
            value(&format!("{field}.value"), c.value.as_ref())
        }
        Some(Condition::In(c)) => {
            let field = format!("{field}.in");
            attribute(&field, &c.attribute)?;
            validate::count(&format!("{field}.values"), c.values.len(), "filter values", MAX_FILTER_VALUES)?;
            c.values.iter().enumerate().try_for_each(|(i, v)| value(&format!("{field}.values[{i}]"), Some(v)))
        }
        Some(Condition::Range(c)) => range(&format!("{field}.range"), c),
        Some(Condition::Exists(c)) => attribute(&format!("{field}.exists"), &c.attribute),
        Some(Condition::Within(c)) => circle(&format!("{field}.within"), c),
        Some(Condition::AllOf(list)) => check_list(&format!("{field}.all_of"), &list.filters, depth, conditions),
        Some(Condition::AnyOf(list)) => check_list(&format!("{field}.any_of"), &list.filters, depth, conditions),
        Some(Condition::Not(part)) => check_part(&format!("{field}.not"), part, depth + 1, conditions),
    }
}

fn check_list(field: &str, filters: &[Filter], depth: usize, conditions: &mut usize) -> Result<(), ApiError> {
    validate::count(&format!("{field}.filters"), filters.len(), "filter conditions", MAX_FILTER_CONDITIONS)?;
    let mut parts = filters.iter().enumerate();
    parts.try_for_each(|(i, part)| check_part(&format!("{field}.filters[{i}]"), part, depth + 1, conditions))
}

fn attribute(field: &str, name: &str) -> Result<(), ApiError> {
    validate::attribute_name(&format!("{field}.attribute"), name)
}

fn value(field: &str, value: Option<&AttributeValue>) -> Result<(), ApiError> {
    let value = value.ok_or_else(|| ApiError::field(field, "must be set"))?;
    if let Some(Kind::StringListValue(_)) = &value.kind {
        return Err(ApiError::field(field, "is a list of strings; compare with its strings one by one"));
    }
    super::attributes::attribute(value).map_err(|problem| ApiError::field(field, problem))
}

fn circle(field: &str, circle: &WithinCondition) -> Result<(), ApiError> {
    attribute(field, &circle.attribute)?;
    let parts = [
        ("latitude", circle.latitude.abs() <= 90.0, "must be a latitude from -90 to 90"),
        ("longitude", circle.longitude.abs() <= 180.0, "must be a longitude from -180 to 180"),
        ("meters", (0.0..f64::INFINITY).contains(&circle.meters), "must be a distance of 0 or more"),
    ];
    let wrong = parts.into_iter().find(|(_, is_right, _)| !is_right);
    wrong.map_or(Ok(()), |(name, _, problem)| Err(ApiError::field(format!("{field}.{name}"), problem)))
}

fn range(field: &str, range: &RangeCondition) -> Result<(), ApiError> {
    attribute(field, &range.attribute)?;
    let lower = range.lower.as_ref().map(|lower| match lower {
        Lower::GreaterThan(value) => ("greater_than", value),
        Lower::AtLeast(value) => ("at_least", value),
    });
    let upper = range.upper.as_ref().map(|upper| match upper {
        Upper::LessThan(value) => ("less_than", value),
        Upper::AtMost(value) => ("at_most", value),
    });
    if lower.is_none() && upper.is_none() {
        return Err(ApiError::field(field, "has neither a lower nor an upper bound"));
    }
    let mut times = Vec::new();
    for (name, bound) in lower.into_iter().chain(upper) {
        let field = format!("{field}.{name}");
        value(&field, Some(bound))?;
        times.push(match &bound.kind {
            Some(Kind::TimestampValue(_)) => true,
            Some(Kind::IntegerValue(_) | Kind::FloatValue(_)) => false,
            _ => return Err(ApiError::field(field, "must be an integer, a float or a timestamp")),
        });
    }
    match times[..] {
        [lower, upper] if lower != upper => {
            Err(ApiError::field(field, "has a number and a timestamp as bounds, which cannot be compared"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::{EqualsCondition, ExistsCondition, FilterList, InCondition, StringList};

    use super::*;

    fn of(condition: Condition) -> Filter {
        Filter { condition: Some(condition) }
    }

    fn exists(name: &str) -> Filter {
        of(Condition::Exists(ExistsCondition { attribute: name.into() }))
    }

    fn kind(kind: Kind) -> AttributeValue {
        AttributeValue { kind: Some(kind) }
    }

    fn time(seconds: i64) -> AttributeValue {
        kind(Kind::TimestampValue(prost_types::Timestamp { seconds, nanos: 0 }))
    }

    fn equals(value: Option<AttributeValue>) -> Filter {
        of(Condition::Equals(EqualsCondition { attribute: "a".into(), value }))
    }

    fn is_in(count: usize) -> Filter {
        let values = (0..count).map(|i| kind(Kind::IntegerValue(i as i64))).collect();
        of(Condition::In(InCondition { attribute: "a".into(), values }))
    }

    fn range(lower: Option<AttributeValue>, upper: Option<AttributeValue>) -> Filter {
        of(Condition::Range(RangeCondition {
            attribute: "a".into(),
            lower: lower.map(Lower::AtLeast),
            upper: upper.map(Upper::LessThan),
        }))
    }

    fn all_of(filters: Vec<Filter>) -> Filter {
        of(Condition::AllOf(FilterList { filters }))
    }

    fn nested(levels: usize) -> Filter {
        (1..levels).fold(exists("a"), |inner, _| of(Condition::Not(Box::new(inner))))
    }

    #[test]
    fn filters_within_the_limits_are_accepted() {
        let (int, float) = (Some(kind(Kind::IntegerValue(1))), Some(kind(Kind::FloatValue(2.5))));
        for good in [
            exists("a"),
            equals(Some(kind(Kind::StringValue(String::new())))),
            is_in(MAX_FILTER_VALUES),
            range(int.clone(), float),
            range(Some(time(1)), Some(time(0))),
            range(None, int),
            nested(MAX_FILTER_DEPTH),
            all_of(vec![exists("a"); MAX_FILTER_CONDITIONS - 1]),
        ] {
            read("query.filter", Some(&good)).unwrap();
        }
    }

    #[test]
    fn problems_are_told_with_their_places() {
        let int = || Some(kind(Kind::IntegerValue(1)));
        let list = Some(kind(Kind::StringListValue(StringList::default())));
        for (bad, field) in [
            (Filter::default(), ""),
            (exists(""), ".exists.attribute"),
            (equals(None), ".equals.value"),
            (equals(Some(AttributeValue::default())), ".equals.value"),
            (equals(list), ".equals.value"),
            (equals(Some(kind(Kind::FloatValue(f64::NAN)))), ".equals.value"),
            (is_in(0), ".in.values"),
            (is_in(MAX_FILTER_VALUES + 1), ".in.values"),
            (range(None, None), ".range"),
            (range(int(), Some(time(1))), ".range"),
            (range(Some(kind(Kind::BoolValue(true))), None), ".range.at_least"),
            (range(None, Some(kind(Kind::StringValue("x".into())))), ".range.less_than"),
            (all_of(vec![]), ".all_of.filters"),
            (all_of(vec![exists("a"), exists("\n")]), ".all_of.filters[1].exists.attribute"),
            (nested(MAX_FILTER_DEPTH + 1), &".not".repeat(MAX_FILTER_DEPTH)),
            (all_of(vec![exists("a"); MAX_FILTER_CONDITIONS]), ""),
            (equals(Some(kind(Kind::StringValue("x".repeat(MAX_FILTER_BYTES))))), ""),
        ] {
            let error = read("query.filter", Some(&bad)).unwrap_err();
            assert_eq!(error.fields[0].0, format!("query.filter{field}"), "{error}");
        }
    }
}
