//! Adds and drops a collection's models and other fields.
//!
//! A field stores one kind of value for each image, such as a model's embedding, OCR text or tags. A computed field's
//! source names the algorithm that generates its values, for example:
//!
//! - `tags` assigns words from a given list to each image.
//! - `map` places the images on a 2D map with named clusters.
//! - `outlier` and `mislabeled` find unusual images, and images whose label is probably wrong.
//!
//! A vector space identifies a model together with its preprocessing. Only embeddings of the same space are comparable.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::path::PathBuf;

use clap::Args;
use omma_cli_common::flags::{CollectionArg, RequiredCollectionArg};
use omma_client::Omma;
use omma_client::proto::{
    Collection, Field, MapSettings, MislabeledSettings, ObjectSettings, OcrSettings, TagSettings, VectorSpace,
};
use omma_cluster::schema::Schema;
use omma_common::ids::check_collection_name;
use omma_common::limits::MAX_VECTOR_FIELDS;
use omma_common::models::{is_embedding_model, name_in_cluster, uncropped_space};
use omma_models::hub::ocr;
use omma_models::upload::{self, MODEL_HELP};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::job_progress::{describe_job_result, follow_job};
use omma_terminal::output::print_note;
use serde_json::json;

use super::show::describe_collection;
use super::{estimate, query_sample};
use crate::commands::search::float_in_range;

#[derive(Debug, Args)]
pub(crate) struct AddModelArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    #[arg(help = MODEL_HELP)]
    model: String,
    /// Name of the new field. Defaults to the model's name. If another model in the cluster already has the model's
    /// name, NAME is used for the uploaded model, too.
    #[arg(long = "as", value_name = "NAME", value_parser = parse_field_name)]
    name: Option<String>,
    /// Compute embeddings in a background job instead of during writes. Searches report how many images are still
    /// pending. To change this later, drop the model and add it again.
    #[arg(long)]
    background: bool,
    /// Use the publisher's original preprocessing, which is usually a center crop. This is twice as fast, and is
    /// compatible with embeddings that other programs compute with the same model.
    #[arg(long)]
    as_published: bool,
    /// Run OCR only on images whose thumbnail shows text. This is ten times faster for images without text, but misses
    /// small text such as license plates.
    #[arg(long, conflicts_with_all = ["background", "as_published"])]
    prefilter: bool,
    /// For a detector such as owlvit: the objects to detect, such as "person,car,traffic light". The field is named
    /// `objects` by default.
    #[arg(
        long,
        value_name = "LABEL,…",
        value_delimiter = ',',
        required_if_eq("model", "owlvit"),
        conflicts_with_all = ["as_published", "prefilter", "query_sample"]
    )]
    labels: Vec<String>,
    /// For a detector: the minimum score of an object, from 0 to 1. Defaults to 0.2.
    #[arg(long, value_name = "SCORE", requires = "labels", value_parser = float_in_range(0.0, 1.0))]
    min_score: Option<f32>,
    #[arg(long, value_name = "FILE", help = query_sample::HELP)]
    query_sample: Option<PathBuf>,
    /// Return as soon as the job has started. Use `omma jobs` to check its progress.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
pub(crate) struct AddFieldArgs {
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Name of the field, as used in filters, upserts and searches.
    #[arg(value_parser = parse_field_name)]
    name: String,
    /// Algorithm that computes the field's values, such as tags. Defaults to the field name. If the source is unknown,
    /// the error lists all valid sources.
    #[arg(long, conflicts_with = "dimension")]
    source: Option<String>,
    /// For the source `tags`: the candidate tags, such as dog,cat,bird.
    #[arg(long, value_name = "WORD,…", value_delimiter = ',', conflicts_with = "dimension")]
    tags: Vec<String>,
    /// For the source `map`: the words from which to choose cluster names. The default is the images' labels, or else a
    /// list of everyday words.
    #[arg(long, value_name = "WORD,…", value_delimiter = ',', conflicts_with = "dimension")]
    cluster_names: Vec<String>,
    /// For the source `tags`: the minimum score for a tag to apply, from -1 to 1. With -1, every image gets a tag.
    #[arg(
        long,
        value_name = "SCORE",
        requires = "tags",
        allow_negative_numbers = true,
        value_parser = float_in_range(-1.0, 1.0)
    )]
    min_score: Option<f32>,
    /// For the source `mislabeled`: the attribute that holds the labels, such as folder.
    #[arg(long, value_name = "ATTRIBUTE", conflicts_with = "dimension")]
    labels: Option<String>,
    /// For the sources `tags`, `map`, `outlier` and `mislabeled`: the model or field whose embeddings to use. Defaults
    /// to the collection's default field.
    #[arg(long, visible_alias = "model", value_name = "FIELD", conflicts_with = "dimension")]
    input: Option<String>,
    /// Compute the values in a background job instead of during writes.
    #[arg(long, conflicts_with = "dimension")]
    background: bool,
    /// Return as soon as the job has started. Use `omma jobs` to check its progress.
    #[arg(long, conflicts_with = "dimension")]
    no_wait: bool,
    /// Create a field for precomputed embeddings of this dimension.
    #[arg(long, value_name = "N", value_parser = super::dimension_parser())]
    dimension: Option<u32>,
    /// Vector space ID for precomputed embeddings, such as your model's name and version. Defaults to the field name.
    #[arg(long, value_name = "ID", requires = "dimension")]
    vector_space: Option<String>,
    #[arg(long, value_name = "FILE", requires = "dimension", help = query_sample::HELP)]
    query_sample: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    #[command(flatten)]
    collection_arg: RequiredCollectionArg,
    /// Name of the field, as shown by `omma collection get`. This is usually the model's name.
    name: String,
}

/// Validates a field name. Field names follow the same rules as collection names.
fn parse_field_name(text: &str) -> Result<String, String> {
    check_collection_name(text)
        .map(|()| text.to_owned())
        .map_err(|problem| format!("it {problem}"))
}

pub(super) async fn add_model(context: &Context, omma: &Omma, args: AddModelArgs) -> Result<(), CliError> {
    let collection = omma.get_collection(&args.collection_arg.collection).await?;
    check_can_add_model(&collection, &args).map_err(CliError::Failed)?;
    if args.model == ocr::NAME {
        print_note(ocr::LANGUAGE_NOTE);
    }

    let model = upload::ensure_model(omma, &args.model, args.name.as_deref()).await?;
    let query_sample = query_sample::read(args.query_sample.as_deref(), model.vector_space.as_ref())?;
    let objects = object_settings(&args.labels, args.min_score);
    if !is_embedding_model(&model) || objects.is_some() {
        let field = Field {
            objects,
            name: args.name.unwrap_or_default(),
            model: model.name,
            background: args.background,
            query_sample,
            ocr: args.prefilter.then_some(OcrSettings { prefilter: true }),
            ..Field::default()
        };
        return add_computed_field(context, omma, &collection.name, field, args.no_wait).await;
    }

    // By default, Omma embeds the whole image instead of the model's usual center crop. The resulting embeddings
    // belong to a different vector space.
    let native_space = model.vector_space.clone().unwrap_or_default();
    let space = if args.as_published {
        native_space
    } else {
        uncropped_space(&native_space)
    };

    // Adding an existing field resumes its backfill. The field keeps its background mode, even without --background.
    let existing_field = Schema::from(&collection)
        .user_fields()
        .find(|field| field.is_vector() && field.vector_space.as_ref() == Some(&space));
    let background = args.background || existing_field.is_some_and(|field| field.background);
    let missing_count = collection
        .image_count()
        .saturating_sub(existing_field.map_or(0, |field| field.image_count()));

    // Reading the cluster status fails if the API key is limited to this collection. The estimate is then omitted.
    let status = omma.status().await.unwrap_or_default();
    if let Some(message) = estimate::describe_backfill_time(&status, &model.name, missing_count) {
        print_note(message);
    }

    let name = args.name.unwrap_or_default();
    let vector_space = args.as_published.then_some(space);
    let field = Field {
        name,
        model: model.name,
        background,
        vector_space,
        query_sample,
        ocr: args.prefilter.then_some(OcrSettings { prefilter: true }),
        ..Field::default()
    };
    add_computed_field(context, omma, &collection.name, field, args.no_wait).await
}

/// Adds a computed field, and waits for its backfill job unless `no_wait` is set.
pub(super) async fn add_computed_field(
    context: &Context,
    omma: &Omma,
    collection: &str,
    field: Field,
    no_wait: bool,
) -> Result<(), CliError> {
    let response = omma.add_field(collection, field).await?;
    let job_id = response.job_id;
    let start_message = format!(
        "Job {job_id} backfills {} in {collection}",
        omma.get_job(job_id).await?.field
    );
    if no_wait {
        return context.output.print_result(
            || json!(response),
            || format!("{start_message}. Run `omma jobs wait {job_id}` to follow its progress."),
        );
    }

    print_note(format!("{start_message}. Searches and writes remain available."));
    let job = follow_job(omma, job_id).await?;
    let text = describe_job_result(omma, &job).await?;
    let updated_collection = omma.get_collection(collection).await?;
    context.output.print_result(
        || json!({ "collection": updated_collection, "job_id": job_id, "job": job }),
        || text,
    )
}

/// Checks for errors that the cluster would report, so that the command fails before it transfers a large model.
fn check_can_add_model(collection: &Collection, args: &AddModelArgs) -> Result<(), String> {
    let name = &collection.name;
    let model = name_in_cluster(&args.model);
    if *name != args.collection_arg.collection {
        return Err(format!(
            "{} is an alias: use the collection name {name}",
            args.collection_arg.collection
        ));
    }
    if args.background && collection.without_thumbnails {
        return Err(format!("--background needs thumbnails, but {name} does not store them"));
    }

    let vector_field_count = Schema::from(collection)
        .user_fields()
        .filter(|field| field.has_embeddings())
        .count();
    // Adding a model that the collection already uses may just resume its backfill, which needs no new field.
    let is_new_model = collection.fields.iter().all(|field| field.model != model);
    if vector_field_count >= MAX_VECTOR_FIELDS && is_new_model && args.labels.is_empty() {
        return Err(format!(
            "{name} has {MAX_VECTOR_FIELDS} fields with embeddings, and cannot have more: drop one first"
        ));
    }
    Ok(())
}

pub(super) async fn add_field(context: &Context, omma: &Omma, args: AddFieldArgs) -> Result<(), CliError> {
    let AddFieldArgs {
        collection_arg: CollectionArg { collection },
        name,
        source,
        background,
        no_wait,
        dimension,
        vector_space,
        ..
    } = args;

    // Without --dimension, the cluster computes the field's values. With it, clients supply precomputed embeddings.
    let Some(dimension) = dimension else {
        let field = Field {
            source: source.unwrap_or_else(|| name.clone()),
            name,
            background,
            tags: tag_settings(&args.tags, args.min_score),
            map: map_settings(&args.cluster_names),
            mislabeled: args
                .labels
                .map(|label_attribute| MislabeledSettings { label_attribute }),
            input: args.input.unwrap_or_default(),
            query_sample: query_sample::read(args.query_sample.as_deref(), None)?,
            ..Field::default()
        };
        return add_computed_field(context, omma, &collection, field, no_wait).await;
    };
    let vector_space = Some(VectorSpace {
        id: vector_space.unwrap_or_else(|| name.clone()),
        dimension,
    });

    let response = omma
        .add_field(
            &collection,
            Field {
                name,
                query_sample: query_sample::read(args.query_sample.as_deref(), vector_space.as_ref())?,
                vector_space,
                ..Field::default()
            },
        )
        .await?;

    let text = describe_collection(omma, &response.collection.clone().unwrap_or_default()).await;
    context.output.print_result(|| json!(response), || text)
}

pub(super) async fn drop_field(context: &Context, omma: &Omma, args: DropArgs) -> Result<(), CliError> {
    let collection = args.collection_arg.collection;
    let name = args.name;
    let updated_collection = omma.drop_field(&collection, &name).await?;
    let text = || {
        format!(
            "Dropped {name} and its values from {collection}. The default is {}.",
            updated_collection.default_field
        )
    };
    context.output.print_result(|| json!(updated_collection), text)
}

fn tag_settings(names: &[String], min_score: Option<f32>) -> Option<Box<TagSettings>> {
    if names.is_empty() && min_score.is_none() {
        return None;
    }
    Some(Box::new(TagSettings {
        names: trim_all(names),
        min_score,
        embeddings: None,
    }))
}

fn object_settings(labels: &[String], min_score: Option<f32>) -> Option<Box<ObjectSettings>> {
    if labels.is_empty() {
        return None;
    }
    Some(Box::new(ObjectSettings {
        labels: trim_all(labels),
        min_score,
    }))
}

fn map_settings(cluster_names: &[String]) -> Option<Box<MapSettings>> {
    if cluster_names.is_empty() {
        return None;
    }
    Some(Box::new(MapSettings {
        cluster_names: trim_all(cluster_names),
        ..MapSettings::default()
    }))
}

fn trim_all(names: &[String]) -> Vec<String> {
    names.iter().map(|name| name.trim().to_owned()).collect()
}
