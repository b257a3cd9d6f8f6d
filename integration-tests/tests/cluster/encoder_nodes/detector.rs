//! Tests that an encoder node runs a detector, whose output is not an embedding.

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::{images, models};
use omma_proto::v1::{Field, GetClusterStatusResponse, NewImage, ObjectSettings};

use super::{COLLECTION, SIMULATED_GPU, TIMEOUT};
use crate::home::copy_model;

const BATCH_SIZE: u64 = 16;

/// Adds the tiny detector to a new collection. A higher resolution makes it slow enough to be worth offloading, and
/// its output larger than any embedding.
async fn create_collection(cluster: &Cluster) -> Result<()> {
    let folder = cluster.data_folder(0)?.with_file_name("detector");
    copy_model("owlvit", &folder)?;
    let config_path = folder.join("preprocessor_config.json");
    let config = std::fs::read_to_string(&config_path)?;
    std::fs::write(config_path, config.replace("[32, 32]", "[192, 192]"))?;

    let omma = Omma::connect(cluster.address()?).await?;
    let field = Field {
        model: models::load(&omma, "detector", &folder).await?.name,
        objects: Some(Box::new(ObjectSettings {
            labels: vec!["dog".to_owned()],
            min_score: Some(0.0),
        })),
        ..Field::default()
    };
    omma.create_collection(COLLECTION, None).await?;
    omma.add_field(COLLECTION, field).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encoder_node_detects_the_same_objects() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("offloaded_detector")).await?;
    create_collection(&cluster).await?;
    let client = cluster.client()?;
    let content = images::jpeg(&images::draw(1, 64, 64), 80)?;
    let new_image = |_| image_with_content(&rand::random::<u64>().to_string(), content.clone());
    client.store(COLLECTION, vec![new_image(0)], TIMEOUT).await?;
    let expected = client.all_images(COLLECTION).await?.remove(0).objects;

    let _encoder = cluster.start_encoder(0, SIMULATED_GPU)?;
    let write_until_offloaded = async |_: &Cluster, status: GetClusterStatusResponse| {
        let mut models = status.encoder_nodes.iter().flat_map(|node| &node.models);
        let detector = models.find(|model| model.name == "detector" && model.loaded);
        let count = detector.context("it has not loaded the detector")?.images_encoded;
        let batch: Vec<NewImage> = (0..BATCH_SIZE).map(new_image).collect();
        client.store(COLLECTION, batch, TIMEOUT).await?;
        ensure!(count >= BATCH_SIZE, "it has processed {count} images");
        Ok(())
    };
    cluster
        .wait_until("the encoder node detects objects", 3 * TIMEOUT, write_until_offloaded)
        .await?;

    for image in client.all_images(COLLECTION).await? {
        let best = image.objects.first().context("no objects")?;
        ensure!(
            (best.score - expected[0].score).abs() < 1e-3,
            "{best:?} instead of {:?}",
            expected[0]
        );
    }
    Ok(())
}
