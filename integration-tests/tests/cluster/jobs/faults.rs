//! Runs each kind of job with killed sandbox processes, a paused backfill, and full memory. Linux only, because it
//! relies on `/proc`.
#![cfg(target_os = "linux")]

use std::process::Command;

use omma_integration_tests::admin;
use omma_proto::attributes::boolean;

use super::*;

const PAIRS: u64 = 4;

/// Sends a signal to the node's sandbox processes, which decode and compare images.
fn signal_children(cluster: &Cluster, signal: &str) -> Result<()> {
    let threads = std::fs::read_dir(format!(
        "/proc/{}/task",
        cluster.shard_process(0)?.pid().context("no node")?
    ))?;
    let children: String = threads
        .flatten()
        .filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok())
        .collect();
    // Some may have ended meanwhile.
    Command::new("sh")
        .args(["-c", &format!("kill -{signal} {children}")])
        .output()?;
    Ok(())
}

async fn fill(cluster: &Cluster, name: &str) -> Result<()> {
    let mut image_to_delete = image_from_content("doomed", jpeg(&scene(99), 90)?);
    image_to_delete.attributes.insert("doomed".into(), boolean(true));
    cluster
        .client()?
        .store(name, [pairs(PAIRS)?, vec![image_to_delete]].concat(), TIMEOUT)
        .await
        .map(drop)
}

/// Starts a job of each kind: a deletion, a backfill, and finding duplicates.
async fn start_jobs(omma: &Omma, name: &str) -> Result<[u64; 3]> {
    Ok([
        omma.start_deletion(name, filter::exists("doomed")).await?.job_id,
        omma.add_field(name, sharpness()).await?.job_id,
        omma.find_duplicates(name).await?.job_id,
    ])
}

/// Resumes any failed jobs, waits for all of them, and returns a summary of the resulting collection.
async fn finish_and_summarize(omma: &Omma, name: &str, jobs: [u64; 3]) -> Result<String> {
    for job_id in jobs {
        if wait_for_job(omma, job_id).await?.state() == JobState::Failed {
            omma.resume_job(job_id).await?;
        }
        ensure!(
            expect_done(omma, job_id).await?.skipped_count == 0,
            "job {job_id} has skipped images"
        );
    }

    let images = omma.list_images(name, &Default::default(), "").await?.images;
    let values: Option<Vec<_>> = images
        .iter()
        .map(|image| Some((&image.id, image.fields.get("sharpness")?)))
        .collect();
    let values = values.context("an image lacks the field")?;
    let groups = groups(omma, name).await?;
    ensure!(
        (values.len(), groups.len()) == (2 * PAIRS as usize, PAIRS as usize),
        "{name}: {values:?} {groups:?}"
    );
    Ok(format!("{values:?} {groups:?}"))
}

/// Kills the sandbox processes during the job that needs them for `work`. The other job runs afterwards, so that it
/// does not compete for CPU.
async fn with_killed_children(cluster: &Cluster, omma: &Omma, work: &str) -> Result<String> {
    let kill_count = || {
        anyhow::Ok(
            cluster
                .shard_process(0)?
                .log()?
                .matches(&format!("{work} images was killed"))
                .count(),
        )
    };

    // There is no way to observe that a child has received its task. If it was killed too early, retry with a longer
    // wait.
    for millis in [500, 2_000, 8_000] {
        let name = &format!("{work}-{millis}");
        let before = kill_count()?;
        omma.create_collection(name, None).await?;
        fill(cluster, name).await?;
        let deletion = omma.start_deletion(name, filter::exists("doomed")).await?.job_id;
        let start = async |decodes| {
            if decodes {
                anyhow::Ok(omma.add_field(name, sharpness()).await?.job_id)
            } else {
                Ok(omma.find_duplicates(name).await?.job_id)
            }
        };
        // Pause the children, so that they cannot finish their tasks before they are killed.
        signal_children(cluster, "STOP")?;
        let first = start(work == "decodes").await?;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        signal_children(cluster, "KILL")?;
        let summary = finish_and_summarize(omma, name, [deletion, first, start(work != "decodes").await?]).await?;
        if kill_count()? > before {
            return Ok(summary);
        }
    }
    anyhow::bail!("no child that {work} images was killed during a task")
}

async fn with_paused_backfill(cluster: &Cluster, omma: &Omma) -> Result<String> {
    let backfill = create_with_background_model(cluster, omma, "late").await?;
    omma.pause_job(backfill).await?;
    fill(cluster, "late").await?;
    let jobs = start_jobs(omma, "late").await?;
    expect_failed(omma, jobs[2], &format!("omma jobs resume {backfill}")).await?;
    omma.resume_job(backfill).await?;
    finish_and_summarize(omma, "late", jobs).await
}

async fn with_full_memory(cluster: &Cluster, omma: &Omma) -> Result<String> {
    cluster.kill(0)?;
    cluster.shard_process(0)?.start_with(&["--max-memory-mib", "64"])?;
    cluster.wait_converged(TIMEOUT).await?;
    let jobs @ [deletion, backfill, duplicates] = start_jobs(omma, "full").await?;
    expect_done(omma, deletion).await?;
    expect_failed(omma, backfill, "--max-memory-mib").await?;
    expect_failed(omma, duplicates, "--max-memory-mib").await?;
    let metrics = admin::metrics(cluster.admin_ports()[0]).await?;
    ensure!(admin::sum(&metrics, "omma_jobs", &[("state", "failed")]) == Some(2.0));
    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_converged(TIMEOUT).await?;
    finish_and_summarize(omma, "full", jobs).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs each kind of job five times"]
async fn interrupted_jobs_produce_the_same_result_or_fail_with_a_reason() -> Result<()> {
    let (cluster, omma) = start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("jobs_disturbed")
    })
    .await?;
    for name in ["undisturbed", "full"] {
        omma.create_collection(name, None).await?;
        fill(&cluster, name).await?;
    }

    let expected = finish_and_summarize(&omma, "undisturbed", start_jobs(&omma, "undisturbed").await?).await?;
    for work in ["decodes", "compares"] {
        assert_eq!(with_killed_children(&cluster, &omma, work).await?, expected);
    }
    assert_eq!(with_paused_backfill(&cluster, &omma).await?, expected);
    assert_eq!(with_full_memory(&cluster, &omma).await?, expected);
    Ok(())
}
