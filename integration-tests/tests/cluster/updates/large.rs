//! A write to images with large attributes is split into several log entries, so that it does not block other writes.
//! The client still gets a single response.

use anyhow::Result;
use omma_client::attributes::{integer, string};
use omma_client::{attribute_update, image_from_embedding};
use omma_integration_tests::cluster::ClusterOptions;
use omma_proto::v1::*;

use super::{COLLECTION, count, start};

const IMAGE_COUNT: usize = 120;

#[tokio::test(flavor = "multi_thread")]
async fn an_update_or_a_delete_of_large_images_takes_several_log_entries_and_has_one_response() -> Result<()> {
    // The small images keep the mean size low.
    let (cluster, omma) = start(ClusterOptions::single("large_updates"), 2000).await?;
    let client = cluster.client()?;
    let ids: Vec<_> = (0..IMAGE_COUNT).map(|n| format!("large-{n}")).collect();
    let image = |id: &String| NewImage {
        attributes: [("text".into(), string("x".repeat(60_000)))].into(),
        ..image_from_embedding(id.clone(), vec![1.0, 0.0])
    };

    for ids in ids.chunks(20) {
        client
            .store(COLLECTION, ids.iter().map(image).collect(), crate::home::TIMEOUT)
            .await?;
    }

    let log_index = async || {
        let groups = omma.status().await?.groups;
        anyhow::Ok(
            groups
                .iter()
                .filter(|group| group.group_id != 0)
                .map(|group| group.replicas[0].last_log_index)
                .sum::<u64>(),
        )
    };

    let updates = ids.iter().map(|id| attribute_update(id, [("m", integer(1))]));
    let collection = COLLECTION.to_owned();
    let request_id = "update".to_owned();
    let update = UpdateAttributesRequest {
        collection,
        request_id,
        updates: updates.collect(),
        ..Default::default()
    };

    let before = log_index().await?;
    for _ in 0..2 {
        let results = client
            .images()
            .update_attributes(update.clone())
            .await?
            .into_inner()
            .results;
        assert_eq!(results.iter().map(|result| result.id.clone()).collect::<Vec<_>>(), ids);
        assert!(results.iter().all(|result| result.effect() == WriteEffect::Updated));
    }

    let between = log_index().await?;
    assert!(between - before >= 4, "{before} {between}");
    assert_eq!(count(&cluster, "m = 1").await?, IMAGE_COUNT as u64);

    let delete = DeleteImagesRequest {
        collection: COLLECTION.into(),
        request_id: "delete".into(),
        ids,
        ..Default::default()
    };

    for _ in 0..2 {
        assert_eq!(
            client
                .images()
                .delete_images(delete.clone())
                .await?
                .get_ref()
                .deleted_count as usize,
            IMAGE_COUNT
        );
    }
    assert!(log_index().await? - between >= 5);
    assert_eq!(count(&cluster, "m = 1").await?, 0);
    Ok(())
}
