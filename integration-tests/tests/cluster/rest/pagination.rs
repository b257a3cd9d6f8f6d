//! Tests search pagination, filter objects and the embed route.

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::RestClient;

/// Expects `collection` to have two images, one of which has the ID `<script>`.
pub(super) async fn check(rest: &RestClient, collection: &str) -> Result<()> {
    let get = async |status, path: &str| {
        rest.json(status, Method::GET, &format!("{collection}/{path}"), Value::Null)
            .await
    };
    let post = async |path: &str, body| {
        rest.json(200, Method::POST, &format!("{collection}/{path}"), body)
            .await
    };

    let first_page = get(200, "search?text=cat&k=1&attribute_names=format&include_thumbnail=true").await?;
    let hit = &first_page["hits"][0];
    let token = first_page["next_page_token"].as_str().context("no token")?;
    ensure!(
        hit["attributes"] == json!({}) && hit["file_attributes"] == json!({ "format": "JPEG" }),
        "{first_page}"
    );
    ensure!(
        hit["thumbnail"].as_str().is_some_and(|jpeg| jpeg.starts_with("/9j/")),
        "{first_page}"
    );
    let second_page = post("search", json!({ "text": "cat", "page_token": token })).await?;
    ensure!(
        second_page["hits"][0]["id"].is_string()
            && second_page["hits"][0]["id"] != hit["id"]
            && second_page["next_page_token"] == "",
        "{second_page}"
    );
    get(400, &format!("search?text=dog&page_token={token}")).await?;

    let parameters = "min_relevance=0&k=1&facet=format&order_by=-width&boost=exists(width)&explain=true";
    let page = get(200, &format!("search?text=cat&{parameters}")).await?;
    ensure!(page["total"] == json!({ "count": 2, "capped": false }), "{page}");
    ensure!(page["facets"][0]["values"][0]["value"] == "JPEG", "{page}");
    ensure!(
        page["hits"][0]["explanation"]["boosts"][0].as_f64() > Some(0.0),
        "{page}"
    );
    ensure!(
        first_page["facets"].is_null() && first_page["steps"].is_null(),
        "{first_page}"
    );

    let filter = json!({ "all_of": [{ "text": "id in $ids", "parameters": { "ids": ["<script>"] } }, "width < 0 or width > 0", ""] });
    ensure!(post("count", json!({ "filter": filter })).await?["image_count"] == 1);
    let listing = post("list", json!({ "filter": { "not": filter }, "order": "newest" })).await?;
    ensure!(
        listing["images"][0]["id"] == "a/b #1.jpg" && listing["images"][1].is_null(),
        "{listing}"
    );
    ensure!(get(200, "count?filter=%7B%22ids%22:%5B%5D%7D").await?["image_count"] == 0);
    get(400, "count?filter=%7B%22idz%22:%5B%5D%7D").await?;

    let response = post(
        "embed",
        json!({ "inputs": [{ "text": "cat" }, { "text": "Kleid" }, { "image": "AAAA" }] }),
    )
    .await?;
    let [cat, unknown, broken] = [0, 1, 2].map(|i| &response["results"][i]);
    ensure!(
        unknown["embedding"].is_null() && unknown["unknown_words"][0].is_string() && broken["error"].is_object(),
        "{unknown} {broken}"
    );
    let results = post("search", json!({ "embedding": cat["embedding"] })).await?;
    let scores = results["hits"][0]["score"].as_f64().zip(hit["score"].as_f64());
    ensure!(scores.is_some_and(|(a, b)| (a - b).abs() < 1e-4), "{scores:?}");

    for words in ["rotes+Kleid", "red+Kleid"] {
        let results = get(200, &format!("search?text={words}&min_relevance=0.5")).await?;
        ensure!(
            results["hits"] == json!([]) && results["unknown_words"][0].is_string() && results["next_page_token"] == "",
            "{results}"
        );
    }
    Ok(())
}
