//! `omma-bench search`: measures searches.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use omma_client::proto::Query;
use omma_client::{ClientError, Omma, SearchOptions, filter, query};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::LoadArgs;
use crate::data::{DataArgs, HUNDREDTH, Stored, hundredth};
use crate::drive::{Answered, Schedule, drive};
use crate::recall::Recall;
use crate::report::{self, Tally};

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
    /// How thoroughly to search, as a factor from 0.1 to 100.
    #[arg(long, value_name = "TIMES")]
    accuracy: Option<f32>,
    /// Search only this share of the vectors, 0.01 to 1, with a filter.
    #[arg(long, value_name = "SHARE", conflicts_with = "pictures")]
    share: Option<f64>,
    /// Duration of the measurement; 10 s if neither this nor --requests is set.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    lasts: Option<Duration>,
    /// Number of requests.
    #[arg(long, value_name = "N")]
    requests: Option<u64>,
    /// Duration of searches before the measurement.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Skip the exact search, which runs before the measurement, and do not report recall. That of pictures is never
    /// reported.
    #[arg(long)]
    no_recall: bool,
}

struct Searches {
    connections: Vec<Omma>,
    collection: String,
    batch: usize,
    queries: Vec<Query>,
    recall: Option<Recall>,
}

pub(crate) async fn run(args: SearchArgs) -> Result<ExitCode> {
    let (queries, recall) = queries(&args)?;
    // Without retries, so that refused requests count as errors.
    let connections = args.load.connect(|builder| builder.retries(0)).await?;
    let collection = args.load.collection.clone();
    let batch = args.batch;
    let searches = Arc::new(Searches {
        connections,
        collection,
        batch,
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
                lasts: Some(args.warm_up),
            },
            clients,
            searches.clone(),
        )
        .await?;
        searches.recall.iter().for_each(Recall::clear);
    }

    let default = args.requests.is_none().then_some(Duration::from_secs(10));
    let schedule = Schedule {
        rate,
        requests: args.requests,
        lasts: args.lasts.or(default),
    };
    let before = args.load.servers.costs().await?;
    let tally = search(schedule, clients, searches.clone()).await?;
    let costs = args.load.servers.costs_since(&before).await?;
    let recall = searches.recall.as_ref().map_or(Value::Null, Recall::report);
    Ok(report::print(&tally, &costs, json!({ "recall": recall })))
}

/// The queries, and what their answers are compared with.
fn queries(args: &SearchArgs) -> Result<(Vec<Query>, Option<Recall>)> {
    let with_accuracy = |query| Query {
        accuracy: args.accuracy,
        ..query
    };
    let (stored, vectors) = match args.data.load()? {
        (Stored::Vectors(stored), vectors) => (stored, vectors),
        (Stored::Pictures(pictures), _) => {
            let queries = pictures
                .into_iter()
                .take(args.data.queries)
                .map(|(_, bytes)| query::picture(bytes, args.k));
            return Ok((queries.map(with_accuracy).collect(), None));
        }
    };
    let mut filter = None;
    let mut allowed = (0..stored.len()).collect::<Vec<_>>();
    if let Some(share) = args.share {
        let parts = (share * 100.0).round() as i64;
        allowed.retain(|row| hundredth(*row) < parts);
        filter = Some(filter::parse(&format!("{HUNDREDTH} < {parts}"))?);
    }
    let query = |i| Query {
        filter: filter.clone(),
        ..query::embedding(vectors.row(i).to_vec(), args.k)
    };
    let queries = (0..vectors.len()).map(query).map(with_accuracy).collect();
    let recall = (!args.no_recall).then(|| Recall::new(stored, allowed, vectors, args.k as usize));
    Ok((queries, recall))
}

async fn search(schedule: Schedule, clients: usize, searches: Arc<Searches>) -> Result<Tally> {
    drive(schedule, clients, move |i, client| {
        let searches = searches.clone();
        async move { searches.send(i as usize, client).await }
    })
    .await
}

impl Searches {
    async fn send(&self, i: usize, client: usize) -> Result<Answered, ClientError> {
        let omma = &self.connections[client % self.connections.len()];
        let options = SearchOptions::default();
        let which = (i * self.batch..(i + 1) * self.batch).map(|query| query % self.queries.len());
        let queries: Vec<Query> = which.clone().map(|query| self.queries[query].clone()).collect();
        let answers = match <[Query; 1]>::try_from(queries) {
            Ok([only]) => vec![omma.search(&self.collection, only, &options).await?],
            Err(queries) => {
                let answers = omma.batch_search(&self.collection, queries, &options).await?;
                answers.into_iter().collect::<Result<Vec<_>, _>>()?
            }
        };
        let answered = (answers.len() as u64, Instant::now());
        if let Some(recall) = &self.recall {
            for (query, answer) in which.zip(&answers) {
                recall.add(query, answer.hits.iter().map(|hit| hit.id.as_str()));
            }
        }
        Ok(answered)
    }
}
