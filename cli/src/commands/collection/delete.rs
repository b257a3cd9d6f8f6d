//! `omma collection delete`: deletes a collection after confirmation.

use clap::Args;
use omma_cli_common::flags::RequiredCollectionArg;
use omma_cli_common::text::format_count;
use omma_client::Omma;
use omma_sync::Observer;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

use super::deleted::format_time;
use crate::commands::erase::ERASURE_NOTE;

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
    /// Remove the data at once. The collection cannot be undeleted.
    #[arg(long)]
    purge: bool,
    /// Do not ask for confirmation. Required if there is no terminal.
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(context: &Context, omma: &Omma, args: DeleteArgs) -> Result<(), CliError> {
    let name = &args.collection_arg.collection;
    if !args.yes {
        confirm(context, omma, &args).await?;
    }

    let purge_time = if args.purge {
        omma.delete_collection_permanently(name).await?;
        None
    } else {
        omma.delete_collection(name).await?.purge_time.map(format_time)
    };
    let text = match &purge_time {
        Some(time) => format!(
            "Deleted the collection {name}. Until {time}, `omma collection undelete -c {name}` can recover it.\n\
             To free its memory and disk space now, run `omma collection purge -c {name}`."
        ),
        None => format!("Deleted the collection {name} and every image in it permanently.\n{ERASURE_NOTE}"),
    };
    context.output.print_result(
        || json!({ "name": name, "deleted": true, "purge_time": purge_time }),
        || text,
    )
}

/// Asks whether to delete the collection. Fails if the user declines, or if there is no terminal.
async fn confirm(context: &Context, omma: &Omma, args: &DeleteArgs) -> Result<(), CliError> {
    let name = args.collection_arg.collection.as_str();
    let collection = omma.get_collection(name).await?;
    if collection.name != name {
        return Err(CliError::Failed(format!(
            "{name} is an alias of {}: use `omma alias delete {name}` to delete the alias",
            collection.name
        )));
    }

    let images = match collection.image_count {
        Some(count) => format_count(count, "image", "images"),
        None => "images".to_owned(),
    };
    let action = if args.purge { "Permanently delete" } else { "Delete" };
    let question = format!("{action} the collection {name} and its {images}?");
    if context.output.confirm(&question) {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "nothing was deleted; pass --yes to delete the collection {name} and its {images} without confirmation"
    )))
}
