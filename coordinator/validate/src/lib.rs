//! Validates requests, without any I/O. This crate owns the checks of every value in a public request, and the flags
//! that limit those values. It may use the protocol crates, the crates in `common`, and the types of `omma-nodes`.
//!
//! Each error describes the problem, and has the `path` of the invalid value in the request, such as `images[3].id`.
//!
//! Functions are named for the value that they check, so that a call reads `validate::image_id(..)`. A `limit_name`
//! identifies the exceeded limit in the error's metadata. For a configurable limit, it is the flag, such as `max-k`.

#![forbid(unsafe_code)]
#![allow(
    clippy::missing_errors_doc,
    reason = "the description of each check says what it rejects"
)]

mod attributes;
mod boosts;
mod derived;
mod fields;
pub mod filter;
mod images;
mod limits;
pub mod mistyped;
mod objects;
mod projection;
mod query_sample;
mod reads;
mod result_set;
mod settings;
mod source_settings;
pub mod subscription;
mod targets;
pub mod updates;
mod values;
mod versions;

use std::time::Duration;

use omma_common::error::ApiError;
use omma_common::ids::{InvalidName, check_attribute_name, check_collection_name, check_image_id, check_request_id};
use omma_common::limits::{MAX_IDS, MAX_IMAGE_URL_BYTES};

pub use self::boosts::boosts;
pub use self::derived::check_tags_or_map_settings;
pub use self::fields::{FieldContext, check_has_model, enum_value, new_field, vector_space};
pub use self::images::{embedding, etags, image, image_count, image_file, images};
pub use self::limits::Limits;
pub use self::projection::set_digest_and_size;
pub use self::reads::{
    accuracy, diversity, group_by, k, min_relevance, min_score, query_count, read_consistency, text_weight,
};
pub use self::result_set::{ResultSetOptions, result_set};
pub use self::settings::{attribute_types, languages, text_attributes};
pub use self::targets::{QueryTarget, targets};
pub use self::values::backup_image;
use self::versions::external_version;
pub use self::versions::{external_versions, tombstone_retention};

/// The metadata key of an error about a value that cannot be converted to its attribute's declared type.
pub const DECLARED_TYPE_KEY: &str = "declared_type";

/// The maximum number of invalid fields that one error reports.
const MAX_PROBLEMS: usize = 16;
/// The maximum length of a page or backup token. A page token holds an ID and a sort key in hexadecimal.
const MAX_TOKEN_BYTES: usize = 2048;

/// Converts the result of a name check into an API error for `path`. `limit_name` names the length limit.
fn map_name_error(path: &str, limit_name: &'static str, check: Result<(), InvalidName>) -> Result<(), ApiError> {
    check.map_err(|problem| {
        let error = ApiError::invalid_field(path, &problem);
        match problem {
            InvalidName::TooLong { actual, limit } => {
                error.with_limit(limit_name, limit).with_metadata("actual", actual)
            }
            InvalidName::Empty | InvalidName::Character { .. } => error,
        }
    })
}

/// Checks the name of a collection, alias, field or model. All of these follow the same rules.
pub fn resource_name(path: &str, name: &str) -> Result<(), ApiError> {
    map_name_error(path, "collection name bytes", check_collection_name(name))
}

/// Converts a client's duration. Returns `None` if it is negative or longer than `max`.
pub fn duration_at_most(duration: prost_types::Duration, max: Duration) -> Option<Duration> {
    // Check the sign first, because the conversion overflows for the most negative duration.
    if duration.seconds < 0 {
        return None;
    }
    Duration::try_from(duration).ok().filter(|duration| *duration <= max)
}

/// Checks a request ID, which may be empty.
pub fn request_id(id: &str) -> Result<(), ApiError> {
    map_name_error("request_id", "request id bytes", check_request_id(id))
}

/// Checks a collection's image URL template, which may be empty. The web UI links to it, so only HTTP(S) is allowed.
pub fn image_url(path: &str, url: &str) -> Result<(), ApiError> {
    bytes_at_most(path, url.len(), "image url bytes", MAX_IMAGE_URL_BYTES)?;
    let is_http = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    let has_placeholder = url.contains("{id}") && !url.contains(char::is_control);
    if url.is_empty() || (is_http && has_placeholder) {
        Ok(())
    } else {
        let problem = "must be like https://images.example/{id}, where {id} stands for the image's ID";
        Err(ApiError::invalid_field(path, problem))
    }
}

/// Checks a collection's recall target.
pub fn target_recall(path: &str, recall: Option<f64>) -> Result<(), ApiError> {
    let (min, max) = omma_common::limits::TARGET_RECALL_RANGE.into_inner();
    if let Some(recall) = recall
        && !(min..=max).contains(&recall)
    {
        return Err(ApiError::invalid_field(
            path,
            format!("is {recall}; {min} to {max} are allowed"),
        ));
    }
    Ok(())
}

/// Checks the name of the attribute that holds the time at which each image is deleted. An empty name disables expiry.
pub fn expiry_attribute(path: &str, name: &str) -> Result<(), ApiError> {
    if omma_common::file_attributes::is_timestamp_attribute(name) {
        let problem = "is the time at which images were taken, so they would all be deleted: choose another name";
        return Err(ApiError::invalid_field(path, problem));
    }
    if name.is_empty() {
        Ok(())
    } else {
        attribute_name(path, name)
    }
}

/// Checks an attribute's name.
pub fn attribute_name(path: &str, name: &str) -> Result<(), ApiError> {
    map_name_error(path, "attribute name bytes", check_attribute_name(name))
}

/// Checks the length of a token from an earlier response, before it is decoded.
pub fn token_length(path: &str, token: &str) -> Result<(), ApiError> {
    bytes_at_most(path, token.len(), "token bytes", MAX_TOKEN_BYTES)
}

/// Checks an image ID.
pub fn image_id(path: &str, id: &str) -> Result<(), ApiError> {
    map_name_error(path, "id bytes", check_image_id(id))
}

/// An upper bound on a count or a size in a request.
#[derive(Debug, Clone, Copy)]
pub struct NamedLimit {
    /// Identifies the limit in the error's metadata. A configurable limit has the name of its command-line flag.
    pub name: &'static str,
    /// The highest allowed value.
    pub max: usize,
}

/// Checks that `count` does not exceed `limit`. `describe_count` returns the part of the error message that follows
/// the field's `path`, such as "has 7 words".
pub fn check_limit(
    path: &str,
    count: usize,
    limit: NamedLimit,
    describe_count: impl FnOnce(usize) -> String,
) -> Result<(), ApiError> {
    let NamedLimit { name, max } = limit;
    if count <= max {
        return Ok(());
    }
    let problem = format!("{}; at most {max} are allowed", describe_count(count));
    Err(ApiError::invalid_field(path, problem).with_limit(name, max))
}

/// Checks that the number of entries in a list or a map does not exceed `limit`.
pub fn check_entry_count(path: &str, count: usize, limit: NamedLimit) -> Result<(), ApiError> {
    check_limit(path, count, limit, |count| format!("has {count} entries"))
}

/// Checks that a field is at most `max` bytes long.
pub fn bytes_at_most(path: &str, bytes: usize, limit_name: &'static str, max: usize) -> Result<(), ApiError> {
    check_limit(path, bytes, NamedLimit { name: limit_name, max }, |count| {
        format!("is {count} bytes long")
    })
}

/// Checks that a list has between 1 and `max` entries.
pub fn list_length(path: &str, count: usize, limit_name: &'static str, max: usize) -> Result<(), ApiError> {
    match count {
        0 => Err(ApiError::invalid_field(path, "must not be empty")),
        count => check_entry_count(path, count, NamedLimit { name: limit_name, max })
            .map_err(|error| error.with_metadata("actual", count)),
    }
}

/// Checks the IDs of a get or delete request.
pub fn image_ids(ids: &[String]) -> Result<(), ApiError> {
    list_length("ids", ids.len(), "ids", MAX_IDS)?;
    collect_errors(ids.iter().enumerate().map(|(i, id)| image_id(&format!("ids[{i}]"), id)))
}

/// Combines the errors of several checks into one, which lists up to [`MAX_PROBLEMS`] invalid fields.
fn collect_errors(checks: impl Iterator<Item = Result<(), ApiError>>) -> Result<(), ApiError> {
    let mut problems = checks.filter_map(Result::err);
    let Some(mut error) = problems.next() else {
        return Ok(());
    };

    for problem in problems.take(MAX_PROBLEMS - 1) {
        error.fields.extend(problem.fields);
    }
    if error.fields.len() > 1 {
        error.message = format!("{}; and {} more problems", error.message, error.fields.len() - 1);
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use omma_proto::v1 as pb;
    use omma_proto::v1::attribute_value::Kind;
    use omma_proto::v1::new_image::Data;
    use omma_proto::v1::{AttributeValue, Embedding, NewImage, StringList, VectorSpace};

    use super::images::new_image_id;
    use super::*;
    use omma_nodes::cluster_map::Collection;

    pub(crate) fn collection(dimension: u32) -> Collection {
        let field = pb::Field {
            name: "default".into(),
            id: 16,
            kind: pb::FieldKind::Vector.into(),
            source: omma_common::source::MODEL.into(),
            model: "m".into(),
            vector_space: Some(VectorSpace {
                id: "s".into(),
                dimension,
            }),
            state: pb::FieldState::Ready.into(),
            ..Default::default()
        };
        let entry = pb::Collection {
            name: "c".into(),
            default_field: field.name.clone(),
            embedding_field: field.name.clone(),
            fields: vec![field],
            ..Default::default()
        };
        Collection {
            entry,
            last_field_id: 16,
            cluster_id: "x".into(),
        }
    }

    pub(crate) fn limits() -> Limits {
        Limits {
            max_image_bytes: 10,
            ..Limits::default()
        }
    }

    pub(crate) fn image_with_embedding(id: &str, values: &[f32]) -> NewImage {
        let data = Some(Data::Embedding(Embedding {
            values: values.to_vec(),
        }));
        NewImage {
            id: id.into(),
            data,
            ..Default::default()
        }
    }

    #[test]
    fn errors_name_the_exceeded_limit_and_its_value() {
        let limits = Limits {
            max_k: 5,
            max_queries: 2,
            max_upsert_images: 1,
            max_id_bytes: 3,
            ..limits()
        };
        let limits = Limits {
            max_attributes: 1,
            max_attribute_bytes: 20,
            max_list_values: 2,
            ..limits
        };
        let attributes = |names: &[&str]| {
            let value = AttributeValue {
                kind: Some(Kind::BoolValue(true)),
            };
            let attributes: BTreeMap<_, _> = names.iter().map(|name| ((*name).to_owned(), value.clone())).collect();
            super::attributes::check_attributes("attributes", &attributes, &limits)
        };
        let strings = AttributeValue {
            kind: Some(Kind::StringListValue(StringList {
                values: vec![String::new(); 3],
            })),
        };
        let list_check =
            super::attributes::check_list_values("attributes", &[("a".to_owned(), strings)].into(), &limits);
        let valid_image = image_with_embedding("a", &[1.0, 0.0]);
        let ids = vec!["a".to_owned(); MAX_IDS + 1];

        for (outcome, name, value) in [
            (k("k", 6, &limits).map(drop), "max-k", "5"),
            (query_count(3, &limits), "max-queries", "2"),
            (
                image_count(&[valid_image.clone(), valid_image.clone()], &limits),
                "max-upsert-images",
                "1",
            ),
            (image_ids(&ids), "ids", "1000"),
            (new_image_id("id", "abcd", &limits), "max-id-bytes", "3"),
            (new_image_id("id", &"x".repeat(300), &limits), "max-id-bytes", "3"),
            (image_id("id", &"x".repeat(300)), "id bytes", "256"),
            (resource_name("name", &"x".repeat(65)), "collection name bytes", "64"),
            (request_id(&"x".repeat(65)), "request id bytes", "64"),
            (attributes(&["a", "b"]), "max-attributes", "1"),
            (attributes(&["a name of some length"]), "max-attribute-bytes", "20"),
            (list_check, "max-list-values", "2"),
            (image_file("content", &[0; 11], &limits), "max-image-bytes", "10"),
        ] {
            let metadata = outcome.unwrap_err().metadata;
            assert_eq!(
                metadata[..2],
                [("limit_name", name.to_owned()), ("limit", value.to_owned())]
            );
        }
        assert_eq!(k("k", 0, &limits).unwrap(), 5);
        assert!(
            image_id("id", "abcd").is_ok(),
            "the lowered limit only applies to new images"
        );
        assert!(image_count(&[valid_image], &limits).is_ok() && attributes(&["a"]).is_ok());
    }
}
