//! Tests external versions in query strings and in bodies.

use anyhow::{Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::RestClient;

const COLLECTION: &str = "/v1/collections/versions";

pub(super) async fn check(rest: &RestClient) -> Result<()> {
    let settings = json!({ "vector_space": { "id": "test", "dimension": 2 }, "tombstone_retention": 600 });
    let collection = rest.json(200, Method::PUT, COLLECTION, settings).await?;
    ensure!(collection["tombstone_retention"] == 600.0, "{collection}");

    let path = |version: i64| format!("{COLLECTION}/images/a?external_version={version}");
    let image = json!({ "embedding": [1, 0] });
    let update = json!({ "set": { "price": 5 } });
    for (method, version, body, field, expected) in [
        (Method::PUT, 0, &image, "effect", json!("created")),
        (Method::PATCH, 0, &update, "effect", json!("stale")),
        (Method::PATCH, 2, &update, "effect", json!("updated")),
        (Method::DELETE, 1, &Value::Null, "stale_count", json!(1)),
        (Method::DELETE, 4, &Value::Null, "deleted_count", json!(1)),
        (Method::PUT, 3, &image, "effect", json!("stale")),
        (Method::PUT, i64::MAX, &image, "effect", json!("created")),
    ] {
        let response = rest.json(200, method, &path(version), body.clone()).await?;
        ensure!(response[field] == expected, "version {version}: {response}");
    }
    let stored = rest.get(&format!("{COLLECTION}/images/a")).await?;
    ensure!(stored["external_version"] == i64::MAX, "{stored}");

    let other_version = json!({ "embedding": [1, 0], "external_version": 6 });
    rest.json(400, Method::PUT, &path(5), other_version).await?;
    rest.json(400, Method::PUT, &path(-1), image).await?;
    rest.json(200, Method::DELETE, COLLECTION, Value::Null).await?;
    Ok(())
}
