//! `omma collection …`: creates, shows, changes and deletes collections.

mod estimate;
mod fields;
mod recall;
mod regions;
pub(super) mod show;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use omma_client::proto::{Field, Quantization, VectorSpace};
use omma_client::{CollectionChanges, CollectionOptions, Omma};
use omma_common::limits::MAX_DIMENSION;
use regions::Regions;
use serde_json::json;
use show::{describe, expired, table};

use super::Context;
use crate::exit::CliError;
use crate::handover;

#[derive(Debug, Subcommand)]
pub(crate) enum CollectionCommand {
    /// Create a collection
    Create(CreateArgs),
    /// Show one collection with its fields, and count its images
    #[command(visible_alias = "show")]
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
    /// Measure how many of the nearest images its searches find
    ///
    /// The command searches twice with each query: as usual, and exactly. An exact search takes 0.1 to 0.3 s for each million images.
    /// Stored images are easier queries than new pictures, whose recall `omma collection show` tells.
    Recall(recall::RecallArgs),
    /// Add a model to a collection, which answers all the while
    ///
    /// The command fetches the model if it must, and hands it to the cluster. A job computes its embeddings from the
    /// thumbnails. Once the model has seen every image, it is the default. Ctrl-C leaves the job running.
    AddModel(fields::AddModelArgs),
    /// Add a field: one that Omma computes, or one for embeddings that you compute yourself
    ///
    /// Omma computes a field for each new picture, and a job fills it in for the stored ones. Filters know a number by its
    /// field's name.
    AddField(fields::AddFieldArgs),
    /// Drop a model or another field from a collection, and delete its values
    #[command(visible_alias = "drop-field")]
    DropModel(fields::DropArgs),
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
    /// The collection's model, as for `omma collection add-model`. Repeat it for several; the first is the default. If
    /// left out: the model that the cluster was started with.
    #[arg(long = "model", value_name = "MODEL", conflicts_with = "vector_space")]
    models: Vec<String>,
    /// Id of the vector space, for embeddings that are computed elsewhere.
    #[arg(long, value_name = "ID", requires = "dimension")]
    vector_space: Option<String>,
    /// Dimension of the embeddings in that vector space.
    #[arg(long, value_name = "N", requires = "vector_space", value_parser = dimension())]
    dimension: Option<u32>,
    /// Precision of the vectors in the index; the shard nodes' setting if left out (i16 by default). i8 takes half the
    /// memory, and finds fewer of the best hits if many images are nearly the same.
    #[arg(long, value_name = "KIND", value_parser = quantization())]
    quantization: Option<Quantization>,
    /// Store no thumbnails (about 14 KB each). The web page and `omma get --thumbnail` then have no pictures to show,
    /// and a model that is added later needs all pictures again.
    #[arg(long)]
    without_thumbnails: bool,
    /// Keep where pictures were taken, for filters such as "place within 5 km of (48.14, 11.58)".
    #[arg(long, alias = "keep-places")]
    keep_gps: bool,
    #[arg(long, value_name = "WHEN", default_value = "off", help = regions::HELP, conflicts_with = "vector_space")]
    regions: Regions,
    /// URL of the original pictures, with {id} for an image's id: https://example.org/photos/{id}.
    #[arg(long, value_name = "URL")]
    image_url: Option<String>,
    /// Attribute with the time at which an image expires. From then on it is no longer found, and soon after it is
    /// deleted.
    #[arg(long, value_name = "ATTRIBUTE")]
    expiry_attribute: Option<String>,
    /// Searches also look for their words in these attributes, besides the id, title, caption and keywords.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    text_attributes: Vec<String>,
    /// The share of the ten nearest images that searches should find: 0.5 to 0.999. If left out: 0.97.
    #[arg(long, value_name = "SHARE")]
    target_recall: Option<f64>,
    /// The tenant that is charged with the collection; only an admin of all collections may choose it. If left out: that of
    /// your key.
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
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
    image_url: Option<String>,
    /// Keep where pictures were taken, from now on and for good. `omma index --reencode` adds it to stored images.
    #[arg(long)]
    keep_gps: bool,
    /// The model or field that searches use unless they name others. If it is still backfilling, they miss images.
    #[arg(long, visible_alias = "default-field", value_name = "NAME")]
    default_model: Option<String>,
    /// The further attributes in which searches look for their words; "" for none. That holds for all images at once.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    text_attributes: Option<Vec<String>>,
    /// The share of the ten nearest images that searches should find: 0.5 to 0.999. More takes longer.
    #[arg(long, value_name = "SHARE")]
    target_recall: Option<f64>,
    /// Hand the collection to another tenant; only for an admin of all collections.
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    #[arg(long, value_name = "WHEN", help = regions::HELP)]
    regions: Option<Regions>,
    /// With --regions: return as soon as the job has started; `omma jobs` shows how far it is.
    #[arg(long, requires = "regions")]
    no_wait: bool,
}

fn dimension() -> impl TypedValueParser<Value = u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_DIMENSION))
}

/// Precision of the vectors in HNSW graphs. Hits are always ranked by the exact embeddings.
fn quantization() -> impl TypedValueParser<Value = Quantization> {
    let kinds = [
        ("i16", "2 bytes per dimension"),
        ("i8", "1 byte per dimension: the least memory"),
    ];
    PossibleValuesParser::new(kinds.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| Quantization::from_str_name(&format!("QUANTIZATION_{}", name.to_uppercase())).unwrap_or_default())
}

pub(crate) async fn run(context: &Context, command: CollectionCommand) -> Result<(), CliError> {
    let omma = context.connect().await?;
    match command {
        CollectionCommand::Create(args) => create(context, &omma, args).await,
        CollectionCommand::Get { name } => {
            let collection = omma.get_collection(&name).await?;
            let expired = expired(&omma, &collection).await?;
            let for_programs = || {
                let mut value = json!(collection);
                value["expired_count"] = json!(expired);
                value
            };
            context.output.result(for_programs, || describe(&collection, expired))
        }
        CollectionCommand::List => {
            let all = omma.list_collections().await?;
            context.output.result(
                || json!({ "collections": all }),
                || {
                    if all.is_empty() {
                        "There are no collections yet.".into()
                    } else {
                        table(&all)
                    }
                },
            )
        }
        CollectionCommand::Update { name, changes } => {
            let regions = changes.regions;
            let no_wait = changes.no_wait;
            let changes = CollectionChanges {
                expiry_attribute: changes.expiry_attribute.or(changes.no_expiry.then(String::new)),
                image_url: changes.image_url,
                keep_gps: changes.keep_gps,
                default_field: changes.default_model,
                tenant: changes.tenant,
                text_attributes: changes.text_attributes.as_deref().map(names),
                target_recall: changes.target_recall,
            };
            let changed = omma.update_collection(&name, changes).await?;
            match regions {
                Some(regions) => regions::set(context, &omma, changed, regions, no_wait).await,
                None => context.output.result(|| json!(changed), || describe(&changed, 0)),
            }
        }
        CollectionCommand::Recall(args) => recall::run(context, &omma, args).await,
        CollectionCommand::AddModel(args) => fields::add_model(context, &omma, args).await,
        CollectionCommand::AddField(args) => fields::add_field(context, &omma, args).await,
        CollectionCommand::DropModel(args) => fields::drop(context, &omma, args).await,
        CollectionCommand::Delete { name } => {
            omma.delete_collection(&name).await?;
            let text = || format!("Deleted the collection {name} and every image in it.");
            context.output.result(|| json!({ "name": name, "deleted": true }), text)
        }
    }
}

async fn create(context: &Context, omma: &Omma, args: CreateArgs) -> Result<(), CliError> {
    // A model may take long to fetch, so what is sure to fail fails first.
    if !args.models.is_empty() {
        let name = &args.name;
        omma_common::ids::check_collection_name(name).map_err(|e| CliError::Usage(format!("the name {name:?} {e}")))?;
        if omma.get_collection(name).await.is_ok() {
            return Err(CliError::Failed(format!(
                "{name} exists: `omma collection add-model` adds a model to it"
            )));
        }
    }
    let mut fields = Vec::new();
    for named in &args.models {
        fields.push(Field {
            model: handover::model(omma, named, None).await?.name,
            ..Field::default()
        });
    }
    if args.regions != Regions::Off {
        fields.push(args.regions.field());
    }
    let options = CollectionOptions {
        vector_space: args
            .vector_space
            .zip(args.dimension)
            .map(|(id, dimension)| VectorSpace { id, dimension }),
        fields,
        quantization: args.quantization.unwrap_or_default(),
        without_thumbnails: args.without_thumbnails,
        keep_gps: args.keep_gps,
        image_url: args.image_url.unwrap_or_default(),
        expiry_attribute: args.expiry_attribute.unwrap_or_default(),
        tenant: args.tenant.unwrap_or_default(),
        text_attributes: names(&args.text_attributes),
        target_recall: args.target_recall,
    };
    let made = omma.create_collection_with(&args.name, options).await?;
    context.output.result(|| json!(made), || describe(&made, 0))
}

/// The names of a list with commas, each once.
fn names(parts: &[String]) -> Vec<String> {
    let names = parts
        .iter()
        .map(|name| name.trim().to_owned())
        .filter(|name| !name.is_empty());
    std::collections::BTreeSet::from_iter(names).into_iter().collect()
}
