//! Checks that duplicate groups do not depend on insertion order, sharding, node failures or hash slot moves.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use omma_client::proto::duplicate_service_client::DuplicateServiceClient;
use omma_client::proto::*;
use omma_client::{Omma, image_from_content};
use omma_integration_tests::client::request_id;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::convergence::{Shape, not_converged};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::vectors::{generator, seed};
use rand::seq::SliceRandom;

use super::variants;

pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
/// The scenes look similar to the model. With more of them, it would miss some candidates, and the test would measure
/// the model.
const SCENES: u64 = 3;
/// The number of small, unrelated images that are added so that the job takes several steps.
const FILLER_IMAGES: u64 = 100;

pub(super) async fn store(omma: &Omma, collection: &str, images: &[NewImage]) -> Result<()> {
    for batch in images.chunks(16) {
        for outcome in omma.upsert_images(collection, batch.to_vec()).await? {
            outcome.result?;
        }
    }
    Ok(())
}

/// Runs duplicate detection, after any job that is still running, and returns the groups.
async fn groups(omma: &Omma) -> Result<Vec<DuplicateGroup>> {
    let job_id = omma.find_duplicates("photos").await?.job_id;
    let job = tokio::time::timeout(TIMEOUT, omma.wait_for_job(job_id, |_| {})).await??;
    ensure!(job.state() == JobState::Done, "{job:?}");
    Ok(omma
        .list_duplicates("photos", DuplicateKind::Unspecified, String::new())
        .await?
        .groups)
}

/// Starts a cluster with the empty collection `photos`.
pub(super) async fn start(options: ClusterOptions) -> Result<(Cluster, Omma)> {
    let cluster = Cluster::start(options).await?;
    let omma = Omma::connect(cluster.address()?).await?.with_unlimited_retries(TIMEOUT);
    omma.create_collection("photos", None).await?;
    Ok((cluster, omma))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: finds duplicates in two clusters"]
async fn any_cluster_finds_the_same_groups() -> Result<()> {
    let files = (0..SCENES)
        .map(variants)
        .collect::<Result<Vec<_>>>()?
        .into_iter()
        .flatten();
    let mut images: Vec<_> = files.map(|(id, bytes)| image_from_content(id, bytes)).collect();
    for n in 0..FILLER_IMAGES {
        images.push(image_from_content(
            format!("other-{n}"),
            jpeg(&draw(1000 + n, 120, 90), 90)?,
        ));
    }

    let (single, omma) = start(ClusterOptions::single("duplicates_single")).await?;
    store(&omma, "photos", &images).await?;
    let expected = groups(&omma).await?;
    let sizes: Vec<_> = expected.iter().map(|group| group.images.len()).collect();
    let ids: Vec<_> = expected
        .iter()
        .flat_map(|group| &group.images)
        .map(|image| &image.id)
        .collect();
    ensure!(sizes == [5; SCENES as usize], "{ids:?}");
    check_retries_are_idempotent(&single, &omma).await?;
    drop(single);

    images.shuffle(&mut generator(seed("duplicates"), 0));
    let (cluster, omma) = start(ClusterOptions::named("duplicates_faults")).await?;
    let (earlier, later) = images.split_at(images.len() / 4);
    store(&omma, "photos", earlier).await?;
    groups(&omma).await?;
    store(&omma, "photos", later).await?;
    let job_id = omma.find_duplicates("photos").await?.job_id;
    while omma.get_job(job_id).await?.done_count == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    cluster.kill_all()?;
    for node in 0..cluster.nodes() {
        cluster.restart(node)?;
    }
    omma.set_group_count(4).await?;
    ensure!(groups(&omma).await? == expected, "after a kill");

    let has_moved = async |_: &Cluster, status: GetClusterStatusResponse| {
        ensure!(
            status.groups.iter().any(|group| group.group_id == 4) && omma.list_slot_moves().await?.is_empty(),
            "slots still move"
        );
        Ok(())
    };
    cluster.wait_until("a fourth group", TIMEOUT, has_moved).await?;
    ensure!(
        omma.list_duplicates("photos", DuplicateKind::Unspecified, String::new())
            .await?
            .groups
            == expected,
        "after a move"
    );
    ensure!(groups(&omma).await? == expected, "after another job");

    let check_converged = async |cluster: &Cluster, status| {
        not_converged(
            &status,
            Shape {
                groups: 4,
                ..cluster.shape()
            },
        )
        .map_or(Ok(()), |reason| Err(anyhow!(reason)))
    };
    cluster.wait_until("equal replicas", TIMEOUT, check_converged).await
}

async fn check_retries_are_idempotent(cluster: &Cluster, omma: &Omma) -> Result<()> {
    let mut client = DuplicateServiceClient::new(cluster.client()?.authenticated_channel());
    let find = FindDuplicatesRequest {
        collection: "photos".into(),
        request_id: request_id(),
    };
    let first = client
        .find_duplicates(find.clone())
        .await?
        .into_inner()
        .job
        .unwrap_or_default();
    omma.wait_for_job(first.job_id, |_| {}).await?;
    ensure!(
        client
            .find_duplicates(find)
            .await?
            .into_inner()
            .job
            .is_some_and(|job| job.job_id == first.job_id)
    );

    let ids = vec!["0-small.jpg".to_owned()];
    let base = DecideDuplicatesRequest {
        collection: "photos".into(),
        ..Default::default()
    };
    let hide = DecideDuplicatesRequest {
        hide: ids.clone(),
        request_id: request_id(),
        ..base.clone()
    };
    client.decide_duplicates(hide.clone()).await?;
    omma.decide_duplicates(DecideDuplicatesRequest { unhide: ids, ..base })
        .await?;
    client.decide_duplicates(hide).await?;

    let counts = omma
        .list_duplicates("photos", DuplicateKind::Unspecified, String::new())
        .await?
        .counts;
    ensure!(counts.iter().all(|count| count.hidden_count == 0), "{counts:?}");
    Ok(())
}
