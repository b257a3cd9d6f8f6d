//! Checks that a single duplicate detection job finds all duplicates, even if their hash slots move while it runs.
//!
//! Both copies of each pair are in slots that move together. Otherwise, the search for one copy would still find the
//! other one after the job has missed it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use omma_client::proto::{DuplicateKind, JobState, NewImage};
use omma_client::{Omma, image_from_content};
use omma_cluster::slot::{SLOT_COUNT, slot_of};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};

use super::faults::{TIMEOUT, start, store};
use crate::slots::shared;

/// Returns two copies of the image for `seed`. A cluster with two shard groups keeps both in its second group.
fn moving_pair(seed: u64) -> Result<Vec<NewImage>> {
    let content = jpeg(&draw(seed, 120, 90), 90)?;
    let ids = (0..).map(|number| format!("copy-{number}"));
    let moving_ids = ids.filter(|id| slot_of(id) >= SLOT_COUNT / 2).take(2);
    Ok(moving_ids.map(|id| image_from_content(id, content.clone())).collect())
}

/// Returns images without duplicates, which make the matching phase of a job take longer.
fn unrelated_images(count: u64) -> Result<Vec<NewImage>> {
    const FIRST_SEED: u64 = 1_000_000;
    let mut images = Vec::new();
    for number in 0..count {
        let content = jpeg(&draw(FIRST_SEED + number, 120, 90), 90)?;
        images.push(image_from_content(format!("other-{number}"), content));
    }
    Ok(images)
}

/// Moves half of the slots to a second shard group, and back.
async fn split_and_merge(cluster: &Cluster, omma: &Omma) -> Result<()> {
    for group_count in [2, 1] {
        omma.set_group_count(group_count).await?;
        shared(cluster, group_count as usize).await?;
    }
    Ok(())
}

/// Waits for a job, and checks that it has grouped the [`moving_pair`].
async fn check_pair_is_found(omma: &Omma, collection: &str, job_id: u64) -> Result<()> {
    let job = tokio::time::timeout(TIMEOUT, omma.wait_for_job(job_id, |_| {})).await??;
    ensure!(job.state() == JobState::Done, "{job:?}");

    let page = omma
        .list_duplicates(collection, DuplicateKind::Unspecified, String::new())
        .await?;
    let mut images = page.groups.iter().flat_map(|group| &group.images);
    ensure!(
        images.any(|image| image.id.starts_with("copy-")),
        "job {job_id} has missed the duplicates in {collection}"
    );
    Ok(())
}

/// Replaces the pair with a new one, and runs a job to find it. Repeats this until `should_stop` is set.
async fn find_new_pairs(omma: &Omma, collection: &str, should_stop: &AtomicBool) -> Result<()> {
    let mut seed = 0;
    while !should_stop.load(Ordering::Relaxed) {
        store(omma, collection, &moving_pair(seed)?).await?;
        let job_id = omma.find_duplicates(collection).await?.job_id;
        check_pair_is_found(omma, collection, job_id).await?;
        seed += 1;
    }
    Ok(())
}

/// A slot move blocks writes to its slots. The test needs this to happen between the search and the write of a job's
/// last step, so it keeps several short jobs running during each move.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: reshards repeatedly"]
async fn a_job_finds_duplicates_whose_slots_move_during_its_last_step() -> Result<()> {
    const COLLECTIONS: usize = 10;
    const ROUNDS: usize = 4;

    let (cluster, omma) = start(ClusterOptions::single("duplicates_moving")).await?;
    let collections: Vec<_> = (0..COLLECTIONS).map(|number| format!("photos-{number}")).collect();
    for collection in &collections {
        omma.create_collection(collection, None).await?;
        store(&omma, collection, &unrelated_images(3)?).await?;
    }

    let is_resharding_done = AtomicBool::new(false);
    let reshard = async {
        for _ in 0..ROUNDS {
            split_and_merge(&cluster, &omma).await?;
        }
        is_resharding_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    let searches = collections
        .iter()
        .map(|collection| find_new_pairs(&omma, collection, &is_resharding_done));
    tokio::try_join!(reshard, try_join_all(searches))?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: reshards twice"]
async fn a_paused_job_finds_duplicates_whose_slots_have_left_and_returned() -> Result<()> {
    let (cluster, omma) = start(ClusterOptions::single("duplicates_returning")).await?;
    // The job is paused while it is still busy with these images.
    store(&omma, "photos", &unrelated_images(100)?).await?;
    store(&omma, "photos", &moving_pair(0)?).await?;

    let job_id = omma.find_duplicates("photos").await?.job_id;
    let wait_for_first_step = async {
        loop {
            let job = omma.get_job(job_id).await?;
            if job.remaining_count + job.done_count > 0 {
                return anyhow::Ok(());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait_for_first_step).await??;
    omma.pause_job(job_id).await?;

    split_and_merge(&cluster, &omma).await?;
    omma.resume_job(job_id).await?;
    check_pair_is_found(&omma, "photos", job_id).await
}
