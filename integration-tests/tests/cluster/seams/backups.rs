//! A backup is one snapshot of a collection and all its metadata, whatever changes while it is read.

use anyhow::{Context, Result, ensure};
use omma_client::attributes::string;
use omma_client::{Omma, filter, image_from_content};
use omma_proto::v1::{CreateSubscriptionRequest, DecideDuplicatesRequest, ImageIds};

use super::content::Content;
use super::sample::{self, REGIONS};
use super::{about, backfilled, events, group_duplicates, store};
use crate::backup::Backups;
use crate::backup::identity::{during, printed};

const NAME: &str = "changing";
/// Each subscription is named after its field.
const WATCHED: [&str; 2] = ["learned", "own"];

/// Gives the collection what each feature keeps.
async fn prepare(omma: &Omma) -> Result<()> {
    sample::create(omma, NAME).await?;
    // A restored collection has no such gap among the ids of its fields.
    omma.drop_field(NAME, "published").await?;
    store(omma, NAME, vec![sample::image("apart")?]).await?;
    group_duplicates(omma, NAME).await?;
    let not_duplicates = vec![ImageIds {
        ids: vec!["long".into(), "other".into()],
    }];
    let keep = vec!["apart".into()];
    let hide = vec!["twin".into()];
    omma.decide_duplicates(DecideDuplicatesRequest {
        keep,
        hide,
        not_duplicates,
        ..about(NAME)
    })
    .await?;
    for field in WATCHED {
        let request = CreateSubscriptionRequest {
            collection: NAME.into(),
            subscription: field.into(),
            field: field.into(),
            image_id: "scene".into(),
            filter: Some(filter::equals("name", string("wanted"))),
            min_score: Some(0.9),
            ..Default::default()
        };
        omma.create_subscription(request).await?;
    }
    sample::set_default(omma, NAME, "learned").await
}

/// Leaves nothing of that as it was. The name `own` then means another field.
async fn change(omma: &Omma) -> Result<()> {
    for name in WATCHED {
        omma.delete_subscription(NAME, name).await?;
    }
    sample::set_default(omma, NAME, "background").await?;
    for field in ["own-learned", "own", "learned", REGIONS, "whole"] {
        omma.drop_field(NAME, field).await?;
    }
    omma.add_field(NAME, sample::supplied(2)).await?;
    let reset = ["apart", "twin", "long", "other"].map(str::to_owned).into();
    omma.decide_duplicates(DecideDuplicatesRequest { reset, ..about(NAME) })
        .await?;
    omma.delete_images(NAME, vec!["scene".into()]).await?;
    let images =
        [("long", "other"), ("new", "long")].map(|(id, shows)| Ok(image_from_content(id, sample::picture(shows)?)));
    store(omma, NAME, images.into_iter().collect::<Result<_>>()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_change_is_restored_exactly_also_in_another_cluster() -> Result<()> {
    let (first, second) = tokio::try_join!(sample::start("seams_backup", 2), sample::start("seams_restore", 3))?;
    let (cluster, omma) = &first;
    let folder = tempfile::tempdir()?;
    prepare(omma).await?;
    let before = Content::of(omma, NAME).await?;
    ensure!(
        before.found.iter().eq(["apart", "long", "scene"]),
        "the twin is not hidden: {:?}",
        before.found
    );

    let backups = Backups::in_folder(folder.path());
    let place = backups.place("one")?;
    let backup = backups.omma(cluster, &["backup", NAME, "--to", &place])?;
    let taken = printed(&during(backup, &backups.folder("one"), async || change(omma).await).await?)?;
    ensure!(
        taken["images"] == 5 && omma.get_collection(NAME).await?.fields.len() == 2,
        "{taken}"
    );

    for (cluster, omma) in [&first, &second] {
        backups
            .succeed(cluster, &["restore", "--from", &place, "--as", "again"])
            .await?;
        before.is_in(omma, "again").await?;
        store(
            omma,
            "again",
            vec![sample::image("unwanted")?, sample::image("wanted")?],
        )
        .await?;
        for name in WATCHED {
            let ids = events(omma, "again", name, &mut String::new()).await?;
            ensure!(
                ids == ["wanted"],
                "the restored subscription {name} has events of {ids:?}"
            );
        }
    }

    let resume = ["restore", "--from", &place, "--as", "again", "--resume"];
    omma.delete_images("again", vec!["unwanted".into(), "wanted".into()])
        .await?;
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
    backups
        .fail(cluster, &resume, "another subscription of the same name")
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_job_that_completes_a_restore_leaves_the_default_alone() -> Result<()> {
    let (cluster, omma) = sample::start("seams_default", 1).await?;
    let folder = tempfile::tempdir()?;
    sample::create(&omma, NAME).await?;
    let jobs = omma.list_jobs(Some(NAME)).await?;
    omma.pause_job(
        jobs.iter()
            .find(|job| job.field == "background")
            .context("no job follows")?
            .job_id,
    )
    .await?;
    // The step that was running may still see the first of these.
    let mut late = 0;
    while omma
        .get_collection(NAME)
        .await?
        .fields
        .iter()
        .all(|field| field.image_count() + 2 > 4 + late)
    {
        ensure!(late < 1_000, "the paused job goes on");
        store(&omma, NAME, vec![sample::image(&format!("late-{late}"))?]).await?;
        late += 1;
    }
    let backups = Backups::in_folder(folder.path());
    backups
        .succeed(&cluster, &["backup", NAME, "--to", &backups.place("one")?])
        .await?;
    backups
        .succeed(
            &cluster,
            &["restore", "--from", &backups.place("one")?, "--as", "again"],
        )
        .await?;
    backfilled(&omma, "again").await?;
    for job in omma.list_jobs(Some("again")).await? {
        omma.wait_for_job(job.job_id, |_| {}).await?;
    }
    let restored = omma.get_collection("again").await?;
    ensure!(
        restored.default_field == "whole" && restored.image_count() == 4 + late,
        "{restored:?}"
    );
    Ok(())
}
