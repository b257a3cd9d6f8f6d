//! Parses the JSON in a request, and reports a list that is too long like the validation of a gRPC request does.
//!
//! The parser gives up on a list, a map or a filter at a fixed number of entries, to bound its memory. For most fields,
//! that number is higher than the API's limit, which is the one that the client needs to know.

use omma_common::error::ApiError;
use omma_common::limits::{
    MAX_ATTRIBUTE_DECLARATIONS, MAX_ATTRIBUTES, MAX_CLASS_NAMES, MAX_COUNTED_ATTRIBUTES, MAX_FACET_BOUNDARIES,
    MAX_FIELDS, MAX_FILTER_CONDITIONS, MAX_FILTER_VALUES, MAX_IDS, MAX_LABELS, MAX_LANGUAGES, MAX_LIST_VALUES,
    MAX_MODEL_FILES, MAX_OBJECT_LABELS, MAX_QUERIES, MAX_SUBSCRIPTIONS, MAX_TEXT_ATTRIBUTES, MAX_UPSERT_IMAGES,
};
use omma_proto::json::{MAX_ENTRIES, MAX_FILTER_PARTS, exceeded_limit};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;

/// The maximum number of characters of a field's path in an error. The keys of maps come from the client.
const MAX_PATH_CHARACTERS: usize = 300;

/// What a piece of JSON is.
#[derive(Debug, Clone, Copy)]
pub(super) enum Input<'a> {
    /// A whole request or image, with the name by which errors refer to it.
    Message(&'a str),
    /// The value of the query parameter or form field with this name.
    Parameter(&'a str),
    /// An object that the server has built from the parameter or header with this name.
    Built(&'a str),
}

pub(super) type ParseError = serde_path_to_error::Error<serde_json::Error>;

/// Parses `json`. If that fails for another reason than a limit, the error has `problem` after the input's name.
pub(super) fn parse<T: DeserializeOwned>(input: Input<'_>, json: &[u8], problem: &str) -> Result<T, ApiError> {
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let value = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| explain(input, &error, problem))?;
    deserializer.end().map_err(|error| invalid(input, &error, problem))?;
    Ok(value)
}

/// Converts `value` by way of its text. Deserializing it directly would compile every message's parser once more.
pub(super) fn convert<T: DeserializeOwned>(value: &Value) -> Result<T, ParseError> {
    let json = value.to_string();
    serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_slice(json.as_bytes()))
}

/// Converts the error of a parser that has tracked its path. See [`parse`].
pub(super) fn explain(input: Input<'_>, error: &ParseError, problem: &str) -> ApiError {
    let Some(parser_limit) = exceeded_limit(error.inner()) else {
        return invalid(input, error.inner(), problem);
    };

    let mut path = String::new();
    let mut names = Vec::new();
    if let Input::Parameter(name) = input {
        path.push_str(name);
        names.push(name);
    }
    for segment in error.path() {
        if let Segment::Map { key } = segment {
            path.push_str(if names.is_empty() { "" } else { "." });
            names.push(key);
        }
        path.push_str(&segment.to_string());
    }
    let path = format!("{path:.MAX_PATH_CHARACTERS$}");

    if parser_limit == MAX_FILTER_PARTS {
        let problem = format!(
            "makes the filter too large; at most {MAX_FILTER_CONDITIONS} conditions and {MAX_FILTER_VALUES} values are \
             allowed"
        );
        return ApiError::invalid_field(path, problem).with_limit("filter values", MAX_FILTER_VALUES);
    }
    let (limit_name, limit) = api_limit(&names, parser_limit);
    ApiError::invalid_field(path, format!("has too many entries; at most {limit} are allowed"))
        .with_limit(limit_name, limit)
}

fn invalid(input: Input<'_>, error: &serde_json::Error, problem: &str) -> ApiError {
    let (Input::Message(name) | Input::Parameter(name) | Input::Built(name)) = input;
    let mut message = format!("{problem}: {error}");
    if let Input::Built(_) = input {
        // The client has never seen the text that the position refers to.
        let position = format!(" at line {} column {}", error.line(), error.column());
        message.truncate(message.trim_end_matches(&position).len());
    }
    ApiError::invalid_field(name, message)
}

/// Returns the name and the value of the API's limit on a list or map. `names` are the field names in its path, and
/// `parser_limit` tells apart different fields of the same name.
fn api_limit(names: &[&str], parser_limit: usize) -> (&'static str, usize) {
    let has_own_limit = parser_limit != MAX_ENTRIES;
    match names {
        [.., "attributes" | "file_attributes" | "set", _] => ("max-list-values", MAX_LIST_VALUES),
        [.., "attributes"] if has_own_limit => ("max-attributes", MAX_ATTRIBUTES),
        ["attributes"] => ("counted attributes", MAX_COUNTED_ATTRIBUTES),
        [.., "set"] => ("max-attributes", MAX_ATTRIBUTES),
        [.., "file_attributes"] => ("file attributes", MAX_ATTRIBUTES),
        [.., "remove"] => ("attributes", MAX_ATTRIBUTES),
        [.., "attribute_names"] => ("attribute names", MAX_ATTRIBUTES),
        [.., "attribute_types"] => ("attribute declarations", MAX_ATTRIBUTE_DECLARATIONS),
        [.., "text_attributes"] => ("text attributes", MAX_TEXT_ATTRIBUTES),
        [.., "languages"] => ("languages", MAX_LANGUAGES),
        [.., "images"] if has_own_limit => ("max-upsert-images", parser_limit),
        [.., "images"] => ("restored images", MAX_UPSERT_IMAGES),
        [.., "boxes"] => ("boxes", parser_limit),
        [.., "fields" | "update_mask" | "embeddings"] => ("fields", parser_limit.min(MAX_FIELDS)),
        [.., "queries" | "inputs"] => ("max-queries", MAX_QUERIES),
        [.., "targets"] => ("targets", parser_limit),
        [.., "boosts" | "boost"] => ("boosts", parser_limit),
        [.., "facets" | "facet"] => ("facets", parser_limit),
        [.., "boundaries"] => ("facet boundaries", MAX_FACET_BOUNDARIES),
        [.., "labels"] if has_own_limit => ("labels", MAX_LABELS),
        [.., "labels" | "object_labels"] => ("object labels", MAX_OBJECT_LABELS),
        [.., "names" | "cluster_names"] => ("entries of a field", MAX_CLASS_NAMES),
        [.., "files"] => ("model files", MAX_MODEL_FILES),
        [.., "subscriptions"] => ("subscriptions", MAX_SUBSCRIPTIONS),
        [.., "keys"] => ("backup keys", omma_common::backup::MAX_KEYS_PER_READ),
        [
            ..,
            "ids" | "updates" | "if_match" | "external_versions" | "lost_node_ids",
        ]
        | [.., "likes" | "dislikes" | "keep" | "hide" | "unhide" | "reset"] => ("ids", MAX_IDS),
        _ => ("list entries", parser_limit),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_number_is_read_exactly() {
        for step in 1..2000_u32 {
            let number = (f64::from(step) / 7.0).powi(step.cast_signed() % 40 - 20);
            let text = format!("{number:e}");
            let parsed: f64 = parse(Input::Message("body"), text.as_bytes(), "cannot be read").unwrap();
            assert_eq!(parsed.to_bits(), number.to_bits(), "{text}");
            assert_eq!(convert::<f64>(&json!(number)).unwrap().to_bits(), number.to_bits());
        }
    }

    #[test]
    fn only_the_clients_own_text_has_positions() {
        let error = convert::<u32>(&json!(-1)).unwrap_err();
        let message = |input| explain(input, &error, "cannot be read").to_string();
        assert!(message(Input::Built("k")).ends_with("expected u32"));
        assert!(message(Input::Message("body")).ends_with("expected u32 at line 1 column 2"));
    }
}
