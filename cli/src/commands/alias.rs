//! `omma alias`: manages collection aliases.

use clap::Subcommand;
use omma_cli_common::flags::RequiredCollectionArg;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::table::{Column, Table};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum AliasCommand {
    /// Create an alias, or switch it to another collection
    ///
    /// Every command accepts an alias in place of a collection name. Searches and writes switch to the new collection
    /// atomically.
    Set {
        /// Name of the alias. The rules for collection names apply.
        alias: String,
        #[command(flatten)]
        collection_arg: RequiredCollectionArg,
    },
    /// Print the collection that an alias points to
    Get {
        /// Name of the alias.
        alias: String,
    },
    /// List all aliases
    List,
    /// Delete an alias without deleting its collection
    Delete {
        /// Name of the alias.
        alias: String,
    },
}

pub(crate) async fn run(context: &Context, command: AliasCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        AliasCommand::Set { alias, collection_arg } => {
            let collection = collection_arg.collection;
            let previous = omma.set_alias(&alias, &collection).await?.previous_collection;
            context.output.print_result(
                || json!({ "name": alias, "collection": collection, "previous_collection": previous }),
                || match previous.as_str() {
                    "" => format!("{alias} now points to {collection}."),
                    previous if previous == collection => format!("{alias} already points to {collection}."),
                    previous => format!("{alias} now points to {collection} (was {previous})."),
                },
            )
        }
        AliasCommand::Get { alias } => {
            let alias = omma.get_alias(&alias).await?;
            context
                .output
                .print_result(|| json!(alias), || alias.collection.clone())
        }
        AliasCommand::List => {
            let aliases = omma.list_aliases().await?;
            context.output.print_result(
                || json!({ "aliases": aliases }),
                || {
                    let mut table = Table::new(&[Column::left("alias"), Column::left("collection")]);
                    for alias in &aliases {
                        table.add_row([alias.name.clone(), alias.collection.clone()]);
                    }
                    if aliases.is_empty() {
                        "There are no aliases.".into()
                    } else {
                        table.render()
                    }
                },
            )
        }
        AliasCommand::Delete { alias } => {
            omma.delete_alias(&alias).await?;
            context.output.print_result(
                || json!({ "name": alias, "deleted": true }),
                || format!("Deleted the alias {alias}. Its collection was not deleted."),
            )
        }
    }
}
