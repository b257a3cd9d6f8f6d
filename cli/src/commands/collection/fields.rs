//! Adds and drops the models of a collection, and its other fields.

use clap::Args;
use omma_client::Omma;
use omma_client::proto::{Collection, Field, Projection, VectorSpace};
use omma_common::ids::check_collection_name;
use omma_common::limits::MAX_VECTOR_FIELDS;
use omma_common::models::{name_in_cluster, reads_text, whole_space};
use omma_common::schema::Schema;
use serde_json::json;

use super::estimate;
use super::show::describe;
use crate::commands::Context;
use crate::commands::search::number;
use crate::exit::CliError;
use crate::handover::{self, MODEL_HELP};
use crate::job_progress::{follow, outcome};
use crate::output::note;

#[derive(Debug, Args)]
pub(crate) struct AddModelArgs {
    /// Name of the collection.
    collection: String,
    #[arg(help = MODEL_HELP)]
    model: String,
    /// Name by which searches choose it; the model's own if left out. If the cluster has another model of that name,
    /// this also becomes the new one's name there.
    #[arg(long = "as", value_name = "NAME", value_parser = name)]
    name: Option<String>,
    /// Writes do not wait for this model. A job follows them, and searches say how many images it has not seen yet.
    /// To undo that, drop the model and add it again.
    #[arg(long)]
    background: bool,
    /// Show the model pictures as its publisher does, which for most models is only their middle. That takes half the
    /// time, and fits embeddings that other programs have computed with it.
    #[arg(long)]
    as_published: bool,
    /// For ocr: read only pictures whose thumbnail shows text. Others then take a tenth of the time, but small text is missed, such
    /// as a number plate.
    #[arg(long, conflicts_with_all = ["background", "as_published"])]
    gated: bool,
    /// Return as soon as the job has started; `omma jobs` shows how far it is.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
pub(crate) struct AddFieldArgs {
    /// Name of the collection.
    collection: String,
    /// Name of the field, by which filters, puts and searches choose it.
    #[arg(value_parser = name)]
    name: String,
    /// What computes its values; the field's name if left out. The error for an unknown one lists them.
    #[arg(long, conflicts_with = "dimension")]
    source: Option<String>,
    /// For tags: the words, such as dog,cat,bird. For a map: those to name its clusters by; everyday words if left out.
    #[arg(long, value_name = "WORD,…", value_delimiter = ',', conflicts_with = "dimension")]
    words: Vec<String>,
    /// For tags: the lowest score with which a word fits, -1 to 1. With -1, each picture gets one.
    #[arg(long, value_name = "SCORE", requires = "words", allow_negative_numbers = true, value_parser = number(-1.0, 1.0))]
    min_score: Option<f32>,
    /// For mislabeled: the attribute with the labels, such as folder.
    #[arg(long, value_name = "ATTRIBUTE", conflicts_with = "dimension")]
    labels: Option<String>,
    /// For tags, map, outlier and mislabeled: the model or field to go by; the default one if left out.
    #[arg(long, visible_alias = "model", value_name = "FIELD", conflicts_with = "dimension")]
    input: Option<String>,
    /// Writes do not wait for its values: a job follows them.
    #[arg(long, conflicts_with = "dimension")]
    background: bool,
    /// Return as soon as the job has started; `omma jobs` shows how far it is.
    #[arg(long, conflicts_with = "dimension")]
    no_wait: bool,
    /// You compute its values yourself: embeddings of this dimension.
    #[arg(long, value_name = "N", value_parser = super::dimension())]
    dimension: Option<u32>,
    /// Id of their vector space, such as the name and version of your model; the field's name if left out.
    #[arg(long, value_name = "ID", requires = "dimension")]
    vector_space: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    /// Name of the collection.
    collection: String,
    /// Name of the field, as `omma collection get` shows it: usually that of its model.
    name: String,
}

fn name(text: &str) -> Result<String, String> {
    check_collection_name(text)
        .map(|()| text.to_owned())
        .map_err(|problem| format!("it {problem}"))
}

pub(super) async fn add_model(context: &Context, omma: &Omma, args: AddModelArgs) -> Result<(), CliError> {
    let before = omma.get_collection(&args.collection).await?;
    check_addition(&before, &args).map_err(CliError::Failed)?;
    let model = handover::model(omma, &args.model, args.name.as_deref()).await?;
    if reads_text(&model) {
        let name = args.name.unwrap_or_default();
        let background = args.background;
        let gated = args.gated;
        let field = Field {
            name,
            model: model.name,
            background,
            gated,
            ..Field::default()
        };
        return fill(context, omma, &before.name, field, args.no_wait).await;
    }
    let own = model.vector_space.clone().unwrap_or_default();
    let space = if args.as_published { own } else { whole_space(&own) };
    // The same command goes on with an earlier one, even without its flags.
    let there = Schema::from(&before)
        .added()
        .find(|field| field.is_vector() && field.vector_space.as_ref() == Some(&space));
    let background = args.background || there.is_some_and(|field| field.background);
    let lacking = before
        .image_count()
        .saturating_sub(there.map_or(0, |field| field.image_count()));
    // The admin of one collection may not see the status.
    let status = omma.status().await.unwrap_or_default();
    estimate::sentence(&status, &model.name, lacking)
        .into_iter()
        .for_each(note);
    let name = args.name.unwrap_or_default();
    let vector_space = args.as_published.then_some(space);
    let field = Field {
        name,
        model: model.name,
        background,
        vector_space,
        gated: args.gated,
        ..Field::default()
    };
    fill(context, omma, &args.collection, field, args.no_wait).await
}

/// Adds a field that Omma computes, and follows its job.
pub(super) async fn fill(
    context: &Context,
    omma: &Omma,
    collection: &str,
    field: Field,
    no_wait: bool,
) -> Result<(), CliError> {
    let added = omma.add_field(collection, field).await?;
    let job_id = added.job_id;
    let begun = format!(
        "Job {job_id} backfills {} in {collection}",
        omma.get_job(job_id).await?.field
    );
    if no_wait {
        return context.output.result(
            || json!(added),
            || format!("{begun}. `omma jobs wait {job_id}` follows it."),
        );
    }
    note(format!("{begun}; searches and writes go on meanwhile."));
    let job = follow(omma, job_id).await?;
    let text = outcome(omma, &job).await?;
    let after = omma.get_collection(collection).await?;
    context
        .output
        .result(|| json!({ "collection": after, "job_id": job_id, "job": job }), || text)
}

/// Finds what the cluster would refuse, before a large model is fetched and uploaded.
fn check_addition(collection: &Collection, args: &AddModelArgs) -> Result<(), String> {
    let name = &collection.name;
    let model = name_in_cluster(&args.model);
    if *name != args.collection {
        return Err(format!("{} is an alias: name its collection, {name}", args.collection));
    }
    if args.background && collection.without_thumbnails {
        return Err(format!("--background needs thumbnails, and {name} keeps none"));
    }
    let embedded = Schema::from(collection)
        .added()
        .filter(|field| field.has_embeddings())
        .count();
    if embedded >= MAX_VECTOR_FIELDS && collection.fields.iter().all(|field| field.model != model) {
        return Err(format!(
            "{name} has {MAX_VECTOR_FIELDS} fields with embeddings, and cannot have more: drop one first"
        ));
    }
    Ok(())
}

pub(super) async fn add_field(context: &Context, omma: &Omma, args: AddFieldArgs) -> Result<(), CliError> {
    let AddFieldArgs {
        collection,
        name,
        source,
        background,
        no_wait,
        dimension,
        vector_space,
        ..
    } = args;
    let Some(dimension) = dimension else {
        let field = Field {
            source: source.unwrap_or_else(|| name.clone()),
            name,
            background,
            words: args.words.iter().map(|word| word.trim().to_owned()).collect(),
            projection: args.min_score.map(|match_threshold| Projection {
                match_threshold,
                ..Projection::default()
            }),
            label_attribute: args.labels.unwrap_or_default(),
            input: args.input.unwrap_or_default(),
            ..Field::default()
        };
        return fill(context, omma, &collection, field, no_wait).await;
    };
    let vector_space = Some(VectorSpace {
        id: vector_space.unwrap_or_else(|| name.clone()),
        dimension,
    });
    let added = omma
        .add_field(
            &collection,
            Field {
                name,
                vector_space,
                ..Field::default()
            },
        )
        .await?;
    context.output.result(
        || json!(added),
        || describe(&added.collection.clone().unwrap_or_default(), 0),
    )
}

pub(super) async fn drop(context: &Context, omma: &Omma, args: DropArgs) -> Result<(), CliError> {
    let DropArgs { collection, name } = args;
    let left = omma.drop_field(&collection, &name).await?;
    let text = || {
        format!(
            "Dropped {name} and its values from {collection}. The default is {}.",
            left.default_field
        )
    };
    context.output.result(|| json!(left), text)
}
