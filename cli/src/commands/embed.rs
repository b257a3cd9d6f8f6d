//! `omma embed`: prints the embedding of a picture or a text.

use std::path::PathBuf;

use clap::Args;
use omma_client::proto::EmbedInput;
use omma_sync::{Limits, scale_to_fit};
use serde_json::json;

use super::Context;
use crate::args::InCollection;
use crate::exit::CliError;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("input").required(true))]
pub(crate) struct EmbedArgs {
    /// A picture file.
    #[arg(group = "input")]
    picture: Option<PathBuf>,
    /// Words instead of a picture.
    #[arg(long, short, group = "input", value_name = "WORDS")]
    text: Option<String>,
    #[command(flatten)]
    within: InCollection,
    /// The collection's model or field; that of a search if left out.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    field: Option<String>,
}

pub(crate) async fn run(context: &Context, args: EmbedArgs) -> Result<(), CliError> {
    let mut input = EmbedInput {
        text: args.text.unwrap_or_default(),
        ..EmbedInput::default()
    };
    if let Some(path) = &args.picture {
        let whole = tokio::fs::read(path).await.map_err(CliError::reading(path))?;
        input.image = scale_to_fit(whole.into(), &Limits::default());
    }
    let (field, mut outcomes) = context
        .connect()
        .await?
        .embed(&args.within.collection, vec![input], &args.field.unwrap_or_default())
        .await?;
    let result = outcomes.pop().transpose()?.unwrap_or_default();
    let embedding = result
        .embedding
        .ok_or_else(|| CliError::Usage(format!("{field} knows nothing that these words name")))?;
    if !result.unknown_words.is_empty() {
        crate::output::note(format!("Unknown words, ignored: {}.", result.unknown_words.join(", ")));
    }
    let for_programs = || json!({ "embedding": embedding, "field": field, "unknown_words": result.unknown_words });
    context
        .output
        .result(for_programs, || format!("{:?}\n", embedding.values))
}
