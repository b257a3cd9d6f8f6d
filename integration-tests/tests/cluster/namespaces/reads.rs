//! Checks that a seller's reads have the same responses as in a collection without other sellers.

use anyhow::{Result, ensure};
use omma_proto::v1::GetCollectionRequest;
use serde_json::{Value, json};

use super::{DIMENSION, FOREIGN_ID, Marketplace, OWN_IMAGE_COUNT};
use crate::observability::until;

const VOLATILE_FIELDS: &[&str] = &["timings", "steps", "create_time", "next_page_token", "session_token"];
/// The coordinator leaves these hints out if the machine is too busy.
const HINT_FIELDS: &[&str] = &["unknown_attributes", "mistyped_attributes"];

pub(super) async fn check(marketplace: &Marketplace) -> Result<()> {
    for query in queries() {
        compare(marketplace, "POST {}/search", &query).await?;
    }
    for (request_line, body) in other_requests() {
        compare(marketplace, request_line, &body).await?;
    }
    check_page_tokens(marketplace).await?;
    check_collection(marketplace).await
}

fn queries() -> Vec<Value> {
    let query_id = "seller1/0";
    vec![
        json!({ "embedding": vec![1; DIMENSION], "k": 100, "include_attributes": true }),
        json!({ "embedding": [1, 0], "fields": [{ "name": "extra" }] }),
        json!({ "image_id": FOREIGN_ID }),
        json!({ "targets": [{ "image_id": query_id }, { "image_id": FOREIGN_ID, "weight": -0.5 }] }),
        json!({ "image_id": query_id, "filter": "price < 3 or not id begins with 'seller1/'" }),
        json!({ "image_id": query_id, "filter": { "ids": [FOREIGN_ID] } }),
        json!({ "image_id": query_id, "filter": "margin = 7" }),
        json!({ "image_id": query_id, "filter": "price = 99" }),
        json!({ "image_id": query_id, "facets": ["brand", "margin"], "order_by": "-price" }),
        json!({ "image_id": query_id, "group_by": "brand", "include_total": true }),
        json!({ "image_id": query_id, "diversity": 0.5, "boosts": [{ "filter": "margin = 5" }] }),
        json!({ "image_id": query_id, "moments": true }),
        json!({ "image_id": query_id, "keywords": "red kettle", "explain": true }),
        json!({ "keywords": "red kettle -secret", "explain": true }),
        json!({ "keywords": "lantarn" }),
        json!({ "keywords": "secrt" }),
    ]
}

fn other_requests() -> Vec<(&'static str, Value)> {
    vec![
        ("POST {}/search/batch", json!({ "queries": queries()[1..] })),
        ("GET {}/search?keywords=red&consistency=any", Value::Null),
        ("POST {}/recommend", json!({ "likes": ["seller1/1", FOREIGN_ID] })),
        (
            "POST {}/recommend",
            json!({ "likes": ["seller1/1"], "dislikes": [FOREIGN_ID] }),
        ),
        ("GET {}/images/seller10%2Fsecret-0", Value::Null),
        (
            "POST {}/get",
            json!({ "ids": ["seller1/1", FOREIGN_ID], "include_embeddings": true }),
        ),
        ("GET {}/images", Value::Null),
        ("POST {}/list", json!({ "id_prefix": "seller" })),
        ("POST {}/list", json!({ "id_prefix": "seller10/" })),
        ("POST {}/list", json!({ "order_by": "margin" })),
        ("GET {}/count", Value::Null),
        ("POST {}/count", json!({ "attributes": ["brand", "margin"] })),
        ("POST {}/count", json!({ "filter": "margin = '5'" })),
    ]
}

/// Checks that the seller's response from `shared` equals the operator's response from `alone`. `{}` in `request_line`
/// stands for the collection.
pub(super) async fn compare(marketplace: &Marketplace, request_line: &str, body: &Value) -> Result<()> {
    until("equal hints", async || {
        compare_once(marketplace, request_line, body).await
    })
    .await
}

/// Panics if the responses differ in more than their hints, so that no retry can hide a leak.
async fn compare_once(marketplace: &Marketplace, request_line: &str, body: &Value) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    let mut responses = [
        operator.send(&request_line.replace("{}", "alone"), body).await?,
        operator.send(&request_line.replace("{}", "shared"), body).await?,
        seller.send(&request_line.replace("{}", "shared"), body).await?,
    ];
    for (_, response) in &mut responses {
        remove_fields(response, VOLATILE_FIELDS);
    }

    let [expected, unrestricted, actual] = responses;
    assert_eq!(
        without_hints(&actual.1),
        without_hints(&expected.1),
        "{request_line} {body}"
    );
    ensure!(
        actual == expected,
        "{request_line} {body}:\n{}\nbut expected\n{}",
        actual.1,
        expected.1
    );
    ensure!(
        unrestricted != expected,
        "{request_line} {body} cannot detect a leak: {}",
        expected.1
    );
    Ok(())
}

fn without_hints(response: &Value) -> Value {
    let mut response = response.clone();
    remove_fields(&mut response, HINT_FIELDS);
    response
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Array(items) => {
            for item in items {
                remove_fields(item, names);
            }
        }
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            for field in fields.values_mut() {
                remove_fields(field, names);
            }
        }
        _ => {}
    }
}

/// A page token grants no access, whoever obtained it.
async fn check_page_tokens(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    for (request_line, first_page) in [
        ("POST live/search", json!({ "keywords": "red", "k": 2 })),
        ("POST live/recommend", json!({ "likes": ["seller1/1"], "k": 2 })),
        ("POST live/list", json!({ "page_size": 2 })),
    ] {
        for owner in [operator, seller] {
            let mut next_page = first_page.clone();
            next_page["page_token"] = owner.fetch(request_line, &first_page).await?["next_page_token"].take();
            ensure!(next_page["page_token"].is_string());

            let response = seller.fetch(request_line, &next_page).await?.to_string();
            ensure!(
                response.contains("seller1/") && !response.contains("secret"),
                "{response}"
            );
        }
    }
    Ok(())
}

async fn check_collection(marketplace: &Marketplace) -> Result<()> {
    let seller = &marketplace.seller;
    let request = GetCollectionRequest {
        collection: "live".into(),
    };
    let response = seller.grpc.collections().get_collection(request).await?;
    let collection = response.into_inner().collection.unwrap_or_default();
    let field_counts: Vec<_> = collection.fields.iter().map(|field| field.image_count()).collect();
    ensure!(collection.image_count() == OWN_IMAGE_COUNT && field_counts == [OWN_IMAGE_COUNT, 4]);
    ensure!(collection.digest.is_empty() && collection.recalls.is_empty());
    ensure!(collection.memory_bytes.is_none() && collection.thumbnail_bytes.is_none());

    for request_line in ["GET /v1/collections", "GET /v1/aliases", "GET /v1/aliases/live"] {
        let response = seller.fetch(request_line, &Value::Null).await?.to_string();
        ensure!(
            response.contains("shared") && !response.contains("image_count"),
            "{response}"
        );
    }

    let query = json!({ "image_id": "seller1/0", "explain": true });
    let steps = seller.fetch("POST shared/search", &query).await?["steps"].to_string();
    ensure!(
        steps.contains("retrieve") && !steps.contains("compared_vectors"),
        "{steps}"
    );
    Ok(())
}
