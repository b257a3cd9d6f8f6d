//! `omma collection …`: creates, shows, changes and deletes collections.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use omma_client::proto::{Collection, Quantization, VectorSpace};
use omma_client::{CollectionChanges, CollectionOptions, Omma};
use serde_json::json;

use super::Context;
use crate::exit::CliError;
use crate::table::Table;
use crate::text::{count, thousands};

#[derive(Debug, Subcommand)]
pub(crate) enum CollectionCommand {
    /// Create a collection
    Create(CreateArgs),
    /// Show one collection and count its images
    Get {
        /// Name of the collection.
        name: String,
    },
    /// List all collections
    List,
    /// Change settings of a collection
    Update {
        /// Name of the collection.
        name: String,
        #[command(flatten)]
        changes: Changes,
    },
    /// Delete a collection and every image in it
    Delete {
        /// Name of the collection.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name of the collection: 1 to 64 of a-z, 0-9, '-', '_'; begins with a letter or digit.
    name: String,
    /// Id of the vector space, for embeddings that are computed elsewhere; that of the cluster's encoder if left out.
    #[arg(long, value_name = "ID", requires = "dimension")]
    vector_space: Option<String>,
    /// Dimension of the embeddings in that vector space.
    #[arg(long, value_name = "N", requires = "vector_space",
          value_parser = clap::value_parser!(u32).range(1..=i64::from(omma_common::limits::MAX_DIMENSION)))]
    dimension: Option<u32>,
    /// Precision of the vectors in the index; the shard nodes' setting if left out (i16 by default). i8 takes half the
    /// memory, and finds fewer of the best hits if many images are nearly the same.
    #[arg(long, value_name = "KIND", value_parser = quantization())]
    quantization: Option<Quantization>,
    /// Store no thumbnails (about 14 KB each). The web page and `omma get --thumbnail` then have no pictures to show.
    #[arg(long)]
    without_thumbnails: bool,
    /// URL of the original pictures, with {id} for an image's id: https://example.org/photos/{id}.
    #[arg(long, value_name = "URL")]
    picture_url: Option<String>,
    /// Attribute with the time at which an image expires. From then on it is no longer found, and soon after it is
    /// deleted.
    #[arg(long, value_name = "ATTRIBUTE")]
    expiry_attribute: Option<String>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Changes {
    /// Attribute with the time at which an image expires; see `omma collection create --help`. Images whose time has
    /// already passed are no longer found from now on.
    #[arg(long, value_name = "ATTRIBUTE", conflicts_with = "no_expiry")]
    expiry_attribute: Option<String>,
    /// Images no longer expire.
    #[arg(long)]
    no_expiry: bool,
    /// URL of the original pictures; see `omma collection create --help`.
    #[arg(long, value_name = "URL")]
    picture_url: Option<String>,
}

/// Precision of the vectors in HNSW graphs. Hits are always ranked by the exact embeddings.
fn quantization() -> impl TypedValueParser<Value = Quantization> {
    let kinds = [("i16", "2 bytes per dimension"), ("i8", "1 byte per dimension: the least memory")];
    PossibleValuesParser::new(kinds.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| Quantization::from_str_name(&format!("QUANTIZATION_{}", name.to_uppercase())).unwrap_or_default())
}

pub(crate) async fn run(context: &Context, command: CollectionCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        CollectionCommand::Create(args) => {
            let options = CollectionOptions {
                vector_space: args
                    .vector_space
                    .zip(args.dimension)
                    .map(|(id, dimension)| VectorSpace { id, dimension }),
                quantization: args.quantization.unwrap_or_default(),
                without_thumbnails: args.without_thumbnails,
                picture_url: args.picture_url.unwrap_or_default(),
                expiry_attribute: args.expiry_attribute.unwrap_or_default(),
            };
            let made = omma.create_collection_with(&args.name, options).await?;
            context.output.result(|| json!(made), || table(std::slice::from_ref(&made), false))
        }
        CollectionCommand::Get { name } => {
            let collection = omma.get_collection(&name).await?;
            let expired = expired(&omma, &collection).await?;
            let for_programs = || {
                let mut value = json!(collection);
                value["expired_count"] = json!(expired);
                value
            };
            let for_people =
                || format!("{}{}", table(std::slice::from_ref(&collection), true), expiry(&collection, expired));
            context.output.result(for_programs, for_people)
        }
        CollectionCommand::List => {
            let all = omma.list_collections().await?;
            context.output.result(
                || json!({ "collections": all }),
                || if all.is_empty() { "There are no collections yet.".into() } else { table(&all, false) },
            )
        }
        CollectionCommand::Update { name, changes: Changes { expiry_attribute, no_expiry, picture_url } } => {
            let expiry_attribute = expiry_attribute.or(no_expiry.then(String::new));
            let changed = omma.update_collection(&name, CollectionChanges { expiry_attribute, picture_url }).await?;
            let for_people = || format!("{}{}", table(std::slice::from_ref(&changed), false), expiry(&changed, 0));
            context.output.result(|| json!(changed), for_people)
        }
        CollectionCommand::Delete { name } => {
            omma.delete_collection(&name).await?;
            let text = || format!("Deleted the collection {name} and every image in it.");
            context.output.result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

/// Number of images that have expired, but are still counted because they are not deleted yet.
async fn expired(omma: &Omma, collection: &Collection) -> Result<u64, CliError> {
    if collection.expiry_attribute.is_empty() {
        return Ok(0);
    }
    let found = omma.count_images(&collection.name, None, vec![], 0).await?.image_count;
    Ok(collection.image_count().saturating_sub(found))
}

/// Explains when images of the collection expire, if they do.
fn expiry(collection: &Collection, expired: u64) -> String {
    let has_expired = match expired {
        0 => String::new(),
        n => format!(" Already expired, still counted here, and soon deleted: {}.", count(n, "image", "images")),
    };
    match collection.expiry_attribute.as_str() {
        "" => String::new(),
        name => format!("\nImages expire at the time in their attribute {name}.{has_expired}\n"),
    }
}

fn table(collections: &[Collection], counted: bool) -> String {
    let mut columns = vec!["name", "vector space", ">dimension", "created"];
    columns.extend(counted.then_some(">images"));
    let mut table = Table::new(&columns);
    for c in collections {
        let space = c.vector_space.clone().unwrap_or_default();
        let created = c.create_time.map(|t| t.to_string()).unwrap_or_default();
        table.row([c.name.clone(), space.id, space.dimension.to_string(), created, thousands(c.image_count())]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_is_explained() {
        let collection = |name: &str| Collection { expiry_attribute: name.into(), ..Collection::default() };
        assert_eq!(expiry(&collection(""), 0), "");
        assert_eq!(expiry(&collection("until"), 0), "\nImages expire at the time in their attribute until.\n");
        let some = expiry(&collection("until"), 3);
        assert!(some.contains("until. Already expired, still counted here, and soon deleted: 3 images."), "{some}");
    }
}
