//! Measures a job and searches that saturate all cores, each alone and both together.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use omma_client::Omma;
use omma_integration_tests::client::{Client, by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::vectors::{generator, unit_vector};
use omma_proto::v1::JobState;
use omma_proto::v1::query::Target;

use crate::overload::percentile;

const MODEL: &str = "efficientnet-lite0-512";
const PATIENCE: Duration = Duration::from_secs(300);
/// The job gets as many pictures as are stored in this time, so it takes about as long on an idle machine.
const JOB_TIME: Duration = Duration::from_secs(8);
/// Duration of the searches without a job.
const SEARCH_TIME: Duration = Duration::from_secs(15);
/// Each sends its next search when it has an answer.
const CLIENTS_PER_CORE: usize = 4;
/// Least rate of the job beside searches, as a share of its rate alone.
const LEAST_SHARE: f64 = 0.2;
/// Greatest factor by which the job may raise the searches' 99th percentile.
const MOST_SLOWDOWN: f64 = 2.0;

/// Adds a model to the pictures, and drops it again. Returns the job's images per second.
async fn job_rate(omma: &Omma, client: &Client) -> Result<f64> {
    let id = client.add_model("pictures", MODEL, false).await?;
    let begun = Instant::now();
    let job = client.wait_for_job(id, PATIENCE).await?;
    ensure!(job.state() == JobState::Done, "{job:?}");
    let rate = job.done_count as f64 / begun.elapsed().as_secs_f64();
    omma.drop_field("pictures", MODEL).await?;
    Ok(rate)
}

/// Searches until `work` ends. Returns its result, the searches per second, and their 99th percentile.
async fn beside_searches<T>(
    client: &Client,
    collection: &str,
    target: &Target,
    work: impl Future<Output = T>,
) -> Result<(T, f64, Duration)> {
    let times = std::cell::RefCell::new(Vec::new());
    let begun = Instant::now();
    let ended = std::cell::Cell::new(false);
    let search = async |_| {
        while !ended.get() {
            let begun = Instant::now();
            client.search(collection, target.clone(), 10).await?;
            times.borrow_mut().push(begun.elapsed());
        }
        anyhow::Ok(())
    };
    let clients = CLIENTS_PER_CORE * std::thread::available_parallelism()?.get();
    let (searched, result) = tokio::join!(
        try_join_all((0..clients).map(search)),
        work.inspect(|_| ended.set(true))
    );
    searched?;
    let mut times = times.take();
    times.sort_unstable();
    Ok((
        result,
        times.len() as f64 / begun.elapsed().as_secs_f64(),
        percentile(&times, 99),
    ))
}

#[tokio::test]
#[ignore = "nightly: benchmark of job throughput and search latency"]
async fn a_job_keeps_a_fifth_of_its_rate_and_searches_take_at_most_twice_as_long() -> Result<()> {
    note!(
        "load of the machine before: {}",
        std::fs::read_to_string("/proc/loadavg")?.trim()
    );
    let cluster = Cluster::start(ClusterOptions::single("job_share")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let client = cluster.client()?;
    let picture = jpeg(&draw(1, 400, 300), 90)?;
    let mut rng = generator(1, 0);
    for (collection, dimension) in [("pictures", None), ("picture", None), ("embedding", Some(512))] {
        client.create(collection, dimension).await?;
    }
    client
        .store("picture", vec![image_with_content("known", picture.clone())], PATIENCE)
        .await?;
    for batch in 0..16 {
        let images = (0..256).map(|n| vector_image(&format!("{batch}-{n}"), unit_vector(&mut rng, 512)));
        client.store("embedding", images.collect(), PATIENCE).await?;
    }
    let begun = Instant::now();
    for batch in (0..).take_while(|_| begun.elapsed() < JOB_TIME) {
        let images = (0..32).map(|n| image_with_content(&format!("{batch}-{n}"), picture.clone()));
        client.store("pictures", images.collect(), PATIENCE).await?;
    }
    omma.load_model(MODEL, &[], |_| {}).await?;

    let idle = job_rate(&omma, &client).await?;
    let mut is_kept = true;
    note!("the job alone: {idle:.1} images a second");
    note!("| searches by | a second | p99 | ratio | the job's images a second | share |");
    note!("|---|---|---|---|---|---|");
    for (by, target) in [
        ("picture", Target::Picture(picture)),
        ("embedding", by_vector(&unit_vector(&mut rng, 512))),
    ] {
        omma.load_model(MODEL, &[], |_| {}).await?;
        let ((), rate_alone, p99_alone) =
            beside_searches(&client, by, &target, tokio::time::sleep(SEARCH_TIME)).await?;
        let (busy, rate, p99) = beside_searches(&client, by, &target, job_rate(&omma, &client)).await?;
        let busy = busy?;
        let ratio = p99.div_duration_f64(p99_alone);
        note!(
            "| {by} | {rate_alone:.0} → {rate:.0} | {p99_alone:.1?} → {p99:.1?} | {ratio:.2} | {busy:.1} | {:.2} |",
            busy / idle
        );
        is_kept &= busy / idle >= LEAST_SHARE && ratio <= MOST_SLOWDOWN;
    }
    ensure!(
        is_kept,
        "a share is below {LEAST_SHARE}, or a ratio above {MOST_SLOWDOWN}"
    );
    Ok(())
}
