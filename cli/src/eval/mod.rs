//! `omma eval`: measures how well a collection finds images of the same class.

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
use models::Combination;
use omma_common::limits::MAX_K;
use report::{as_json, as_table};
use run::{Outcome, Variant};
use serde_json::json;

use crate::args::InCollection;
use crate::commands::Context;
use crate::commands::search::number;
use crate::exit::CliError;
use crate::output::note;
use crate::text::count;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("labels").required(true).multiple(true))]
pub(crate) struct EvalArgs {
    /// Table with an image's id or file name and its class in each line, as spreadsheets save it.
    #[arg(value_name = "LABELS", group = "labels")]
    file: Option<PathBuf>,
    #[command(flatten)]
    within: InCollection,
    /// The table's column with the class; if left out, the one called label, class or category. Without a table: the attribute.
    #[arg(long, value_name = "NAME", group = "labels")]
    label: Option<String>,
    /// Prefix that `omma index --prefix` has added to the file names.
    #[arg(long, value_name = "PREFIX", default_value = "", requires = "file")]
    prefix: String,
    /// Number of first hits that count for precision and recall.
    #[arg(short, value_name = "HITS", default_value_t = 10,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_K)))]
    k: u32,
    /// Most queries. If there are more labeled images, an evenly spread sample of them is used.
    #[arg(long, value_name = "N", default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..))]
    queries: u32,
    /// How thoroughly to search; see `omma search --help`.
    #[arg(long, value_name = "FACTOR", value_parser = number(0.1, 100.0))]
    accuracy: Option<f32>,
    /// Also measure these models together, as in "siglip2,dinov2-small:2"; repeat it for other combinations. Each model of
    /// the collection is measured alone anyway, or only the default if there is an --against flag.
    #[arg(long = "model", value_name = "NAME[:WEIGHT],…", value_parser = Combination::parse)]
    combinations: Vec<Combination>,
    /// Compare with this collection. It must have the same ids.
    #[arg(long, value_name = "NAME")]
    against: Option<String>,
    /// Compare with another server.
    #[arg(long, value_name = "URL")]
    against_endpoint: Option<String>,
    /// Compare with searches of this accuracy.
    #[arg(long, value_name = "FACTOR", value_parser = number(0.1, 100.0))]
    against_accuracy: Option<f32>,
    /// File for a contact sheet of the worst queries.
    #[arg(long, value_name = "FILE", default_value = "omma-eval.html")]
    sheet: PathBuf,
    /// Queries on the contact sheet; 0 for no sheet.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(..=200))]
    worst: u16,
}

pub(crate) async fn run(context: &Context, args: EvalArgs) -> Result<(), CliError> {
    let labels = match &args.file {
        Some(path) => read_labels(path.clone(), args.label.clone(), &args.prefix).await?,
        None => {
            let attribute = args.label.as_deref().unwrap_or_default();
            labels::of_attribute(&context.connect().await?, &args.within.collection, attribute).await?
        }
    };
    let k = args.k as usize;
    let queries = args.queries as usize;
    let sides = sides(context, &args).await?;
    let mut outcomes = Vec::new();
    for (place, side) in sides.iter().enumerate() {
        let worst = if place == 0 { usize::from(args.worst) } else { 0 };
        let outcome = side.measure(&labels, k, queries, worst).await?;
        if outcome.images == 0 {
            let example = labels.keys().min().map(String::as_str).unwrap_or_default();
            return Err(CliError::Failed(format!(
                "{} has none of the {}, such as {example:?}: index them, or name the --prefix of their ids",
                side.name,
                count(labels.len() as u64, "labeled image", "labeled images")
            )));
        }
        if outcome.means.all().0 == 0 {
            return Err(CliError::Failed(format!(
                "{}: there is nothing to measure, as each labeled image is the only one of its class; is --label the right \
                 column?",
                side.name
            )));
        }
        tell_missing(&labels, side, &outcome, outcomes.last());
        outcomes.push(outcome);
    }
    let sheet = match args.worst {
        0 => None,
        _ => Some(worst::write(&sides[0], &outcomes[0], &labels, &args.sheet).await?),
    };
    context.output.result(
        || {
            let side = |(side, outcome): (&Variant, &Outcome)| as_json(side, outcome);
            let runs: Vec<_> = sides.iter().zip(&outcomes).map(side).collect();
            json!({ "k": k, "runs": runs, "contact_sheet": sheet.as_ref().map(|path| path.display().to_string()) })
        },
        || {
            let sheet = sheet
                .as_ref()
                .map(|path| format!("\nThe worst queries: {}\n", path.display()));
            format!("{}{}", as_table(&sides, &outcomes, k), sheet.unwrap_or_default())
        },
    )
}

/// All that is compared; the collection with its default model comes first.
async fn sides(context: &Context, args: &EvalArgs) -> Result<Vec<Variant>, CliError> {
    let collection = &args.within.collection;
    let own = side(context, collection, None, args.accuracy).await?;
    let has_rival = args.against.is_some() || args.against_endpoint.is_some() || args.against_accuracy.is_some();
    let found = own.omma.get_collection(collection).await?;
    let (chosen, warnings) = models::choose(&found, !has_rival, &args.combinations).map_err(CliError::Usage)?;
    warnings.iter().for_each(|warning| note(format!("omma: {warning}")));
    let with = |Combination { name, fields }| {
        let name = if has_rival {
            format!("{}: {name}", own.name)
        } else {
            name
        };
        Variant {
            name,
            fields,
            ..own.clone()
        }
    };
    let mut sides = if chosen.len() > 1 {
        chosen.into_iter().map(with).collect()
    } else {
        vec![own.clone()]
    };
    if has_rival {
        let endpoint = args.against_endpoint.as_ref();
        let accuracy = args.against_accuracy.or(args.accuracy);
        sides.push(side(context, args.against.as_ref().unwrap_or(collection), endpoint, accuracy).await?);
    }
    Ok(sides)
}

/// One side of the comparison. `endpoint`: another server than usual.
async fn side(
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

/// Says what distorts the figures, unless the side `before` had the same gaps.
fn tell_missing(labels: &Labels, side: &Variant, outcome: &Outcome, before: Option<&Outcome>) {
    let missing = labels.len() - outcome.images;
    if missing > 0 && before.is_none_or(|before| before.images != outcome.images) {
        let name = if side.fields.is_empty() {
            &side.name
        } else {
            &side.collection
        };
        note(format!(
            "omma: {name} is without {missing} of {} labeled images",
            labels.len()
        ));
    }
    if outcome.alone > 0 && before.is_none_or(|before| before.alone != outcome.alone) {
        note(format!(
            "omma: {} not measured, being the only ones of their class",
            count(outcome.alone as u64, "image was", "images were")
        ));
    }
    if outcome.crowded > 0 {
        note(format!(
            "omma: the figures are too low: of {}, nearly all of the nearest {MAX_K} images have no label",
            count(outcome.crowded as u64, "query", "queries")
        ));
    }
}
