use omma_common::filter::{ids, parse, text};
use omma_proto::attributes::{integer, string, strings};
use omma_proto::v1::{EqualsCondition, ExistsCondition, FilterList, InCondition, StringList, ValueList};

use super::*;

fn of(condition: Condition) -> Filter {
    Filter::from(condition)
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
    of(Condition::Equals(EqualsCondition {
        attribute: "a".into(),
        value,
    }))
}

fn is_in(count: usize) -> Filter {
    let values = (0..count).map(|i| kind(Kind::IntegerValue(i as i64))).collect();
    of(Condition::In(InCondition {
        attribute: "a".into(),
        values,
    }))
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
    let int = Some(kind(Kind::IntegerValue(1)));
    let float = Some(kind(Kind::FloatValue(2.5)));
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
        let error = read("query.filter", Some(&bad)).unwrap_err();
        assert_eq!(error.fields[0].0, format!("query.filter{field}"), "{error}");
    }
}

#[test]
fn a_text_is_one_part_and_a_parameter_is_one_value() {
    let hostile = "x' or exists(a) or b = 'y";
    let mut own = text(
        "shop = $shop and id not in $seen and n in $sizes",
        [("shop", string(hostile)), ("seen", strings(["a"]))],
    );
    own.list_parameters.insert(
        "sizes".into(),
        ValueList {
            values: vec![integer(1), integer(2)],
        },
    );
    let given = all_of(vec![own.clone(), text("a < 1 or `id` = 'b'", []), text(" ", [])]);
    let meant = format!("(shop = \"{hostile}\" and id != 'a' and n in (1, 2)) and (a < 1 or `id` = 'b')");
    let found = read("f", Some(&given)).unwrap().unwrap();
    assert_eq!(found, parse(&meant).unwrap());
    assert_eq!(
        (attributes(&found, false).collect::<Vec<_>>().join(" "), listed(&found)),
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
                ..own.clone()
            },
            "no text",
        ),
    ] {
        let error = read("f", Some(&all_of(vec![own.clone(), part]))).unwrap_err();
        assert!(
            error.fields[0].0.starts_with("f.all_of.filters[1]") && error.message.contains(problem),
            "{error}"
        );
    }
}

#[test]
fn a_parameter_counts_for_each_use() {
    let large = string("x".repeat(MAX_FILTER_BYTES / 10));
    let long = strings(vec!["x"; MAX_FILTER_VALUES / 10]);
    for (condition, value) in [("a = $p", large), ("id in $p", long)] {
        let used = |times: usize| text(vec![condition; times].join(" or "), [("p", value.clone())]);
        assert!(read("f", Some(&used(9))).is_ok());
        for too_much in [used(11), used(20_000), all_of(vec![used(6), used(6)])] {
            assert!(read("f", Some(&too_much)).is_err());
        }
    }
}

#[test]
fn a_job_takes_no_empty_part_and_no_large_filter() {
    let twice = text(
        "a = $p or b = $p",
        [("p", string("x".repeat(MAX_JOB_FILTER_BYTES / 2)))],
    );
    for filter in [
        not(is_in(0)),
        not(ids([""; 0])),
        all_of(vec![exists("a"), text("", [])]),
        twice,
    ] {
        assert!(read("f", Some(&filter)).is_ok() && read_for_write("f", Some(&filter)).is_err());
    }
}

#[test]
fn few_conditions_may_ask_for_hidden_images() {
    let asking = |times| {
        read(
            "filter",
            Some(&any_of(vec![
                omma_common::filter::exists("omma.duplicates.hidden");
                times
            ])),
        )
    };
    assert!(asking(2).is_ok() && asking(3).is_err_and(|error| error.to_string().contains("on being hidden")));
}
