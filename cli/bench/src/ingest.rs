//! `omma-bench ingest`: measures writes.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use futures::StreamExt;
use omma_client::proto::{GetClusterStatusResponse, VectorSpace};
use omma_client::{ClientError, IngestOptions, Omma};
use omma_common::error::Reason;
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::LoadArgs;
use crate::bucket::bucket;
use crate::data::{DataArgs, Dataset};
use crate::drive::{Completion, Schedule, run_load};
use crate::report::{self, Stats};

/// The response timeout for streams. It is long because the cluster applies backpressure while indexing lags behind.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The ID of the Raft group that stores the cluster's metadata. It holds no images.
const METADATA_GROUP_ID: u32 = 0;

#[derive(Debug, Args)]
pub(crate) struct IngestArgs {
    #[command(flatten)]
    data: DataArgs,
    #[command(flatten)]
    load: LoadArgs,
    /// Images per request, with one request in flight per client. By default, each client uses a stream instead.
    #[arg(long, value_name = "N")]
    batch: Option<usize>,
    /// Skip the first N images, for example because an earlier run has stored them.
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip: usize,
    /// Number the vectors from N instead of 0, to store a dataset that is split into several files.
    #[arg(long, value_name = "N", default_value_t = 0)]
    first_id: usize,
    /// Afterwards wait up to this long until all images are indexed on all replicas. The servers' CPU time
    /// includes this wait. (Searches find images as soon as they are acknowledged.)
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    settle: Option<Duration>,
}

pub(crate) async fn run(args: IngestArgs) -> Result<ExitCode> {
    let IngestArgs { load, batch, .. } = &args;
    let (dataset, _) = args.data.load()?;
    ensure!(
        load.rate.is_none() || batch.is_some(),
        "--rate counts requests: set the images per request with --batch"
    );

    let connections = load.connect(|builder| builder).await?;
    let omma = connections[0].clone();
    ensure_collection(&omma, &load.collection, &dataset).await?;

    // To simulate data drift, a run with `drift_percent` overwrites only that percentage of the rows. `bucket` hashes
    // a row to a number from 0 to 99.
    let should_store = |row: &usize| args.data.drift_percent == 0 || bucket(*row) < args.data.drift_percent;
    let rows: Vec<usize> = (args.skip..dataset.len()).filter(should_store).collect();
    let usage_before = load.servers.resource_usage().await?;
    let start = Instant::now();
    let stats = match batch {
        Some(batch) => ingest_in_batches(&args, connections, dataset, rows, *batch).await?,
        None => ingest_in_streams(&args, connections, dataset, rows).await?,
    };
    if let Some(timeout) = args.settle {
        wait_until_indexed(&omma, timeout).await?;
    }

    let seconds_until_indexed = args.settle.map(|_| start.elapsed().as_secs_f64());
    let usages = load.servers.resource_usage_since(&usage_before).await?;
    Ok(report::print(
        &stats,
        &usages,
        json!({ "settled_seconds": seconds_until_indexed }),
    ))
}

async fn ensure_collection(omma: &Omma, name: &str, dataset: &Dataset) -> Result<(), ClientError> {
    match omma.get_collection(name).await {
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => {}
        result => return result.map(drop),
    }
    let vector_space = match dataset {
        Dataset::Vectors(vectors) => Some(VectorSpace {
            id: "bench".to_owned(),
            dimension: vectors.dimension() as u32,
        }),
        Dataset::Images(_) => None,
    };
    omma.create_collection(name, vector_space).await.map(drop)
}

/// Stores the rows with unary requests of `batch_size` images each.
async fn ingest_in_batches(
    args: &IngestArgs,
    connections: Vec<Omma>,
    dataset: Dataset,
    rows: Vec<usize>,
    batch_size: usize,
) -> Result<Stats> {
    let load = &args.load;
    let first_id = args.first_id;
    let schedule = Schedule {
        rate: load.rate,
        requests: Some(rows.len().div_ceil(batch_size) as u64),
        duration: None,
    };
    let shared = Arc::new((connections, dataset, rows));
    let collection = load.collection.clone();
    run_load(schedule, load.clients, move |i, client| {
        let shared = shared.clone();
        let collection = collection.clone();
        async move {
            let (connections, dataset, rows) = &*shared;
            let batch_start = i as usize * batch_size;
            let images = rows
                .iter()
                .skip(batch_start)
                .take(batch_size)
                .map(|row| dataset.image(*row, first_id))
                .collect();
            let outcomes = connections[client % connections.len()]
                .upsert_images(&collection, images)
                .await?;
            let completion = Completion::new(outcomes.len() as u64);
            for outcome in outcomes {
                outcome.result?;
            }
            Ok(completion)
        }
    })
    .await
}

/// Stores the rows with one stream per client. An image's latency is measured from the moment when the client
/// library takes the image from its input stream.
async fn ingest_in_streams(
    args: &IngestArgs,
    connections: Vec<Omma>,
    dataset: Dataset,
    rows: Vec<usize>,
) -> Result<Stats> {
    let load = &args.load;
    let first_id = args.first_id;
    let dataset = Arc::new(dataset);
    let stats = Arc::new(Mutex::new(Stats::new()?));
    let start = Instant::now();
    let mut streams = JoinSet::new();
    for client in 0..load.clients {
        let dataset = dataset.clone();
        let send_times = Arc::new(Mutex::new(Vec::new()));
        let stats = stats.clone();
        let recorded_times = send_times.clone();
        let client_rows: Vec<usize> = rows.iter().copied().skip(client).step_by(load.clients).collect();
        let images = client_rows.into_iter().map(move |row| {
            recorded_times.lock().push(Instant::now());
            dataset.image(row, first_id)
        });
        let options = IngestOptions {
            response_timeout: RESPONSE_TIMEOUT,
            ..IngestOptions::default()
        };
        let omma = &connections[client % connections.len()];
        let mut outcomes = omma.ingest(&load.collection, futures::stream::iter(images), options);
        streams.spawn(async move {
            while let Some(outcome) = outcomes.next().await {
                let result = outcome.and_then(|image| image.result.map(|_| image.position));
                match result {
                    Ok(position) => stats
                        .lock()
                        .record_success(1, send_times.lock()[position as usize].elapsed()),
                    Err(error) => stats.lock().record_failure(&error),
                }
            }
        });
    }

    streams.join_all().await;
    let stats = std::mem::replace(&mut *stats.lock(), Stats::new()?);
    Ok(Stats {
        elapsed: start.elapsed(),
        ..stats
    })
}

/// Waits until all images are indexed on all replicas.
async fn wait_until_indexed(omma: &Omma, timeout: Duration) -> Result<()> {
    let start = Instant::now();
    while !is_fully_indexed(&omma.status().await?) {
        ensure!(
            start.elapsed() < timeout,
            "after {timeout:?}, not all images are indexed on all replicas"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Returns whether all replicas have caught up and have indexed all images.
fn is_fully_indexed(status: &GetClusterStatusResponse) -> bool {
    let mut shard_groups = status.groups.iter().filter(|group| group.group_id != METADATA_GROUP_ID);
    shard_groups.all(|group| {
        let max_applied_index = group.replicas.iter().map(|replica| replica.applied_index).max();
        group.replicas.iter().all(|replica| {
            replica.reachable && Some(replica.applied_index) == max_applied_index && replica.unindexed_count == 0
        })
    })
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{GroupStatus, ReplicaStatus};

    use super::*;

    #[test]
    fn fully_indexed_means_that_all_replicas_have_all_images_in_their_graphs() {
        let is_fully_indexed_with = |replicas: &[(bool, u64, u64)]| {
            let replica = |&(reachable, applied_index, unindexed_count): &(bool, u64, u64)| ReplicaStatus {
                reachable,
                applied_index,
                unindexed_count,
                ..ReplicaStatus::default()
            };
            let replicas = replicas.iter().map(replica).collect();
            let group = GroupStatus {
                group_id: 1,
                replicas,
                ..GroupStatus::default()
            };
            is_fully_indexed(&GetClusterStatusResponse {
                groups: vec![GroupStatus::default(), group],
                ..Default::default()
            })
        };
        assert!(is_fully_indexed_with(&[(true, 10, 0), (true, 10, 0)]));
        for lagging_replica in [(true, 10, 3), (true, 8, 0), (false, 10, 0)] {
            assert!(
                !is_fully_indexed_with(&[(true, 10, 0), lagging_replica]),
                "{lagging_replica:?}"
            );
        }
    }
}
