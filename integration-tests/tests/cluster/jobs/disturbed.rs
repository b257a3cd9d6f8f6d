//! Each kind of job with killed children, a late model and full memory. Only Linux tells of children and memory.
#![cfg(target_os = "linux")]

use std::process::Command;

use omma_integration_tests::admin;
use omma_proto::attributes::boolean;

use super::*;

const PAIRS: u64 = 4;

/// Sends a signal to the decoders and comparers of the node.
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
    let mut doomed = image_from_content("doomed", jpeg(&scene(99), 90)?);
    doomed.attributes.insert("doomed".into(), boolean(true));
    cluster
        .client()?
        .store(name, [pairs(PAIRS)?, vec![doomed]].concat(), PATIENCE)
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

/// Resumes the jobs that have failed, and describes all that they have made of the collection.
async fn result(omma: &Omma, name: &str, jobs: [u64; 3]) -> Result<String> {
    for job_id in jobs {
        if settled(omma, job_id).await?.state() == JobState::Failed {
            omma.resume_job(job_id).await?;
        }
        ensure!(
            done(omma, job_id).await?.skipped_count == 0,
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

/// Kills the children that do this `work`, in the job that needs them. The other job follows: it would compete for the cores.
async fn with_killed_children(cluster: &Cluster, omma: &Omma, work: &str) -> Result<String> {
    let were_killed = || {
        anyhow::Ok(
            cluster
                .shard_process(0)?
                .log()?
                .matches(&format!("{work} pictures was killed"))
                .count(),
        )
    };
    // Nothing shows that a child has got its task. If it was killed too early, the next try waits longer.
    for millis in [500, 2_000, 8_000] {
        let name = &format!("{work}-{millis}");
        let before = were_killed()?;
        omma.create_collection(name, None).await?;
        fill(cluster, name).await?;
        let deletion = omma.start_deletion(name, filter::exists("doomed")).await?.job_id;
        let start = async |decodes| match decodes {
            true => anyhow::Ok(omma.add_field(name, sharpness()).await?.job_id),
            false => Ok(omma.find_duplicates(name).await?.job_id),
        };
        // So they cannot finish their tasks before they are killed.
        signal_children(cluster, "STOP")?;
        let first = start(work == "decodes").await?;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        signal_children(cluster, "KILL")?;
        let made = result(omma, name, [deletion, first, start(work != "decodes").await?]).await?;
        if were_killed()? > before {
            return Ok(made);
        }
    }
    anyhow::bail!("no child that {work} pictures was killed at work")
}

async fn with_a_late_model(cluster: &Cluster, omma: &Omma) -> Result<String> {
    let late = create_with_late_model(cluster, omma, "late").await?;
    omma.pause_job(late).await?;
    fill(cluster, "late").await?;
    let jobs = start_jobs(omma, "late").await?;
    fails(omma, jobs[2], &format!("omma jobs resume {late}")).await?;
    omma.resume_job(late).await?;
    result(omma, "late", jobs).await
}

async fn with_full_memory(cluster: &Cluster, omma: &Omma) -> Result<String> {
    cluster.kill(0)?;
    cluster.shard_process(0)?.start_with(&["--max-memory-mib", "64"])?;
    cluster.wait_converged(PATIENCE).await?;
    let jobs @ [deletion, backfill, duplicates] = start_jobs(omma, "full").await?;
    done(omma, deletion).await?;
    fails(omma, backfill, "--max-memory-mib").await?;
    fails(omma, duplicates, "--max-memory-mib").await?;
    let metrics = admin::metrics(cluster.admin_ports()[0]).await?;
    ensure!(admin::sum(&metrics, "omma_jobs", &[("state", "failed")]) == Some(2.0));
    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_converged(PATIENCE).await?;
    result(omma, "full", jobs).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs each kind of job five times"]
async fn a_disturbed_job_has_the_undisturbed_result_or_says_why_not() -> Result<()> {
    let (cluster, omma) = start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("jobs_disturbed")
    })
    .await?;
    for name in ["undisturbed", "full"] {
        omma.create_collection(name, None).await?;
        fill(&cluster, name).await?;
    }
    let expected = result(&omma, "undisturbed", start_jobs(&omma, "undisturbed").await?).await?;
    for work in ["decodes", "compares"] {
        assert_eq!(with_killed_children(&cluster, &omma, work).await?, expected);
    }
    assert_eq!(with_a_late_model(&cluster, &omma).await?, expected);
    assert_eq!(with_full_memory(&cluster, &omma).await?, expected);
    Ok(())
}
