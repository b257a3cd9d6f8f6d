//! Measures how a background job and CPU-saturating searches slow each other down.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use omma_client::Omma;
use omma_integration_tests::client::{Client, by_vector, image_with_content, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, unit_vector};
use omma_proto::v1::JobState;
use omma_proto::v1::query::Target;

use crate::overload::percentile;
use crate::ratio::report_cost;

const MODEL: &str = "efficientnet-lite0-512";
const TIMEOUT: Duration = Duration::from_secs(300);
/// The duration of the initial ingest, which is roughly how long the job takes on an idle machine.
const JOB_TIME: Duration = Duration::from_secs(8);
/// Duration of the searches without a job.
const SEARCH_TIME: Duration = Duration::from_secs(15);
/// The number of closed-loop search clients per core.
const CLIENTS_PER_CORE: usize = 4;
/// The minimum throughput of the job under search load, as a fraction of its throughput on an idle node.
const MIN_JOB_SHARE: f64 = 0.2;
/// The target for the factor by which the job increases the p99 search latency.
const TARGET_SLOWDOWN: f64 = 2.0;

/// Backfills a new model, and drops it again. Returns the job's throughput in images per second.
async fn measure_job(omma: &Omma, client: &Client) -> Result<f64> {
    let id = client.add_model("images", MODEL, false).await?;
    let start = Instant::now();
    let job = client.wait_for_job(id, TIMEOUT).await?;
    ensure!(job.state() == JobState::Done, "{job:?}");
    let rate = job.done_count as f64 / start.elapsed().as_secs_f64();
    omma.drop_field("images", MODEL).await?;
    Ok(rate)
}

/// Searches until `work` ends. Returns its result, the searches per second, and their p99 latency.
async fn run_with_search_load<T>(
    client: &Client,
    collection: &str,
    target: &Target,
    work: impl Future<Output = T>,
) -> Result<(T, f64, Duration)> {
    let latencies = std::cell::RefCell::new(Vec::new());
    let start = Instant::now();
    let is_done = std::cell::Cell::new(false);
    let search = async |_| {
        while !is_done.get() {
            let start = Instant::now();
            client.search(collection, target.clone(), 10).await?;
            latencies.borrow_mut().push(start.elapsed());
        }
        anyhow::Ok(())
    };
    let clients = CLIENTS_PER_CORE * std::thread::available_parallelism()?.get();
    let (search_result, result) = tokio::join!(
        try_join_all((0..clients).map(search)),
        work.inspect(|_| is_done.set(true))
    );
    search_result?;

    let mut latencies = latencies.take();
    latencies.sort_unstable();
    Ok((
        result,
        latencies.len() as f64 / start.elapsed().as_secs_f64(),
        percentile(&latencies, 99),
    ))
}

#[tokio::test]
#[ignore = "nightly: benchmark of job throughput and search latency"]
async fn job_and_searches_share_the_cpu() -> Result<()> {
    note!(
        "load average before the test: {}",
        std::fs::read_to_string("/proc/loadavg")?.trim()
    );
    let cluster = Cluster::start(ClusterOptions::single("job_share")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let client = cluster.client()?;
    let content = jpeg(&draw(1, 400, 300), 90)?;
    let mut rng = generator(1, 0);

    for (collection, dimension) in [("images", None), ("image", None), ("embedding", Some(512))] {
        client.create(collection, dimension).await?;
    }
    client
        .store("image", vec![image_with_content("known", content.clone())], TIMEOUT)
        .await?;
    for batch in 0..16 {
        let images = (0..256).map(|n| vector_image(&format!("{batch}-{n}"), unit_vector(&mut rng, 512)));
        client.store("embedding", images.collect(), TIMEOUT).await?;
    }
    let start = Instant::now();
    for batch in (0..).take_while(|_| start.elapsed() < JOB_TIME) {
        let images = (0..32).map(|n| image_with_content(&format!("{batch}-{n}"), content.clone()));
        client.store("images", images.collect(), TIMEOUT).await?;
    }
    omma.load_model(MODEL, &[], |_| {}).await?;

    let idle_job_rate = measure_job(&omma, &client).await?;
    let mut has_fair_share = true;
    note!("the job alone: {idle_job_rate:.1} images per second");
    note!("| searches by | per second | p99 | ratio | the job's images per second | share |");
    note!("|---|---|---|---|---|---|");
    for (query_kind, target) in [
        ("image", Target::Image(content)),
        ("embedding", by_vector(&unit_vector(&mut rng, 512))),
    ] {
        omma.load_model(MODEL, &[], |_| {}).await?;
        let ((), rate_alone, p99_alone) =
            run_with_search_load(&client, query_kind, &target, tokio::time::sleep(SEARCH_TIME)).await?;
        let (loaded_job_rate, rate, p99) =
            run_with_search_load(&client, query_kind, &target, measure_job(&omma, &client)).await?;
        let loaded_job_rate = loaded_job_rate?;
        let ratio = p99.div_duration_f64(p99_alone);
        note!(
            "| {query_kind} | {rate_alone:.0} → {rate:.0} | {p99_alone:.1?} → {p99:.1?} | {ratio:.2} | {loaded_job_rate:.1} | {:.2} |",
            loaded_job_rate / idle_job_rate
        );
        let name = format!("job_share: p99 of searches by {query_kind}, with a job / without");
        report_cost(&name, ratio, TARGET_SLOWDOWN);
        has_fair_share &= loaded_job_rate / idle_job_rate >= MIN_JOB_SHARE;
    }
    ensure!(has_fair_share, "a share is below {MIN_JOB_SHARE}");
    Ok(())
}
