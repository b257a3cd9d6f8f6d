//! The quorum is lost during resharding, and the survivor is killed during the recovery.

use omma_integration_tests::convergence::image_count;
use omma_integration_tests::note;
use omma_integration_tests::replicas::node_metadata;
use omma_integration_tests::vectors::{generator, seed};
use rand::RngExt;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn kills_during_a_recovery_lose_nothing_more() -> Result<()> {
    recover_with_kills("quorum_loss_kills").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeated runs"]
async fn nightly_kills_during_many_recoveries_lose_nothing_more() -> Result<()> {
    for _ in 0..12 {
        recover_with_kills("quorum_loss_many_kills").await?;
    }
    Ok(())
}

async fn recover_with_kills(name: &str) -> Result<()> {
    let mut rng = generator(seed(name), 0);
    let cluster = start_with_images(ClusterOptions::named(name)).await?;
    let count_in_log = |node, text| anyhow::Ok(cluster.shard_process(node)?.log()?.matches(text).count());

    let move_steps = rng.random_range(1..=7);
    run_cli(&cluster, "omma cluster groups 2 --no-wait").await?;
    poll_until("slots are moving", || {
        let counts = (0..3).map(|node| count_in_log(node, "executed a slot move step"));
        Ok(counts.sum::<Result<usize>>()? >= move_steps)
    })
    .await?;
    destroy(&cluster, &[1, 2])?;

    let request = confirmation(&dry_run(&cluster).await?);
    let mut interruption_count = 0;
    for max_delay_millis in [1, 50, 600] {
        let earlier_attempts = count_in_log(0, "entered a new cluster generation")?;
        let mut client = cluster.client()?.cluster();
        let attempt_request = request.clone();
        let attempt = tokio::spawn(async move { client.recover_cluster(attempt_request).await });
        poll_until("the recovery has begun", || {
            Ok(attempt.is_finished() || count_in_log(0, "entered a new cluster generation")? > earlier_attempts)
        })
        .await?;
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..max_delay_millis))).await;
        cluster.kill(0)?;
        attempt.abort();

        cluster.restart(0)?;
        interruption_count += u32::from(dry_run(&cluster).await?.state() == RecoveryState::Interrupted);
    }
    recover(&cluster, &request).await?;
    ensure!(count_readable(&cluster, 0..IMAGE_COUNT).await? == IMAGE_COUNT);
    write(&cluster, IMAGE_COUNT..2 * IMAGE_COUNT).await?;
    note!("lost the quorum after {move_steps} steps of a slot move; interrupted {interruption_count} recoveries");

    cluster.restart(1)?;
    cluster.restart(2)?;
    cluster
        .wait_until("the resharding has finished", TIMEOUT, async |cluster, status| {
            let metadata = node_metadata(cluster, 0).await?;
            ensure!(
                metadata.groups.len() == 2 && metadata.slot_moves.is_empty(),
                "{metadata:?}"
            );
            ensure!(image_count(&status) == 2 * IMAGE_COUNT, "{status:?}");
            Ok(())
        })
        .await?;
    ensure!(count_readable(&cluster, 0..2 * IMAGE_COUNT).await? == 2 * IMAGE_COUNT);
    Ok(())
}
