//! Compares the objects that OWL-ViT detects on a server with those of `transformers`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use omma_client::ReadOptions;
use omma_common::{boxes, models};
use omma_integration_tests::folders::repository;

use super::download;
use crate::home::Home;

/// For each photo, the label, the score and the box of its most confident object.
type Expected = BTreeMap<String, (String, f32, [f32; 4])>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: downloads 615 MB from the model hub"]
async fn nightly_owlvit_agrees_with_transformers() -> Result<()> {
    if !download("owlvit").await? {
        return Ok(());
    }
    let model = models::folder("owlvit").context("no cache folder")?;
    let photos = repository().join("integration-tests/tests/cluster/real_models");

    let home = Home::start_with("real-owlvit", &["--shard-flag=model-precision=float"], &[]).await?;
    home.expect_success("collection create -c photos", "")?;
    let settings = "--labels cat,cup,rocket --min-score 0.01";
    home.expect_success(&format!("collection add-model {} {settings}", model.display()), "")?;
    home.expect_success(&format!("index {}", photos.display()), "")?;

    let omma = home.client().await?;
    let expected: Expected = serde_json::from_str(include_str!("expected_objects.json"))?;
    for (photo, (label, score, bounds)) in expected {
        let image = omma.get_image("photos", &photo, &ReadOptions::default()).await?;
        let best = image.objects.first().context("no objects")?;
        let actual_bounds = boxes::to_array(best.r#box.unwrap_or_default());
        let is_same_box = actual_bounds.iter().zip(bounds).all(|(a, b)| (a - b).abs() < 0.005);
        ensure!(
            best.label == label && (best.score - score).abs() < 0.02 && is_same_box,
            "{photo} has {best:?} instead of {label}, {score}, {bounds:?}"
        );
    }
    Ok(())
}
