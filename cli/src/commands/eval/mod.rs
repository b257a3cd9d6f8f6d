//! `omma eval`: measures how well a collection finds images of the same class.
//!
//! Each labeled image is used as a query. One run can compare several variants: search configurations that differ in
//! the model, collection, server or accuracy. A collection stores each model's embeddings in a named field. Accuracy is
//! a multiplier for the number of candidates that the approximate search examines.

mod labels;
mod measure;
mod models;
mod report;
mod run;
mod worst;

use std::path::PathBuf;

use clap::Args;
pub(crate) use labels::read_labels;
use measure::Labels;
use models::FieldCombination;
use omma_cli_common::flags::CollectionArg;
use omma_cli_common::text::format_count;
use omma_common::limits::MAX_K;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use report::{render_json, render_table};
use run::{Variant, VariantResult};
use serde_json::json;

use crate::commands::search::float_in_range;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("labels").required(true).multiple(true))]
pub(crate) struct EvalArgs {
    /// CSV or TSV file with an image ID or file name and its class on each line.
    #[arg(value_name = "LABELS", group = "labels")]
    file: Option<PathBuf>,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Column that holds the class. Defaults to the column named label, class or category. Without a LABELS file, this
    /// names the attribute that holds the class.
    #[arg(long, value_name = "NAME", group = "labels")]
    label: Option<String>,
    /// Prefix that `omma index --prefix` has added to the file names.
    #[arg(long, value_name = "PREFIX", default_value = "", requires = "file")]
    prefix: String,
    /// Number of top hits over which precision and recall are computed.
    #[arg(short, value_name = "HITS", default_value_t = 10,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K)))]
    k: u32,
    /// Maximum number of queries. If there are more labeled images, they are sampled evenly.
    #[arg(long, value_name = "N", default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..))]
    queries: u32,
    /// Search accuracy (see `omma search --help`).
    #[arg(long, value_name = "FACTOR", value_parser = float_in_range(0.1, 100.0))]
    accuracy: Option<f32>,
    /// Also evaluate this combination of models, as in "siglip2,dinov2-small:2". May be repeated.
    ///
    /// By default, each of the collection's models is evaluated individually, too. With an --against flag, only the
    /// default model is evaluated individually.
    #[arg(long = "model", value_name = "NAME[:WEIGHT],…", value_parser = FieldCombination::parse)]
    combinations: Vec<FieldCombination>,
    /// Compare with this collection. It must have the same IDs.
    #[arg(long, value_name = "NAME")]
    against: Option<String>,
    /// Compare with another server.
    #[arg(long, value_name = "URL")]
    against_endpoint: Option<String>,
    /// Compare with searches of this accuracy.
    #[arg(long, value_name = "FACTOR", value_parser = float_in_range(0.1, 100.0))]
    against_accuracy: Option<f32>,
    /// HTML file to write a contact sheet of the worst queries and their hits to.
    #[arg(long = "sheet", value_name = "FILE", default_value = "omma-eval.html")]
    contact_sheet: PathBuf,
    /// Number of queries to include in the HTML file, or 0 to write no file.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(..=200))]
    worst: u16,
}

pub(crate) async fn run(context: &Context, args: EvalArgs) -> Result<(), CliError> {
    let labels = match &args.file {
        Some(path) => read_labels(path.clone(), args.label.clone(), &args.prefix).await?,
        None => {
            let attribute = args.label.as_deref().unwrap_or_default();
            labels::from_attribute(&context.connect().await?, &args.collection_arg.collection, attribute).await?
        }
    };
    let k = args.k as usize;
    let max_queries = args.queries as usize;
    let variants = build_variants(context, &args).await?;
    let mut variant_results = Vec::new();
    for (index, variant) in variants.iter().enumerate() {
        // The contact sheet only shows the worst queries of the first variant.
        let worst_query_count = if index == 0 { usize::from(args.worst) } else { 0 };
        let variant_result = variant.measure(&labels, k, max_queries, worst_query_count).await?;
        if variant_result.image_count == 0 {
            let example = labels.keys().min().map(String::as_str).unwrap_or_default();
            return Err(CliError::Failed(format!(
                "{} has none of the {}, such as {example:?}: index them, or pass the --prefix of their IDs",
                variant.name,
                format_count(labels.len() as u64, "labeled image", "labeled images")
            )));
        }
        let (query_count, _) = variant_result.metrics.overall();
        if query_count == 0 {
            return Err(CliError::Failed(format!(
                "{}: there is nothing to measure, as each labeled image is the only one of its class; is --label the \
                 right column?",
                variant.name
            )));
        }
        warn_about_labels(&labels, variant, &variant_result, variant_results.last());
        variant_results.push(variant_result);
    }

    let sheet_path = match args.worst {
        0 => None,
        _ => Some(worst::write_contact_sheet(&variants[0], &variant_results[0], &labels, &args.contact_sheet).await?),
    };
    context.output.print_result(
        || {
            let runs: Vec<_> = variants
                .iter()
                .zip(&variant_results)
                .map(|(variant, variant_result)| render_json(variant, variant_result))
                .collect();
            let sheet_path = sheet_path.as_ref().map(|path| path.display().to_string());
            json!({ "k": k, "runs": runs, "contact_sheet": sheet_path })
        },
        || {
            let sheet_note = sheet_path
                .as_ref()
                .map(|path| format!("\nThe worst queries: {}\n", path.display()));
            format!(
                "{}{}",
                render_table(&variants, &variant_results, k),
                sheet_note.unwrap_or_default()
            )
        },
    )
}

/// Returns the configurations to compare. The first is the collection with its default model.
async fn build_variants(context: &Context, args: &EvalArgs) -> Result<Vec<Variant>, CliError> {
    let collection = &args.collection_arg.collection;
    let baseline = connect_variant(context, collection, None, args.accuracy).await?;
    let has_against_flag = args.against.is_some() || args.against_endpoint.is_some() || args.against_accuracy.is_some();
    let collection_info = baseline.omma.get_collection(collection).await?;
    let include_all_fields = !has_against_flag;
    let (combinations, warnings) =
        models::choose_combinations(&collection_info, include_all_fields, &args.combinations)
            .map_err(CliError::Usage)?;
    for warning in warnings {
        print_note(format!("omma: {warning}"));
    }

    let to_variant = |FieldCombination { name, fields }| {
        let name = if has_against_flag {
            format!("{}: {name}", baseline.name)
        } else {
            name
        };
        Variant {
            name,
            fields,
            ..baseline.clone()
        }
    };

    // The first combination is the default model. If it is the only one, use `baseline` unchanged.
    let mut variants = if combinations.len() > 1 {
        combinations.into_iter().map(to_variant).collect()
    } else {
        vec![baseline.clone()]
    };
    if has_against_flag {
        let endpoint = args.against_endpoint.as_ref();
        let accuracy = args.against_accuracy.or(args.accuracy);
        variants.push(connect_variant(context, args.against.as_ref().unwrap_or(collection), endpoint, accuracy).await?);
    }
    Ok(variants)
}

/// Creates a variant that searches with the default model. `endpoint` overrides the global `--endpoint`.
async fn connect_variant(
    context: &Context,
    collection: &str,
    endpoint: Option<&String>,
    accuracy: Option<f32>,
) -> Result<Variant, CliError> {
    let mut context = context.clone();
    let mut name = collection.to_owned();
    if let Some(endpoint) = endpoint {
        context.global.endpoint.clone_from(endpoint);
        name.push_str(&format!(" at {endpoint}"));
    }
    if let Some(accuracy) = accuracy {
        name.push_str(&format!(" with accuracy {accuracy}"));
    }

    Ok(Variant {
        omma: context.connect().await?,
        collection: collection.to_owned(),
        accuracy,
        fields: Vec::new(),
        name,
    })
}

/// Warns about missing or unusable labels, without repeating the warnings for the `previous` variant.
fn warn_about_labels(
    labels: &Labels,
    variant: &Variant,
    variant_result: &VariantResult,
    previous: Option<&VariantResult>,
) {
    let missing_count = labels.len() - variant_result.image_count;
    if missing_count > 0 && previous.is_none_or(|previous| previous.image_count != variant_result.image_count) {
        // The warning should name the collection, but a variant with explicit fields is named after its models.
        let name = if variant.fields.is_empty() {
            &variant.name
        } else {
            &variant.collection
        };
        print_note(format!(
            "omma: {name} is missing {missing_count} of {} labeled images",
            labels.len()
        ));
    }

    if variant_result.singleton_count > 0
        && previous.is_none_or(|previous| previous.singleton_count != variant_result.singleton_count)
    {
        print_note(format!(
            "omma: {} skipped, because no other image has the same class",
            format_count(variant_result.singleton_count as u64, "image was", "images were")
        ));
    }
    if variant_result.mostly_unlabeled_count > 0 {
        print_note(format!(
            "omma: the metrics are underestimated: for {}, nearly all of the top {MAX_K} hits have no label",
            format_count(variant_result.mostly_unlabeled_count as u64, "query", "queries")
        ));
    }
}
