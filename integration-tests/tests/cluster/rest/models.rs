//! Tests the model, field and job routes, and the web UI while a model is being added.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use http::{Method, StatusCode};
use omma_client::ModelFolder;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{RestClient, TIMEOUT};

const COLLECTION_PATH: &str = "/v1/collections/several";
const TINY_MODEL_FOLDER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../shard/encoder/models/fixtures/publishers/dinov2"
);

pub(super) async fn check(rest: &RestClient) -> Result<()> {
    load_model(rest).await?;

    // Without thumbnails, the backfill waits for each image to be uploaded again, so the test controls its progress.
    rest.json(200, Method::PUT, COLLECTION_PATH, json!({ "without_thumbnails": true }))
        .await?;
    for id in 0..4 {
        upsert(rest, id).await?;
    }
    let field = json!({ "field": { "model": "tiny" } });
    let collection = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/fields"), field)
        .await?;
    ensure!(
        collection["fields"][1]["state"] == "backfilling" && collection["default_field"] == "efficientnet-lite0",
        "{collection}"
    );

    let job = format!("/v1/jobs/{}", collection["job_id"]);
    for id in 0..3 {
        upsert(rest, id).await?;
    }
    rest.poll_until(&job, |job| job["state"] == "waiting" && job["skipped_count"] == 1)
        .await?;
    let listing = rest.get("/v1/jobs?collection=several").await?;
    ensure!(
        listing["jobs"].as_array().map(Vec::len) == Some(1) && listing["jobs"][0]["field"] == "tiny",
        "{listing}"
    );
    let image = rest.get(&format!("{COLLECTION_PATH}/images/3")).await?;
    ensure!(image["needs_content"] == true, "{image}");

    let results = search(rest, "image_id=0&field=tiny").await?;
    ensure!(
        results["fields"] == json!(["tiny"]) && results["missing_counts"] == json!({ "tiny": 1 }),
        "{results}"
    );
    ensure!(results["hits"].as_array().map(Vec::len) == Some(2), "{results}");
    let results = search(rest, "image_id=0&field=tiny:0.5&field=efficientnet-lite0").await?;
    ensure!(results["fields"].as_array().map(Vec::len) == Some(2), "{results}");

    crate::web_ui::models::check(rest.port, async || upsert(rest, 3).await).await?;
    rest.poll_until(COLLECTION_PATH, |collection| collection["default_field"] == "tiny")
        .await?;
    let rejection = rest
        .json(412, Method::POST, &format!("{job}/pause"), Value::Null)
        .await?;
    ensure!(rejection["error"]["reason"] == "JOB_ENDED", "{rejection}");

    supplied_embeddings(rest).await?;
    crate::web_ui::models::without_relevance(rest.port).await?;

    let collection = rest
        .json(
            200,
            Method::PATCH,
            COLLECTION_PATH,
            json!({ "default_field": "efficientnet-lite0" }),
        )
        .await?;
    ensure!(collection["default_field"] == "efficientnet-lite0", "{collection}");
    let collection = rest
        .json(
            200,
            Method::DELETE,
            &format!("{COLLECTION_PATH}/fields/tiny"),
            Value::Null,
        )
        .await?;
    ensure!(collection["fields"].as_array().map(Vec::len) == Some(2), "{collection}");
    rest.json(
        404,
        Method::GET,
        &format!("{COLLECTION_PATH}/search?image_id=0&field=tiny"),
        Value::Null,
    )
    .await?;
    Ok(())
}

async fn upsert(rest: &RestClient, id: u64) -> Result<()> {
    let content = jpeg(&draw(id, 300, 200), 90)?;
    let response = rest
        .send(
            Method::PUT,
            &format!("{COLLECTION_PATH}/images/{id}"),
            "image/jpeg",
            content,
        )
        .await?;
    ensure!(response.status() == StatusCode::OK, "{id}: {:?}", response.body());
    Ok(())
}

async fn search(rest: &RestClient, parameters: &str) -> Result<Value> {
    rest.get(&format!("{COLLECTION_PATH}/search?{parameters}")).await
}

async fn load_model(rest: &RestClient) -> Result<()> {
    let paths = ["config.json", "model.safetensors", "preprocessor_config.json"].map(str::to_owned);
    let folder = ModelFolder::read(Path::new(TINY_MODEL_FOLDER), paths)?;
    for file in folder.files() {
        let data = std::fs::read(Path::new(TINY_MODEL_FOLDER).join(&file.path))?;
        let data = omma_proto::json::Base64::serialize(&data, serde_json::value::Serializer)?;
        let part = json!({ "digest": json!(file)["digest"], "size_bytes": file.size_bytes, "data": data });
        let response = rest.json(200, Method::POST, "/v1/model-files", part).await?;
        ensure!(response["received_bytes"] == file.size_bytes, "{response}");
    }

    let start = Instant::now();
    let files = json!({ "files": folder.files() });
    while rest.json(200, Method::PUT, "/v1/models/tiny", files.clone()).await?["model"].is_null() {
        ensure!(start.elapsed() < TIMEOUT, "the model is not loaded");
        sleep(Duration::from_millis(20)).await;
    }
    let listing = rest.get("/v1/models").await?;
    ensure!(
        listing["models"][1]["name"] == "tiny" && listing["models"][1]["files"] == files["files"],
        "{listing}"
    );
    Ok(())
}

/// Tests client-supplied embeddings, both added to a stored image and ingested without an image file.
async fn supplied_embeddings(rest: &RestClient) -> Result<()> {
    let field = json!({ "field": { "name": "mine", "vector_space": { "id": "mine", "dimension": 2 } } });
    rest.json(200, Method::POST, &format!("{COLLECTION_PATH}/fields"), field)
        .await?;
    let update = json!({ "embeddings": { "mine": [1, 0] }, "update_mask": ["mine"] });
    rest.json(200, Method::PUT, &format!("{COLLECTION_PATH}/images/0"), update.clone())
        .await?;
    rest.json(404, Method::PUT, &format!("{COLLECTION_PATH}/images/nobody"), update)
        .await?;
    let line = json!({ "id": "alone", "embeddings": { "mine": [0, 1] } }).to_string();
    rest.send(
        Method::POST,
        &format!("{COLLECTION_PATH}/ingest"),
        "application/x-ndjson",
        line,
    )
    .await?;

    let query = json!({ "embedding": [1, 0.1], "fields": [{ "name": "mine" }] });
    let results = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/search"), query)
        .await?;
    ensure!(
        results["hits"][0]["id"] == "0" && results["hits"][1]["id"] == "alone",
        "{results}"
    );
    let image = rest
        .get(&format!("{COLLECTION_PATH}/images/0?include_embeddings=true"))
        .await?;
    ensure!(
        image["embeddings"]["mine"] == json!([1.0, 0.0]) && image["embeddings"]["tiny"].is_array(),
        "{image}"
    );
    Ok(())
}
