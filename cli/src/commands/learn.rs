//! `omma learn`: tunes the search of a collection to its labels.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;

use clap::Args;
use omma_client::proto::{LearnProjectionRequest, LearnProjectionResponse, LearningMethod, Quality};
use omma_common::limits::MAX_LABELS;
use serde_json::json;

use super::Context;
use crate::args::InCollection;
use crate::eval::read_labels;
use crate::exit::CliError;
use crate::job_progress::{follow, outcome};
use crate::output::note;
use crate::table::Table;
use crate::text::count;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("labels").required(true).multiple(true))]
pub(crate) struct LearnArgs {
    /// Table with an image's id or file name and its class in each line, as spreadsheets save it.
    #[arg(value_name = "LABELS", group = "labels")]
    file: Option<PathBuf>,
    /// The table's column with the class; if left out, the one called label, class or category. Without a table: the attribute,
    /// such as a product number.
    #[arg(long, value_name = "NAME", group = "labels")]
    label: Option<String>,
    /// Prefix that `omma index --prefix` has added to the table's file names.
    #[arg(long, value_name = "PREFIX", default_value = "", requires = "file")]
    prefix: String,
    #[command(flatten)]
    within: InCollection,
    /// The collection's model or field to learn from; its default if left out.
    #[arg(long = "model", visible_alias = "field", value_name = "NAME")]
    input: Option<String>,
    /// Name of the new field; "learned" if left out.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// The collection will never have other classes than the labels name. That allows a method which is better for these,
    /// and worse for others.
    #[arg(long)]
    all_classes: bool,
    /// Only show what it would gain.
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the job has started; `omma jobs` shows how far it is.
    #[arg(long)]
    no_wait: bool,
}

pub(crate) async fn run(context: &Context, args: LearnArgs) -> Result<(), CliError> {
    let (labels, label_attribute) = match args.file {
        Some(path) => (
            subsample(read_labels(path, args.label, &args.prefix).await?),
            String::new(),
        ),
        None => (BTreeMap::new(), args.label.unwrap_or_default()),
    };
    let request = LearnProjectionRequest {
        collection: args.within.collection,
        labels,
        label_attribute,
        input: args.input.unwrap_or_default(),
        name: args.name.unwrap_or_default(),
        all_classes: args.all_classes,
        dry_run: args.dry_run,
        request_id: String::new(),
    };
    let omma = context.connect().await?;
    let learned = omma.learn_projection(request).await?;
    context.output.say(report(&learned))?;
    let last = match learned.job_id {
        0 if args.dry_run => "Nothing was added, as this is a dry run.".to_owned(),
        0 => "Nothing was added.".to_owned(),
        id if args.no_wait => format!(
            "Job {id} backfills {}. `omma jobs wait {id}` follows it.",
            learned.field
        ),
        id => outcome(&omma, &follow(&omma, id).await?).await?,
    };
    context.output.result(|| json!(learned), || last)
}

/// Some of each class, if there are more labels than a request takes.
fn subsample(all: HashMap<String, String>) -> BTreeMap<String, String> {
    /// Images of a class that stay together, so that small classes are not torn into single images.
    const RUN: usize = 10;
    let step = all.len().div_ceil(MAX_LABELS - RUN).max(1);
    if step > 1 {
        note(format!("Taking one of each {step} labels: more would gain little."));
    }
    let mut by_class = Vec::from_iter(all);
    by_class.sort_by(|a, b| (&a.1, &a.0).cmp(&(&b.1, &b.0)));
    by_class.chunks(RUN).step_by(step).flatten().cloned().collect()
}

fn report(learned: &LearnProjectionResponse) -> String {
    let images = count(learned.image_count.into(), "image", "images");
    let classes = count(learned.class_count.into(), "class", "classes");
    let mut out = format!("Learned from {images} in {classes}, with {}.\n", learned.input);
    if let Some(first) = learned.unknown_ids.first() {
        out += &format!(
            "Left out {} of no image, such as {first}.\n",
            count(learned.unknown_count.into(), "id", "ids")
        );
    }
    if learned.single_count > 0 {
        out += &format!(
            "Left out {} with only one image.\n",
            count(learned.single_count.into(), "class", "classes")
        );
    }
    let mut table = Table::new(&[
        "",
        ">known classes: precision@1",
        ">mAP",
        ">new classes: precision@1",
        ">mAP",
    ]);
    let cells = |quality: Option<Quality>| match quality {
        Some(own) => [own.precision_at_1, own.mean_average_precision].map(|share| format!("{share:.3}")),
        None => ["-", "-"].map(str::to_owned),
    };
    for trial in &learned.evaluations {
        table.row(
            [name(trial.method()).to_owned()]
                .into_iter()
                .chain(cells(trial.known_classes))
                .chain(cells(trial.new_classes)),
        );
    }
    let choice = match learned.method() {
        LearningMethod::Whitening | LearningMethod::Lda => format!("The best method is {}.", name(learned.method())),
        _ => "No method is clearly better without being worse for new classes.".to_owned(),
    };
    format!("{out}\nOn images that were held back:\n{}\n{choice}", table.render())
}

fn name(method: LearningMethod) -> &'static str {
    match method {
        LearningMethod::Whitening => "whitening",
        LearningMethod::Lda => "LDA",
        LearningMethod::None | LearningMethod::Unspecified => "as it is",
    }
}
