use super::*;
use attributes::{boolean, float, integer, string, timestamp};

#[test]
fn a_mistake_in_a_long_filter_is_shown_with_its_surroundings() {
    let text = format!("a = '{}' and ? {}", "é".repeat(70_000), "x".repeat(1000));
    let message = parse(&text).unwrap_err().to_string();
    let [problem, excerpt, caret] = message.lines().collect::<Vec<_>>()[..] else {
        panic!("{message}")
    };
    assert!(
        problem.starts_with("at character 70012: ") && message.len() < 1000,
        "{message}"
    );
    assert_eq!(excerpt.chars().nth(caret.len() - 1), Some('?'), "{message}");
}

#[test]
fn everything_in_the_grammar_is_understood() {
    let time = |text| timestamp(attributes::parse_timestamp(text).unwrap());
    for (text, expected) in [
        ("a = 1", equals("a", integer(1))),
        ("a == -1.5", equals("a", float(-1.5))),
        ("a=1e3", equals("a", float(1e3))),
        ("a != 'x'", not(equals("a", string("x")))),
        ("a<1", less_than("a", integer(1))),
        ("a <= 1", at_most("a", integer(1))),
        ("a > 2024-05-01", at_least("a", time("2024-05-02"))),
        ("a < 2024-05-01", less_than("a", time("2024-05-01"))),
        ("a <= 2024-02-29", less_than("a", time("2024-03-01"))),
        (
            "a = 2024-05-01",
            half_open_range("a".into(), time("2024-05-01"), time("2024-05-02")),
        ),
        (
            "a <= 9999-12-31",
            less_than("a", time("9999-12-31T23:59:59.999999999Z")),
        ),
        ("a > '2024-05-01'", at_least("a", time("2024-05-02"))),
        ("a between '1' and \"2.5\"", between("a", integer(1), float(2.5))),
        ("a = '1'", equals("a", string("1"))),
        (
            "a between 2024-01-01 and 2024-12-31",
            half_open_range("a".into(), time("2024-01-01"), time("2025-01-01")),
        ),
        (
            "a in (2024-05-01, 3)",
            any_of([
                half_open_range("a".into(), time("2024-05-01"), time("2024-05-02")),
                equals("a", integer(3)),
            ]),
        ),
        (
            "a >= 2024-05-01T10:00:00+02:00",
            at_least("a", time("2024-05-01T08:00:00Z")),
        ),
        (
            "a BETWEEN 1 AND 2 and b = true",
            all_of([between("a", integer(1), integer(2)), equals("b", boolean(true))]),
        ),
        ("a in ('x', \"y\")", is_in("a", [string("x"), string("y")])),
        ("a not in (1)", not(is_in("a", [integer(1)]))),
        ("a HAS words 'x y'", has_words("a", "x y")),
        ("not id has words 'x'", not(has_words(ID_ATTRIBUTE, "x"))),
        ("has has words 'words'", has_words("has", "words")),
        ("contains = 1", equals("contains", integer(1))),
        ("not exists(sold)", not(exists("sold"))),
        ("exists = 'exists'", equals("exists", string("exists"))),
        ("`odd name, and` = 'it\\'s'", equals("odd name, and", string("it's"))),
        ("exif.iso:100-x = false", equals("exif.iso:100-x", boolean(false))),
        ("Größe = 1", equals("Größe", integer(1))),
        (
            "a = 1 or b = 2 and not (c = 3 or d = 4)",
            any_of([
                equals("a", integer(1)),
                all_of([
                    equals("b", integer(2)),
                    not(any_of([equals("c", integer(3)), equals("d", integer(4))])),
                ]),
            ]),
        ),
    ] {
        assert_eq!(parse(text).as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn errors_point_at_their_position() {
    for (text, column, expected) in [
        ("", 0, "expected the name of an attribute, found the end"),
        ("color = red", 8, "put strings in quotes: 'red'"),
        ("a = ", 4, "expected a value, found the end"),
        ("a 1", 2, "expected a comparison of \"a\""),
        ("a = 1 b = 2", 6, "expected \"and\", \"or\" or the end, found \"b\""),
        ("größe = 'x", 8, "missing closing"),
        ("(a = 1", 6, "expected \")\""),
        ("a in (1, )", 9, "expected a value"),
        ("a in (1 2)", 8, "expected \",\" or \")\""),
        ("a between 1 or 2", 12, "expected \"and\""),
        ("a < 12:30", 4, "neither a number nor a time"),
        (
            "taken >= '01.01.2024'",
            9,
            "\"01.01.2024\" is neither a number nor a time: write 3, -2.5, 1e9, 2024-05-01",
        ),
        ("a between 1 and '2 or 3'", 16, "\"2 or 3\" is neither"),
        ("a > true", 4, "\"true\" is neither"),
        (
            "a between 1 and 2024-05-01",
            16,
            "a number and a time cannot be compared",
        ),
        ("a has 'x'", 6, "expected \"words\""),
        ("a = 1 && b = 2", 6, "unexpected '&'"),
        ("not", 3, "the name of an attribute"),
        ("and = 1", 0, "the name of an attribute"),
        (&"(".repeat(100), MAX_DEPTH, "more than"),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.problem.contains(expected), "{text}: {error}");
        assert_eq!(error.column, column, "{text}: {error}");
    }
    let excerpt = parse("größe = rot").unwrap_err().to_string();
    assert!(excerpt.ends_with("\n  größe = rot\n          ^"), "{excerpt}");
}

#[test]
fn substring_operators_are_rejected_with_the_alternatives() {
    for name in ["id", "title", "not title", "a = 1 or `odd name`"] {
        for operator in ["contains", "CONTAINS", "not contains", "like", "not like", "ILIKE"] {
            let text = format!("{name} {operator} '2019-07-03'");
            let message = parse(&text).unwrap_err().to_string();

            for alternative in ["`has words`", "`begins with`", "`=`"] {
                assert!(message.contains(alternative), "{text}: {message}");
            }
        }
    }
}

#[test]
fn a_place_is_within_a_distance_of_a_point() {
    let near = |meters| crate::filter::within("place", meters, (48.14, -11.0));
    assert_eq!(parse("place within 5 km of (48.14, -11)").unwrap(), near(5000.0));
    assert_eq!(parse("not place WITHIN 0.5 m OF (48.14,-11)").unwrap(), not(near(0.5)));
    assert!(
        parse("place within 5 of (1, 2)")
            .unwrap_err()
            .to_string()
            .contains("expected km, m or mi")
    );
    assert!(
        parse("place within 5 km of ('a', 2)")
            .unwrap_err()
            .to_string()
            .contains("expected a number")
    );
}
