//! Puts damaged, hostile and unusual files. Each is stored or refused with one error. The node keeps serving, with limited memory.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use omma_common::error::Reason;
use omma_integration_tests::client::{CALL_TIMEOUT, Client, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::shared_data;
use omma_integration_tests::note;
use omma_integration_tests::pictures::{draw, jpeg};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::query::Target;

const COLLECTION: &str = "hostile";
/// Limit for the peak memory of the shard node, in bytes.
const MOST_MEMORY: u64 = 2 << 30;

#[tokio::test(flavor = "multi_thread")]
async fn a_hostile_file_costs_at_most_one_error() -> Result<()> {
    // The encoder's own tests decode all files.
    put_files("hostile", 4).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats the test above with four times as many files"]
async fn nightly_every_hostile_file_costs_at_most_one_error() -> Result<()> {
    put_files("every_hostile", 1).await
}

/// Puts every `step`-th file.
async fn put_files(name: &str, step: usize) -> Result<()> {
    let Some(folder) = shared_data("malformed") else {
        return Ok(());
    };
    let files: Vec<_> = files(&folder)?.into_iter().step_by(step).collect();
    ensure!(files.len() > 100, "only {} files in {}", files.len(), folder.display());
    let valid = valid_files(&folder)?;
    ensure!(!valid.is_empty(), "no valid file in the manifest");
    let cluster = Cluster::start(ClusterOptions::single(name)).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;

    let stop = AtomicBool::new(false);
    let all = async {
        let outcome = send_all(&client, &folder, &files, &valid).await;
        stop.store(true, Ordering::Relaxed);
        outcome
    };
    let (report, beside) = tokio::join!(all, good_puts(&client, &stop));
    let report = report?;
    let (puts, slowest) = beside?;
    note!("{report:#?}");
    note!("good pictures beside them: {puts}, the slowest took {slowest:.2?}");

    let memory = cluster.shard_process(0)?.memory()?;
    note!(
        "resident memory of the shard node: {} MiB, at its peak {} MiB",
        memory.now >> 20,
        memory.peak >> 20
    );
    ensure!(memory.peak < MOST_MEMORY, "{memory:?}");
    ensure!(cluster.shard_process(0)?.ended().is_none(), "the shard node ended");
    // The node still serves.
    let picture = jpeg(&draw(999, 200, 200), 90)?;
    client
        .store(
            COLLECTION,
            vec![image_with_content("after", picture.clone())],
            CALL_TIMEOUT,
        )
        .await?;
    let found = client.search(COLLECTION, Target::Image(picture), 1).await?;
    ensure!(found.hits.first().is_some_and(|h| h.id == "after"), "{found:?}");
    Ok(())
}

#[derive(Debug, Default)]
struct Report {
    stored: u32,
    refused: u32,
    longest: Duration,
    longest_file: String,
}

async fn send_all(client: &Client, folder: &Path, files: &[PathBuf], valid: &[String]) -> Result<Report> {
    let mut report = Report::default();
    for path in files {
        let name = path.strip_prefix(folder)?.display().to_string();
        let bytes = std::fs::read(path)?.into();
        let begin = Instant::now();
        let answer = client.put(COLLECTION, vec![image_with_content(&name, bytes)]).await;
        let took = begin.elapsed();
        let rejection = match answer {
            Ok(answer) => {
                let result = answer.results.first().with_context(|| format!("{name}: no result"))?;
                let failed = result.error.as_ref().filter(|e| e.code != 0);
                failed
                    .map(|e| Rejection::of_part(Some(e)))
                    .transpose()
                    .with_context(|| name.clone())?
            }
            Err(status) => Some(Rejection::of(&status).with_context(|| name.clone())?),
        };
        match rejection {
            None => report.stored += 1,
            Some(rejection) => {
                report.refused += 1;
                must_be_the_pictures_fault(&name, &rejection, valid)?;
            }
        }
        if took > report.longest {
            (report.longest, report.longest_file) = (took, name);
        }
    }
    Ok(report)
}

fn must_be_the_pictures_fault(name: &str, rejection: &Rejection, valid: &[String]) -> Result<()> {
    let reasons = [Reason::InvalidImage, Reason::UnsupportedImage, Reason::ImageTooLarge];
    let Some(reason) = reasons.into_iter().find(|r| r.name() == rejection.reason) else {
        bail!("{name}: {rejection:?}");
    };
    rejection.is(reason, "").with_context(|| name.to_owned())?;
    let lacks_library = format!("{rejection:?}").contains("libheif: install it");
    ensure!(
        lacks_library || !valid.iter().any(|v| v == name),
        "{name} is a valid picture: {rejection:?}"
    );
    Ok(())
}

/// Puts valid pictures until `stop`. None may fail.
async fn good_puts(client: &Client, stop: &AtomicBool) -> Result<(u64, Duration)> {
    let mut n = 0;
    let mut slowest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let begin = Instant::now();
        let picture = jpeg(&draw(n, 200, 200), 90)?;
        let answer = client
            .put(COLLECTION, vec![image_with_content(&format!("good-{n}"), picture)])
            .await?;
        ensure!(
            answer
                .results
                .iter()
                .all(|r| r.error.as_ref().is_none_or(|e| e.code == 0)),
            "{answer:?}"
        );
        (n, slowest) = (n + 1, slowest.max(begin.elapsed()));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok((n, slowest))
}

/// All files below `folder` except the manifest, sorted.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            match path.is_dir() {
                true => folders.push(path),
                false if path.file_name().is_some_and(|n| n != "manifest.csv") => found.push(path),
                false => {}
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Files that must be accepted. In the manifest (path,origin,bytes,sha256,note,…), their note begins with VALID.
fn valid_files(folder: &Path) -> Result<Vec<String>> {
    let manifest = std::fs::read_to_string(folder.join("manifest.csv"))?;
    let valid = manifest.lines().skip(1).filter_map(|line| {
        let mut columns = line.split(',');
        let path = columns.next()?;
        let note = columns.nth(3)?;
        note.trim_start_matches('"')
            .starts_with("VALID")
            .then(|| path.to_owned())
    });
    Ok(valid.collect())
}
