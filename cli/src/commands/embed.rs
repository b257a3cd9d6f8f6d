//! `omma embed`: prints the embedding of an image or a text.

use std::path::PathBuf;

use clap::Args;
use omma_cli_common::flags::CollectionArg;
use omma_client::proto::EmbedInput;
use omma_sync::{ImageSizeLimits, scale_to_fit};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("input").required(true))]
pub(crate) struct EmbedArgs {
    /// Image file to embed.
    #[arg(group = "input")]
    image: Option<PathBuf>,
    /// Text to embed instead of an image.
    #[arg(long, short, group = "input", value_name = "TEXT")]
    text: Option<String>,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Model or field to use. Defaults to the one that a search would use.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    field: Option<String>,
}

pub(crate) async fn run(context: &Context, args: EmbedArgs) -> Result<(), CliError> {
    let mut input = EmbedInput {
        text: args.text.unwrap_or_default(),
        ..EmbedInput::default()
    };
    if let Some(path) = &args.image {
        let content = tokio::fs::read(path).await.map_err(CliError::read_error(path))?;
        input.image = scale_to_fit(content.into(), &ImageSizeLimits::default());
    }

    // A collection stores each model's embeddings in a named field. An empty name lets the server choose the field. The
    // response has the name of the field that was used, and one outcome for each input.
    let (field, mut outcomes) = context
        .connect()
        .await?
        .embed(
            &args.collection_arg.collection,
            vec![input],
            &args.field.unwrap_or_default(),
        )
        .await?;
    let result = outcomes.pop().transpose()?.unwrap_or_default();
    // A successful result has no embedding if none of the text's words is in the model's vocabulary.
    let embedding = result
        .embedding
        .ok_or_else(|| CliError::Usage(format!("{field} does not know any of these words")))?;
    if !result.unknown_words.is_empty() {
        omma_terminal::output::print_note(format!("Unknown words, ignored: {}.", result.unknown_words.join(", ")));
    }

    let render_json = || json!({ "embedding": embedding, "field": field, "unknown_words": result.unknown_words });
    context
        .output
        .print_result(render_json, || format!("{:?}\n", embedding.values))
}
