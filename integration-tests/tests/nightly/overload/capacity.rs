//! Measures searches by picture at 0.5, 1, 2 and 5 times the cluster's capacity.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::note;
use omma_integration_tests::images::{draw, png};
use omma_proto::v1::query::Target;
use omma_proto::v1::{Query, SearchRequest};
use tokio::task::JoinSet;
use tonic::Code;

use super::{COLLECTION, PATIENCE, memory_is_bounded, percentile, search, started};

/// Duration of the load at each rate.
const TIME: Duration = Duration::from_secs(10);
/// Largest p99 latency of served searches, and their deadline.
const MOST_P99: Duration = Duration::from_secs(2);
/// Largest p99 latency of rejections.
const MOST_SHED: Duration = Duration::from_millis(200);
/// Least throughput from full capacity on, in percent of the capacity.
const LEAST_SERVED: f64 = 70.0;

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
async fn load(clients: &[Client], picture: &Bytes, rate: f64, time: Duration) -> Outcome {
    let mut calls = JoinSet::new();
    let begin = Instant::now();
    let mut n = 0u32;
    while begin.elapsed() < time {
        let due = Duration::from_secs_f64(f64::from(n) / rate);
        tokio::time::sleep(due.saturating_sub(begin.elapsed())).await;
        let client = clients[n as usize % clients.len()].clone();
        let picture = picture.clone();
        n += 1;
        calls.spawn(async move {
            let begin = Instant::now();
            let query = Some(Query {
                target: Some(Target::Picture(picture)),
                k: 1,
                ..Query::default()
            });
            let request = SearchRequest {
                collection: COLLECTION.into(),
                query,
                ..Default::default()
            };
            let answer = client
                .searches()
                .search(Deadline::after(MOST_P99).request(request))
                .await;
            (answer.err().map(|status| status.code()), begin.elapsed())
        });
    }
    let mut outcome = Outcome::default();
    for (code, took) in calls.join_all().await {
        match code {
            None => outcome.served.push(took),
            Some(Code::ResourceExhausted) => outcome.shed.push(took),
            Some(_) => outcome.failed += 1,
        }
    }
    outcome.served.sort_unstable();
    outcome.shed.sort_unstable();
    outcome
}

/// Searches per second if each client waits for an answer before its next search.
async fn capacity(clients: &[Client], picture: &Bytes) -> Result<f64> {
    let begin = Instant::now();
    let mut workers = JoinSet::new();
    for client in clients {
        let client = client.clone();
        let picture = picture.clone();
        workers.spawn(async move {
            let mut n = 0u32;
            while begin.elapsed() < TIME / 2 {
                search(&client, &picture).await?;
                n += 1;
            }
            Ok::<_, anyhow::Error>(n)
        });
    }
    let served = workers.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(served) / begin.elapsed().as_secs_f64())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: benchmark of latency above capacity"]
async fn above_capacity_the_served_share_keeps_its_latency() -> Result<()> {
    let (cluster, client, _) = started("overload").await?;
    // A picture that takes long to decode, so that the load generator, on the same cores, can exceed the cluster's capacity.
    let picture = png(&draw(2, 1600, 1200))?;
    client
        .store(COLLECTION, vec![image_with_content("known", picture.clone())], PATIENCE)
        .await?;
    let clients: Vec<Client> = (0..4).map(|_| cluster.client()).collect::<Result<_>>()?;
    capacity(&clients, &picture).await?;
    let capacity = capacity(&clients, &picture).await?;
    note!("capacity: {capacity:.0} searches by picture a second");
    note!("| of capacity | sent a second | served a second | p50 | p99 | refused a second | p99 of rejections |");
    note!("|---|---|---|---|---|---|---|");
    for times in [0.5, 1.0, 2.0, 5.0] {
        let begun = Instant::now();
        let o = load(&clients, &picture, capacity * times, TIME).await;
        let sent = o.sent() as f64 / TIME.as_secs_f64();
        // The queue is still served after the last search was sent.
        let served = o.served.len() as f64 / begun.elapsed().as_secs_f64();
        let refused = o.shed.len() as f64 / TIME.as_secs_f64();
        let p50 = percentile(&o.served, 50);
        let p99 = percentile(&o.served, 99);
        let shed = percentile(&o.shed, 99);
        note!("| {times} × | {sent:.0} | {served:.0} | {p50:.0?} | {p99:.0?} | {refused:.0} | {shed:.0?} |");
        ensure!(
            sent > capacity * times * 0.9,
            "{sent:.0} a second were sent, not {:.0}",
            capacity * times
        );
        ensure!(o.failed == 0, "{} failed otherwise", o.failed);
        ensure!(p99 < MOST_P99, "p99 at {times} ×: {p99:?}");
        ensure!(shed < MOST_SHED, "p99 of rejections at {times} ×: {shed:?}");
        ensure!(
            times < 1.0 || served > capacity / 100.0 * LEAST_SERVED,
            "{served} a second served at {times} ×"
        );
    }
    memory_is_bounded(&cluster)?;
    search(&client, &picture).await?;
    Ok(())
}
