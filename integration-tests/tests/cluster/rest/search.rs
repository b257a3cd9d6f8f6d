//! Tests text search, color search, and the routes that take a filter.

use anyhow::{Result, ensure};
use http::Method;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};

use super::RestClient;

pub(super) async fn check_text_search_and_filters(rest: &RestClient, collection: &str) -> Result<()> {
    let results = rest
        .get(&format!("{collection}/search?text=a+quokka+and+a+cat"))
        .await?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(2) && results["unknown_words"] == json!(["quokka"]),
        "{results}"
    );
    ensure!(
        results["hits"][0]["relevance"]
            .as_f64()
            .is_some_and(|relevance| relevance < 0.5),
        "{results}"
    );
    let results = rest
        .get(&format!("{collection}/search?text=cat&min_relevance=0.5"))
        .await?;
    ensure!(results["hits"] == json!([]), "no drawing shows a cat");

    let targets = json!([{ "image_id": "<script>" }, { "text": "cat", "weight": -0.5 }]);
    let query = json!({ "targets": targets, "group_by": "color" });
    let results = rest
        .json(200, Method::POST, &format!("{collection}/search"), query)
        .await?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(1) && results["hits"][0]["id"] == "a/b #1.jpg",
        "{results}"
    );

    rest.upsert("blue", "price=7&color=blue", &jpeg(&draw(3, 300, 200), 90)?)
        .await?;
    let page = rest
        .get(&format!("{collection}/images?order_by=-price&page_size=2"))
        .await?;
    ensure!(
        page["images"][0]["id"] == "<script>" && page["images"][1]["id"] == "blue",
        "{page}"
    );
    let next = page["next_page_token"].as_str().unwrap_or_default();
    let next = format!("{collection}/images?order_by=-price&page_size=2&page_token={next}");
    let page = rest.get(&next).await?;
    ensure!(
        page["images"][0]["id"] == "a/b #1.jpg" && page["next_page_token"] == "",
        "{page}"
    );

    let counts = rest.get(&format!("{collection}/count?attributes=color")).await?;
    let red = json!({ "value": "red", "image_count": 2 });
    ensure!(
        counts["image_count"] == 3 && counts["attributes"]["color"]["values"][0] == red,
        "{counts}"
    );

    let filter = json!({ "filter": "color = 'blue'" });
    let deletion = rest
        .json(200, Method::POST, &format!("{collection}/delete-matching"), filter)
        .await?;
    ensure!(deletion["job"]["kind"] == "delete_matching", "{deletion}");
    let job = rest
        .poll_until(&format!("/v1/jobs/{}", deletion["job"]["job_id"]), |job| {
            job["state"] == "done"
        })
        .await?;
    ensure!(job["done_count"] == 1 && job["session_token"].is_string(), "{job}");
    rest.json(400, Method::POST, &format!("{collection}/delete-matching"), Value::Null)
        .await?;

    let typo_filter = "filter=price%3C90%20and%20colur%3D1";
    for (method, path, body) in [
        (
            Method::POST,
            "delete-matching",
            json!({ "filter": "price < 90 and colur = 1" }),
        ),
        (Method::GET, &format!("images?{typo_filter}"), Value::Null),
        (Method::GET, &format!("count?{typo_filter}"), Value::Null),
        (
            Method::GET,
            &format!("search?image_id=%3Cscript%3E&{typo_filter}"),
            Value::Null,
        ),
    ] {
        // A hint is left out if the machine is too busy.
        let path = format!("{collection}/{path}");
        let has_hint = async || {
            let response = rest.json(200, method.clone(), &path, body.clone()).await?;
            ensure!(response["unknown_attributes"] == json!(["colur"]), "{response}");
            Ok(())
        };
        crate::observability::until("a hint", has_hint).await?;
    }
    Ok(())
}

/// Checks that a color name finds images of that color, even though the embeddings do not encode color.
pub(super) async fn check_colors(rest: &RestClient, collection: &str) -> Result<()> {
    let tinted_jpeg = |dominant_channel: usize| {
        let mut image = draw(7, 300, 200);
        let tint = |value: u8, channel| {
            if channel == dominant_channel {
                130 + value / 2
            } else {
                value / 5
            }
        };
        for pixel in image.pixels_mut() {
            pixel.0 = [0, 1, 2].map(|channel| tint(pixel.0[channel], channel));
        }
        jpeg(&image, 90)
    };
    for (id, dominant_channel) in [("red-one", 0), ("green-one", 1)] {
        rest.upsert(id, "", &tinted_jpeg(dominant_channel)?).await?;
    }

    for (text, id) in [("red", "red-one"), ("dark+green", "green-one")] {
        let filter = "not+exists(color)";
        let search = format!("{collection}/search?text={text}&filter={filter}&text_weight=0");
        let results = rest.get(&search).await?;
        ensure!(
            results["hits"][0]["id"] == id && results["hits"].as_array().map(Vec::len) == Some(1),
            "{text}: {results}"
        );
        ensure!(
            results["hits"][0]["score"] == 1.0,
            "only images with the color are found: {results}"
        );
        ensure!(
            results["hits"][0]["attributes"] == json!({}),
            "internal attributes must not be returned: {results}"
        );
    }

    let filter = "omma.colors+%3D+'red'+and+not+exists(color)";
    let red = rest.get(&format!("{collection}/count?filter={filter}")).await?;
    ensure!(red["image_count"] == 1, "{red}");
    for id in ["red-one", "green-one"] {
        rest.json(200, Method::DELETE, &format!("{collection}/images/{id}"), Value::Null)
            .await?;
    }
    Ok(())
}
