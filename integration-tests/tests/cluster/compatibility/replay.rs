//! Replays recorded REST requests, and compares the responses with those of the version that wrote the fixture.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use crate::rest::client::RestClient;

/// The last digits of a score depend on the CPU's SIMD instructions.
const FLOAT_TOLERANCE: f64 = 1e-5;

/// Sends the requests in the file `recording` in order, and fails at the first response that differs.
pub(super) async fn replay(rest: &RestClient, recording: &Path) -> Result<()> {
    let exchanges: Vec<Value> = serde_json::from_slice(&std::fs::read(recording)?)?;
    ensure!(!exchanges.is_empty(), "{} is empty", recording.display());

    for (index, exchange) in exchanges.iter().enumerate() {
        let method: Method = exchange["method"].as_str().context("no method")?.parse()?;
        let path = exchange["path"].as_str().context("no path")?;
        let response = rest.json(200, method, path, exchange["body"].clone()).await?;
        compare("response", &exchange["response"], &response)
            .with_context(|| format!("request {index} of {}: {path}", recording.display()))?;
    }
    Ok(())
}

/// Checks that `actual` contains `recorded`. Objects may have additional fields, because the API can grow.
fn compare(location: &str, recorded: &Value, actual: &Value) -> Result<()> {
    match (recorded, actual) {
        (Value::Object(fields), Value::Object(_)) => {
            for (name, field) in fields {
                compare(&format!("{location}.{name}"), field, &actual[name])?;
            }
        }
        (Value::Array(items), Value::Array(actual_items)) if items.len() == actual_items.len() => {
            for (index, item) in items.iter().enumerate() {
                compare(&format!("{location}[{index}]"), item, &actual_items[index])?;
            }
        }
        _ => ensure!(
            recorded == actual || are_close_floats(recorded, actual),
            "{location} was {recorded}, but is now {actual}"
        ),
    }
    Ok(())
}

fn are_close_floats(recorded: &Value, actual: &Value) -> bool {
    let are_floats = recorded.is_f64() && actual.is_f64();
    let numbers = recorded.as_f64().zip(actual.as_f64());
    are_floats && numbers.is_some_and(|(recorded, actual)| (recorded - actual).abs() <= FLOAT_TOLERANCE)
}

#[test]
fn only_new_fields_and_rounding_errors_are_tolerated() {
    let recorded = json!([{"id": "a", "score": 0.5}]);
    let is_accepted = |actual: Value| compare("hits", &recorded, &actual).is_ok();

    assert!(is_accepted(json!([{"id": "a", "score": 0.500_001, "new": true}])));
    assert!(!is_accepted(json!([{"id": "a", "score": 0.501}])));
    assert!(!is_accepted(json!([{"id": "b", "score": 0.5}])));
    assert!(!is_accepted(json!([{"id": "a"}])));
    assert!(!is_accepted(json!([{"id": "a", "score": 0.5}, {"id": "b"}])));
    assert!(!is_accepted(json!([])));
}
