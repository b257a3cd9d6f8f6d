//! `omma collection recall`: compares the usual searches of a collection with exact ones.

use std::path::PathBuf;

use clap::Args;
use omma_client::proto::{Hit, Query, WeightedField};
use omma_client::{ListOptions, Omma, SearchOptions, query};
use omma_common::limits::{DEFAULT_TARGET_RECALL, EXACT_ACCURACY};
use serde_json::json;

use crate::commands::Context;
use crate::exit::CliError;
use crate::progress;
use crate::text::count;

/// The sample is taken from so many pages of ids at most.
const MAX_PAGES: usize = 2_000;

#[derive(Debug, Args)]
pub(crate) struct RecallArgs {
    /// Name of the collection.
    name: String,
    /// Number of queries: stored images, chosen at random among the first two million. Each is searched for like a new picture.
    #[arg(long, default_value_t = 400, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    queries: u16,
    /// Search with the first lines of this file instead.
    #[arg(long, value_name = "FILE")]
    texts: Option<PathBuf>,
    /// Number of hits of each search.
    #[arg(short, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    k: u32,
    /// The model or field to search. If left out: the default.
    #[arg(long, visible_alias = "field", value_name = "NAME")]
    model: Option<String>,
}

pub(super) async fn run(context: &Context, omma: &Omma, args: RecallArgs) -> Result<(), CliError> {
    let most = usize::from(args.queries);
    let target = omma.get_collection(&args.name).await?.target_recall;
    let queries = match &args.texts {
        Some(path) => {
            let text = std::fs::read_to_string(path)
                .map_err(|why| CliError::Usage(format!("cannot read {}: {why}", path.display())))?;
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
            Vec::from_iter(lines.take(most).map(|line| query::text(line.to_owned(), args.k)))
        }
        None => sample(omma, &args.name, most)
            .await?
            .into_iter()
            .map(|id| query::stored(id, args.k))
            .collect(),
    };
    let fields = Vec::from_iter(args.model.map(|name| WeightedField {
        name,
        ..WeightedField::default()
    }));
    let bar = progress::bar(queries.len() as u64, "recall");
    let mut recalls = Vec::new();
    let mut rejection = None;
    for query in queries {
        let query = Query {
            fields: fields.clone(),
            treat_as_unseen: true,
            ..query
        };
        let both = [None, Some(EXACT_ACCURACY)].map(|accuracy| Query {
            accuracy,
            ..query.clone()
        });
        let answers = omma
            .batch_search(&args.name, both.into(), &SearchOptions::default())
            .await?;
        // An image may have been deleted since, or lack the field.
        match answers.into_iter().collect::<Result<Vec<_>, _>>().as_deref() {
            Ok([usual, exact]) => recalls.extend(recall(&usual.hits, &exact.hits)),
            failed => rejection = failed.err().map(ToString::to_string),
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    if recalls.is_empty() {
        return Err(CliError::Failed(rejection.unwrap_or_else(|| {
            "no search has found anything, so there is no recall".into()
        })));
    }
    let n = recalls.len() as f64;
    let target = target.unwrap_or(DEFAULT_TARGET_RECALL);
    let mean = recalls.iter().sum::<f64>() / n;
    let error = recalls.iter().map(|recall| (recall - mean).powi(2)).sum::<f64>().sqrt() / n;
    let k = args.k;
    let searches = count(recalls.len() as u64, "search", "searches");
    context.output.result(
        || json!({ "recall": mean, "standard_error": error, "k": k, "queries": recalls.len(), "target_recall": target }),
        || format!("The recall@{k} of {searches} is {mean:.3}, with a standard error of {error:.3}. The target is {target}."),
    )
}

/// The ids of up to `most` images, at random.
async fn sample(omma: &Omma, collection: &str, most: usize) -> Result<Vec<String>, CliError> {
    let options = ListOptions {
        page_size: 1_000,
        ..ListOptions::default()
    };
    let mut token = String::new();
    let mut ids = Vec::new();
    let order = std::hash::RandomState::new();
    for _ in 0..MAX_PAGES {
        let page = omma.list_images(collection, &options, &token).await?;
        ids.extend(
            page.images
                .into_iter()
                .map(|image| (std::hash::BuildHasher::hash_one(&order, &image.id), image.id)),
        );
        ids.sort_unstable();
        ids.truncate(most);
        token = page.next_page_token;
        if token.is_empty() {
            break;
        }
    }
    Ok(ids.into_iter().map(|(_, id)| id).collect())
}

/// The share of the `exact` hits that were `found`, or others with equal scores; `None` if there are none.
fn recall(found: &[Hit], exact: &[Hit]) -> Option<f64> {
    let worst = exact.last()?.score;
    Some(found.iter().filter(|hit| hit.score >= worst).count().min(exact.len()) as f64 / exact.len() as f64)
}
