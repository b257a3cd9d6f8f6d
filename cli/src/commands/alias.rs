//! `omma alias …`: other names of collections.

use clap::Subcommand;
use serde_json::json;

use super::Context;
use crate::exit::CliError;
use crate::table::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum AliasCommand {
    /// Create an alias, or switch it to another collection
    ///
    /// Every command accepts an alias in place of a collection's name. Searches and writes go over to the new
    /// collection in one step.
    Set {
        /// Name of the alias, with the same characters as the name of a collection.
        alias: String,
        /// Name of the collection.
        collection: String,
    },
    /// Print the name of the collection that has an alias
    Get {
        /// Name of the alias.
        alias: String,
    },
    /// List all aliases
    List,
    /// Delete an alias, and not its collection
    Delete {
        /// Name of the alias.
        alias: String,
    },
}

pub(crate) async fn run(context: &Context, command: AliasCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        AliasCommand::Set { alias, collection } => {
            let before = omma.set_alias(&alias, &collection).await?.previous_collection;
            context.output.result(
                || json!({ "name": alias, "collection": collection, "previous_collection": before }),
                || match before.as_str() {
                    "" => format!("{alias} is {collection} now."),
                    before if before == collection => format!("{alias} is {collection} already."),
                    before => format!("{alias} is {collection} now, and was {before}."),
                },
            )
        }
        AliasCommand::Get { alias } => {
            let alias = omma.get_alias(&alias).await?;
            context.output.result(|| json!(alias), || alias.collection.clone())
        }
        AliasCommand::List => {
            let all = omma.list_aliases().await?;
            context.output.result(
                || json!({ "aliases": all }),
                || {
                    let mut table = Table::new(&["alias", "collection"]);
                    all.iter()
                        .for_each(|alias| table.row([alias.name.clone(), alias.collection.clone()]));
                    if all.is_empty() {
                        "There are no aliases.".into()
                    } else {
                        table.render()
                    }
                },
            )
        }
        AliasCommand::Delete { alias } => {
            omma.delete_alias(&alias).await?;
            context.output.result(
                || json!({ "name": alias, "deleted": true }),
                || format!("Deleted the alias {alias}. Its collection stays."),
            )
        }
    }
}
