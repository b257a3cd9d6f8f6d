//! Filters: which images a query may return, by their attributes and ids.
//!
//! ```
//! use omma_common::filter;
//! use omma_proto::attributes;
//!
//! let cheap = filter::less_than("price", attributes::integer(10));
//! let wanted = filter::all_of([filter::equals("color", attributes::string("red")), cheap]);
//! assert_eq!(filter::parse("color = 'red' and price < 10").unwrap(), wanted);
//! ```
//!
//! [`Filter`] says which values compare with each other.

mod lex;
mod parse;

use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{
    AttributeValue, EqualsCondition, ExistsCondition, Filter, FilterList, IdCondition, InCondition, RangeCondition,
    TextCondition, WithinCondition,
};
pub use parse::{GRAMMAR, NO_SUBSTRING_OPERATOR, ParseError, parse, parse_with};

fn of(condition: Condition) -> Filter {
    Filter::from(condition)
}

/// Reads a filter that the metadata keep encoded; `None` if there is none, or it is unreadable.
pub fn decode(encoded: &[u8]) -> Option<Filter> {
    <Filter as prost::Message>::decode(encoded)
        .ok()
        .filter(|filter| filter.condition.is_some())
}

/// The attribute has this value, or is a list of strings that contains it.
pub fn equals(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    of(Condition::Equals(EqualsCondition {
        attribute: attribute.into(),
        value: Some(value),
    }))
}

/// The attribute equals one of the values.
pub fn is_in(attribute: impl Into<String>, values: impl IntoIterator<Item = AttributeValue>) -> Filter {
    of(Condition::In(InCondition {
        attribute: attribute.into(),
        values: values.into_iter().collect(),
    }))
}

/// The image has one of the ids.
pub fn ids(ids: impl IntoIterator<Item = impl Into<String>>) -> Filter {
    of(Condition::Ids(IdCondition {
        ids: ids.into_iter().map(Into::into).collect(),
    }))
}

/// A text in the [`GRAMMAR`] with the value of each `$name`, which the server parses. It may be a part of another filter.
pub fn text<'a>(text: impl Into<String>, parameters: impl IntoIterator<Item = (&'a str, AttributeValue)>) -> Filter {
    let parameters = parameters
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    Filter {
        parameters,
        ..of(Condition::Text(text.into()))
    }
}

fn range(attribute: impl Into<String>, lower: Option<Lower>, upper: Option<Upper>) -> Filter {
    of(Condition::Range(RangeCondition {
        attribute: attribute.into(),
        lower,
        upper,
    }))
}

/// The attribute is greater than a number or timestamp.
pub fn greater_than(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, Some(Lower::GreaterThan(value)), None)
}

/// The attribute is a number or timestamp, or greater.
pub fn at_least(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, Some(Lower::AtLeast(value)), None)
}

/// The attribute is less than a number or timestamp.
pub fn less_than(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, None, Some(Upper::LessThan(value)))
}

/// The attribute is a number or timestamp, or less.
pub fn at_most(attribute: impl Into<String>, value: AttributeValue) -> Filter {
    range(attribute, None, Some(Upper::AtMost(value)))
}

/// The attribute is a number or timestamp from `least` to `most`, both included.
pub fn between(attribute: impl Into<String>, least: AttributeValue, most: AttributeValue) -> Filter {
    range(attribute, Some(Lower::AtLeast(least)), Some(Upper::AtMost(most)))
}

/// The image has the attribute.
pub fn exists(attribute: impl Into<String>) -> Filter {
    of(Condition::Exists(ExistsCondition {
        attribute: attribute.into(),
    }))
}

/// Matches if the attribute's strings have all words of `text`, in any order. An empty name means the image's id.
pub fn has_words(attribute: impl Into<String>, text: impl Into<String>) -> Filter {
    of(Condition::HasWords(TextCondition {
        attribute: attribute.into(),
        text: text.into(),
    }))
}

/// Matches if at least one of the attributes has all the words. See [`has_words`].
pub fn any_has_words(attributes: &[String], words: &str) -> Filter {
    any_of(attributes.iter().map(|name| has_words(name, words)))
}

/// A string of the attribute begins with the text. An empty name means the image's id.
pub fn begins_with(attribute: impl Into<String>, text: impl Into<String>) -> Filter {
    of(Condition::BeginsWith(TextCondition {
        attribute: attribute.into(),
        text: text.into(),
    }))
}

/// The place in the attributes `NAME.latitude` and `NAME.longitude` is at most so many `meters` away from a point, in degrees.
pub fn within(attribute: impl Into<String>, meters: f64, (latitude, longitude): (f64, f64)) -> Filter {
    of(Condition::Within(WithinCondition {
        attribute: attribute.into(),
        latitude,
        longitude,
        meters,
    }))
}

/// All of the filters hold.
pub fn all_of(filters: impl IntoIterator<Item = Filter>) -> Filter {
    of(Condition::AllOf(FilterList {
        filters: filters.into_iter().collect(),
    }))
}

/// At least one of the filters holds.
pub fn any_of(filters: impl IntoIterator<Item = Filter>) -> Filter {
    of(Condition::AnyOf(FilterList {
        filters: filters.into_iter().collect(),
    }))
}

/// The filter does not hold.
pub fn not(filter: Filter) -> Filter {
    of(Condition::Not(Box::new(filter)))
}
