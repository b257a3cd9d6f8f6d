//! Helpers for `--json` output. API messages use the same JSON format as the REST API (see `omma_proto::json`).

use omma_client::ClientError;
use serde::Serialize;
use serde_json::{Value, json};

/// Returns the JSON name of an enum value, such as `catching_up`.
pub fn enum_name(value: impl Serialize) -> String {
    json!(value).as_str().unwrap_or_default().to_owned()
}

/// Returns the JSON form of a failed request.
pub fn error_object(error: &ClientError) -> Value {
    json!({
        "code": format!("{:?}", error.code()),
        "reason": error.reason().map(|reason| reason.name()),
        "message": error.message(),
        "advice": error.advice(),
    })
}
