//! Checks that a search for duplicates either finds an existing copy, or reports that it was incomplete.

use anyhow::{Result, ensure};
use omma_client::{CollectionOptions, Omma, image_from_content, image_from_embedding};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{jpeg, scene};
use omma_proto::v1::{NewImage, VectorSpace};

const WITH_THUMBNAILS: &str = "incomplete-with-thumbnails";
const WITHOUT_THUMBNAILS: &str = "incomplete-without-thumbnails";
const OTHER_SPACE: &str = "incomplete-other-space";

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_found_unless_the_response_is_marked_incomplete() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;

    // Each collection has its own version of one scene.
    for (name, without_thumbnails, quality) in [(WITH_THUMBNAILS, false, 95), (WITHOUT_THUMBNAILS, true, 90)] {
        let options = CollectionOptions {
            without_thumbnails,
            ..CollectionOptions::default()
        };
        omma.create_collection_with(name, options).await?;
        let image = image_from_content("a", jpeg(&scene(1), quality)?);
        let outcome = omma.upsert_images(name, vec![image]).await?.remove(0);
        ensure!(outcome.result.is_ok() && !outcome.duplicates_incomplete, "{outcome:?}");
    }

    let space = VectorSpace {
        id: "custom".into(),
        dimension: 2,
    };
    omma.create_collection(OTHER_SPACE, Some(space)).await?;
    let image = image_from_embedding("a", vec![1.0, 0.0]);
    omma.upsert_images(OTHER_SPACE, vec![image]).await?.remove(0).result?;

    let names = [WITH_THUMBNAILS, WITHOUT_THUMBNAILS, OTHER_SPACE];
    for collection in names {
        for reference in names {
            let page = omma.compare_collections(collection, reference, String::new()).await?;
            let is_complete = collection == WITH_THUMBNAILS && reference == WITH_THUMBNAILS;
            ensure!(
                page.skipped_count == u32::from(!is_complete),
                "{collection} in {reference}: {page:?}"
            );
        }
    }

    let copy = jpeg(&scene(1), 80)?;
    for (name, is_complete) in [(WITH_THUMBNAILS, true), (WITHOUT_THUMBNAILS, false)] {
        let response = omma.search_duplicates_by_content(name, copy.clone()).await?;
        ensure!(response.duplicates.is_empty() != is_complete, "{name}: {response:?}");
        ensure!(response.incomplete != is_complete, "{name}: {response:?}");

        let image = NewImage {
            find_duplicates: true,
            ..image_from_content("copy", copy.clone())
        };
        let outcome = omma.upsert_images(name, vec![image]).await?.remove(0);
        ensure!(outcome.duplicates.is_empty() != is_complete, "{name}: {outcome:?}");
        ensure!(outcome.duplicates_incomplete != is_complete, "{name}: {outcome:?}");
    }
    Ok(())
}
