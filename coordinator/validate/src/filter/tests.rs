use omma_common::filter::{ids, parse, text};
use omma_proto::attributes::{integer, string, strings};
use omma_proto::v1::{EqualsCondition, ExistsCondition, FilterList, InCondition, StringList, ValueList};

use super::*;

fn to_filter(condition: Condition) -> Filter {
    Filter::from(condition)
}

fn exists(name: &str) -> Filter {
    to_filter(Condition::Exists(ExistsCondition { attribute: name.into() }))
}

fn kind(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

fn time(seconds: i64) -> AttributeValue {
    kind(Kind::TimestampValue(prost_types::Timestamp { seconds, nanos: 0 }))
}

fn equals(value: Option<AttributeValue>) -> Filter {
    to_filter(Condition::Equals(EqualsCondition {
        attribute: "a".into(),
        value,
    }))
}

fn is_in(count: usize) -> Filter {
    let values = (0..count).map(|i| kind(Kind::IntegerValue(i as i64))).collect();
    to_filter(Condition::In(InCondition {
        attribute: "a".into(),
        values,
    }))
}

fn range(lower: Option<AttributeValue>, upper: Option<AttributeValue>) -> Filter {
    to_filter(Condition::Range(RangeCondition {
        attribute: "a".into(),
        lower: lower.map(Lower::AtLeast),
        upper: upper.map(Upper::LessThan),
    }))
}

fn all_of(filters: Vec<Filter>) -> Filter {
    to_filter(Condition::AllOf(FilterList { filters }))
}

fn nested(levels: usize) -> Filter {
    (1..levels).fold(exists("a"), |inner, _| to_filter(Condition::Not(Box::new(inner))))
}

#[test]
fn filters_within_the_limits_are_accepted() {
    let int = Some(kind(Kind::IntegerValue(1)));
    let float = Some(kind(Kind::FloatValue(2.5)));
    for filter in [
        exists("a"),
        equals(Some(kind(Kind::StringValue(String::new())))),
        is_in(MAX_FILTER_VALUES),
        range(int.clone(), float),
        range(Some(time(1)), Some(time(0))),
        range(None, int),
        nested(MAX_FILTER_DEPTH),
        all_of(vec![exists("a"); MAX_FILTER_CONDITIONS - 1]),
    ] {
        validate("query.filter", Some(&filter), &[]).unwrap();
    }
}

#[test]
fn errors_have_the_path_of_the_invalid_part() {
    let int = || Some(kind(Kind::IntegerValue(1)));
    let list = Some(kind(Kind::StringListValue(StringList::default())));
    for (filter, field) in [
        (Filter::default(), ""),
        (exists(""), ".exists.attribute"),
        (equals(None), ".equals.value"),
        (equals(Some(AttributeValue::default())), ".equals.value"),
        (equals(list), ".equals.value"),
        (equals(Some(kind(Kind::FloatValue(f64::NAN)))), ".equals.value"),
        (is_in(MAX_FILTER_VALUES + 1), ".in.values"),
        (range(None, None), ".range"),
        (range(int(), Some(time(1))), ".range"),
        (range(Some(kind(Kind::BoolValue(true))), None), ".range.at_least"),
        (
            range(None, Some(kind(Kind::StringValue("x".into())))),
            ".range.less_than",
        ),
        (all_of(vec![]), ".all_of.filters"),
        (
            all_of(vec![exists("a"), exists("\n")]),
            ".all_of.filters[1].exists.attribute",
        ),
        (nested(MAX_FILTER_DEPTH + 1), &".not".repeat(MAX_FILTER_DEPTH)),
        (all_of(vec![exists("a"); MAX_FILTER_CONDITIONS]), ""),
        (equals(Some(kind(Kind::StringValue("x".repeat(MAX_FILTER_BYTES))))), ""),
    ] {
        let error = validate("query.filter", Some(&filter), &[]).unwrap_err();
        assert_eq!(error.fields[0].0, format!("query.filter{field}"), "{error}");
    }
}

#[test]
fn expressions_and_parameters_cannot_inject_conditions() {
    let injection = "x' or exists(a) or b = 'y";
    let mut expression = text(
        "shop = $shop and id not in $seen and n in $sizes",
        [("shop", string(injection)), ("seen", strings(["a"]))],
    );
    expression.list_parameters.insert(
        "sizes".into(),
        ValueList {
            values: vec![integer(1), integer(2)],
        },
    );
    let input = all_of(vec![expression.clone(), text("a < 1 or `id` = 'b'", []), text(" ", [])]);
    let expected = format!("(shop = \"{injection}\" and id != 'a' and n in (1, 2)) and (a < 1 or `id` = 'b')");
    let actual = validate("f", Some(&input), &[]).unwrap().unwrap();
    assert_eq!(actual, parse(&expected).unwrap());
    assert_eq!(
        (
            required_attributes(&actual).into_iter().collect::<Vec<_>>().join(" "),
            list_value_count(&actual)
        ),
        ("a id n shop".to_owned(), 3)
    );

    for (part, problem) in [
        (text("a = 1) or (a = 2", []), "cannot be read"),
        (text("a = $shop", []), "$shop has no value"),
        (text("$name = 1", [("name", string("a"))]), "expected the name"),
        (text("a = $list", [("list", strings(["a"]))]), "found a list"),
        (text("a != '$name'", [("name", string("a"))]), "quotation marks"),
        (text("a != 'it\\'s $names'", [("name", string("a"))]), "quotation marks"),
        (text("id = 5", []), "write `id`"),
        (not(text("", [])), "empty text"),
        (any_of([exists("a"), text("", [])]), "empty text"),
        (
            Filter {
                condition: exists("a").condition,
                ..expression.clone()
            },
            "no text",
        ),
    ] {
        let error = validate("f", Some(&all_of(vec![expression.clone(), part])), &[]).unwrap_err();
        assert!(
            error.fields[0].0.starts_with("f.all_of.filters[1]") && error.message.contains(problem),
            "{error}"
        );
    }
}

#[test]
fn a_parameter_counts_for_each_use() {
    let large_string = string("x".repeat(MAX_FILTER_BYTES / 10));
    let long_list = strings(vec!["x"; MAX_FILTER_VALUES / 10]);
    for (condition, value) in [("a = $p", large_string), ("id in $p", long_list)] {
        let repeat_condition = |times: usize| text(vec![condition; times].join(" or "), [("p", value.clone())]);
        assert!(validate("f", Some(&repeat_condition(9)), &[]).is_ok());
        for filter in [
            repeat_condition(11),
            repeat_condition(20_000),
            all_of(vec![repeat_condition(6), repeat_condition(6)]),
        ] {
            assert!(validate("f", Some(&filter), &[]).is_err());
        }
    }
}

#[test]
fn writes_reject_empty_parts_and_large_filters() {
    let oversized_filter = text(
        "a = $p or b = $p",
        [("p", string("x".repeat(MAX_JOB_FILTER_BYTES / 2)))],
    );
    for filter in [
        not(is_in(0)),
        not(ids([""; 0])),
        all_of(vec![exists("a"), text("", [])]),
        oversized_filter,
    ] {
        assert!(validate("f", Some(&filter), &[]).is_ok() && validate_for_write("f", Some(&filter), &[]).is_err());
    }
}

#[test]
fn the_number_of_hidden_conditions_is_limited() {
    let validate_repeated = |times| {
        validate(
            "filter",
            Some(&any_of(vec![
                omma_common::filter::exists("omma.duplicates.hidden");
                times
            ])),
            &[],
        )
    };
    assert!(
        validate_repeated(2).is_ok()
            && validate_repeated(3).is_err_and(|error| error.to_string().contains("on being hidden"))
    );
}
