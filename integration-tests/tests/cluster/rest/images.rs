//! Tests storing, finding and deleting images, including conditional requests and thumbnails.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::Full;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};

use super::{RestClient, pagination, search};

pub(super) async fn check(rest: &RestClient) -> Result<()> {
    const COLLECTION_PATH: &str = "/v1/collections/samples";
    let collection = rest.json(200, Method::PUT, COLLECTION_PATH, Value::Null).await?;
    ensure!(
        collection["name"] == "samples" && collection["vector_space"]["dimension"].as_u64() > Some(0),
        "{collection}"
    );
    rest.json(409, Method::PUT, COLLECTION_PATH, Value::Null).await?;

    let first_file = jpeg(&draw(1, 300, 200), 90)?;
    let second_file = jpeg(&draw(2, 300, 200), 90)?;
    let result = rest
        .upsert("a%2Fb%20%231.jpg", "price=5&color=red&consistency=any", &first_file)
        .await?;
    ensure!(
        result["id"] == "a/b #1.jpg" && result["effect"] == "created" && result["session_token"].is_string(),
        "{result}"
    );
    rest.upsert("%3Cscript%3E", "price=50&color=red", &second_file).await?;

    let search =
        format!("{COLLECTION_PATH}/search?k=5&include_attributes=true&filter=color%3D'red'%20and%20price%3C10");
    let response = rest
        .send(Method::POST, &search, "image/jpeg", second_file.clone())
        .await?;
    let results: Value = serde_json::from_slice(response.body())?;
    let hits = results["hits"].as_array().with_context(|| results.to_string())?;
    ensure!(hits.len() == 1 && hits[0]["id"] == "a/b #1.jpg", "{results}");
    ensure!(
        hits[0]["attributes"] == json!({ "color": "red", "price": 5 }),
        "{results}"
    );
    ensure!(
        results["coverage"]["successful_groups"] == 1 && results["timings"]["total"].as_f64() > Some(0.0),
        "{results}"
    );
    let similar = rest
        .get(&format!("{COLLECTION_PATH}/search?image_id=%3Cscript%3E"))
        .await?;
    ensure!(similar["hits"][0]["id"] == "a/b #1.jpg", "{similar}");

    let image = rest.get(&format!("{COLLECTION_PATH}/images/a%2Fb%20%231.jpg")).await?;
    ensure!(image["content_digest"].as_str().map(str::len) == Some(64), "{image}");

    let etag = format!("{}", image["etag"]);
    for (method, (name, value), path, status) in [
        ("PUT", ("If-None-Match", "*"), "/a%2Fb%20%231.jpg?price=6", 412),
        ("PUT", ("If-Match", "*"), "/a%2Fb%20%231.jpg?price=6", 400),
        ("PUT", ("Accept", "*/*"), "/a%2Fb%20%231.jpg?if_absent=true", 400),
        ("PUT", ("If-Match", &etag), "/a%2Fb%20%231.jpg?price=6", 200),
        ("PUT", ("If-Match", &etag), "/a%2Fb%20%231.jpg?price=6", 412),
        ("DELETE", ("If-Match", &etag), "/a%2Fb%20%231.jpg", 412),
        ("DELETE", ("If-None-Match", "*"), "/a%2Fb%20%231.jpg", 400),
    ] {
        let uri = format!("http://127.0.0.1:{}{COLLECTION_PATH}/images{path}", rest.port);
        let request = Request::builder().method(method).uri(uri).header(name, value);
        let response = rest
            .http
            .request(request.body(Full::new(if method == "PUT" {
                first_file.clone()
            } else {
                Bytes::new()
            }))?)
            .await?;
        ensure!(
            response.status() == status,
            "{method} {path}, {name}: {value}: {response:?}"
        );
    }
    rest.upsert("a%2Fb%20%231.jpg", "price=5&color=red", &first_file)
        .await?;

    let thumbnail = format!("{COLLECTION_PATH}/images/a%2Fb%20%231.jpg/thumbnail?consistency=any");
    let response = rest.send(Method::GET, &thumbnail, "", "").await?;
    ensure!(
        response.headers()[header::CONTENT_TYPE] == "image/jpeg" && response.body().starts_with(b"\xff\xd8"),
        "{response:?}"
    );
    ensure!(response.headers().contains_key(header::ETAG));
    let ids = json!({ "ids": ["<script>", "x"], "include_thumbnail": true });
    let batch = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/get"), ids)
        .await?;
    ensure!(
        batch["images"].as_array().map(Vec::len) == Some(1) && batch["images"][0]["id"] == "<script>",
        "{batch}"
    );
    ensure!(
        batch["images"][0]["thumbnail"]
            .as_str()
            .is_some_and(|jpeg| jpeg.starts_with("/9j/")),
        "{batch}"
    );

    pagination::check(rest, COLLECTION_PATH).await?;
    search::check_text_search_and_filters(rest, COLLECTION_PATH).await?;
    search::check_colors(rest, COLLECTION_PATH).await?;

    let deletion = rest
        .json(
            200,
            Method::DELETE,
            &format!("{COLLECTION_PATH}/images/%3Cscript%3E"),
            Value::Null,
        )
        .await?;
    ensure!(deletion["deleted_count"] == 1, "{deletion}");
    let collection = rest.get(COLLECTION_PATH).await?;
    ensure!(
        collection["image_count"] == 1 && collection["thumbnail_bytes"].as_u64() > Some(0),
        "{collection}"
    );
    Ok(())
}
