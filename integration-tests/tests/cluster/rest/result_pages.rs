//! Further pages, filters as objects, and embeddings.

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::Rest;

/// The `collection` has two pictures, one of which is `<script>`.
pub(super) async fn check(rest: &Rest, collection: &str) -> Result<()> {
    let get = async |status, path: &str| {
        rest.json(status, Method::GET, &format!("{collection}/{path}"), Value::Null)
            .await
    };
    let post = async |path: &str, body| {
        rest.json(200, Method::POST, &format!("{collection}/{path}"), body)
            .await
    };
    let first = get(200, "search?text=cat&k=1&attribute_names=format&include_thumbnail=true").await?;
    let hit = &first["hits"][0];
    let token = first["next_page_token"].as_str().context("no token")?;
    ensure!(
        hit["attributes"] == json!({}) && hit["file_attributes"] == json!({ "format": "JPEG" }),
        "{first}"
    );
    ensure!(
        hit["thumbnail"].as_str().is_some_and(|jpeg| jpeg.starts_with("/9j/")),
        "{first}"
    );
    let second = post("search", json!({ "text": "cat", "page_token": token })).await?;
    ensure!(
        second["hits"][0]["id"].is_string() && second["hits"][0]["id"] != hit["id"] && second["next_page_token"] == "",
        "{second}"
    );
    get(400, &format!("search?text=dog&page_token={token}")).await?;

    let filter = json!({ "all_of": [{ "text": "id in $ids", "parameters": { "ids": ["<script>"] } }, "width < 0 or width > 0", ""] });
    ensure!(post("count", json!({ "filter": filter })).await?["image_count"] == 1);
    let listed = post("list", json!({ "filter": { "not": filter }, "order": "newest" })).await?;
    ensure!(
        listed["images"][0]["id"] == "a/b #1.jpg" && listed["images"][1].is_null(),
        "{listed}"
    );
    ensure!(get(200, "count?filter=%7B%22ids%22:%5B%5D%7D").await?["image_count"] == 0);
    get(400, "count?filter=%7B%22idz%22:%5B%5D%7D").await?;

    let embedded = post(
        "embed",
        json!({ "inputs": [{ "text": "cat" }, { "text": "Kleid" }, { "picture": "AAAA" }] }),
    )
    .await?;
    let [cat, unknown, broken] = [0, 1, 2].map(|at| &embedded["results"][at]);
    ensure!(
        unknown["embedding"].is_null() && unknown["unknown_words"][0].is_string() && broken["error"].is_object(),
        "{unknown} {broken}"
    );
    let found = post("search", json!({ "embedding": cat["embedding"] })).await?;
    let scores = found["hits"][0]["score"].as_f64().zip(hit["score"].as_f64());
    ensure!(scores.is_some_and(|(a, b)| (a - b).abs() < 1e-4), "{scores:?}");
    for words in ["rotes+Kleid", "red+Kleid"] {
        let none = get(200, &format!("search?text={words}&min_relevance=0.5")).await?;
        ensure!(
            none["hits"] == json!([]) && none["unknown_words"][0].is_string() && none["next_page_token"] == "",
            "{none}"
        );
    }
    Ok(())
}
