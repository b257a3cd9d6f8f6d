//! Measures image searches at 0.5, 1, 2 and 5 times the cluster's capacity.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::note;
use omma_proto::v1::query::Target;
use omma_proto::v1::{Query, SearchRequest};
use tokio::task::JoinSet;
use tonic::Code;

use super::{COLLECTION, TIMEOUT, check_peak_memory, percentile, search, start_cluster};

/// Duration of the load at each rate.
const LOAD_DURATION: Duration = Duration::from_secs(10);
/// The maximum p99 latency of served searches, and their deadline.
const MAX_P99: Duration = Duration::from_secs(2);
/// The maximum p99 latency of rejections.
const MAX_REJECTION_P99: Duration = Duration::from_millis(200);
/// The minimum throughput at or above full load, as a percentage of the capacity.
const MIN_THROUGHPUT_PERCENT: f64 = 70.0;

#[derive(Debug, Default)]
struct Outcome {
    served: Vec<Duration>,
    shed: Vec<Duration>,
    failed: usize,
}

impl Outcome {
    fn sent(&self) -> usize {
        self.served.len() + self.shed.len() + self.failed
    }
}

/// Sends `rate` searches per second for `time`, even if earlier ones are still running.
async fn generate_load(clients: &[Client], content: &Bytes, rate: f64, time: Duration) -> Outcome {
    let mut requests = JoinSet::new();
    let start = Instant::now();
    let mut n = 0u32;
    while start.elapsed() < time {
        let due = Duration::from_secs_f64(f64::from(n) / rate);
        tokio::time::sleep(due.saturating_sub(start.elapsed())).await;
        let client = clients[n as usize % clients.len()].clone();
        let content = content.clone();
        n += 1;
        requests.spawn(async move {
            let start = Instant::now();
            let query = Some(Query {
                target: Some(Target::Image(content)),
                k: 1,
                ..Query::default()
            });
            let request = SearchRequest {
                collection: COLLECTION.into(),
                query,
                ..Default::default()
            };
            let response = client
                .searches()
                .search(Deadline::after(MAX_P99).wrap_request(request))
                .await;
            (response.err().map(|status| status.code()), start.elapsed())
        });
    }

    let mut outcome = Outcome::default();
    for (code, latency) in requests.join_all().await {
        match code {
            None => outcome.served.push(latency),
            Some(Code::ResourceExhausted) => outcome.shed.push(latency),
            Some(_) => outcome.failed += 1,
        }
    }
    outcome.served.sort_unstable();
    outcome.shed.sort_unstable();
    outcome
}

/// Returns the closed-loop throughput in searches per second.
async fn measure_capacity(clients: &[Client], content: &Bytes) -> Result<f64> {
    let start = Instant::now();
    let mut workers = JoinSet::new();
    for client in clients {
        let client = client.clone();
        let content = content.clone();
        workers.spawn(async move {
            let mut n = 0u32;
            while start.elapsed() < LOAD_DURATION / 2 {
                search(&client, &content).await?;
                n += 1;
            }
            Ok::<_, anyhow::Error>(n)
        });
    }
    let served = workers.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(served) / start.elapsed().as_secs_f64())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: benchmark of latency above capacity"]
async fn load_shedding_keeps_latency_bounded() -> Result<()> {
    let (cluster, client, _) = start_cluster("overload").await?;
    // Use an image that is slow to decode, so that a load generator on the same cores can exceed the capacity.
    let content = png(&draw(2, 1600, 1200))?;
    client
        .store(COLLECTION, vec![image_with_content("known", content.clone())], TIMEOUT)
        .await?;
    let clients: Vec<Client> = (0..4).map(|_| cluster.client()).collect::<Result<_>>()?;

    // The first run warms up the cluster.
    measure_capacity(&clients, &content).await?;
    let capacity = measure_capacity(&clients, &content).await?;
    note!("capacity: {capacity:.0} image searches per second");
    note!(
        "| of capacity | sent per second | served per second | p50 | p99 | rejected per second | p99 of rejections |"
    );
    note!("|---|---|---|---|---|---|---|");
    for load_factor in [0.5, 1.0, 2.0, 5.0] {
        let start = Instant::now();
        let outcome = generate_load(&clients, &content, capacity * load_factor, LOAD_DURATION).await;
        let sent = outcome.sent() as f64 / LOAD_DURATION.as_secs_f64();
        // The queue is still served after the last search was sent.
        let served = outcome.served.len() as f64 / start.elapsed().as_secs_f64();
        let rejected = outcome.shed.len() as f64 / LOAD_DURATION.as_secs_f64();
        let p50 = percentile(&outcome.served, 50);
        let p99 = percentile(&outcome.served, 99);
        let rejection_p99 = percentile(&outcome.shed, 99);
        note!(
            "| {load_factor} × | {sent:.0} | {served:.0} | {p50:.0?} | {p99:.0?} | {rejected:.0} | {rejection_p99:.0?} |"
        );

        ensure!(
            sent > capacity * load_factor * 0.9,
            "{sent:.0} per second were sent, not {:.0}",
            capacity * load_factor
        );
        ensure!(
            outcome.failed == 0,
            "{} searches failed with unexpected errors",
            outcome.failed
        );
        ensure!(p99 < MAX_P99, "p99 at {load_factor} ×: {p99:?}");
        ensure!(
            rejection_p99 < MAX_REJECTION_P99,
            "p99 of rejections at {load_factor} ×: {rejection_p99:?}"
        );
        ensure!(
            load_factor < 1.0 || served > capacity / 100.0 * MIN_THROUGHPUT_PERCENT,
            "{served} per second served at {load_factor} ×"
        );
    }
    check_peak_memory(&cluster)?;
    search(&client, &content).await?;
    Ok(())
}
