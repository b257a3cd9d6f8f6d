//! The commands for deleted collections: `omma collection list --deleted`, `undelete` and `purge`.

use clap::Args;
use omma_cli_common::flags::RequiredCollectionArg;
use omma_cli_common::text::{format_size, format_thousands};
use omma_client::Omma;
use omma_client::proto::DeletedCollection;
use omma_common::error::Reason;
use omma_sync::Observer;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::table::{Column, Table};
use prost_types::Timestamp;
use serde_json::json;

use crate::commands::erase::ERASURE_NOTE;

#[derive(Debug, Args)]
pub(crate) struct UndeleteArgs {
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
    /// Which collection to recover, if several deleted ones have this name. See `omma collection list --deleted`.
    #[arg(long, value_name = "UID")]
    uid: Option<u64>,
    /// Recover the collection under another name, for example because its name has been reused.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct PurgeArgs {
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
    /// Which collection to purge, if several deleted ones have this name. See `omma collection list --deleted`.
    #[arg(long, value_name = "UID")]
    uid: Option<u64>,
    /// Do not ask for confirmation. Required if there is no terminal.
    #[arg(long, short)]
    yes: bool,
}

/// Formats a time as RFC 3339, in UTC and in whole seconds.
pub(super) fn format_time(time: Timestamp) -> String {
    Timestamp { nanos: 0, ..time }.to_string()
}

pub(super) async fn list(context: &Context, omma: &Omma) -> Result<(), CliError> {
    let collections = omma.list_deleted_collections().await?;
    context
        .output
        .print_result(|| json!({ "collections": collections }), || format_list(&collections))
}

fn format_list(collections: &[DeletedCollection]) -> String {
    if collections.is_empty() {
        return "There are no deleted collections.".to_owned();
    }

    let mut table = Table::new(&[
        Column::left("name"),
        Column::right("uid"),
        Column::left("tenant"),
        Column::right("images"),
        Column::right("memory"),
        Column::left("deleted"),
        Column::left("retained until"),
    ]);
    for collection in collections {
        table.add_row([
            collection.name.clone(),
            collection.uid.to_string(),
            collection.tenant.clone(),
            collection.image_count.map(format_thousands).unwrap_or_default(),
            collection.memory_bytes.map(format_size).unwrap_or_default(),
            collection.delete_time.map(format_time).unwrap_or_default(),
            collection.purge_time.map(format_time).unwrap_or_default(),
        ]);
    }
    table.without_empty_columns().render()
}

pub(super) async fn undelete(context: &Context, omma: &Omma, args: UndeleteArgs) -> Result<(), CliError> {
    let name = &args.collection_arg.collection;
    let collection = match omma.undelete_collection(name, args.uid, args.new_name.as_deref()).await {
        Err(error) if error.reason() == Some(Reason::CollectionExists) && args.new_name.is_none() => {
            return Err(CliError::Failed(format!(
                "the name {name} has been reused: pass --as NAME to recover the deleted collection under another name"
            )));
        }
        result => result?,
    };
    context.output.print_result(
        || json!(collection),
        || format!("Recovered the collection {}.", collection.name),
    )
}

pub(super) async fn purge(context: &Context, omma: &Omma, args: PurgeArgs) -> Result<(), CliError> {
    let name = &args.collection_arg.collection;
    let question = format!("Permanently remove the deleted collection {name} and its images?");
    if !args.yes && !context.output.confirm(&question) {
        return Err(CliError::Failed(format!(
            "nothing was purged; pass --yes to purge the deleted collection {name} without confirmation"
        )));
    }

    omma.purge_collection(name, args.uid).await?;
    context.output.print_result(
        || json!({ "name": name, "purged": true }),
        || format!("Purged the deleted collection {name}.\n{ERASURE_NOTE}"),
    )
}
