//! `omma recommend`: finds images for a history of likes and dislikes.

use std::path::{Path, PathBuf};

use clap::Args;
use omma_client::filter;
use omma_client::proto::{Filter, RecommendRequest, RecommendResponse};
use omma_common::limits::{DEFAULT_K, MAX_K};
use serde_json::json;

use super::Context;
use super::hit_table::hit_table;
use super::search::{PageArgs, number};
use crate::args::InCollection;
use crate::exit::CliError;
use crate::text::count;

#[derive(Debug, Args)]
pub(crate) struct RecommendArgs {
    /// Ids of the liked images: up to 1,000 with the disliked ones.
    #[arg(value_name = "ID", required_unless_present = "likes_file")]
    likes: Vec<String>,
    /// A file with more of them, one in each line.
    #[arg(long = "likes", value_name = "FILE")]
    likes_file: Option<PathBuf>,
    /// Id of a disliked image.
    #[arg(long = "dislike", value_name = "ID")]
    dislikes: Vec<String>,
    /// A file with more of them, one in each line.
    #[arg(long = "dislikes", value_name = "FILE", id = "dislikes_file")]
    dislikes_file: Option<PathBuf>,
    #[command(flatten)]
    within: InCollection,
    /// The collection's model or field to compare; its default if left out.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    field: Option<String>,
    /// Number of hits.
    #[arg(short, long, alias = "limit", default_value_t = DEFAULT_K, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K)))]
    k: u32,
    /// Only images whose attributes satisfy this filter; see `omma search --help`.
    #[arg(long = "where", value_name = "FILTER", value_parser = filter::parse)]
    filter: Option<Filter>,
    /// Prefer hits that differ from each other, from 0 to 1: `--diverse` is `--diverse=0.5`.
    #[arg(long, value_name = "HOW MUCH", num_args = 0..=1, require_equals = true, default_missing_value = "0.5", value_parser = number(0.0, 1.0))]
    diverse: Option<f32>,
    /// Return only the best hit of each group that `omma duplicates` has found.
    #[arg(long)]
    distinct: bool,
    #[command(flatten)]
    page: PageArgs,
}

pub(crate) async fn run(context: &Context, args: RecommendArgs) -> Result<(), CliError> {
    let request = RecommendRequest {
        collection: args.within.collection,
        likes: with_lines(args.likes, args.likes_file.as_deref()).await?,
        dislikes: with_lines(args.dislikes, args.dislikes_file.as_deref()).await?,
        k: args.k,
        filter: args.filter,
        field: args.field.unwrap_or_default(),
        diversity: args.diverse,
        collapse_duplicates: args.distinct,
        include_attributes: true,
        attribute_names: args.page.attribute_names,
        include_thumbnail: args.page.thumbnails,
        page_token: args.page.page_token,
        ..RecommendRequest::default()
    };
    let answer = context.connect().await?.recommend(request).await?;
    context.output.result(|| json!(answer), || human(&answer))
}

async fn with_lines(mut ids: Vec<String>, file: Option<&Path>) -> Result<Vec<String>, CliError> {
    if let Some(path) = file {
        let text = tokio::fs::read_to_string(path).await.map_err(CliError::reading(path))?;
        ids.extend(text.lines().filter(|line| !line.is_empty()).map(str::to_owned));
    }
    Ok(ids)
}

fn human(answer: &RecommendResponse) -> String {
    let mut out = if answer.hits.is_empty() {
        "No other image is left to recommend.\n".to_owned()
    } else {
        hit_table(&answer.hits)
    };
    for name in &answer.unknown_attributes {
        out += &format!("No image has an attribute {name:?}.\n");
    }
    if let Some(first) = answer.unknown_ids.first() {
        let unknown = count(answer.unknown_ids.len() as u64, "id", "ids");
        out += &format!(
            "\nIgnored {unknown} of no image that {} has seen, such as {first}.\n",
            answer.field
        );
    }
    out.extend(super::missing_counts::warnings(&answer.missing_counts).map(|warning| format!("\n{warning}\n")));
    out
}
