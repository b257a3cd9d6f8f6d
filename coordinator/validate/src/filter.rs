//! Parses and validates filters. Each error has the path of the invalid part.

use std::collections::BTreeSet;

use crate as validate;
use omma_cluster::duplicates::hidden::count_hidden_conditions;
use omma_cluster::file_parts::{FIRST_OF_FILE, without_condition};
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_of, convert_condition, not, parse_with};
use omma_common::limits::{
    MAX_FILTER_BYTES, MAX_FILTER_CONDITIONS, MAX_FILTER_DEPTH, MAX_FILTER_VALUES, MAX_ID_BYTES, MAX_JOB_FILTER_BYTES,
    MAX_PREFIX_BYTES, MAX_WORDS,
};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeDeclaration, AttributeValue, Filter, RangeCondition, TextCondition, WithinCondition};
use omma_text::{MAX_TOKEN_BYTES, tokenize};
use prost::Message;

/// The maximum number of parameters of a filter expression.
const MAX_PARAMETERS: usize = 1000;
/// The maximum number of conditions that test whether an image is hidden because it duplicates another image. Each such
/// condition needs a lookup in all shard groups, whose result is inserted into the filter and can make it much larger.
/// See `reads::hidden` in the coordinator.
const MAX_HIDDEN_CONDITIONS: usize = 2;

/// Validates a filter, parses the text expressions in it, and converts its values to the declared `types`. `path` is
/// its location in the request.
pub fn validate(
    path: &str,
    filter: Option<&Filter>,
    types: &[AttributeDeclaration],
) -> Result<Option<Filter>, ApiError> {
    FilterValidator {
        root_path: path,
        types,
        max_bytes: MAX_FILTER_BYTES,
        ..FilterValidator::default()
    }
    .run(filter)
}

/// Validates the filter of a list or a count, which may also select one image of each file.
pub fn validate_for_listing(
    path: &str,
    filter: Option<&Filter>,
    types: &[AttributeDeclaration],
) -> Result<Option<Filter>, ApiError> {
    FilterValidator {
        root_path: path,
        types,
        max_bytes: MAX_FILTER_BYTES,
        is_for_listing: true,
        ..FilterValidator::default()
    }
    .run(filter)
}

/// Validates the filter of an update or deletion. Empty lists and clauses are rejected, because they could make the
/// filter match more images than intended.
pub fn validate_for_write(
    path: &str,
    filter: Option<&Filter>,
    types: &[AttributeDeclaration],
) -> Result<Option<Filter>, ApiError> {
    FilterValidator {
        root_path: path,
        types,
        max_bytes: MAX_JOB_FILTER_BYTES,
        is_for_write: true,
        ..FilterValidator::default()
    }
    .run(filter)
}

/// Returns the leaf conditions of a filter, each with whether it is negated.
pub fn leaf_conditions(filter: &Filter) -> Vec<(&Condition, bool)> {
    match &filter.condition {
        None => Vec::new(),
        Some(Condition::Not(part)) => leaf_conditions(part)
            .into_iter()
            .map(|(leaf, negated)| (leaf, !negated))
            .collect(),
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => {
            list.filters.iter().flat_map(leaf_conditions).collect()
        }
        Some(leaf) => vec![(leaf, false)],
    }
}

/// Returns the total number of values and IDs in the lists of a parsed filter.
pub fn list_value_count(filter: &Filter) -> usize {
    let length = |(leaf, _): (&Condition, bool)| match leaf {
        Condition::In(list) => list.values.len(),
        Condition::Ids(list) => list.ids.len(),
        _ => 0,
    };
    leaf_conditions(filter).into_iter().map(length).sum()
}

/// Returns the attributes of the conditions that are not negated. An image needs the attribute to match such a
/// condition.
pub fn required_attributes(filter: &Filter) -> BTreeSet<String> {
    attribute_names(
        leaf_conditions(filter)
            .into_iter()
            .filter(|(_, is_negated)| !is_negated),
    )
}

/// Returns the attributes of the negated conditions. An image that lacks the attribute matches such a condition.
pub fn negated_attributes(filter: &Filter) -> BTreeSet<String> {
    attribute_names(
        leaf_conditions(filter)
            .into_iter()
            .filter(|(_, is_negated)| *is_negated),
    )
}

fn attribute_names<'a>(conditions: impl Iterator<Item = (&'a Condition, bool)>) -> BTreeSet<String> {
    let name = |(leaf, _): (&Condition, bool)| match leaf {
        Condition::Equals(leaf) => Some(leaf.attribute.clone()),
        Condition::In(leaf) => Some(leaf.attribute.clone()),
        Condition::Range(leaf) => Some(leaf.attribute.clone()),
        Condition::Exists(leaf) => Some(leaf.attribute.clone()),
        // These two conditions can also test the image ID, which is not an attribute.
        Condition::HasWords(leaf) | Condition::BeginsWith(leaf) if leaf.attribute == ID_ATTRIBUTE => None,
        Condition::HasWords(leaf) | Condition::BeginsWith(leaf) => Some(leaf.attribute.clone()),
        // A location is stored in two attributes, `NAME.latitude` and `NAME.longitude`. The first stands for both.
        Condition::Within(leaf) => Some(format!("{}.latitude", leaf.attribute)),
        Condition::Ids(_) | Condition::Text(_) | Condition::Not(_) | Condition::AllOf(_) | Condition::AnyOf(_) => None,
    };
    conditions.filter_map(name).collect()
}

/// Returns the first attribute in a filter, negated or not, that satisfies `predicate`.
pub fn find_attribute(filter: &Filter, predicate: impl Fn(&str) -> bool) -> Option<String> {
    required_attributes(filter)
        .into_iter()
        .chain(negated_attributes(filter))
        .find(|name| predicate(name))
}

/// Validates one filter. It keeps running totals, so that it fails early if expressions expand beyond the limits.
#[derive(Default)]
struct FilterValidator<'a> {
    root_path: &'a str,
    types: &'a [AttributeDeclaration],
    max_bytes: usize,
    is_for_write: bool,
    is_for_listing: bool,
    condition_count: usize,
    value_count: usize,
    total_bytes: usize,
}

impl FilterValidator<'_> {
    fn run(mut self, filter: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
        let Some(filter) = filter else { return Ok(None) };
        self.check_bytes(filter.encoded_len())?;
        let parsed_filter = self.visit(self.root_path, filter, 1)?;

        let hidden_conditions = parsed_filter.as_ref().map_or(0, count_hidden_conditions);
        validate::check_limit(
            self.root_path,
            hidden_conditions,
            validate::NamedLimit {
                name: "conditions on being hidden",
                max: MAX_HIDDEN_CONDITIONS,
            },
            |count| format!("has {count} conditions on being hidden"),
        )?;
        if let Some(filter) = &parsed_filter {
            self.check_first_of_file(filter)?;
        }
        Ok(parsed_filter)
    }

    /// Rejects each use of [`FIRST_OF_FILE`] that the coordinator would not resolve, and that would thus match nothing.
    fn check_first_of_file(&self, filter: &Filter) -> Result<(), ApiError> {
        let has_condition = |filter: &Filter| find_attribute(filter, |name| name == FIRST_OF_FILE).is_some();
        let problem = if !has_condition(filter) {
            return Ok(());
        } else if !self.is_for_listing {
            format!("has {FIRST_OF_FILE}, which only lists and counts support")
        } else if has_condition(&without_condition(filter.clone())) {
            format!("may only have `{FIRST_OF_FILE} = true`, once and without `not`")
        } else {
            return Ok(());
        };
        Err(ApiError::invalid_field(self.root_path, problem))
    }

    fn check_bytes(&self, bytes: usize) -> Result<(), ApiError> {
        validate::bytes_at_most(self.root_path, bytes, "filter bytes", self.max_bytes)
            .map_err(|error| error.with_metadata("actual", bytes))
    }

    /// Validates a subtree of the filter. `depth` is its nesting level, which is 1 for the whole filter. Returns `None`
    /// if the subtree consists only of empty expressions.
    fn visit(&mut self, path: &str, filter: &Filter, depth: usize) -> Result<Option<Filter>, ApiError> {
        if depth > MAX_FILTER_DEPTH {
            let problem = format!("is deeper than {MAX_FILTER_DEPTH} levels");
            return Err(ApiError::invalid_field(path, problem).with_limit("filter depth", MAX_FILTER_DEPTH));
        }
        check_parameters(path, filter)?;

        let condition = filter
            .condition
            .as_ref()
            .ok_or_else(|| ApiError::invalid_field(path, "has no condition"))?;
        if let Condition::Text(text) = condition
            && !text.trim().is_empty()
        {
            return self.visit_expression(path, text, filter, depth);
        }
        if let Some(converted) = convert_condition(condition, self.types) {
            return self.visit(path, &converted, depth);
        }

        self.condition_count += 1;
        validate::check_limit(
            self.root_path,
            self.condition_count,
            validate::NamedLimit {
                name: "filter conditions",
                max: MAX_FILTER_CONDITIONS,
            },
            |count| format!("has at least {count} conditions"),
        )?;

        let child_path = |name: &str| format!("{path}.{name}");
        let empty_error = |name: &str| {
            ApiError::invalid_field(
                child_path(name),
                "has an empty text, which is only allowed at the top level or in all_of",
            )
        };
        match condition {
            // Non-empty expressions were handled above. In a write, an empty expression may only be the whole filter.
            Condition::Text(_) => {
                if depth > 1 {
                    self.check_empty_is_allowed(path)?;
                }
                return Ok(None);
            }
            Condition::AllOf(list) => {
                let parts: Vec<_> = self
                    .visit_all(&child_path("all_of"), &list.filters, depth)?
                    .into_iter()
                    .flatten()
                    .collect();
                return Ok((!parts.is_empty()).then(|| all_of(parts)));
            }
            Condition::AnyOf(list) => {
                let parts: Option<Vec<_>> = self
                    .visit_all(&child_path("any_of"), &list.filters, depth)?
                    .into_iter()
                    .collect();
                return Ok(Some(any_of(parts.ok_or_else(|| empty_error("any_of"))?)));
            }
            Condition::Not(part) => {
                let inner = self.visit(&child_path("not"), part, depth + 1)?;
                return Ok(Some(not(inner.ok_or_else(|| empty_error("not"))?)));
            }
            Condition::Equals(leaf) => {
                check_attribute(&child_path("equals"), &leaf.attribute)?;
                check_value(&child_path("equals.value"), leaf.value.as_ref())?;
            }
            Condition::In(leaf) => {
                check_attribute(&child_path("in"), &leaf.attribute)?;
                self.check_list(&child_path("in.values"), &leaf.values, |path, value| {
                    check_value(path, Some(value))
                })?;
            }
            Condition::Ids(leaf) => self.check_list(&child_path("ids.ids"), &leaf.ids, |path, id| {
                validate::image_id(path, id)
            })?,
            Condition::Range(leaf) => check_range(&child_path("range"), leaf)?,
            Condition::Exists(leaf) => check_attribute(&child_path("exists"), &leaf.attribute)?,
            Condition::Within(leaf) => check_circle(&child_path("within"), leaf)?,
            Condition::HasWords(leaf) => check_has_words(&child_path("has_words"), leaf)?,
            Condition::BeginsWith(leaf) => check_begins_with(&child_path("begins_with"), leaf)?,
        }

        self.total_bytes += filter.encoded_len();
        self.check_bytes(self.total_bytes)?;
        Ok(Some(filter.clone()))
    }

    fn visit_all(&mut self, path: &str, filters: &[Filter], depth: usize) -> Result<Vec<Option<Filter>>, ApiError> {
        validate::list_length(
            &format!("{path}.filters"),
            filters.len(),
            "filter conditions",
            MAX_FILTER_CONDITIONS,
        )?;
        filters
            .iter()
            .enumerate()
            .map(|(i, part)| self.visit(&format!("{path}.filters[{i}]"), part, depth + 1))
            .collect()
    }

    fn visit_expression(
        &mut self,
        path: &str,
        text: &str,
        filter: &Filter,
        depth: usize,
    ) -> Result<Option<Filter>, ApiError> {
        let parsed_filter = parse_with(text, filter)
            .map_err(|problem| ApiError::invalid_field(path, format!("cannot be read: {problem}")))?;
        // Paths inside the parsed expression do not exist in the request, so errors refer to the whole expression.
        self.visit(path, &parsed_filter, depth)
            .map_err(|error| match error.fields.first() {
                Some((error_path, problem)) if error_path.len() > path.len() => ApiError {
                    metadata: error.metadata.clone(),
                    ..ApiError::invalid_field(path, format!("has a part that {problem}"))
                },
                _ => error,
            })
    }

    fn check_list<T>(
        &mut self,
        path: &str,
        entries: &[T],
        check: impl Fn(&str, &T) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        self.value_count += entries.len();
        validate::check_limit(
            path,
            self.value_count,
            validate::NamedLimit {
                name: "filter values",
                max: MAX_FILTER_VALUES,
            },
            |count| format!("brings the filter to {count} values"),
        )?;
        if entries.is_empty() {
            self.check_empty_is_allowed(path)?;
        }

        // Formatting a path for every entry would be slow. Find the first invalid entry, and check that entry again
        // with its own path to build the error.
        let invalid_index = entries.iter().position(|entry| check(path, entry).is_err());
        invalid_index.map_or(Ok(()), |i| check(&format!("{path}[{i}]"), &entries[i]))
    }

    /// Rejects the empty list or expression at `path` if the filter belongs to an update or deletion.
    fn check_empty_is_allowed(&self, path: &str) -> Result<(), ApiError> {
        if self.is_for_write {
            return Err(ApiError::invalid_field(
                path,
                "is empty, which is not allowed in a write: send the request only if there are values",
            ));
        }
        Ok(())
    }
}

/// Checks the number and use of a filter's parameters. Their values are checked after substitution.
fn check_parameters(path: &str, filter: &Filter) -> Result<(), ApiError> {
    let count = filter.parameters.len() + filter.list_parameters.len();
    validate::check_limit(
        path,
        count,
        validate::NamedLimit {
            name: "filter parameters",
            max: MAX_PARAMETERS,
        },
        |count| format!("has {count} parameters"),
    )?;
    let value_count = filter.list_parameters.values().map(|list| list.values.len()).sum();
    validate::check_limit(
        path,
        value_count,
        validate::NamedLimit {
            name: "filter values",
            max: MAX_FILTER_VALUES,
        },
        |count| format!("has {count} values in its parameters"),
    )?;

    // Reject parameters inside quotes. They are not substituted, so `brand != '$brand'` would match all images.
    let is_parameter =
        |name: &&str| filter.parameters.contains_key(*name) || filter.list_parameters.contains_key(*name);
    if let Some(Condition::Text(text)) = &filter.condition
        && count > 0
        && let Some(name) = quoted_names(text).find(is_parameter)
    {
        let problem = format!(
            "has quotation marks around the parameter ${name:.40}: remove them, and make the whole value a parameter"
        );
        return Err(ApiError::invalid_field(path, problem));
    }

    match filter.condition {
        Some(Condition::Text(_)) => Ok(()),
        _ if count == 0 => Ok(()),
        _ => Err(ApiError::invalid_field(
            path,
            "has parameters, but no text: set them on the filter whose text uses them",
        )),
    }
}

/// Returns the possible parameter names after each `$` inside quotes. Other letters may directly follow a name, so
/// every prefix is returned: `'$abc'` yields `a`, `ab` and `abc`.
fn quoted_names(text: &str) -> impl Iterator<Item = &str> {
    const MAX_PREFIX_LEN: usize = 32;
    let mut quote = None;
    let mut is_escaped = false;
    let dollar_signs = text.bytes().enumerate().filter(move |(_, byte)| {
        match (quote, *byte) {
            _ if is_escaped => is_escaped = false,
            (Some(_), b'\\') => is_escaped = true,
            (Some(open), byte) if open == byte => quote = None,
            (None, b'\'' | b'"' | b'`') => quote = Some(*byte),
            _ => {}
        }
        quote.is_some() && *byte == b'$'
    });
    dollar_signs.flat_map(move |(offset, _)| {
        let rest = text[offset + 1..].trim_start_matches('{');
        let length = rest
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
            .count();
        (1..length.min(MAX_PREFIX_LEN))
            .chain([length])
            .map(move |end| &rest[..end])
    })
}

fn check_attribute(path: &str, name: &str) -> Result<(), ApiError> {
    validate::attribute_name(&format!("{path}.attribute"), name)
}

fn check_value(path: &str, value: Option<&AttributeValue>) -> Result<(), ApiError> {
    let value = value.ok_or_else(|| ApiError::invalid_field(path, "must be set"))?;
    if let Some(Kind::StringListValue(_) | Kind::NumberListValue(_)) = &value.kind {
        return Err(ApiError::invalid_field(
            path,
            "is a list: use `in`, or compare with its members one by one",
        ));
    }
    super::attributes::check_value(value).map_err(|problem| ApiError::invalid_field(path, problem))
}

fn check_attribute_or_id(path: &str, name: &str) -> Result<(), ApiError> {
    if name == ID_ATTRIBUTE {
        Ok(())
    } else {
        check_attribute(path, name)
    }
}

fn check_has_words(path: &str, TextCondition { attribute, text }: &TextCondition) -> Result<(), ApiError> {
    check_attribute_or_id(path, attribute)?;
    let path = format!("{path}.text");
    validate::bytes_at_most(&path, text.len(), "filter text bytes", MAX_WORDS * MAX_TOKEN_BYTES)?;
    match tokenize(text).len() {
        0 => Err(ApiError::invalid_field(
            path,
            "has no word: only letters and digits are compared",
        )),
        count => validate::check_limit(
            &path,
            count,
            validate::NamedLimit {
                name: "filter words",
                max: MAX_WORDS,
            },
            |count| format!("has {count} words"),
        ),
    }
}

fn check_begins_with(path: &str, TextCondition { attribute, text }: &TextCondition) -> Result<(), ApiError> {
    check_attribute_or_id(path, attribute)?;
    let path = format!("{path}.text");
    let max_bytes = if attribute == ID_ATTRIBUTE {
        MAX_ID_BYTES
    } else {
        MAX_PREFIX_BYTES
    };
    match text.len() {
        0 => Err(ApiError::invalid_field(
            path,
            "is empty, so it would match every string",
        )),
        bytes => validate::bytes_at_most(&path, bytes, "filter prefix bytes", max_bytes),
    }
}

fn check_circle(path: &str, circle: &WithinCondition) -> Result<(), ApiError> {
    check_attribute(path, &circle.attribute)?;

    let error = |name: &str, problem: &str| ApiError::invalid_field(format!("{path}.{name}"), problem);
    if !(-90.0..=90.0).contains(&circle.latitude) {
        return Err(error("latitude", "must be a latitude from -90 to 90"));
    }
    if !(-180.0..=180.0).contains(&circle.longitude) {
        return Err(error("longitude", "must be a longitude from -180 to 180"));
    }
    if !(0.0..f64::INFINITY).contains(&circle.meters) {
        return Err(error("meters", "must be a distance of 0 or more"));
    }
    Ok(())
}

fn check_range(path: &str, range: &RangeCondition) -> Result<(), ApiError> {
    check_attribute(path, &range.attribute)?;
    let lower = range.lower.as_ref().map(|lower| match lower {
        Lower::GreaterThan(value) => ("greater_than", value),
        Lower::AtLeast(value) => ("at_least", value),
    });
    let upper = range.upper.as_ref().map(|upper| match upper {
        Upper::LessThan(value) => ("less_than", value),
        Upper::AtMost(value) => ("at_most", value),
    });
    if lower.is_none() && upper.is_none() {
        return Err(ApiError::invalid_field(path, "has neither a lower nor an upper bound"));
    }

    let mut is_timestamp = Vec::new();
    for (name, bound) in lower.into_iter().chain(upper) {
        let path = format!("{path}.{name}");
        check_value(&path, Some(bound))?;
        is_timestamp.push(match &bound.kind {
            Some(Kind::TimestampValue(_)) => true,
            Some(Kind::IntegerValue(_) | Kind::FloatValue(_)) => false,
            _ => {
                return Err(ApiError::invalid_field(
                    path,
                    "must be an integer, a float or a timestamp",
                ));
            }
        });
    }
    match is_timestamp[..] {
        [lower, upper] if lower != upper => Err(ApiError::invalid_field(
            path,
            "has a number and a timestamp as bounds, which cannot be compared",
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
