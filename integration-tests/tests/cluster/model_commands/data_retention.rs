//! CLI commands preserve user-supplied embeddings, and a lost model can be uploaded again.

use anyhow::{Context, Result, ensure};
use omma_client::proto::NewImage;
use omma_client::{ReadOptions, with_embedding};

use super::{Home, wait_for_log};
use crate::observability::until;

/// Returns an image's embedding in the user-supplied field.
async fn supplied_embedding(home: &Home, id: &str) -> Result<Option<Vec<f32>>> {
    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };

    let mut images = home
        .client()
        .await?
        .batch_get_images("photos", vec![id.to_owned()], &options)
        .await?;
    Ok(images
        .pop()
        .context("no such image")?
        .embeddings
        .remove("own")
        .map(|embedding| embedding.values))
}

#[tokio::test(flavor = "multi_thread")]
async fn supplied_embeddings_follow_their_images() -> Result<()> {
    let home = Home::start("supplied").await?;
    home.expect_success("collection create -c photos", "photos")?;
    home.expect_success("collection add-field own --dimension 2", "(supplied)")?;
    let supplied = [
        ("0.jpg", [1.0, 0.0]),
        ("1.jpg", [0.0, 1.0]),
        ("2.jpg", [-1.0, 0.0]),
        ("3.jpg", [0.0, -1.0]),
    ];
    let images = supplied.map(|(id, values)| {
        with_embedding(
            NewImage {
                id: id.into(),
                ..NewImage::default()
            },
            "own",
            values.into(),
        )
    });
    home.client().await?.upsert_images("photos", images.into()).await?;
    home.expect_success("index pictures", "2 new")?;

    // Rename one file, swap two, and replace the content of another.
    let rename = |from, to| {
        std::fs::rename(
            home.folder.join("pictures").join(from),
            home.folder.join("pictures").join(to),
        )
    };
    home.write_image(9)?;
    for (from, to) in [
        ("0.jpg", "new.jpg"),
        ("1.jpg", "x"),
        ("2.jpg", "1.jpg"),
        ("x", "2.jpg"),
        ("9.jpg", "3.jpg"),
    ] {
        rename(from, to)?;
    }
    home.expect_success("index pictures --prune", "1 new")?;
    for (id, original_index) in [
        ("new.jpg", Some(0)),
        ("2.jpg", Some(1)),
        ("1.jpg", Some(2)),
        ("3.jpg", None),
    ] {
        let embedding = supplied_embedding(&home, id).await?;
        ensure!(
            embedding == original_index.map(|n: usize| supplied[n].1.into()),
            "{id} has {embedding:?}"
        );
    }

    // Some images lack the supplied field, so it cannot be evaluated.
    std::fs::write(
        home.folder.join("labels.csv"),
        "file,label\n1.jpg,a\n2.jpg,a\n4.jpg,b\n5.jpg,b\n",
    )?;
    home.expect_success(
        "eval labels.csv --worst 0",
        "own has only 3 of 6 images, so it is skipped",
    )
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_lost_on_all_nodes_can_be_uploaded_again() -> Result<()> {
    let home = Home::start("lost").await?;
    home.expect_success("index pictures", "6 new")?;
    home.expect_success("collection add-model tiny/dinov2", "default now")?;
    home.server.kill();
    std::fs::remove_dir_all(home.folder.join("data/models"))?;
    home.server.start()?;
    wait_for_log(&home.server, "a model is not loaded").await?;
    // The node can log this before the coordinator listens.
    let has_advice = async || home.expect_failure("status", "upload it again with `omma model add`");
    until("the status reports the lost model", has_advice).await?;
    home.expect_success("model add tiny/dinov2", "dinov2")?;
    let started_at = tokio::time::Instant::now();
    while !home.run("search pictures/1.jpg")?.0 {
        ensure!(started_at.elapsed() < super::TIMEOUT, "the model was not reloaded");
    }
    Ok(())
}
