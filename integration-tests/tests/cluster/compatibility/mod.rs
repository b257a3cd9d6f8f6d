//! Tests that the data folders and backups of released versions stay readable.
//!
//! Each archive in `integration-tests/compatibility` was written by one version. If a test fails, fix the code: users
//! cannot regenerate their data. See *Compatibility* in docs/internals/extending.md.

mod fixture;
mod replay;

use anyhow::{Result, ensure};
use omma_integration_tests::admin;

use self::fixture::{Fixture, Server};
use self::replay::replay;

/// A fixture's smallest collections and newest embeddings are in no checkpoint, so every start replays them. Each index
/// in a checkpoint is larger than this limit.
const MAX_REPLAYED_EMBEDDINGS: f64 = 300.0;

#[tokio::test(flavor = "multi_thread")]
async fn data_folders_of_released_versions_stay_readable() -> Result<()> {
    for archive in fixture::archives()? {
        let fixture = Fixture::unpack(&archive)?;
        // By default, searches would scan such small collections, and not use the stored indexes.
        let flags = ["--shard-flag=exact-search-below=1"];
        let server = fixture.serve("data", &flags).await?;

        replay(&server.rest, &fixture.path("content.json")).await?;
        replay(&server.rest, &fixture.path("cluster-state.json")).await?;
        check_checkpoints_were_loaded(&server).await?;

        // Scheduled backups continue in the same repository after an upgrade.
        server.run_cli(&["backup", "--all", "--to=backups"]).await?;
        server.run_cli(&["backup", "verify", "backups"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_released_versions_stay_restorable() -> Result<()> {
    for archive in fixture::archives()? {
        let fixture = Fixture::unpack(&archive)?;
        let server = fixture.serve("restored", &["--groups=2"]).await?;

        server.run_cli(&["restore", "--from=backups"]).await?;
        replay(&server.rest, &fixture.path("content.json")).await?;
    }
    Ok(())
}

/// Fails if the server rebuilt an index. Responses do not reveal that, but it makes a large node slow to upgrade.
async fn check_checkpoints_were_loaded(server: &Server) -> Result<()> {
    // Only a warning shows that an attribute index was rebuilt.
    for line in server.process.log()?.lines() {
        ensure!(!line.contains("from records"), "an index was rebuilt: {line}");
    }

    let metrics = admin::metrics(&server.admin_address).await?;
    let replayed_count = admin::sum(&metrics, "omma_replayed_images_total", &[]);
    ensure!(
        replayed_count.is_some_and(|count| count <= MAX_REPLAYED_EMBEDDINGS),
        "{replayed_count:?} embeddings were not loaded from checkpoints"
    );
    Ok(())
}
