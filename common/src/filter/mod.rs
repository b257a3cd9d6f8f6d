//! Builds and parses filters, which select images by their attributes and IDs.
//!
//! ```
//! use omma_common::filter;
//! use omma_proto::attributes;
//!
//! let cheap = filter::less_than("price", attributes::integer(10));
//! let red_and_cheap = filter::all_of([filter::equals("color", attributes::string("red")), cheap]);
//! assert_eq!(filter::parse("color = 'red' and price < 10").unwrap(), red_and_cheap);
//! ```
//!
//! The documentation of [`Filter`] says which types of values can be compared.

mod declared_types;
mod lex;
mod parse;

pub use declared_types::convert_condition;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{
    AttributeValue, EqualsCondition, ExistsCondition, Filter, FilterList, IdCondition, InCondition, RangeCondition,
    TextCondition, WithinCondition,
};
pub use parse::{GRAMMAR, NO_SUBSTRING_OPERATOR, ParseError, parse, parse_with};

/// Decodes a filter that is stored in the cluster metadata. Returns `None` if it is empty or invalid.
pub fn decode(encoded: &[u8]) -> Option<Filter> {
    <Filter as prost::Message>::decode(encoded)
        .ok()
        .filter(|filter| filter.condition.is_some())
}

/// Matches if the attribute equals `value`, or is a list that contains it.
pub fn equals(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    Filter::from(Condition::Equals(EqualsCondition {
        attribute: attribute.into(),
        value: Some(value),
    }))
}

/// Matches if the attribute equals one of `values`.
pub fn is_in(attribute: impl Into<String>, values: impl IntoIterator<Item = AttributeValue>) -> Filter {
    Filter::from(Condition::In(InCondition {
        attribute: attribute.into(),
        values: values.into_iter().collect(),
    }))
}

/// Matches the images with these IDs.
pub fn ids(ids: impl IntoIterator<Item = impl Into<String>>) -> Filter {
    Filter::from(Condition::Ids(IdCondition {
        ids: ids.into_iter().map(Into::into).collect(),
    }))
}

/// Wraps an expression in the [`GRAMMAR`], with a value for each `$name`, for the server to parse. The result can be
/// nested in other filters.
pub fn text<'a>(text: impl Into<String>, parameters: impl IntoIterator<Item = (&'a str, AttributeValue)>) -> Filter {
    let parameters = parameters
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    Filter {
        parameters,
        ..Filter::from(Condition::Text(text.into()))
    }
}

fn range(attribute: impl Into<String>, lower: Option<Lower>, upper: Option<Upper>) -> Filter {
    Filter::from(Condition::Range(RangeCondition {
        attribute: attribute.into(),
        lower,
        upper,
    }))
}

/// Matches if the attribute is greater than `value`, a number or timestamp.
pub fn greater_than(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, Some(Lower::GreaterThan(value)), None)
}

/// Matches if the attribute is greater than or equal to `value`, a number or timestamp.
pub fn at_least(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, Some(Lower::AtLeast(value)), None)
}

/// Matches if the attribute is less than `value`, a number or timestamp.
pub fn less_than(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, None, Some(Upper::LessThan(value)))
}

/// Matches if the attribute is less than or equal to `value`, a number or timestamp.
pub fn at_most(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, None, Some(Upper::AtMost(value)))
}

/// Matches if the attribute is a number or timestamp from `min` to `max`, inclusive.
pub fn between(attribute: impl Into<String>, min: AttributeValue, max: AttributeValue) -> Filter {
    range(attribute, Some(Lower::AtLeast(min)), Some(Upper::AtMost(max)))
}

/// Matches if the image has the attribute.
pub fn exists(attribute: impl Into<String>) -> Filter {
    Filter::from(Condition::Exists(ExistsCondition {
        attribute: attribute.into(),
    }))
}

/// Matches if the attribute's strings have all words of `text`, in any order. If `attribute` is empty, the
/// image's ID is tested instead.
pub fn has_words(attribute: impl Into<String>, text: impl Into<String>) -> Filter {
    Filter::from(Condition::HasWords(TextCondition {
        attribute: attribute.into(),
        text: text.into(),
    }))
}

/// Matches if at least one of the attributes has all the words. See [`has_words`].
pub fn any_has_words(attributes: &[String], words: &str) -> Filter {
    any_of(attributes.iter().map(|name| has_words(name, words)))
}

/// Matches if one of the attribute's strings begins with `text`. If `attribute` is empty, the
/// image's ID is tested instead.
pub fn begins_with(attribute: impl Into<String>, text: impl Into<String>) -> Filter {
    Filter::from(Condition::BeginsWith(TextCondition {
        attribute: attribute.into(),
        text: text.into(),
    }))
}

/// Matches if the location in the attributes `<attribute>.latitude` and `<attribute>.longitude` is within `meters` of a
/// point, which is given in degrees.
pub fn within(attribute: impl Into<String>, meters: f64, (latitude, longitude): (f64, f64)) -> Filter {
    Filter::from(Condition::Within(WithinCondition {
        attribute: attribute.into(),
        latitude,
        longitude,
        meters,
    }))
}

/// Matches if all of the filters match.
pub fn all_of(filters: impl IntoIterator<Item = Filter>) -> Filter {
    Filter::from(Condition::AllOf(FilterList {
        filters: filters.into_iter().collect(),
    }))
}

/// Matches if at least one of the filters matches.
pub fn any_of(filters: impl IntoIterator<Item = Filter>) -> Filter {
    Filter::from(Condition::AnyOf(FilterList {
        filters: filters.into_iter().collect(),
    }))
}

/// Matches if `filter` does not match.
pub fn not(filter: Filter) -> Filter {
    Filter::from(Condition::Not(Box::new(filter)))
}
