//! `omma duplicates free`: shows what would go, asks, and lets `omma-sync` do it.

use std::path::PathBuf;

use clap::Args;
use omma_client::Omma;
use omma_client::proto::{Collection, Decision, DuplicateImage, DuplicateKind, KeepReason, Verdict};
use omma_common::duplicates::File;
use omma_sync::Observer;
use omma_sync::free::{self, Going, Left, Options, Pair, Plan};
use serde_json::{Value, json};

use super::groups::each_group;
use crate::args::InCollection;
use crate::commands::Context;
use crate::exit::CliError;
use crate::job_progress::follow;
use crate::output::note;
use crate::progress;
use crate::table::Table;
use crate::text::{count, size};

/// Most files that are listed before the question.
const SHOWN: usize = 20;

#[derive(Debug, Args)]
pub(super) struct FreeArgs {
    /// Only move files that are in these folders. If left out: in all that this machine has indexed.
    #[arg(value_name = "FOLDER", conflicts_with = "undo")]
    folders: Vec<PathBuf>,
    /// Move the files into this folder, and not to the trash.
    #[arg(long, value_name = "FOLDER", conflicts_with = "undo")]
    to: Option<PathBuf>,
    /// Instead of the spare copies, take those that you have hidden, here or on the web page.
    #[arg(long, conflicts_with = "undo")]
    hidden: bool,
    /// Also move hidden files that show or know something that the kept one does not, such as edits and other shots.
    #[arg(long, requires = "hidden")]
    even_if_different: bool,
    /// List all files that would go, and move none.
    #[arg(long, conflicts_with_all = ["undo", "yes"])]
    dry_run: bool,
    /// Do not ask.
    #[arg(short, long)]
    yes: bool,
    /// Bring back the files of the latest run, also of one that was killed, and store their images again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    within: InCollection,
}

pub(super) async fn run(context: &Context, omma: &Omma, args: FreeArgs) -> Result<(), CliError> {
    let collection = &omma.get_collection(&args.within.collection).await?;
    if args.undo {
        return undo(context, omma, collection).await;
    }
    if !args.dry_run {
        free::finish(omma, collection).await?;
    }
    let pairs = pairs(omma, &collection.name, args.hidden).await?;
    if pairs.is_empty() {
        let none = if args.hidden {
            "No image is hidden."
        } else {
            "No copy is spare. `omma duplicates` looks for them."
        };
        return context
            .output
            .result(|| for_programs([].iter(), &[], false), || none.to_owned());
    }
    let options = Options {
        folders: args.folders,
        to: args.to.clone(),
        is_chosen_by_hand: args.even_if_different,
    };
    let bar = progress::bar(pairs.len() as u64, "Checking");
    let mut plan = Plan::make(omma, collection, &pairs, options, bar.clone()).await?;
    bar.finish_and_clear();
    let place = args
        .to
        .as_ref()
        .map_or("the trash".to_owned(), |folder| folder.display().to_string());
    if args.dry_run || plan.going().next().is_none() {
        return context.output.result(
            || for_programs(plan.going(), &plan.left, false),
            || described(&plan, &place, usize::MAX),
        );
    }
    context.output.say(described(&plan, &place, SHOWN))?;
    if !args.yes && !context.output.confirm("Move them?") {
        return Err(CliError::Failed(
            "nothing was moved; --yes moves them without a question".to_owned(),
        ));
    }
    let (bar, mut left) = (
        progress::bar(plan.going().count() as u64, "Moving"),
        std::mem::take(&mut plan.left),
    );
    let freed = plan.carry_out(omma, bar.clone()).await?;
    bar.finish_and_clear();
    let for_people = || {
        let next = if args.to.is_none() {
            "Emptying the trash frees the space. Until then"
        } else {
            "While they are there"
        };
        let moved = format!(
            "Moved {} to {place}. {next}, `omma duplicates free --undo` brings them back.",
            sum(freed.moved.iter())
        );
        why_they_stay(&freed.left, usize::MAX)
            + if freed.moved.is_empty() {
                "Nothing was moved."
            } else {
                &moved
            }
    };
    left.extend(freed.left.iter().cloned());
    context
        .output
        .result(|| for_programs(freed.moved.iter(), &left, true), for_people)?;
    regroup(omma, collection).await;
    match left.iter().filter(|one| one.why.is_failure()).count() {
        0 => Ok(()),
        failed => Err(CliError::Some(failed)),
    }
}

async fn pairs(omma: &Omma, collection: &str, wants_hidden: bool) -> Result<Vec<Pair>, CliError> {
    let pair = |image: &DuplicateImage| {
        let kept = if image.verdict() == Verdict::Spare {
            &image.kept_id
        } else {
            &image.stand_in_id
        };
        let is_wanted = if wants_hidden {
            image.decision() == Decision::Hidden
        } else {
            image.verdict() == Verdict::Spare
        };
        let is_even = !wants_hidden && image.reason() == KeepReason::FirstId;
        let pair = Pair {
            spare: image.id.clone(),
            kept: kept.clone(),
            is_even,
        };
        (is_wanted && !File(&image.file_attributes).is_further_part()).then(|| (image.id.clone(), pair))
    };
    let mut pairs = std::collections::BTreeMap::new();
    for kind in [DuplicateKind::Unspecified]
        .into_iter()
        .chain(wants_hidden.then_some(DuplicateKind::AnotherShot))
    {
        each_group(omma, collection, kind, false, |group| {
            pairs.extend(group.images.iter().filter_map(pair))
        })
        .await?;
    }
    Ok(pairs.into_values().collect())
}

/// Such as "38 files (5.3 MB)".
fn sum<'a>(files: impl Iterator<Item = &'a Going>) -> String {
    let (files, bytes) = files.fold((0, 0), |(files, bytes), one| (files + 1, bytes + one.bytes));
    format!("{} ({})", count(files, "file", "files"), size(bytes))
}

fn described(plan: &Plan, place: &str, most: usize) -> String {
    let (mut table, all) = (Table::new(&["goes", ">size", "stays for it"]), plan.going().count());
    let here = std::env::current_dir().unwrap_or_default();
    let short = |path: &PathBuf| path.strip_prefix(&here).unwrap_or(path).display().to_string();
    for one in plan.going().take(most) {
        let beside = if one.companions.is_empty() {
            String::new()
        } else {
            format!(" (+{})", one.companions.len())
        };
        table.row([short(&one.path) + &beside, size(one.bytes), short(&one.kept)]);
    }
    let more = if all.max(plan.left.len()) > most {
        " --dry-run lists all."
    } else {
        ""
    };
    match (all, why_they_stay(&plan.left, most)) {
        (0, left) => format!("{left}No file can go."),
        (_, left) => {
            format!(
                "{}\n{left}{} would go to {place}, with their sidecars.{more}",
                table.render(),
                sum(plan.going())
            )
        }
    }
}

fn why_they_stay(left: &[Left], most: usize) -> String {
    let lines = String::from_iter(
        left.iter()
            .take(most)
            .map(|Left { id, why }| format!("{id} stays, because {why}.\n")),
    );
    if left.len() > most {
        format!("{lines}{} more stay.\n", left.len() - most)
    } else {
        lines
    }
}

fn for_programs<'a>(files: impl Iterator<Item = &'a Going>, left: &[Left], are_moved: bool) -> Value {
    let text = |path: &PathBuf| path.display().to_string();
    let file = |one: &Going| {
        let companions = Vec::from_iter(one.companions.iter().map(text));
        json!({ "id": one.id, "path": text(&one.path), "kept": text(&one.kept), "companions": companions, "bytes": one.bytes })
    };
    let left = Vec::from_iter(
        left.iter()
            .map(|one| json!({ "id": one.id, "reason": one.why.to_string() })),
    );
    json!({ "moved": are_moved, "files": Vec::from_iter(files.map(file)), "left": left })
}

async fn undo(context: &Context, omma: &Omma, collection: &Collection) -> Result<(), CliError> {
    let bar = progress::bar(0, "Storing");
    let undone = free::undo(omma, collection, bar.clone()).await?;
    bar.finish_and_clear();
    let Some(undone) = undone else {
        return context
            .output
            .result(|| json!({ "restored": 0 }), || "There is nothing to undo.".into());
    };
    undone
        .gone
        .iter()
        .for_each(|path| note(format!("{path} cannot come back: it has been deleted since")));
    undone
        .failures
        .iter()
        .for_each(|failure| note(format!("{}: {}", failure.id, failure.reason)));
    if let Some(run) = &undone.unfinished {
        note(format!(
            "Undo again once that is mended. To give this run up, delete {}",
            run.display()
        ));
    }
    let for_people = || format!("Brought back {}.", count(undone.restored, "file", "files"));
    context.output.result(
        || json!({ "restored": undone.restored, "gone": undone.gone }),
        for_people,
    )?;
    regroup(omma, collection).await;
    match undone.gone.len() + undone.failures.len() {
        0 => Ok(()),
        failed => Err(CliError::Some(failed)),
    }
}

/// The files are where they belong, whatever becomes of this.
async fn regroup(omma: &Omma, collection: &Collection) {
    let job = async { follow(omma, omma.find_duplicates(&collection.name).await?.job_id).await };
    if let Err(error) = job.await {
        note(format!(
            "The groups are out of date until the next `omma duplicates`: {error}"
        ));
    }
}
