//! Fetches real models from the hub, and compares a server's embeddings with those of `transformers`, which `make.py`
//! has stored. The tests only run on request, because they download.

mod detector;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, ReadOptions, SearchOptions, query};
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{binary, repository};
use omma_integration_tests::note;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Checks with curl whether the hub has `model`, so that a bug in `omma model get` is not mistaken for an outage.
async fn hub_serves(model: &str) -> Result<bool> {
    let model = omma_common::models::recommended(model).context("no recommended model")?;
    let hub = std::env::var("HF_ENDPOINT").unwrap_or_else(|_| "https://huggingface.co".to_owned());
    let url = format!("{hub}/{}/resolve/main/model.safetensors", model.repository);
    let curl = tokio::process::Command::new("curl")
        .args(["-sfLI", "--max-time", "60", &url])
        .output()
        .await?;
    Ok(curl.status.success())
}

/// Downloads `model` into the cache. Returns `false` if the hub lacks it.
async fn download(model: &str) -> Result<bool> {
    let fetch = tokio::process::Command::new(binary("omma")?)
        .args(["model", "get", model])
        .output()
        .await?;
    if !fetch.status.success() {
        let stderr = String::from_utf8_lossy(&fetch.stderr);
        ensure!(!hub_serves(model).await?, "{stderr}");
        omma_test_support::skip("hub");
    }
    Ok(fetch.status.success())
}

/// Starts a server with `model`, stores the photos and checks their embeddings. Returns `None` if the hub lacks the
/// model.
async fn serve(model: &str, precision: &str, min_cosine: f32) -> Result<Option<(Cluster, Omma)>> {
    if !download(model).await? {
        return Ok(None);
    }

    let options = ClusterOptions::single(&format!("real_{model}_{precision}"));
    let cluster = Cluster::start(options.shard_flags(&["--model", model, "--model-precision", precision])).await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;

    // In the model's own vector space, images are cropped as in `transformers`.
    omma.create_collection("photos", omma.list_models().await?.models.remove(0).vector_space)
        .await?;
    let folder = repository().join("integration-tests/tests/cluster/real_models");
    let expected: BTreeMap<String, BTreeMap<String, Vec<f32>>> = serde_json::from_str(include_str!("expected.json"))?;
    for (photo, reference) in &expected[model] {
        client
            .store(
                "photos",
                vec![image_with_content(photo, std::fs::read(folder.join(photo))?.into())],
                TIMEOUT,
            )
            .await?;
        let stored = omma
            .get_image(
                "photos",
                photo,
                &ReadOptions {
                    include_embeddings: true,
                    ..Default::default()
                },
            )
            .await?;
        let actual = stored.embeddings.into_values().next().context("no embedding")?;
        let cosine: f32 = actual.values.iter().zip(reference).map(|(a, b)| a * b).sum();
        note!("{model} in {precision}, {photo}: cosine {cosine:.4} to transformers");
        ensure!(cosine >= min_cosine, "{model} in {precision}, {photo}: {cosine}");
    }
    Ok(Some((cluster, omma)))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: downloads 88 MB from the model hub"]
async fn dinov2_agrees_with_transformers() -> Result<()> {
    serve("dinov2-small", "float", 0.999).await?;
    serve("dinov2-small", "float16", 0.999).await?;
    serve("dinov2-small", "int8", 0.995).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: downloads 1.5 GB from the model hub"]
async fn nightly_siglip2_agrees_with_transformers_and_understands_sentences() -> Result<()> {
    serve("siglip2", "float", 0.999).await?;
    serve("siglip2", "float16", 0.999).await?;
    let Some((_cluster, omma)) = serve("siglip2", "int8", 0.995).await? else {
        return Ok(());
    };

    for (text, photo) in [
        ("a striped animal with green eyes looks at the camera", "cat.jpg"),
        ("eine Tasse Kaffee mit einem Löffel", "cup.jpg"),
        ("un cohete espera su lanzamiento", "rocket.jpg"),
        ("一只猫", "cat.jpg"),
    ] {
        let response = omma
            .search("photos", query::text(text, 1), &SearchOptions::default())
            .await?;
        ensure!(
            response.hits.first().is_some_and(|hit| hit.id == photo),
            "{text}: {:?}",
            response.hits
        );
    }
    Ok(())
}
