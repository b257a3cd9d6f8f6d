//! Tests the status codes and error bodies of invalid requests.

use anyhow::{Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::RestClient;

pub(super) async fn check(rest: &RestClient) -> Result<()> {
    let path = "/v1/collections/samples/images/x";
    let response = rest.send(Method::PUT, path, "image/jpeg", "not an image").await?;
    let error: Value = serde_json::from_slice(response.body())?;
    ensure!(
        response.status() == 400 && error["error"]["reason"] == "INVALID_IMAGE",
        "{error}"
    );
    let body = rest.json(404, Method::GET, path, Value::Null).await?;
    ensure!(
        body["error"]["code"] == "NOT_FOUND" && body["error"]["reason"] == "IMAGE_NOT_FOUND",
        "{body}"
    );
    rest.json(404, Method::GET, "/v1/nothing", Value::Null).await?;
    let body = rest.json(405, Method::POST, "/v1/cluster", Value::Null).await?;
    ensure!(body["error"]["code"] == "UNIMPLEMENTED", "{body}");

    let query = json!({ "targets": [{ "image_id": "" }] });
    let body = rest
        .json(400, Method::POST, "/v1/collections/samples/search", query)
        .await?;
    ensure!(body["error"]["fields"][0]["field"] == "targets[0].image_id", "{body}");
    ensure!(
        body["error"]["message"] == "targets[0].image_id must not be empty",
        "{body}"
    );
    let body = rest
        .json(
            400,
            Method::GET,
            "/v1/collections/samples/count?filter=price%3C",
            Value::Null,
        )
        .await?;
    ensure!(body["error"]["fields"][0]["field"] == "filter", "{body}");
    Ok(())
}
