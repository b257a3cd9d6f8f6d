//! What `--json` needs beside the JSON form of the API's messages, which is that of the REST API (`omma_proto::json`).

use omma_client::ClientError;
use serde::Serialize;
use serde_json::{Value, json};

/// The name of an enum's value, such as `catching_up`.
pub(crate) fn name(value: impl Serialize) -> String {
    json!(value).as_str().unwrap_or_default().to_owned()
}

pub(crate) fn error(e: &ClientError) -> Value {
    json!({
        "code": format!("{:?}", e.code()),
        "reason": e.reason().map(|r| r.name()),
        "message": e.message(),
        "advice": e.advice(),
    })
}
