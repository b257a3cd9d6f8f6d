//! `omma collection`: creates, shows, changes and deletes collections.
//!
//! A collection has fields, each of which stores one kind of value for every image, such as a model's embedding.
//! A regions field stores embeddings of rectangular parts of each image. A vector space ID names the model that
//! produced an embedding, so that embeddings of different models are never compared.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

mod attribute_settings;
mod delete;
mod deleted;
mod estimate;
mod fields;
mod incomplete;
mod query_sample;
mod recall;
mod regions;
pub(super) mod show;

use std::path::PathBuf;
use std::time::Duration;

use attribute_settings::AttributeSettingsArgs;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use omma_cli_common::flags::CollectionArg;
use omma_client::proto::{Field, IndexType, Quantization, VectorSpace};
use omma_client::{CollectionChanges, CollectionOptions, Omma};
use omma_common::limits::MAX_DIMENSION;
use omma_models::upload;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use regions::RegionsMode;
use serde_json::json;
use show::{count_expired, describe_collection, describe_with_expired_count, field_table, with_counts};

#[derive(Debug, Subcommand)]
pub(crate) enum CollectionCommand {
    /// Create a collection
    ///
    /// A name has 1 to 64 characters from a-z, 0-9, '-' and '_', and starts with a letter or digit.
    Create(CreateArgs),
    /// Show one collection with its fields, and count its images
    #[command(visible_alias = "show")]
    Get(CollectionArg),
    /// List all collections
    List {
        /// List the deleted collections that can still be undeleted.
        #[arg(long)]
        deleted: bool,
    },
    /// Change settings of a collection
    Update {
        #[command(flatten)]
        collection_arg: CollectionArg,
        #[command(flatten)]
        changes: UpdateArgs,
    },
    /// Measure the recall of approximate search
    ///
    /// Runs each query as both an approximate and an exact search, and compares the results. An exact search takes 0.1
    /// to 0.3 s per million images. The queries are stored images, which tend to have a higher recall than images from
    /// outside the collection. `omma collection show` reports the recall for outside images.
    Recall(recall::RecallArgs),
    /// Add an embedding model or OCR to a collection without downtime
    ///
    /// Downloads the model if necessary, and uploads it to the cluster. A background job computes its embeddings from
    /// the thumbnails. When the job finishes, the model becomes the default. Ctrl-C leaves the job running.
    AddModel(fields::AddModelArgs),
    /// Add a computed field, such as tags, a map or outlier scores, or a field for precomputed embeddings
    ///
    /// Omma computes the field for each new image, and a background job backfills existing images. Numeric fields can
    /// be used in filters by name.
    AddField(fields::AddFieldArgs),
    /// Drop a model or another field from a collection, and delete its values
    #[command(visible_alias = "drop-field")]
    DropModel(fields::DropArgs),
    /// Delete a collection and every image in it
    ///
    /// Asks for confirmation first. The original files are not deleted. Without --purge, the collection can be undeleted
    /// until the cluster's retention period ends, by default after 7 days.
    Delete(delete::DeleteArgs),
    /// Recover a deleted collection
    ///
    /// `omma collection list --deleted` shows which collections can be recovered.
    Undelete(deleted::UndeleteArgs),
    /// Permanently remove a deleted collection, to free its memory and disk space
    ///
    /// Asks for confirmation first. Never affects a collection that has not been deleted.
    Purge(deleted::PurgeArgs),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("settings").multiple(true))]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Embedding model, as for `omma collection add-model`. May be repeated, in which case the first is the default.
    /// Defaults to the model that the cluster was started with.
    #[arg(long = "model", value_name = "MODEL", conflicts_with = "vector_space")]
    models: Vec<String>,
    /// Vector space ID for precomputed embeddings.
    #[arg(long, value_name = "ID", requires = "dimension")]
    vector_space: Option<String>,
    /// Dimension of the embeddings in that vector space.
    #[arg(long, value_name = "N", requires = "vector_space", value_parser = dimension_parser())]
    dimension: Option<u32>,
    /// Type of the vector indexes. Defaults to auto. Cannot be changed later.
    #[arg(long, value_name = "TYPE", value_parser = index_parser())]
    index: Option<IndexType>,
    #[arg(long, value_name = "FILE", help = query_sample::HELP)]
    query_sample: Option<PathBuf>,
    /// Precision of the vectors in HNSW graphs. Defaults to the shard nodes' setting, normally i16. i8 uses half the
    /// memory, but has lower recall if many images are nearly identical.
    #[arg(long, value_name = "KIND", value_parser = quantization_parser())]
    quantization: Option<Quantization>,
    /// Do not store thumbnails (about 14 KB each). The web UI and `omma get --thumbnail` then cannot show images, and
    /// adding a model later requires uploading all files again.
    #[arg(long)]
    without_thumbnails: bool,
    /// Store GPS locations, for filters such as "place within 5 km of (48.14, 11.58)".
    #[arg(long)]
    keep_gps: bool,
    /// The first segment of each ID names the image's owner, as in seller1/shoe.jpg. Images of different owners are
    /// never duplicates of each other.
    #[arg(long)]
    namespaced: bool,
    #[arg(long, value_name = "WHEN", default_value = "off", help = regions::HELP, conflicts_with = "vector_space")]
    regions: RegionsMode,
    /// URL template for the original files, where {id} is the image ID: https://example.org/photos/{id}.
    #[arg(long, value_name = "URL")]
    image_url: Option<String>,
    /// Attribute that holds each image's expiration time. Expired images are excluded from results immediately, and
    /// deleted soon afterwards.
    #[arg(long, value_name = "ATTRIBUTE")]
    expiry_attribute: Option<String>,
    #[command(flatten)]
    attribute_settings: AttributeSettingsArgs,
    /// Target recall@10 of approximate search, from 0.5 to 0.999. Defaults to 0.97.
    #[arg(long, value_name = "SHARE")]
    target_recall: Option<f64>,
    /// How long to keep the external version of a deleted image, so that older writes cannot recreate it. From 1s to
    /// 365d. Defaults to 7d.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    tombstone_retention: Option<Duration>,
    /// Tenant whose quotas the collection counts against. Defaults to your API key's tenant. Requires admin permission
    /// for all collections.
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true).args([
    "expiry_attribute", "no_expiry", "image_url", "keep_gps", "default_model", "target_recall", "tenant", "regions",
    "tombstone_retention", "namespaced",
]))]
pub(crate) struct UpdateArgs {
    /// Attribute that holds each image's expiration time (see `omma collection create --help`). Images whose time has
    /// already passed expire immediately, so this option requires --collection.
    #[arg(
        long,
        value_name = "ATTRIBUTE",
        conflicts_with = "no_expiry",
        requires = "collection"
    )]
    expiry_attribute: Option<String>,
    /// Disable expiration.
    #[arg(long)]
    no_expiry: bool,
    /// URL template for the original files (see `omma collection create --help`).
    #[arg(long, value_name = "URL")]
    image_url: Option<String>,
    /// Start storing GPS locations. This cannot be undone. Run `omma index --reencode` to add them to existing images.
    #[arg(long)]
    keep_gps: bool,
    /// Declare that the images belong to namespaces (see `omma collection create --help`). This cannot be undone.
    #[arg(long)]
    namespaced: bool,
    /// Default model or field for searches. If the field is still being backfilled, searches miss the remaining images.
    #[arg(long, visible_alias = "default-field", value_name = "NAME")]
    default_model: Option<String>,
    #[command(flatten)]
    attribute_settings: AttributeSettingsArgs,
    /// Target recall@10 of approximate search, from 0.5 to 0.999. Higher values make searches slower.
    #[arg(long, value_name = "SHARE")]
    target_recall: Option<f64>,
    /// How long to keep the external version of a deleted image, from 1s to 365d. Also applies to earlier deletions.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    tombstone_retention: Option<Duration>,
    /// Transfer the collection to another tenant. Requires admin permission for all collections.
    #[arg(long, value_name = "NAME")]
    tenant: Option<String>,
    #[arg(long, value_name = "WHEN", help = regions::HELP, requires_if("off", "collection"))]
    regions: Option<RegionsMode>,
    /// With --regions: use the boxes in this field of detected objects as the regions, instead of a grid.
    #[arg(long, value_name = "FIELD", requires = "regions")]
    regions_from: Option<String>,
    /// With --regions, return as soon as the job has started. Use `omma jobs` to check its progress.
    #[arg(long, requires = "regions")]
    no_wait: bool,
}

fn dimension_parser() -> impl TypedValueParser<Value = u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_DIMENSION))
}

fn index_parser() -> impl TypedValueParser<Value = IndexType> {
    let types = [
        ("auto", "HNSW while the index is small, and IVF once it is large"),
        ("hnsw", "HNSW at any size: more memory, and much slower text queries"),
    ];
    PossibleValuesParser::new(types.map(|(name, help)| PossibleValue::new(name).help(help)))
        .map(|name| IndexType::from_str_name(&format!("INDEX_TYPE_{}", name.to_uppercase())).unwrap_or_default())
}

/// Returns the parser for `--quantization`, which only affects the HNSW graphs. Hits are ranked by exact embeddings.
fn quantization_parser() -> impl TypedValueParser<Value = Quantization> {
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
        CollectionCommand::Get(collection_arg) => {
            let collection = omma.get_collection(&collection_arg.collection).await?;
            let expired_count = count_expired(&omma, &collection).await?;
            let render_json = || {
                let mut value = json!(collection);
                value["expired_count"] = json!(expired_count);
                value
            };
            let text = describe_with_expired_count(&omma, &collection, expired_count).await;
            context.output.print_result(render_json, || text)
        }
        CollectionCommand::List { deleted: true } => deleted::list(context, &omma).await,
        CollectionCommand::List { deleted: false } => {
            let mut collections = omma.list_collections().await?;
            if !context.output.json {
                collections = with_counts(&omma, collections).await;
            }
            let text = if collections.is_empty() {
                "There are no collections. To list deleted ones, add --deleted.".to_owned()
            } else {
                field_table(&omma, &collections).await
            };
            context
                .output
                .print_result(|| json!({ "collections": collections }), || text)
        }
        CollectionCommand::Update {
            collection_arg,
            changes,
        } => {
            let regions = changes.regions;
            let objects_field = changes.regions_from.clone();
            let no_wait = changes.no_wait;
            let changes = CollectionChanges {
                // `None` leaves a setting unchanged. An empty attribute name disables expiration.
                expiry_attribute: changes.expiry_attribute.or(changes.no_expiry.then(String::new)),
                image_url: changes.image_url,
                keep_gps: changes.keep_gps,
                namespaced: changes.namespaced,
                default_field: changes.default_model,
                tenant: changes.tenant,
                target_recall: changes.target_recall,
                tombstone_retention: changes.tombstone_retention,
                ..changes.attribute_settings.read().await?
            };
            let collection = omma.update_collection(&collection_arg.collection, changes).await?;
            match regions {
                Some(regions) => regions::set_mode(context, &omma, collection, regions, objects_field, no_wait).await,
                None => {
                    let text = describe_collection(&omma, &collection).await;
                    context.output.print_result(|| json!(collection), || text)
                }
            }
        }
        CollectionCommand::Recall(args) => recall::run(context, &omma, args).await,
        CollectionCommand::AddModel(args) => fields::add_model(context, &omma, args).await,
        CollectionCommand::AddField(args) => fields::add_field(context, &omma, args).await,
        CollectionCommand::DropModel(args) => fields::drop_field(context, &omma, args).await,
        CollectionCommand::Delete(args) => delete::run(context, &omma, args).await,
        CollectionCommand::Undelete(args) => deleted::undelete(context, &omma, args).await,
        CollectionCommand::Purge(args) => deleted::purge(context, &omma, args).await,
    }
}

async fn create(context: &Context, omma: &Omma, args: CreateArgs) -> Result<(), CliError> {
    let name = &args.collection_arg.collection;
    let settings = args.attribute_settings.read().await?;
    // Check the name first, because downloading a model can take a long time.
    if !args.models.is_empty() {
        omma_common::ids::check_collection_name(name)
            .map_err(|error| CliError::Usage(format!("the name {name:?} {error}")))?;
        if omma.get_collection(name).await.is_ok() {
            return Err(CliError::Failed(format!(
                "{name} exists: use `omma collection add-model -c {name} MODEL` to add a model to it"
            )));
        }
    }

    let mut vector_space = args
        .vector_space
        .zip(args.dimension)
        .map(|(id, dimension)| VectorSpace { id, dimension });
    // The query sample belongs to the first field, which is the default for searches.
    let mut sample_path = args.query_sample.as_deref();
    let mut fields = Vec::new();
    for spec in &args.models {
        let model = upload::ensure_model(omma, spec, None).await?;
        fields.push(Field {
            model: model.name,
            query_sample: query_sample::read(sample_path.take(), model.vector_space.as_ref())?,
            ..Field::default()
        });
    }
    if sample_path.is_some() {
        let Some(space) = vector_space.take() else {
            return Err(CliError::Usage("--query-sample needs --vector-space or --model".into()));
        };
        fields.push(Field {
            query_sample: query_sample::read(sample_path, Some(&space))?,
            vector_space: Some(space),
            ..Field::default()
        });
    }
    if args.regions != RegionsMode::Off {
        fields.push(args.regions.to_field());
    }

    let options = CollectionOptions {
        vector_space,
        fields,
        index: args.index.unwrap_or_default(),
        quantization: args.quantization.unwrap_or_default(),
        without_thumbnails: args.without_thumbnails,
        keep_gps: args.keep_gps,
        namespaced: args.namespaced,
        image_url: args.image_url.unwrap_or_default(),
        expiry_attribute: args.expiry_attribute.unwrap_or_default(),
        tenant: args.tenant.unwrap_or_default(),
        text_attributes: settings.text_attributes.unwrap_or_default(),
        languages: settings.languages.unwrap_or_default(),
        synonyms: settings.synonyms.unwrap_or_default(),
        attribute_types: settings.attribute_types.unwrap_or_default(),
        target_recall: args.target_recall,
        tombstone_retention: args.tombstone_retention,
    };
    let collection = omma.create_collection_with(name, options).await?;
    let text = describe_collection(omma, &collection).await;
    context.output.print_result(|| json!(collection), || text)
}
