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
use crate::data::{DataArgs, Stored, hundredth};
use crate::drive::{Schedule, drive};
use crate::report::{self, Tally};

/// How long a stream waits while the cluster refuses images because its graphs lag behind.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub(crate) struct IngestArgs {
    #[command(flatten)]
    data: DataArgs,
    #[command(flatten)]
    load: LoadArgs,
    /// Images per request, with one request per client at a time. If left out, each client uses a stream.
    #[arg(long, value_name = "N")]
    batch: Option<usize>,
    /// Leave out so many images at the beginning, which an earlier run has stored.
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip: usize,
    /// Afterwards wait up to this long until all images are in the HNSW graphs of all replicas. The servers' CPU time
    /// includes this wait. (Searches find images as soon as they are acknowledged.)
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    settle: Option<Duration>,
}

pub(crate) async fn run(args: IngestArgs) -> Result<ExitCode> {
    let (IngestArgs { load, batch, .. }, (stored, _)) = (&args, args.data.load()?);
    ensure!(
        load.rate.is_none() || batch.is_some(),
        "--rate counts requests: set the images per request with --batch"
    );
    let connections = load.connect(|builder| builder).await?;
    let omma = connections[0].clone();
    ensure_collection(&omma, &load.collection, &stored).await?;
    let is_new = |row: &usize| args.data.replaced == 0 || hundredth(*row) < args.data.replaced;
    let rows: Vec<usize> = (args.skip..stored.len()).filter(is_new).collect();
    let before = load.servers.costs().await?;
    let begun = Instant::now();
    let tally = match batch {
        Some(batch) => by_requests(load, connections, stored, rows, *batch).await?,
        None => by_streams(load, connections, stored, rows).await?,
    };
    if let Some(timeout) = args.settle {
        settle(&omma, timeout).await?;
    }
    let settled = args.settle.map(|_| begun.elapsed().as_secs_f64());
    let costs = load.servers.costs_since(&before).await?;
    Ok(report::print(&tally, &costs, json!({ "settled_seconds": settled })))
}

async fn ensure_collection(omma: &Omma, name: &str, stored: &Stored) -> Result<(), ClientError> {
    match omma.get_collection(name).await {
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => {}
        found => return found.map(drop),
    }
    let vector_space = match stored {
        Stored::Vectors(vectors) => Some(VectorSpace {
            id: "bench".to_owned(),
            dimension: vectors.dimension() as u32,
        }),
        Stored::Pictures(_) => None,
    };
    omma.create_collection(name, vector_space).await.map(drop)
}

/// Each client stores one batch after the other, or at the scheduled times.
async fn by_requests(
    load: &LoadArgs,
    connections: Vec<Omma>,
    stored: Stored,
    rows: Vec<usize>,
    batch: usize,
) -> Result<Tally> {
    let schedule = Schedule {
        rate: load.rate,
        requests: Some(rows.len().div_ceil(batch) as u64),
        lasts: None,
    };
    let shared = Arc::new((connections, stored, rows));
    let collection = load.collection.clone();
    drive(schedule, load.clients, move |i, client| {
        let shared = shared.clone();
        let collection = collection.clone();
        async move {
            let (connections, stored, rows) = &*shared;
            let first = i as usize * batch;
            let images = rows
                .iter()
                .skip(first)
                .take(batch)
                .map(|row| stored.image(*row))
                .collect();
            let outcomes = connections[client % connections.len()]
                .upsert_images(&collection, images)
                .await?;
            let answered = (outcomes.len() as u64, Instant::now());
            outcomes.into_iter().try_for_each(|outcome| outcome.result.map(drop))?;
            Ok(answered)
        }
    })
    .await
}

/// Each client streams every `clients`th image. The latency of an image counts from when the stream takes it.
async fn by_streams(load: &LoadArgs, connections: Vec<Omma>, stored: Stored, rows: Vec<usize>) -> Result<Tally> {
    let stored = Arc::new(stored);
    let tally = Arc::new(Mutex::new(Tally::new()?));
    let begun = Instant::now();
    let mut streams = JoinSet::new();
    for client in 0..load.clients {
        let stored = stored.clone();
        let taken = Arc::new(Mutex::new(Vec::new()));
        let tally = tally.clone();
        let begins = taken.clone();
        let own: Vec<usize> = rows.iter().copied().skip(client).step_by(load.clients).collect();
        let images = own.into_iter().map(move |row| {
            begins.lock().push(Instant::now());
            stored.image(row)
        });
        let options = IngestOptions {
            answer_timeout: ANSWER_TIMEOUT,
            ..IngestOptions::default()
        };
        let omma = &connections[client % connections.len()];
        let mut outcomes = omma.ingest(&load.collection, futures::stream::iter(images), options);
        streams.spawn(async move {
            while let Some(outcome) = outcomes.next().await {
                let stored = outcome.and_then(|image| image.result.map(|_| image.position));
                match stored {
                    Ok(position) => tally.lock().succeeded(1, taken.lock()[position as usize].elapsed()),
                    Err(error) => tally.lock().failed(&error),
                }
            }
        });
    }
    streams.join_all().await;
    let tally = std::mem::replace(&mut *tally.lock(), Tally::new()?);
    Ok(Tally {
        took: begun.elapsed(),
        ..tally
    })
}

/// Waits until all images are in the graphs of all replicas.
async fn settle(omma: &Omma, timeout: Duration) -> Result<()> {
    let begun = Instant::now();
    while !is_settled(&omma.status().await?) {
        ensure!(
            begun.elapsed() < timeout,
            "after {timeout:?}, not all images are in the graphs of all replicas"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Whether all replicas have applied what their leaders have, and have it in their graphs. Group 0 is the metadata
/// group.
fn is_settled(status: &GetClusterStatusResponse) -> bool {
    status.groups.iter().filter(|group| group.group_id != 0).all(|group| {
        let newest = group.replicas.iter().map(|replica| replica.applied_index).max();
        group
            .replicas
            .iter()
            .all(|r| r.reachable && Some(r.applied_index) == newest && r.unindexed_count == 0)
    })
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{GroupStatus, ReplicaStatus};

    use super::*;

    #[test]
    fn settled_means_that_all_replicas_have_all_images_in_their_graphs() {
        let of = |replicas: &[(bool, u64, u64)]| {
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
            is_settled(&GetClusterStatusResponse {
                groups: vec![GroupStatus::default(), group],
                ..Default::default()
            })
        };
        assert!(of(&[(true, 10, 0), (true, 10, 0)]));
        for other in [(true, 10, 3), (true, 8, 0), (false, 10, 0)] {
            assert!(!of(&[(true, 10, 0), other]), "{other:?}");
        }
    }
}
