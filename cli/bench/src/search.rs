//! `omma-bench search`: measures searches.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use omma_client::proto::Query;
use omma_client::{ClientError, Omma, SearchOptions, filter, query};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::LoadArgs;
use crate::bucket::{BUCKET_ATTRIBUTE, bucket};
use crate::data::{DataArgs, Dataset};
use crate::drive::{Completion, Schedule, run_load};
use crate::recall::RecallTracker;
use crate::report::{self, Stats};

#[derive(Debug, Args)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    data: DataArgs,
    #[command(flatten)]
    load: LoadArgs,
    /// Number of hits.
    #[arg(short, default_value_t = 10)]
    k: u32,
    /// Queries per request.
    #[arg(long, value_name = "N", default_value_t = 1)]
    batch: usize,
    /// Search accuracy, from 0.1 to 100. Higher values increase recall and latency.
    #[arg(long, value_name = "FACTOR")]
    accuracy: Option<f32>,
    /// Use a filter that matches this fraction of the vectors, from 0.01 to 1.
    #[arg(long, value_name = "FRACTION", conflicts_with = "images")]
    selectivity: Option<f64>,
    /// Duration of the measurement. Defaults to 10 s unless --requests is set.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    duration: Option<Duration>,
    /// Number of requests.
    #[arg(long, value_name = "N")]
    requests: Option<u64>,
    /// Duration of the warm-up before the measurement.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Do not compute the ground truth or report recall. Recall is never reported for --images.
    #[arg(long)]
    no_recall: bool,
    /// Write the IDs of each query's hits to this file, as a JSON array of arrays.
    #[arg(long, value_name = "FILE")]
    save_hits: Option<PathBuf>,
}

struct Workload {
    connections: Vec<Omma>,
    collection: String,
    batch_size: usize,
    queries: Vec<Query>,
    recall: Option<RecallTracker>,
    /// For each query, the IDs in its latest response.
    hit_ids: Mutex<Vec<Vec<String>>>,
}

pub(crate) async fn run(args: SearchArgs) -> Result<ExitCode> {
    let (queries, recall) = prepare_queries(&args)?;
    // Disable retries, so that rejected requests count as errors.
    let connections = args.load.connect(|builder| builder.retries(0)).await?;
    let collection = args.load.collection.clone();
    let workload = Arc::new(Workload {
        connections,
        collection,
        batch_size: args.batch,
        hit_ids: Mutex::new(vec![Vec::new(); queries.len()]),
        queries,
        recall,
    });

    let rate = args.load.rate;
    let clients = args.load.clients;
    if !args.warm_up.is_zero() {
        search(
            Schedule {
                rate,
                requests: None,
                duration: Some(args.warm_up),
            },
            clients,
            workload.clone(),
        )
        .await?;
        if let Some(recall) = &workload.recall {
            recall.clear();
        }
    }

    let default_duration = args.requests.is_none().then_some(Duration::from_secs(10));
    let schedule = Schedule {
        rate,
        requests: args.requests,
        duration: args.duration.or(default_duration),
    };
    let usage_before = args.load.servers.resource_usage().await?;
    let stats = search(schedule, clients, workload.clone()).await?;
    let usages = args.load.servers.resource_usage_since(&usage_before).await?;
    if let Some(path) = &args.save_hits {
        let json = serde_json::to_vec(&*workload.hit_ids.lock())?;
        std::fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let recall = workload.recall.as_ref().map_or(Value::Null, RecallTracker::report);
    Ok(report::print(&stats, &usages, json!({ "recall": recall })))
}

/// Builds the queries, and their ground truth if recall is measured.
fn prepare_queries(args: &SearchArgs) -> Result<(Vec<Query>, Option<RecallTracker>)> {
    let with_accuracy = |query| Query {
        accuracy: args.accuracy,
        ..query
    };
    let (dataset, query_vectors) = match args.data.load()? {
        (Dataset::Vectors(dataset), query_vectors) => (dataset, query_vectors),
        (Dataset::Images(images), _) => {
            let queries = images
                .into_iter()
                .take(args.data.queries)
                .map(|(_, bytes)| query::image(bytes, args.k));
            return Ok((queries.map(with_accuracy).collect(), None));
        }
    };

    let mut filter = None;
    let mut allowed_rows = (0..dataset.len()).collect::<Vec<_>>();
    if let Some(selectivity) = args.selectivity {
        // `ingest` gave each vector an attribute with a uniformly distributed bucket number from 0 to 99. A filter for
        // the first N buckets therefore matches N percent of the vectors.
        let bucket_count = (selectivity * 100.0).round() as i64;
        allowed_rows.retain(|row| bucket(*row) < bucket_count);
        filter = Some(filter::parse(&format!("{BUCKET_ATTRIBUTE} < {bucket_count}"))?);
    }

    let query = |i| Query {
        filter: filter.clone(),
        ..query::embedding(query_vectors.row(i).to_vec(), args.k)
    };
    let queries = (0..query_vectors.len()).map(query).map(with_accuracy).collect();
    let recall = (!args.no_recall).then(|| RecallTracker::new(dataset, allowed_rows, query_vectors, args.k as usize));
    Ok((queries, recall))
}

async fn search(schedule: Schedule, clients: usize, workload: Arc<Workload>) -> Result<Stats> {
    run_load(schedule, clients, move |i, client| {
        let workload = workload.clone();
        async move { workload.send(i as usize, client).await }
    })
    .await
}

impl Workload {
    /// Sends the `i`-th request of the run. Successive requests cycle through the queries.
    async fn send(&self, i: usize, client: usize) -> Result<Completion, ClientError> {
        let omma = &self.connections[client % self.connections.len()];
        let options = SearchOptions::default();
        let first_query = i * self.batch_size;
        let query_indexes = (first_query..first_query + self.batch_size).map(|query| query % self.queries.len());
        let queries: Vec<Query> = query_indexes.clone().map(|query| self.queries[query].clone()).collect();
        // Use the plain search RPC for a single query, and the batch RPC otherwise.
        let responses = match <[Query; 1]>::try_from(queries) {
            Ok([query]) => vec![omma.search(&self.collection, query, &options).await?],
            Err(queries) => {
                let responses = omma.batch_search(&self.collection, queries, &options).await?;
                responses.into_iter().collect::<Result<Vec<_>, _>>()?
            }
        };
        let completion = Completion::new(responses.len() as u64);
        for (query, response) in query_indexes.zip(responses) {
            let ids: Vec<String> = response.hits.into_iter().map(|hit| hit.id).collect();
            if let Some(recall) = &self.recall {
                recall.record_hits(query, ids.iter().map(String::as_str));
            }
            self.hit_ids.lock()[query] = ids;
        }
        Ok(completion)
    }
}
