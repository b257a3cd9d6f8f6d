//! Tests listing and deleting collections, and vector space mismatches.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

use crate::write_and_search::client;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn collections_are_paginated_and_permanently_deleted() -> Result<()> {
    let client = client().await?;
    let names: Vec<_> = (0..7).map(|i| format!("page-{i}")).collect();
    for name in &names {
        client.create(name, Some(2)).await?;
    }

    let mut listed_names = Vec::new();
    let mut page_token = String::new();
    let mut pages = 0;
    loop {
        let request = ListCollectionsRequest {
            page_size: 3,
            page_token,
        };
        let page = client.collections().list_collections(request).await?.into_inner();
        ensure!(page.collections.len() <= 3, "{page:?}");
        listed_names.extend(page.collections.into_iter().map(|c| c.name));
        page_token = page.next_page_token;
        pages += 1;
        if page_token.is_empty() {
            break;
        }
        ensure!(pages < 100, "the list has no end");
    }
    ensure!(listed_names.is_sorted(), "{listed_names:?}");
    ensure!(names.iter().all(|n| listed_names.contains(n)), "{listed_names:?}");

    let name = names[0].clone();
    client
        .store(&name, vec![vector_image("a", vec![1.0, 0.0])], TIMEOUT)
        .await?;
    let original = client
        .collections()
        .get_collection(GetCollectionRequest {
            collection: name.clone(),
        })
        .await?
        .into_inner();
    client
        .collections()
        .delete_collection(DeleteCollectionRequest {
            collection: name.clone(),
            purge: true,
            ..Default::default()
        })
        .await?;
    Rejection::from_result(client.upsert(&name, vec![vector_image("b", vec![1.0, 0.0])]).await)?
        .check(Reason::CollectionNotFound, "")?;

    let recreated = client.create(&name, Some(2)).await?;
    ensure!(
        recreated.uid != original.collection.context("collection")?.uid,
        "the UID was reused"
    );
    ensure!(
        client.count(&name).await? == 0,
        "an image of the deleted collection is back"
    );
    ensure!(client.get(&name, "a").await?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn image_files_require_a_collection_with_a_model() -> Result<()> {
    let client = client().await?;
    client.create("foreign-space", Some(1280)).await?;
    let response = client
        .upsert("foreign-space", vec![image_with_content("a", png(&draw(1, 64, 64))?)])
        .await;
    let rejection = match &response {
        Ok(response) => Rejection::from_item(response.results[0].error.as_ref())?,
        Err(status) => Rejection::from_status(status)?,
    };
    rejection.check(Reason::VectorSpaceMismatch, "")?;
    let target = Target::Image(png(&draw(1, 64, 64))?);
    Rejection::from_result(client.search("foreign-space", target, 1).await)?.check(Reason::VectorSpaceMismatch, "")
}
