//! Checks what `omma restore --resume` does to the writes that clients have made since the restore began.

use anyhow::{Result, ensure};
use omma_client::image_from_embedding;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{DeleteImagesRequest, NewImage};

use super::{ORIGINAL, RESTORED, TIMEOUT};
use crate::backup::Backups;

fn versioned_image(id: &str, version: u64) -> NewImage {
    NewImage {
        external_version: Some(version),
        ..image_from_embedding(id, vec![1.0, 0.0])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resuming_resets_every_id_of_the_backup_and_a_replay_repairs_it() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("resumed_restore")).await?;
    let client = cluster.client()?;
    let stored_versions = async || {
        let mut versions = Vec::new();
        for id in ["updated", "recreated", "new"] {
            let image = client.get(RESTORED, id).await?;
            versions.push(image.and_then(|image| image.external_version));
        }
        anyhow::Ok(versions)
    };

    client.create(ORIGINAL, Some(2)).await?;
    let images = ["updated", "recreated", "pending-1", "pending-2"].map(|id| versioned_image(id, 1));
    client.store(ORIGINAL, images.into(), TIMEOUT).await?;
    let delete = DeleteImagesRequest {
        collection: ORIGINAL.into(),
        ids: vec!["recreated".into()],
        external_versions: [("recreated".into(), 2)].into(),
        ..Default::default()
    };
    client.images().delete_images(delete).await?;

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let location = backups.location("backup")?;
    let backup = ["backup", "-c", ORIGINAL, "--to", &location];
    backups.expect_success(&cluster, &backup).await?;
    let restore = ["restore", "--from", &location, "--as", RESTORED];
    backups.expect_success(&cluster, &restore).await?;
    // Without these images, the collection looks like that of an interrupted restore.
    client.delete(RESTORED, &["pending-1", "pending-2"]).await?;

    let later_writes = ["updated", "recreated", "new"].map(|id| versioned_image(id, 3));
    client.store(RESTORED, later_writes.to_vec(), TIMEOUT).await?;
    let resume = [&restore[..], &["--resume"]].concat();
    // The image "new" fails the final comparison of the image counts.
    backups
        .expect_failure(&cluster, &resume, "has 4 images, but 3 were restored")
        .await?;
    let versions = stored_versions().await?;
    ensure!(versions == [Some(1), None, Some(3)], "after resuming: {versions:?}");

    client.store(RESTORED, later_writes.into(), TIMEOUT).await?;
    let versions = stored_versions().await?;
    ensure!(versions == [Some(3); 3], "after the replay: {versions:?}");
    Ok(())
}
