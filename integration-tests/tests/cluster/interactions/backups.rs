//! A backup is a consistent snapshot of a collection and its metadata, even under concurrent changes.

use anyhow::{Context, Result, ensure};
use omma_client::attributes::string;
use omma_client::{Omma, filter, image_from_content};
use omma_proto::v1::{CreateSubscriptionRequest, DecideDuplicatesRequest, ImageIds};

use super::content::Content;
use super::sample::{self, REGIONS};
use super::{empty_decisions, events, group_duplicates, store, wait_for_backfills};
use crate::backup::Backups;
use crate::backup::identity::{backup_with_concurrent_change, parse_output};

const COLLECTION: &str = "changing";
/// Each subscription is named after its field.
const SUBSCRIBED_FIELDS: [&str; 2] = ["learned", "own"];

/// Creates a collection with state from every feature.
async fn prepare(omma: &Omma) -> Result<()> {
    sample::create(omma, COLLECTION).await?;

    // Leave a gap in the field IDs, which the restored collection will not have.
    omma.drop_field(COLLECTION, "published").await?;
    store(omma, COLLECTION, vec![sample::image("apart")?]).await?;
    group_duplicates(omma, COLLECTION).await?;
    let not_duplicates = vec![ImageIds {
        ids: vec!["long".into(), "other".into()],
    }];
    let keep = vec!["apart".into()];
    let hide = vec!["twin".into()];
    omma.decide_duplicates(DecideDuplicatesRequest {
        keep,
        hide,
        not_duplicates,
        ..empty_decisions(COLLECTION)
    })
    .await?;
    for field in SUBSCRIBED_FIELDS {
        let request = CreateSubscriptionRequest {
            collection: COLLECTION.into(),
            subscription: field.into(),
            field: field.into(),
            image_id: "scene".into(),
            filter: Some(filter::equals("name", string("wanted"))),
            min_score: Some(0.9),
            ..Default::default()
        };
        omma.create_subscription(request).await?;
    }
    sample::set_default(omma, COLLECTION, "learned").await
}

/// Changes everything that `prepare` set up, and replaces the supplied field with a new one of the same name.
async fn change(omma: &Omma) -> Result<()> {
    for name in SUBSCRIBED_FIELDS {
        omma.delete_subscription(COLLECTION, name).await?;
    }
    sample::set_default(omma, COLLECTION, "background").await?;
    for field in ["own-learned", "own", "learned", REGIONS, "whole"] {
        omma.drop_field(COLLECTION, field).await?;
    }
    omma.add_field(COLLECTION, sample::supplied(2)).await?;
    let reset = ["apart", "twin", "long", "other"].map(str::to_owned).into();
    omma.decide_duplicates(DecideDuplicatesRequest {
        reset,
        ..empty_decisions(COLLECTION)
    })
    .await?;
    omma.delete_images(COLLECTION, vec!["scene".into()]).await?;
    let images = [("long", "other"), ("new", "long")]
        .map(|(id, source_id)| Ok(image_from_content(id, sample::image_file(source_id)?)));
    store(omma, COLLECTION, images.into_iter().collect::<Result<_>>()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_taken_during_changes_restores_exactly_in_any_cluster() -> Result<()> {
    let (first, second) = tokio::try_join!(sample::start("seams_backup", 2), sample::start("seams_restore", 3))?;
    let (cluster, omma) = &first;
    let folder = tempfile::tempdir()?;
    prepare(omma).await?;
    let before = Content::read(omma, COLLECTION).await?;
    ensure!(
        before.found.iter().eq(["apart", "long", "scene"]),
        "the twin is not hidden: {:?}",
        before.found
    );

    let backups = Backups::in_folder(folder.path());
    let place = backups.location("one")?;
    let backup = backups.command(cluster, &["backup", "-c", COLLECTION, "--to", &place])?;
    let report = parse_output(
        &backup_with_concurrent_change(
            backup,
            &backups.folder("one/collections").join(COLLECTION),
            async || change(omma).await,
        )
        .await?,
    )?;
    ensure!(
        report["images"] == 5 && omma.get_collection(COLLECTION).await?.fields.len() == 2,
        "{report}"
    );

    for (cluster, omma) in [&first, &second] {
        backups
            .expect_success(cluster, &["restore", "--from", &place, "--as", "again"])
            .await?;
        before.check_matches(omma, "again").await?;
        store(
            omma,
            "again",
            vec![sample::image("unwanted")?, sample::image("wanted")?],
        )
        .await?;
        for name in SUBSCRIBED_FIELDS {
            let ids = events(omma, "again", name, &mut String::new()).await?;
            ensure!(
                ids == ["wanted"],
                "the restored subscription {name} has events of {ids:?}"
            );
        }
    }

    let restore = ["restore", "--from", &place, "--as", "again"];
    omma.delete_subscription("again", "own").await?;
    let collection = "again".into();
    let subscription = "own".into();
    let image_id = "long".into();
    let other = CreateSubscriptionRequest {
        collection,
        subscription,
        image_id,
        min_score: Some(0.5),
        ..Default::default()
    };
    omma.create_subscription(other).await?;
    let ids = Content::read(omma, "again")
        .await?
        .stored
        .into_iter()
        .map(|image| image.id);
    omma.delete_images("again", ids.collect()).await?;
    backups
        .expect_failure(cluster, &restore, "a different subscription with the same name")
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backfill_after_a_restore_keeps_the_default_field() -> Result<()> {
    let (cluster, omma) = sample::start("seams_default", 1).await?;
    let folder = tempfile::tempdir()?;
    sample::create(&omma, COLLECTION).await?;
    let jobs = omma.list_jobs(Some(COLLECTION)).await?;
    omma.pause_job(
        jobs.iter()
            .find(|job| job.field == "background")
            .context("no background job")?
            .job_id,
    )
    .await?;

    // A job step that was already running may still process the first of these images.
    let mut added_count = 0;
    while omma
        .get_collection(COLLECTION)
        .await?
        .fields
        .iter()
        .all(|field| field.image_count() + 2 > 4 + added_count)
    {
        ensure!(added_count < 1_000, "the paused job is still running");
        store(&omma, COLLECTION, vec![sample::image(&format!("late-{added_count}"))?]).await?;
        added_count += 1;
    }

    let backups = Backups::in_folder(folder.path());
    backups
        .expect_success(
            &cluster,
            &["backup", "-c", COLLECTION, "--to", &backups.location("one")?],
        )
        .await?;
    backups
        .expect_success(
            &cluster,
            &["restore", "--from", &backups.location("one")?, "--as", "again"],
        )
        .await?;
    wait_for_backfills(&omma, "again").await?;
    for job in omma.list_jobs(Some("again")).await? {
        omma.wait_for_job(job.job_id, |_| {}).await?;
    }

    let restored = omma.get_collection("again").await?;
    ensure!(
        restored.default_field == "whole" && restored.image_count() == 4 + added_count,
        "{restored:?}"
    );
    Ok(())
}
