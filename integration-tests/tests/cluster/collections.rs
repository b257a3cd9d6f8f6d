//! Lists and deletes collections, and checks their vector spaces.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::pictures::{draw, png};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

use crate::write_and_search::client;

const PATIENCE: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn collections_are_listed_by_pages_and_deleted_for_good() -> Result<()> {
    let client = client().await?;
    let names: Vec<_> = (0..7).map(|i| format!("page-{i}")).collect();
    for name in &names {
        client.create(name, Some(2)).await?;
    }
    let mut listed = Vec::new();
    let mut page_token = String::new();
    let mut pages = 0;
    loop {
        let request = ListCollectionsRequest {
            page_size: 3,
            page_token,
        };
        let page = client.collections().list_collections(request).await?.into_inner();
        ensure!(page.collections.len() <= 3, "{page:?}");
        listed.extend(page.collections.into_iter().map(|c| c.name));
        (page_token, pages) = (page.next_page_token, pages + 1);
        if page_token.is_empty() {
            break;
        }
        ensure!(pages < 100, "the list has no end");
    }
    ensure!(listed.is_sorted(), "{listed:?}");
    ensure!(names.iter().all(|n| listed.contains(n)), "{listed:?}");

    let name = names[0].clone();
    client
        .store(&name, vec![vector_image("a", vec![1.0, 0.0])], PATIENCE)
        .await?;
    let old = client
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
            ..Default::default()
        })
        .await?;
    Rejection::of_call(client.put(&name, vec![vector_image("b", vec![1.0, 0.0])]).await)?
        .is(Reason::CollectionNotFound, "")?;
    let new = client.create(&name, Some(2)).await?;
    ensure!(
        new.uid != old.collection.context("collection")?.uid,
        "the uid is used again"
    );
    ensure!(
        client.count(&name).await? == 0,
        "an image of the deleted collection is back"
    );
    ensure!(client.get(&name, "a").await?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pictures_need_the_encoders_space() -> Result<()> {
    let client = client().await?;
    client.create("foreign-space", Some(1280)).await?;
    let answer = client
        .put("foreign-space", vec![image_with_content("a", png(&draw(1, 64, 64))?)])
        .await;
    let rejection = match &answer {
        Ok(answer) => Rejection::of_part(answer.results[0].error.as_ref())?,
        Err(status) => Rejection::of(status)?,
    };
    rejection.is(Reason::VectorSpaceMismatch, "")?;
    let picture = Target::Image(png(&draw(1, 64, 64))?);
    Rejection::of_call(client.search("foreign-space", picture, 1).await)?.is(Reason::VectorSpaceMismatch, "")
}
