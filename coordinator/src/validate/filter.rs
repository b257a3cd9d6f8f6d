//! Parses and validates filters (pure). Each error names the field and its problem.

use std::collections::BTreeSet;

use omma_common::duplicates::hidden::count_hidden_conditions;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_of, not, parse_with};
use omma_common::limits::{
    MAX_FILTER_BYTES, MAX_FILTER_CONDITIONS, MAX_FILTER_DEPTH, MAX_FILTER_VALUES, MAX_ID_BYTES, MAX_JOB_FILTER_BYTES,
    MAX_PREFIX_BYTES, MAX_WORDS,
};
use omma_common::words;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeValue, Filter, RangeCondition, TextCondition, WithinCondition};
use prost::Message;

use crate::validate;

/// Most parameters of one text.
const MAX_PARAMETERS: usize = 1000;
/// The maximum number of conditions on the hidden mark. Each needs a lookup, and grows by the keys that lack a kept
/// copy.
const MAX_ON_HIDDEN: usize = 2;

/// Checks a filter, if there is one, and parses its texts. `field` is its path in the request.
pub(crate) fn read(field: &str, filter: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
    Reader {
        root: field,
        most_bytes: MAX_FILTER_BYTES,
        ..Reader::default()
    }
    .whole(filter)
}

/// As [`read`], for a write that changes or deletes images. A part that was left empty by mistake must not widen its
/// work.
pub(crate) fn read_for_write(field: &str, filter: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
    Reader {
        root: field,
        most_bytes: MAX_JOB_FILTER_BYTES,
        is_for_write: true,
        ..Reader::default()
    }
    .whole(filter)
}

/// The conditions of a filter that join no others, each with whether it is negated.
pub(crate) fn leaves(filter: &Filter) -> Vec<(&Condition, bool)> {
    match &filter.condition {
        None => Vec::new(),
        Some(Condition::Not(part)) => leaves(part)
            .into_iter()
            .map(|(leaf, negated)| (leaf, !negated))
            .collect(),
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().flat_map(leaves).collect(),
        Some(leaf) => vec![(leaf, false)],
    }
}

/// The number of values and ids in the lists of a filter that was read.
pub(crate) fn listed(filter: &Filter) -> usize {
    let length = |(leaf, _): (&Condition, bool)| match leaf {
        Condition::In(list) => list.values.len(),
        Condition::Ids(list) => list.ids.len(),
        _ => 0,
    };
    leaves(filter).into_iter().map(length).sum()
}

/// The attributes in those conditions that the filter negates, or in the others. Images without an attribute satisfy a
/// negated condition on it, and no other.
pub(crate) fn attributes(filter: &Filter, negated: bool) -> BTreeSet<String> {
    let name = |(leaf, _): (&Condition, bool)| match leaf {
        Condition::Equals(c) => Some(c.attribute.clone()),
        Condition::In(c) => Some(c.attribute.clone()),
        Condition::Range(c) => Some(c.attribute.clone()),
        Condition::Exists(c) => Some(c.attribute.clone()),
        Condition::HasWords(c) | Condition::BeginsWith(c) => Some(c.attribute.clone()).filter(|name| name != words::ID),
        Condition::Within(c) => Some(format!("{}.latitude", c.attribute)),
        Condition::Ids(_) | Condition::Text(_) | Condition::Not(_) | Condition::AllOf(_) | Condition::AnyOf(_) => None,
    };
    leaves(filter)
        .into_iter()
        .filter(|(_, own)| *own == negated)
        .filter_map(name)
        .collect()
}

/// The first attribute of a filter, negated or not, that `is_it`.
pub(crate) fn find_attribute(filter: &Filter, is_it: impl Fn(&str) -> bool) -> Option<String> {
    [false, true]
        .into_iter()
        .flat_map(|negated| attributes(filter, negated))
        .find(|name| is_it(name))
}

/// Reads one filter. It adds up the parts as it goes, so that it stops soon if their texts expand to too much.
#[derive(Default)]
struct Reader<'a> {
    root: &'a str,
    most_bytes: usize,
    is_for_write: bool,
    conditions: usize,
    values: usize,
    bytes: usize,
}

impl Reader<'_> {
    fn whole(mut self, filter: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
        let Some(filter) = filter else { return Ok(None) };
        self.check_bytes(filter.encoded_len())?;
        let read = self.part(self.root, filter, 1)?;
        let on_hidden = read.as_ref().map_or(0, count_hidden_conditions);
        validate::at_most(
            self.root,
            ["has", "conditions on being hidden"],
            on_hidden,
            "conditions on being hidden",
            MAX_ON_HIDDEN,
        )?;
        Ok(read)
    }

    fn check_bytes(&self, bytes: usize) -> Result<(), ApiError> {
        validate::bytes_at_most(self.root, bytes, "filter bytes", self.most_bytes)
            .map_err(|error| error.with("actual", bytes))
    }

    /// `None` if it has nothing but empty texts.
    fn part(&mut self, field: &str, filter: &Filter, depth: usize) -> Result<Option<Filter>, ApiError> {
        if depth > MAX_FILTER_DEPTH {
            let problem = format!("is deeper than {MAX_FILTER_DEPTH} levels");
            return Err(ApiError::field(field, problem).with_limit("filter depth", MAX_FILTER_DEPTH));
        }
        parameters(field, filter)?;
        let condition = filter
            .condition
            .as_ref()
            .ok_or_else(|| ApiError::field(field, "has no condition"))?;
        if let Condition::Text(text) = condition
            && !text.trim().is_empty()
        {
            return self.text(field, text, filter, depth);
        }
        self.conditions += 1;
        validate::at_most(
            self.root,
            ["has at least", "conditions"],
            self.conditions,
            "filter conditions",
            MAX_FILTER_CONDITIONS,
        )?;
        let at = |name: &str| format!("{field}.{name}");
        let empty =
            |name: &str| ApiError::field(at(name), "has an empty text, which may only stand alone or in all_of");
        match condition {
            Condition::Text(_) => return self.check_filled(field, depth == 1).map(|()| None),
            Condition::AllOf(list) => {
                let parts: Vec<_> = self
                    .parts(&at("all_of"), &list.filters, depth)?
                    .into_iter()
                    .flatten()
                    .collect();
                return Ok((!parts.is_empty()).then(|| all_of(parts)));
            }
            Condition::AnyOf(list) => {
                let parts: Option<Vec<_>> = self.parts(&at("any_of"), &list.filters, depth)?.into_iter().collect();
                return Ok(Some(any_of(parts.ok_or_else(|| empty("any_of"))?)));
            }
            Condition::Not(part) => {
                return Ok(Some(not(self
                    .part(&at("not"), part, depth + 1)?
                    .ok_or_else(|| empty("not"))?)));
            }
            Condition::Equals(c) => {
                attribute(&at("equals"), &c.attribute)?;
                value(&at("equals.value"), c.value.as_ref())?;
            }
            Condition::In(c) => {
                attribute(&at("in"), &c.attribute)?;
                self.list(&at("in.values"), &c.values, |field, one| value(field, Some(one)))?;
            }
            Condition::Ids(c) => self.list(&at("ids.ids"), &c.ids, |field, id| validate::image_id(field, id))?,
            Condition::Range(c) => range(&at("range"), c)?,
            Condition::Exists(c) => attribute(&at("exists"), &c.attribute)?,
            Condition::Within(c) => circle(&at("within"), c)?,
            Condition::HasWords(c) => has_words(&at("has_words"), c)?,
            Condition::BeginsWith(c) => begins_with(&at("begins_with"), c)?,
        }
        self.bytes += filter.encoded_len();
        self.check_bytes(self.bytes).map(|()| Some(filter.clone()))
    }

    fn parts(&mut self, field: &str, filters: &[Filter], depth: usize) -> Result<Vec<Option<Filter>>, ApiError> {
        validate::count(
            &format!("{field}.filters"),
            filters.len(),
            "filter conditions",
            MAX_FILTER_CONDITIONS,
        )?;
        filters
            .iter()
            .enumerate()
            .map(|(i, part)| self.part(&format!("{field}.filters[{i}]"), part, depth + 1))
            .collect()
    }

    fn text(&mut self, field: &str, text: &str, given: &Filter, depth: usize) -> Result<Option<Filter>, ApiError> {
        let parsed =
            parse_with(text, given).map_err(|problem| ApiError::field(field, format!("cannot be read: {problem}")))?;
        // The path of a condition means nothing in a text.
        self.part(field, &parsed, depth)
            .map_err(|error| match error.fields.first() {
                Some((path, problem)) if path.len() > field.len() => ApiError {
                    metadata: error.metadata.clone(),
                    ..ApiError::field(field, format!("has a part that {problem}"))
                },
                _ => error,
            })
    }

    fn list<T>(
        &mut self,
        field: &str,
        entries: &[T],
        check: impl Fn(&str, &T) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        self.values += entries.len();
        validate::at_most(
            field,
            ["brings the filter to", "values"],
            self.values,
            "filter values",
            MAX_FILTER_VALUES,
        )?;
        self.check_filled(field, !entries.is_empty())?;
        let wrong = entries.iter().position(|entry| check(field, entry).is_err());
        wrong.map_or(Ok(()), |i| check(&format!("{field}[{i}]"), &entries[i]))
    }

    fn check_filled(&self, field: &str, is_filled: bool) -> Result<(), ApiError> {
        if is_filled || !self.is_for_write {
            Ok(())
        } else {
            Err(ApiError::field(
                field,
                "is empty, which a write takes for a mistake: send it only if there are values",
            ))
        }
    }
}

/// Their values are checked where they are used.
fn parameters(field: &str, filter: &Filter) -> Result<(), ApiError> {
    let count = filter.parameters.len() + filter.list_parameters.len();
    validate::at_most(field, ["has", "parameters"], count, "filter parameters", MAX_PARAMETERS)?;
    let listed = filter.list_parameters.values().map(|list| list.values.len()).sum();
    validate::at_most(
        field,
        ["has", "values in its parameters"],
        listed,
        "filter values",
        MAX_FILTER_VALUES,
    )?;
    // `brand != '$brand'` would hold for all images.
    let is_given = |name: &&str| filter.parameters.contains_key(*name) || filter.list_parameters.contains_key(*name);
    if let Some(Condition::Text(text)) = &filter.condition
        && count > 0
        && let Some(name) = quoted_names(text).find(is_given)
    {
        let problem = format!(
            "has quotation marks around the parameter ${name:.40}: remove them, and make the whole value a parameter"
        );
        return Err(ApiError::field(field, problem));
    }
    match filter.condition {
        Some(Condition::Text(_)) => Ok(()),
        _ if count == 0 => Ok(()),
        _ => Err(ApiError::field(
            field,
            "has parameters, but no text: put them beside the text that names them",
        )),
    }
}

/// What each `$` within quotation marks may have been meant to name. Letters may follow the name there, so each
/// beginning counts.
fn quoted_names(text: &str) -> impl Iterator<Item = &str> {
    const LONGEST: usize = 32;
    let mut quote = None;
    let mut is_escaped = false;
    let signs = text.bytes().enumerate().filter(move |(_, byte)| {
        match (quote, *byte) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some(_), b'\\') => is_escaped = true,
            (Some(open), byte) if open == byte => quote = None,
            (None, b'\'' | b'"' | b'`') => quote = Some(*byte),
            _ => {}
        }
        quote.is_some() && *byte == b'$'
    });
    signs.flat_map(move |(at, _)| {
        let rest = text[at + 1..].trim_start_matches('{');
        let length = rest
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
            .count();
        (1..length.min(LONGEST)).chain([length]).map(move |end| &rest[..end])
    })
}

fn attribute(field: &str, name: &str) -> Result<(), ApiError> {
    validate::attribute_name(&format!("{field}.attribute"), name)
}

fn value(field: &str, value: Option<&AttributeValue>) -> Result<(), ApiError> {
    let value = value.ok_or_else(|| ApiError::field(field, "must be set"))?;
    if let Some(Kind::StringListValue(_)) = &value.kind {
        return Err(ApiError::field(
            field,
            "is a list of strings; compare with its strings one by one",
        ));
    }
    super::attributes::attribute(value).map_err(|problem| ApiError::field(field, problem))
}

fn attribute_or_id(field: &str, name: &str) -> Result<(), ApiError> {
    if name == words::ID {
        Ok(())
    } else {
        attribute(field, name)
    }
}

fn has_words(field: &str, TextCondition { attribute, text }: &TextCondition) -> Result<(), ApiError> {
    attribute_or_id(field, attribute)?;
    let field = format!("{field}.text");
    validate::bytes_at_most(
        &field,
        text.len(),
        "filter text bytes",
        MAX_WORDS * words::MAX_WORD_BYTES,
    )?;
    match words::asked(text).len() {
        0 => Err(ApiError::field(
            field,
            "has no word: only letters and digits are compared",
        )),
        count => validate::at_most(&field, ["has", "words"], count, "filter words", MAX_WORDS),
    }
}

fn begins_with(field: &str, TextCondition { attribute, text }: &TextCondition) -> Result<(), ApiError> {
    attribute_or_id(field, attribute)?;
    let field = format!("{field}.text");
    let most = if attribute == words::ID {
        MAX_ID_BYTES
    } else {
        MAX_PREFIX_BYTES
    };
    match text.len() {
        0 => Err(ApiError::field(field, "is empty, which all strings begin with")),
        bytes => validate::bytes_at_most(&field, bytes, "filter prefix bytes", most),
    }
}

fn circle(field: &str, circle: &WithinCondition) -> Result<(), ApiError> {
    attribute(field, &circle.attribute)?;
    let parts = [
        (
            "latitude",
            circle.latitude.abs() <= 90.0,
            "must be a latitude from -90 to 90",
        ),
        (
            "longitude",
            circle.longitude.abs() <= 180.0,
            "must be a longitude from -180 to 180",
        ),
        (
            "meters",
            (0.0..f64::INFINITY).contains(&circle.meters),
            "must be a distance of 0 or more",
        ),
    ];
    let wrong = parts.into_iter().find(|(_, is_right, _)| !is_right);
    wrong.map_or(Ok(()), |(name, _, problem)| {
        Err(ApiError::field(format!("{field}.{name}"), problem))
    })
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
        [lower, upper] if lower != upper => Err(ApiError::field(
            field,
            "has a number and a timestamp as bounds, which cannot be compared",
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
