//! The limits of a tenant do not prevent an admin from restoring what the cluster has accepted.

use anyhow::{Result, ensure};
use omma_client::attributes::string;
use omma_client::image_from_embedding;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{NewImage, UpdateCollectionRequest};

use super::{Backups, TIMEOUT};

const IMAGE_COUNT: u64 = 30;

fn large_image(n: u64) -> NewImage {
    NewImage {
        attributes: [("text".into(), string("x".repeat(60_000)))].into(),
        ..image_from_embedding(n.to_string(), vec![1.0, n as f32])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_restores_a_tenant_beyond_its_share_and_its_storage_limit() -> Result<()> {
    let options = ClusterOptions::single("restore_quotas")
        .coordinator_flags(&["--max-collections=2"])
        .shard_flags(&["--max-tenant-disk-mib=1"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("large", Some(2)).await?;
    client
        .store("large", (0..IMAGE_COUNT).map(large_image).collect(), TIMEOUT)
        .await?;

    let assign_tenant = UpdateCollectionRequest {
        collection: "large".into(),
        tenant: Some("acme".into()),
        ..Default::default()
    };
    client.collections().update_collection(assign_tenant).await?;
    let is_over_limit = async |_: &Cluster, _| {
        let outcome = client.store("large", vec![large_image(0)], TIMEOUT).await;
        let error = outcome.err().map(|error| format!("{error:#}")).unwrap_or_default();
        ensure!(error.contains("--max-tenant-disk-mib"), "unexpected outcome: {error:?}");
        Ok(())
    };
    cluster
        .wait_until("the tenant is over its limit", TIMEOUT, is_over_limit)
        .await?;

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let location = backups.location("large")?;
    backups
        .expect_success(&cluster, &["backup", "-c", "large", "--to", &location])
        .await?;
    backups
        .expect_success(&cluster, &["restore", "--from", &location, "--as", "copy"])
        .await?;
    ensure!(client.count("copy").await? == IMAGE_COUNT);

    let exceed_total = ["restore", "--from", &location, "--as", "third"];
    backups
        .expect_failure(&cluster, &exceed_total, "--max-collections")
        .await
}
