//! Upserts image files together with embeddings that were computed elsewhere.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_common::error::Reason;
use omma_integration_tests::chaos::values::dot;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::{images, models};
use omma_proto::v1::{Embedding, NewImage, WriteEffect, WriteResult};

const TIMEOUT: Duration = Duration::from_secs(60);
const COLLECTION: &str = "c";

/// A collection, and one image file with its correct embedding.
struct Fixture {
    client: Client,
    image: NewImage,
    embedding: Vec<f32>,
}

impl Fixture {
    async fn new(client: Client) -> Result<Self> {
        let image = image_with_content("original", images::jpeg(&images::draw(1, 64, 48), 80)?);
        client.create(COLLECTION, None).await?;
        client.store(COLLECTION, vec![image.clone()], TIMEOUT).await?;
        let embedding = stored_embedding(&client, "original").await?;
        Ok(Self {
            client,
            image,
            embedding,
        })
    }

    /// Returns a unit vector that has this cosine similarity to the correct embedding.
    fn embedding_with_similarity(&self, similarity: f32) -> Vec<f32> {
        let sine = (1.0 - similarity * similarity).sqrt();
        let rotate = |[x, y]: &[f32; 2]| [x * similarity - y * sine, x * sine + y * similarity];
        self.embedding.as_chunks::<2>().0.iter().flat_map(rotate).collect()
    }

    async fn upsert(&self, ids: Range<u32>, similarity: f32) -> Result<Vec<WriteResult>> {
        let embedding = Embedding {
            values: self.embedding_with_similarity(similarity),
        };
        let images = ids.map(|id| NewImage {
            id: id.to_string(),
            embeddings: [(String::new(), embedding.clone())].into(),
            ..self.image.clone()
        });
        Ok(self.client.upsert(COLLECTION, images.collect()).await?.results)
    }

    async fn check_effect(&self, ids: Range<u32>, similarity: f32, effect: WriteEffect) -> Result<()> {
        for result in self.upsert(ids, similarity).await? {
            ensure!(result.effect() == effect, "{result:?}");
        }
        Ok(())
    }

    async fn check_rejected(&self, ids: Range<u32>, similarity: f32, reason: Reason) -> Result<()> {
        for result in self.upsert(ids, similarity).await? {
            let rejection = Rejection::from_item(result.error.as_ref())?;
            ensure!(rejection.reason == reason.name(), "{result:?}");
        }
        Ok(())
    }

    async fn check_stored(&self, id: &str, similarity: f32) -> Result<()> {
        let stored = stored_embedding(&self.client, id).await?;
        ensure!(dot(&stored, &self.embedding_with_similarity(similarity)) > 0.9999);
        Ok(())
    }
}

async fn stored_embedding(client: &Client, id: &str) -> Result<Vec<f32>> {
    let image = client.get(COLLECTION, id).await?.context("the image is missing")?;
    Ok(image.embeddings.into_values().next().context("no embedding")?.values)
}

async fn encoded_count(cluster: &Cluster) -> Result<u64> {
    let nodes = cluster.wait_converged(TIMEOUT).await?.nodes;
    Ok(nodes
        .iter()
        .flat_map(|node| &node.models)
        .map(|model| model.images_encoded)
        .sum())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_model_only_checks_a_sample_of_each_load() -> Result<()> {
    let options = ClusterOptions::single("precomputed_embeddings");
    let cluster = Cluster::start(options.shard_flags(&["--model", &models::tiny("siglip").to_string_lossy()])).await?;
    let fixture = Fixture::new(cluster.client()?).await?;

    // A small difference is tolerated, and neither a load nor its replay runs the model for each image.
    let count_before = encoded_count(&cluster).await?;
    fixture.check_effect(0..12, 0.95, WriteEffect::Created).await?;
    fixture.check_effect(0..12, 0.95, WriteEffect::Unchanged).await?;
    fixture.check_stored("0", 0.95).await?;
    ensure!(encoded_count(&cluster).await? == count_before + 1);

    // The correct load does not vouch for the next one, whether its IDs are new or stored.
    fixture.check_rejected(12..24, 0.0, Reason::VectorSpaceMismatch).await?;
    fixture.check_rejected(0..2, 0.0, Reason::VectorSpaceMismatch).await?;
    fixture.check_rejected(12..14, 0.7, Reason::InvalidEmbedding).await?;
    ensure!(fixture.client.count(COLLECTION).await? == 13);

    check_repair(&fixture).await?;
    check_single_color(fixture).await
}

/// Checks that a correct embedding replaces a stored one that does not match it.
async fn check_repair(fixture: &Fixture) -> Result<()> {
    // Reflect the stored embedding about the correct one. Both pass the check, but they are too far from each other.
    let stored = stored_embedding(&fixture.client, "0").await?;
    let scale = 2.0 * dot(&stored, &fixture.embedding);
    let pairs = fixture.embedding.iter().zip(&stored);
    let values: Vec<f32> = pairs.map(|(correct, stored)| scale * correct - stored).collect();
    let image = NewImage {
        id: "0".into(),
        embeddings: [(String::new(), Embedding { values: values.clone() })].into(),
        ..fixture.image.clone()
    };

    let response = fixture.client.upsert(COLLECTION, vec![image]).await?;
    ensure!(response.results[0].effect() == WriteEffect::Updated, "{response:?}");
    ensure!(dot(&stored_embedding(&fixture.client, "0").await?, &values) > 0.9999);
    Ok(())
}

/// Checks that a sampled image of a single color gets the model's embedding instead of an error.
async fn check_single_color(mut fixture: Fixture) -> Result<()> {
    let mut pixels = images::draw(1, 64, 48);
    pixels.fill(255);
    fixture.image = image_with_content("white", images::jpeg(&pixels, 80)?);
    fixture
        .client
        .store(COLLECTION, vec![fixture.image.clone()], TIMEOUT)
        .await?;
    fixture.embedding = stored_embedding(&fixture.client, "white").await?;

    fixture.check_effect(30..31, 0.0, WriteEffect::Created).await?;
    fixture.check_stored("30", 1.0).await
}
