//! The form of errors. They name fields as JSON does.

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
    /// What has happened and what to do, for people.
    pub message: String,
    pub fields: Vec<FieldFailure>,
}

/// A field of the request that is wrong.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct FieldFailure {
    /// Its path, such as `images[2].id`.
    pub field: String,
    pub description: String,
}

impl From<&Status> for Failure {
    fn from(status: &Status) -> Self {
        let details = status.get_error_details();
        let mut code = String::new();
        for letter in format!("{:?}", Code::from(status.code)).chars() {
            code.extend((letter.is_uppercase() && !code.is_empty()).then_some('_'));
            code.push(letter.to_ascii_uppercase());
        }
        let fields = details.bad_request().into_iter().flat_map(|bad| &bad.field_violations);
        let fields = fields.map(|bad| FieldFailure {
            field: bad.field.clone(),
            description: bad.description.clone(),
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
    /// Gives the fields that an RPC has refused their names in JSON.
    pub fn with_json_names(self) -> Self {
        self.renamed(json_path)
    }

    /// Names fields from within the part at `prefix`, such as `images[0].`, for a request that is only this part.
    pub fn within(self, prefix: &str) -> Self {
        self.renamed(|path| path.strip_prefix(prefix).unwrap_or(path).to_owned())
    }

    fn renamed(mut self, rename: impl Fn(&str) -> String) -> Self {
        // The message of an error about fields is a sentence whose subject is the first one.
        if let Some(FieldFailure { field, .. }) = self.fields.first()
            && let Some(rest) = self.message.strip_prefix(field)
        {
            self.message = rename(field) + rest;
        }
        self.fields
            .iter_mut()
            .for_each(|failure| failure.field = rename(&failure.field));
        self
    }

    pub fn serialize<S: Serializer>(status: &Option<Status>, to: S) -> Result<S::Ok, S::Error> {
        status
            .as_ref()
            .map(|status| Self::from(status).with_json_names())
            .serialize(to)
    }
}

/// The path in JSON of a field of the protocol.
fn json_path(path: &str) -> String {
    // Keys of maps are the user's, and stay as they are.
    let (path, key) = path.split_at(path.find("[\"").unwrap_or(path.len()));
    let mut names = Vec::new();
    let mut parent = "";
    for segment in path.split('.') {
        let (name, index) = segment.split_at(segment.find('[').unwrap_or(segment.len()));
        let (renamed, replaces_parent) = match (parent, name) {
            ("", "request_id") => ("Idempotency-Key", false),
            ("group_by", "attribute") => ("group_by", true),
            ("group_by", "max_hits") => ("group_size", true),
            ("order", "attribute") => ("order_by", true),
            _ => (name, false),
        };
        names.truncate(names.len() - usize::from(replaces_parent));
        names.push(format!("{renamed}{index}"));
        parent = name;
    }
    names.join(".") + key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_those_of_json() {
        for (grpc, json) in [
            ("query.terms[0].image_id", "query.terms[0].image_id"),
            ("id_prefix", "id_prefix"),
            ("queries[1].group_by.max_hits", "queries[1].group_size"),
            ("attributes[2]", "attributes[2]"),
            ("image.attributes[\"a.image_id\"]", "image.attributes[\"a.image_id\"]"),
        ] {
            assert_eq!(json_path(grpc), json);
        }
    }
}
