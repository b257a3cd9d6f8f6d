//! A write to images with large attributes is split into several log entries, so that it does not block other writes.
//! The client still gets a single response.

use std::time::Duration;

use anyhow::Result;
use omma_client::attributes::{integer, string};
use omma_client::{attribute_update, image_from_embedding};
use omma_integration_tests::cluster::ClusterOptions;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::*;

use super::{COLLECTION, count, start};

const IMAGE_COUNT: usize = 120;
/// Each write reindexes 7 MB of text, for which a debug build on a busy machine can exceed the default deadline.
/// Retrying instead would add log entries, and so could hide a write that was not split.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

fn with_write_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(WRITE_TIMEOUT);
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_or_a_delete_of_large_images_takes_several_log_entries_and_has_one_response() -> Result<()> {
    // The small images keep the mean size low.
    let (cluster, _) = start(ClusterOptions::single("large_updates"), 2000).await?;
    let client = cluster.client()?;
    let ids: Vec<_> = (0..IMAGE_COUNT).map(|n| format!("large-{n}")).collect();
    let image = |id: &String| NewImage {
        attributes: [("text".into(), string("x".repeat(60_000)))].into(),
        ..image_from_embedding(id.clone(), vec![1.0, 0.0])
    };

    for ids in ids.chunks(20) {
        client
            .store(COLLECTION, ids.iter().map(image).collect(), WRITE_TIMEOUT)
            .await?;
    }

    let log_index = async || {
        // The status has no log index for a node that is too busy to respond.
        let groups = cluster.wait_converged(WRITE_TIMEOUT).await?.groups;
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

    // The channel of `client` has a shorter timeout.
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.address()?))?;
    let mut images = ImageServiceClient::new(endpoint.connect().await?);
    let before = log_index().await?;
    for _ in 0..2 {
        let results = images
            .update_attributes(with_write_timeout(update.clone()))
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
            images
                .delete_images(with_write_timeout(delete.clone()))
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
