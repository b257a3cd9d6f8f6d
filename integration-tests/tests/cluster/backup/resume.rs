//! Checks that an unfinished restore excludes all other writes, and that no restore undoes what a client wrote.

use anyhow::{Context, Result, ensure};
use omma_client::{ClientError, Omma, image_from_embedding};
use omma_common::error::Reason;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{AttributeUpdate, BackupImage, DeleteImagesRequest, NewImage};

use super::{Backups, COLLECTION, TIMEOUT, backup_id, connect, create};

const COPY: &str = "copy";

fn versioned_image(id: &str, version: u64) -> NewImage {
    NewImage {
        external_version: Some(version),
        ..image_from_embedding(id, vec![1.0, 0.0])
    }
}

/// Returns the images and tombstones of a small collection, ordered by ID.
async fn read_records(omma: &Omma, name: &str) -> Result<Vec<BackupImage>> {
    let mut records = Vec::new();
    for group in omma.begin_backup(name, &[]).await?.group_backups {
        records.extend(omma.read_backup(name, &group.backup_token, "").await?.images);
    }
    records.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(records)
}

async fn delete_with_version(cluster: &Cluster, name: &str, id: &str, version: u64) -> Result<()> {
    let delete = DeleteImagesRequest {
        collection: name.into(),
        ids: vec![id.into()],
        external_versions: [(id.into(), version)].into(),
        ..Default::default()
    };
    cluster.client()?.images().delete_images(delete).await?;
    Ok(())
}

fn reason<T>(result: Result<T, ClientError>) -> Option<Reason> {
    result.err()?.reason()
}

/// Checks that every kind of write to [`COPY`] is rejected, and its backup too.
async fn check_closed(omma: &Omma) -> Result<()> {
    let update = AttributeUpdate {
        id: "changed".into(),
        remove_others: true,
        ..Default::default()
    };
    let reasons = [
        reason(omma.upsert_images(COPY, vec![versioned_image("new", 1)]).await),
        reason(omma.update_attributes(COPY, vec![update]).await),
        reason(omma.delete_images(COPY, vec!["changed".into()]).await),
        reason(omma.drop_field(COPY, "default").await),
        reason(omma.begin_backup(COPY, &[]).await),
    ];
    ensure!(reasons == [Some(Reason::RestoreUnfinished); 5], "{reasons:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_never_undoes_the_write_of_a_client() -> Result<()> {
    let options = ClusterOptions::single("resumed_restore");
    let cluster = Cluster::start(ClusterOptions { groups: 2, ..options }).await?;
    let omma = connect(&cluster).await?;
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let location = backups.location("backup")?;
    let backup = ["backup", "-c", COLLECTION, "--to", &location];

    create(&cluster, COLLECTION, &["changed", "deleted", "untouched"]).await?;
    delete_with_version(&cluster, COLLECTION, "recreated", 2).await?;
    let first = backups.expect_success(&cluster, &backup).await?;
    backups.expect_success(&cluster, &backup).await?;
    let records = read_records(&omma, COLLECTION).await?;
    let metadata = omma.begin_backup(COLLECTION, &[]).await?.metadata;
    let metadata = metadata.context("no metadata")?;

    // Restore the first backup into an emptied collection, and stop after one image.
    create(&cluster, COPY, &["untouched"]).await?;
    let restore_id = format!("{}/{COLLECTION}", backup_id(&first)?);
    let rejection = reason(omma.begin_restore(COPY, metadata.clone(), &restore_id).await);
    ensure!(rejection == Some(Reason::CollectionExists), "{rejection:?}");
    delete_with_version(&cluster, COPY, "untouched", 7).await?;
    let unmarked = omma.get_collection(COPY).await?;
    let target = omma.begin_restore(COPY, metadata, &restore_id).await?;
    omma.restore_images(&target, records[..1].to_vec()).await?;

    check_closed(&omma).await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    check_closed(&omma).await?;
    let rejection = reason(omma.restore_images(&unmarked, records.clone()).await);
    ensure!(rejection == Some(Reason::RestoreUnfinished), "{rejection:?}");
    backups
        .expect_failure(&cluster, &["backup", "--all", "--to", &location], "is unfinished")
        .await?;

    let resume_newest = ["restore", "--from", &location, "--as", COPY, "--resume"];
    backups.expect_failure(&cluster, &resume_newest, &restore_id).await?;
    let resume = [&resume_newest[..], &["--backup", backup_id(&first)?]].concat();
    backups.expect_success(&cluster, &resume).await?;
    ensure!(read_records(&omma, COPY).await? == records);

    for name in [COPY, COLLECTION] {
        let images = ["changed", "recreated"].map(|id| versioned_image(id, 3));
        cluster.client()?.store(name, images.into(), TIMEOUT).await?;
        omma.delete_images(name, vec!["deleted".into()]).await?;
    }
    let written = read_records(&omma, COPY).await?;

    let rejection = reason(omma.restore_images(&target, records.clone()).await);
    ensure!(rejection == Some(Reason::NotRestoring), "a late batch: {rejection:?}");
    ensure!(backups.expect_success(&cluster, &resume).await?["already_restored"] == true);
    let without_deleted = records.iter().filter(|record| record.id != "deleted").cloned();
    ensure!(omma.restore_images(&unmarked, without_deleted.collect()).await? == 0);
    ensure!(read_records(&omma, COPY).await? == written);

    let resume_original = ["restore", "--from", &location, "--resume"];
    backups
        .expect_failure(&cluster, &resume_original, "is not being restored")
        .await
}
