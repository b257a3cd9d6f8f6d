//! Checks the values of a seller's own images that the operator's jobs derive from other sellers' images.

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::BatchGetImagesRequest;
use serde_json::{Value, json};

use super::reads::compare;
use super::{DIMENSION, Marketplace, OWN_IMAGE_COUNT, TIMEOUT};

pub(super) async fn check(marketplace: &Marketplace) -> Result<()> {
    check_duplicates(marketplace).await?;
    check_neighbor_labels(marketplace).await
}

async fn check_duplicates(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    let response = operator.fetch("POST shared/duplicates", &json!({})).await?;
    let job_id = response["job_id"].as_u64().context("no job ID")?;
    operator.grpc.wait_for_job(job_id, TIMEOUT).await?;
    // The seller's writes have told the collection that it has namespaces.
    let groups = operator.fetch("GET shared/duplicates", &Value::Null).await?["groups"].to_string();
    ensure!(groups.contains("seller1/1") && !groups.contains("secret"), "{groups}");
    operator
        .fetch("POST shared/duplicates/decisions", &json!({ "hide": ["seller1/0"] }))
        .await?;

    let embedding = vec![1; DIMENSION];
    let group = "omma.duplicates.group";
    let has_group = "exists(omma.duplicates.group)";
    let update = json!({ "id": "seller1/0", "set": { "price": 0 }, "condition": has_group });
    for (request_line, body) in [
        (
            "POST {}/search",
            json!({ "embedding": embedding, "k": 100, "collapse_duplicates": true }),
        ),
        (
            "POST {}/search",
            json!({ "embedding": embedding, "facets": [group], "order_by": group }),
        ),
        (
            "POST {}/search",
            json!({ "embedding": embedding, "attribute_names": [group] }),
        ),
        (
            "POST {}/search",
            json!({ "embedding": embedding, "boosts": [{ "filter": has_group }] }),
        ),
        ("POST {}/list", json!({ "order_by": group })),
        ("POST {}/list", json!({ "filter": "not omma.duplicates.hidden = true" })),
        ("POST {}/count", json!({ "filter": "omma.duplicates.matched = true" })),
        (
            "POST {}/count",
            json!({ "attributes": [group, "omma.duplicates.hidden", "omma.duplicates.kept_copy"] }),
        ),
        ("POST {}/count", json!({ "include_schema": true })),
        ("POST {}/update", json!({ "updates": [update] })),
    ] {
        compare(marketplace, request_line, &body).await?;
    }

    // The operator's rename token lists the IDs of the image's duplicates.
    let request = BatchGetImagesRequest {
        collection: "shared".into(),
        ids: vec!["seller1/0".into()],
        include_rename_token: true,
        ..Default::default()
    };
    for (user, expects_duplicates) in [(operator, true), (seller, false)] {
        let response = user.grpc.images().batch_get_images(request.clone()).await?.into_inner();
        let token = String::from_utf8_lossy(&response.images[0].rename_token);
        ensure!(token.contains("seller1/1") == expects_duplicates, "{token:?}");
    }
    Ok(())
}

async fn check_neighbor_labels(marketplace: &Marketplace) -> Result<()> {
    let Marketplace {
        operator,
        seller,
        cluster,
        ..
    } = marketplace;
    let field = json!({ "field": { "source": "mislabeled", "mislabeled": { "label_attribute": "brand" } } });
    operator.fetch("POST shared/fields", &field).await?;
    let count = json!({ "filter": "id begins with 'seller1/' and mislabeled.label = 'secret'" });
    let is_computed = async |_: &Cluster, _| {
        ensure!(operator.fetch("POST shared/count", &count).await?["image_count"] == OWN_IMAGE_COUNT);
        Ok(())
    };
    cluster.wait_until("labels are suggested", TIMEOUT, is_computed).await?;

    compare(marketplace, "GET {}/images/seller1%2F0", &Value::Null).await?;
    compare(marketplace, "GET {}/images", &Value::Null).await?;
    compare(marketplace, "GET {}/count?include_schema=true", &Value::Null).await?;
    compare(
        marketplace,
        "GET {}/search?keywords=kettle&include_attributes=true",
        &Value::Null,
    )
    .await?;

    let response = seller.fetch("POST shared/count", &count).await?;
    ensure!(
        response["image_count"] == 0 && response["missing_counts"]["mislabeled"] == OWN_IMAGE_COUNT,
        "{response}"
    );
    for request_line in ["GET shared", "GET /v1/collections"] {
        let response = seller.fetch(request_line, &Value::Null).await?.to_string();
        ensure!(!response.contains("mislabeled"), "{response}");
    }
    check_conditions(marketplace).await?;
    // The field would otherwise keep changing images in the background.
    operator.grpc.drop_field("shared", "mislabeled").await
}

/// The condition of a seller's update can test the image's attributes, but not its masked values.
async fn check_conditions(marketplace: &Marketplace) -> Result<()> {
    let Marketplace { operator, seller, .. } = marketplace;
    for (condition, is_visible) in [
        ("mislabeled.label = 'secret'", false),
        ("exists(omma.duplicates.group)", false),
        ("brand = 'brand1'", true),
    ] {
        let update = json!({ "set": { "price": 1 }, "condition": condition });
        let request_line = "PATCH shared/images/seller1%2F1";
        let (status, response) = seller.send(request_line, &update).await?;
        if is_visible {
            ensure!(status == 200, "{condition}: {response}");
        } else {
            ensure!(
                response["error"]["reason"] == "CONDITION_NOT_MET",
                "{condition}: {response}"
            );
        }
        operator.fetch(request_line, &update).await?;
    }
    Ok(())
}
