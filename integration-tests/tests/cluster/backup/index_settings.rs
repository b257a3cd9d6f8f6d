//! A collection's index type and query samples can be set with the CLI, and survive a backup and a restore.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use anyhow::{Result, ensure};
use omma_common::vector;
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};

use super::{Backups, TIMEOUT, connect, path_str};

#[tokio::test(flavor = "multi_thread")]
async fn the_index_type_and_query_samples_survive_backup_and_restore() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("index_settings")).await?;
    let omma = connect(&cluster).await?;
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let file = folder.path().join("queries.jsonl");
    std::fs::write(&file, "[3, 4]\n".repeat(32))?;
    let sample_flag = format!("--query-sample={}", path_str(&file)?);

    let create = [
        "collection",
        "create",
        "-c",
        "original",
        "--vector-space=own",
        "--dimension=2",
        "--index=hnsw",
        sample_flag.as_str(),
    ];
    backups.expect_success(&cluster, &create).await?;
    let images = vec![vector_image("a", vec![1.0, 0.0])];
    cluster.client()?.store("original", images, TIMEOUT).await?;

    let add_field = |dimension| {
        [
            "collection",
            "add-field",
            "-c",
            "original",
            "second",
            dimension,
            sample_flag.as_str(),
        ]
    };
    backups
        .expect_failure(&cluster, &add_field("--dimension=1"), "line 1 has 2 dimensions")
        .await?;
    backups.expect_success(&cluster, &add_field("--dimension=2")).await?;
    // Adding the field again without a sample keeps the existing sample.
    let add_again = ["collection", "add-field", "-c", "original", "second", "--dimension=2"];
    backups.expect_success(&cluster, &add_again).await?;

    let location = backups.location("backup")?;
    backups
        .expect_success(&cluster, &["backup", "-c", "original", "--to", &location])
        .await?;
    backups
        .expect_success(&cluster, &["restore", "--from", &location, "--as", "copy"])
        .await?;

    let expected = vector::to_bytes(&[3.0, 4.0].repeat(32));
    for name in ["original", "copy"] {
        let shown = backups
            .expect_success(&cluster, &["collection", "show", "-c", name])
            .await?;
        ensure!(shown["index"] == "hnsw", "{shown}");
        for field in ["default", "second"] {
            ensure!(omma.get_field_weights(name, field).await?.data == expected);
        }
    }
    Ok(())
}
