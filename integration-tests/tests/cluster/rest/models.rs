//! Tests the routes of models, fields and jobs, and the page while a model is being added.

use std::path::Path;

use omma_client::ModelFolder;

use super::*;

const SEVERAL: &str = "/v1/collections/several";
const TINY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../shard/encoder/models/fixtures/publishers/dinov2"
);

pub(super) async fn check(rest: &Rest) -> Result<()> {
    load_model(rest).await?;
    // Without thumbnails the job waits for pictures, so the test decides how far it is.
    rest.json(200, Method::PUT, SEVERAL, json!({ "without_thumbnails": true }))
        .await?;
    for id in 0..4 {
        put(rest, id).await?;
    }
    let field = json!({ "field": { "model": "tiny" } });
    let added = rest
        .json(200, Method::POST, &format!("{SEVERAL}/fields"), field)
        .await?;
    ensure!(
        added["fields"][1]["state"] == "backfilling" && added["default_field"] == "efficientnet-lite0",
        "{added}"
    );
    let job = format!("/v1/jobs/{}", added["job_id"]);
    for id in 0..3 {
        put(rest, id).await?;
    }
    rest.until(&job, |job| job["state"] == "waiting" && job["skipped_count"] == 1)
        .await?;
    let listed = rest
        .json(200, Method::GET, "/v1/jobs?collection=several", Value::Null)
        .await?;
    ensure!(
        listed["jobs"].as_array().map(Vec::len) == Some(1) && listed["jobs"][0]["field"] == "tiny",
        "{listed}"
    );
    let image = rest
        .json(200, Method::GET, &format!("{SEVERAL}/images/3"), Value::Null)
        .await?;
    ensure!(image["needs_content"] == true, "{image}");
    let found = search(rest, "image_id=0&field=tiny").await?;
    ensure!(
        found["fields"] == json!(["tiny"]) && found["missing_counts"] == json!({ "tiny": 1 }),
        "{found}"
    );
    ensure!(found["hits"].as_array().map(Vec::len) == Some(2), "{found}");
    let found = search(rest, "image_id=0&field=tiny:0.5&field=efficientnet-lite0").await?;
    ensure!(found["fields"].as_array().map(Vec::len) == Some(2), "{found}");

    crate::web_ui::models::check(rest.port, async || put(rest, 3).await).await?;
    rest.until(SEVERAL, |collection| collection["default_field"] == "tiny")
        .await?;
    let ended = rest
        .json(412, Method::POST, &format!("{job}/pause"), Value::Null)
        .await?;
    ensure!(ended["error"]["reason"] == "JOB_ENDED", "{ended}");
    supplied(rest).await?;
    crate::web_ui::models::without_relevance(rest.port).await?;
    let chosen = rest
        .json(
            200,
            Method::PATCH,
            SEVERAL,
            json!({ "default_field": "efficientnet-lite0" }),
        )
        .await?;
    ensure!(chosen["default_field"] == "efficientnet-lite0", "{chosen}");
    let left = rest
        .json(200, Method::DELETE, &format!("{SEVERAL}/fields/tiny"), Value::Null)
        .await?;
    ensure!(left["fields"].as_array().map(Vec::len) == Some(2), "{left}");
    rest.json(
        404,
        Method::GET,
        &format!("{SEVERAL}/search?image_id=0&field=tiny"),
        Value::Null,
    )
    .await?;
    Ok(())
}

async fn put(rest: &Rest, id: u64) -> Result<()> {
    let picture = jpeg(&draw(id, 300, 200), 90)?;
    let answer = rest
        .ask(Method::PUT, &format!("{SEVERAL}/images/{id}"), "image/jpeg", picture)
        .await?;
    ensure!(answer.status() == StatusCode::OK, "{id}: {:?}", answer.body());
    Ok(())
}

async fn search(rest: &Rest, parameters: &str) -> Result<Value> {
    rest.json(200, Method::GET, &format!("{SEVERAL}/search?{parameters}"), Value::Null)
        .await
}

async fn load_model(rest: &Rest) -> Result<()> {
    let paths = ["config.json", "model.safetensors", "preprocessor_config.json"].map(str::to_owned);
    let folder = ModelFolder::read(Path::new(TINY), paths)?;
    for file in folder.files() {
        let data = std::fs::read(Path::new(TINY).join(&file.path))?;
        let data = omma_proto::json::Base64::serialize(&data, serde_json::value::Serializer)?;
        let part = json!({ "digest": json!(file)["digest"], "size_bytes": file.size_bytes, "data": data });
        let answer = rest.json(200, Method::POST, "/v1/model-files", part).await?;
        ensure!(answer["received_bytes"] == file.size_bytes, "{answer}");
    }
    let begin = Instant::now();
    let files = json!({ "files": folder.files() });
    while rest.json(200, Method::PUT, "/v1/models/tiny", files.clone()).await?["model"].is_null() {
        ensure!(begin.elapsed() < PATIENCE, "the model is not loaded");
        sleep(Duration::from_millis(20)).await;
    }
    let listed = rest.json(200, Method::GET, "/v1/models", Value::Null).await?;
    ensure!(
        listed["models"][1]["name"] == "tiny" && listed["models"][1]["files"] == files["files"],
        "{listed}"
    );
    Ok(())
}

/// Embeddings of the caller: added to a stored image, alone, and in a stream.
async fn supplied(rest: &Rest) -> Result<()> {
    let field = json!({ "field": { "name": "mine", "vector_space": { "id": "mine", "dimension": 2 } } });
    rest.json(200, Method::POST, &format!("{SEVERAL}/fields"), field)
        .await?;
    let update = json!({ "embeddings": { "mine": [1, 0] }, "update_mask": ["mine"] });
    rest.json(200, Method::PUT, &format!("{SEVERAL}/images/0"), update.clone())
        .await?;
    rest.json(404, Method::PUT, &format!("{SEVERAL}/images/nobody"), update)
        .await?;
    let line = json!({ "id": "alone", "embeddings": { "mine": [0, 1] } }).to_string();
    rest.ask(Method::POST, &format!("{SEVERAL}/ingest"), "application/x-ndjson", line)
        .await?;
    let query = json!({ "embedding": [1, 0.1], "fields": [{ "name": "mine" }] });
    let found = rest
        .json(200, Method::POST, &format!("{SEVERAL}/search"), query)
        .await?;
    ensure!(
        found["hits"][0]["id"] == "0" && found["hits"][1]["id"] == "alone",
        "{found}"
    );
    let image = rest
        .json(
            200,
            Method::GET,
            &format!("{SEVERAL}/images/0?include_embeddings=true"),
            Value::Null,
        )
        .await?;
    ensure!(
        image["embeddings"]["mine"] == json!([1.0, 0.0]) && image["embeddings"]["tiny"].is_array(),
        "{image}"
    );
    Ok(())
}
