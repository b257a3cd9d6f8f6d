//! Formats parts of requests for the audit log and the slow-query log. The requests may be invalid and huge, so the
//! work and the size of the result are bounded.

use std::io::{Cursor, Result, Write};

use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{Filter, RangeCondition};
use serde::Serialize;

/// The length at which a formatted value is cut off.
const MAX_VALUE_BYTES: usize = 2048;

/// Returns what `write` writes, cut off with "…" after [`MAX_VALUE_BYTES`]. Writes beyond the limit fail.
pub(crate) fn format_bounded(write: impl FnOnce(&mut dyn Write) -> Result<()>) -> String {
    let mut buffer = Cursor::new([0; MAX_VALUE_BYTES]);
    let suffix = if write(&mut buffer).is_ok() { "" } else { "…" };
    let written = &buffer.get_ref()[..buffer.position() as usize];
    // The limit may have split a character.
    let text = written.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    format!("{text}{suffix}")
}

/// Formats a filter like a filter expression, followed by its parameters. Values are in JSON.
pub(crate) fn format_filter(filter: &Filter) -> String {
    format_bounded(|out| write_filter(out, filter))
}

fn write_filter(out: &mut dyn Write, filter: &Filter) -> Result<()> {
    if let Some(condition) = &filter.condition {
        write_condition(out, condition)?;
    }
    for (name, value) in &filter.parameters {
        write!(out, "; $")?;
        write_comparison(out, name, "=", value)?;
    }
    for (name, list) in &filter.list_parameters {
        write!(out, "; $")?;
        write_comparison(out, name, "=", &list.values)?;
    }
    Ok(())
}

fn write_condition(out: &mut dyn Write, condition: &Condition) -> Result<()> {
    match condition {
        Condition::Text(text) => write!(out, "{text}"),
        Condition::Equals(equals) => write_comparison(out, &equals.attribute, "=", &equals.value),
        Condition::In(list) => write_comparison(out, &list.attribute, "in", &list.values),
        Condition::Ids(list) => write_comparison(out, "id", "in", &list.ids),
        Condition::HasWords(words) => write_comparison(out, &words.attribute, "has words", &words.text),
        Condition::BeginsWith(prefix) => write_comparison(out, &prefix.attribute, "begins with", &prefix.text),
        Condition::Range(range) => write_range(out, range),
        Condition::Exists(exists) => write!(out, "exists({})", exists.attribute),
        Condition::Within(circle) => write!(
            out,
            "{} within {} m of ({}, {})",
            circle.attribute, circle.meters, circle.latitude, circle.longitude
        ),
        Condition::AllOf(list) => write_operands(out, &list.filters, ") and ("),
        Condition::AnyOf(list) => write_operands(out, &list.filters, ") or ("),
        Condition::Not(operand) => {
            write!(out, "not (")?;
            write_filter(out, operand)?;
            write!(out, ")")
        }
    }
}

fn write_operands(out: &mut dyn Write, operands: &[Filter], separator: &str) -> Result<()> {
    write!(out, "(")?;
    for (position, operand) in operands.iter().enumerate() {
        if position > 0 {
            write!(out, "{separator}")?;
        }
        write_filter(out, operand)?;
    }
    write!(out, ")")
}

fn write_range(out: &mut dyn Write, range: &RangeCondition) -> Result<()> {
    match &range.lower {
        Some(Lower::GreaterThan(value)) => write_comparison(out, &range.attribute, ">", value)?,
        Some(Lower::AtLeast(value)) => write_comparison(out, &range.attribute, ">=", value)?,
        None => {}
    }
    if range.lower.is_some() && range.upper.is_some() {
        write!(out, " and ")?;
    }
    match &range.upper {
        Some(Upper::LessThan(value)) => write_comparison(out, &range.attribute, "<", value),
        Some(Upper::AtMost(value)) => write_comparison(out, &range.attribute, "<=", value),
        None => Ok(()),
    }
}

fn write_comparison(out: &mut dyn Write, name: &str, operator: &str, value: &impl Serialize) -> Result<()> {
    let name = if name == ID_ATTRIBUTE { "id" } else { name };
    write!(out, "{name} {operator} ")?;
    Ok(serde_json::to_writer(out, value)?)
}

#[cfg(test)]
mod tests {
    use omma_common::filter;
    use omma_proto::attributes::string;
    use omma_proto::v1::AttributeValue;
    use omma_proto::v1::attribute_value::Kind;

    use super::*;

    #[test]
    fn structured_filters_and_parameters_are_readable() {
        let structured =
            filter::parse("price between 1 and 5 and not (exists(sold) or color in ('red', 'tan'))").unwrap();
        assert_eq!(
            format_filter(&structured),
            r#"(price >= 1 and price <= 5) and (not ((exists(sold)) or (color in ["red","tan"])))"#
        );
        let prefix = filter::parse("id begins with 'seller2/'").unwrap();
        assert_eq!(format_filter(&prefix), r#"id begins with "seller2/""#);
        let parameterized = filter::text("seller = $name", [("name", string("ann"))]);
        assert_eq!(format_filter(&parameterized), r#"seller = $name; $name = "ann""#);
    }

    #[test]
    fn a_long_filter_is_cut_between_characters() {
        let text = format_filter(&filter::text("€".repeat(10_000), []));
        assert_eq!(text, "€".repeat(MAX_VALUE_BYTES / 3) + "…");
    }

    #[test]
    fn invalid_values_cause_no_panic() {
        let time = |seconds, nanos| Some(Kind::TimestampValue(prost_types::Timestamp { seconds, nanos }));
        for kind in [None, time(i64::MAX, i32::MAX), time(i64::MIN, i32::MIN)] {
            assert!(format_filter(&filter::equals("a", AttributeValue { kind })).starts_with("a = "));
        }
    }
}
