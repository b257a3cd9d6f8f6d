//! The JSON representation of errors. Field paths are translated from their protobuf names to their JSON names.

use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tonic::Code;
use tonic_types::{RpcStatusExt, Status};

/// Why a request failed, or one of its images or queries.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct Failure {
    /// The name of a gRPC code, such as `NOT_FOUND`.
    pub code: String,
    /// A stable name for programs, such as `IMAGE_NOT_FOUND`. May be empty.
    pub reason: String,
    /// A human-readable description of what happened and what to do.
    pub message: String,
    pub fields: Vec<FieldFailure>,
}

/// An invalid field of the request.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct FieldFailure {
    /// Its path, such as `images[2].id`.
    pub field: String,
    pub description: String,
}

impl From<&Status> for Failure {
    fn from(status: &Status) -> Self {
        let details = status.get_error_details();

        // Convert `NotFound` to `NOT_FOUND`.
        let mut code = String::new();
        for letter in format!("{:?}", Code::from(status.code)).chars() {
            if letter.is_uppercase() && !code.is_empty() {
                code.push('_');
            }
            code.push(letter.to_ascii_uppercase());
        }

        let fields = details
            .bad_request()
            .into_iter()
            .flat_map(|bad_request| &bad_request.field_violations);
        let fields = fields.map(|violation| FieldFailure {
            field: violation.field.clone(),
            description: violation.description.clone(),
        });
        let reason = details.error_info().map(|info| info.reason.clone()).unwrap_or_default();
        Self {
            code,
            reason,
            message: status.message.clone(),
            fields: fields.collect(),
        }
    }
}

impl Failure {
    /// Translates the paths of the invalid fields to their JSON names.
    pub fn with_json_names(self) -> Self {
        self.map_paths(json_path)
    }

    /// Removes a `prefix` such as `images[0].` from the field paths, for a REST request whose body is only that item.
    pub fn without_path_prefix(self, prefix: &str) -> Self {
        self.map_paths(|path| path.strip_prefix(prefix).unwrap_or(path).to_owned())
    }

    fn map_paths(mut self, rename: impl Fn(&str) -> String) -> Self {
        // The message of a validation error begins with the path of the first invalid field.
        if let Some(FieldFailure { field, .. }) = self.fields.first()
            && let Some(rest) = self.message.strip_prefix(field)
        {
            self.message = rename(field) + rest;
        }
        for failure in &mut self.fields {
            failure.field = rename(&failure.field);
        }
        self
    }

    /// Serializes a gRPC status as a `Failure`, for serde's `with` attribute.
    pub fn serialize<S: Serializer>(status: &Option<Status>, serializer: S) -> Result<S::Ok, S::Error> {
        status
            .as_ref()
            .map(|status| Self::from(status).with_json_names())
            .serialize(serializer)
    }
}

/// Translates a protobuf field path to the corresponding JSON path.
fn json_path(path: &str) -> String {
    // Map keys are user data, and are not translated.
    let (path, key) = path.split_at(path.find("[\"").unwrap_or(path.len()));
    let mut names = Vec::new();
    let mut parent = "";
    for segment in path.split('.') {
        let (name, index) = segment.split_at(segment.find('[').unwrap_or(segment.len()));
        // The REST API takes the request ID from a header, and flattens some nested messages. For example,
        // `group_by.max_hits` becomes `group_size`, which replaces both the segment and its parent.
        let (json_name, replaces_parent) = match (parent, name) {
            ("", "request_id") => ("Idempotency-Key", false),
            ("group_by", "attribute") => ("group_by", true),
            ("group_by", "max_hits") => ("group_size", true),
            ("order", "attribute") => ("order_by", true),
            _ => (name, false),
        };
        if replaces_parent {
            names.pop();
        }
        names.push(format!("{json_name}{index}"));
        parent = name;
    }
    names.join(".") + key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_translated_to_json_names() {
        for (grpc, json) in [
            ("query.targets[0].image_id", "query.targets[0].image_id"),
            ("id_prefix", "id_prefix"),
            ("queries[1].group_by.max_hits", "queries[1].group_size"),
            ("attributes[2]", "attributes[2]"),
            ("image.attributes[\"a.image_id\"]", "image.attributes[\"a.image_id\"]"),
        ] {
            assert_eq!(json_path(grpc), json);
        }
    }
}
