//! `omma duplicates clean`: shows which files would be moved, asks for confirmation, and moves them to the trash or
//! to another folder. The crate `omma-clean` plans and performs the moves.
//!
//! The command removes the files of redundant duplicates. Each redundant image is paired with its kept copy, the
//! duplicate that stays on disk. Sidecar files, such as XMP metadata, move together with their image file.
//!
//! By default, the command selects the images whose verdict (the server's suggestion) is "redundant", and those whose
//! only doubt is a GPS location, which it can read from the files. With `--hidden`, it selects the duplicates that the
//! user has decided to hide from search results instead.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use omma_clean::{DuplicatePair, Options, Outcome, Plan, PlannedFile, SkippedFile, Strictness};
use omma_cli_common::flags::CollectionArg;
use omma_cli_common::text::{format_count, format_size};
use omma_client::Omma;
use omma_client::proto::{
    Collection, Decision, DuplicateGroup, DuplicateImage, DuplicateKind, KeepReason, ReviewReason, Verdict,
};
use omma_cluster::duplicates::FileAttributesView;
use omma_sync::Observer;
use omma_terminal::Context;
use omma_terminal::duplicates::{explain_verdict, for_each_group};
use omma_terminal::exit::CliError;
use omma_terminal::job_progress::follow_job;
use omma_terminal::output::print_note;
use omma_terminal::progress;
use omma_terminal::table::{Column, Table};
use serde_json::{Value, json};

/// The maximum number of files to list before the confirmation prompt.
const MAX_LISTED_FILES: usize = 20;

#[derive(Debug, Args)]
pub(super) struct CleanArgs {
    /// Only move files in these folders. By default, all folders that this machine has indexed are included.
    #[arg(value_name = "FOLDER", conflicts_with = "undo")]
    folders: Vec<PathBuf>,
    /// Move the files into this folder instead of the trash.
    #[arg(long, value_name = "FOLDER", conflicts_with = "undo")]
    to: Option<PathBuf>,
    /// Only move the images that you have hidden, with `omma duplicates hide` or in the web UI.
    #[arg(long, conflicts_with = "undo")]
    hidden: bool,
    /// Move a hidden image's file even if it has other pixels, attributes or labels than the kept copy. Links, and
    /// files in another application's photo library, are never moved.
    #[arg(long, requires = "hidden")]
    even_if_different: bool,
    /// List all files that would be moved, and move none.
    #[arg(long, conflicts_with_all = ["undo", "yes"])]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Undo the most recent run, even if it was interrupted: move its files back, and index them again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    collection_arg: CollectionArg,
}

impl CleanArgs {
    fn options(&self) -> Options {
        let strictness = if self.even_if_different {
            Strictness::EvenIfDifferent
        } else {
            Strictness::Lossless
        };
        Options {
            folders: self.folders.clone(),
            destination: self.to.clone(),
            strictness,
        }
    }

    fn destination_name(&self) -> String {
        match &self.to {
            Some(folder) => folder.display().to_string(),
            None => "the trash".to_owned(),
        }
    }
}

pub(super) async fn run(context: &Context, omma: &Omma, args: CleanArgs) -> Result<(), CliError> {
    let collection = omma.get_collection(&args.collection_arg.collection).await?;
    if args.undo {
        return undo(context, omma, &collection).await;
    }
    if !args.dry_run {
        omma_clean::finish_interrupted_runs(omma, &collection).await?;
    }

    let pairs = list_pairs(omma, &collection.name, &args).await?;
    if pairs.is_empty() {
        let message = if args.hidden {
            "No image is hidden."
        } else {
            "No copy is redundant. Run `omma duplicates` to look for copies."
        };
        return context
            .output
            .print_result(|| plan_json(&[], &[]), || message.to_owned());
    }

    let bar = progress::bar(pairs.len() as u64, "Checking");
    let plan = Plan::new(omma, &collection, &pairs, args.options(), bar.clone()).await?;
    bar.finish_and_clear();

    let files = plan.files();
    if args.dry_run || files.is_empty() {
        return context.output.print_result(
            || plan_json(&files, &plan.skipped),
            || describe_plan(&files, &plan.skipped, &args, usize::MAX),
        );
    }

    context
        .output
        .print_status(describe_plan(&files, &plan.skipped, &args, MAX_LISTED_FILES))?;
    if !args.yes && !context.output.confirm("Move them?") {
        return Err(CliError::Failed(
            "nothing was moved; pass --yes to move the files without confirmation".to_owned(),
        ));
    }

    let mut skipped = plan.skipped.clone();
    let bar = progress::bar(files.len() as u64, "Moving");
    let outcome = plan.execute(omma, bar.clone()).await?;
    bar.finish_and_clear();

    skipped.extend_from_slice(&outcome.skipped);
    context.output.print_result(
        || outcome_json(&outcome.moved, &skipped),
        || describe_outcome(&outcome, &args),
    )?;
    refresh_groups(omma, &collection).await;
    ensure_no_failures(skipped.iter().filter(|file| file.reason.is_failure()).count())
}

/// Returns the images whose files should be removed, each paired with its kept copy, in order of ID.
async fn list_pairs(omma: &Omma, collection: &str, args: &CleanArgs) -> Result<Vec<DuplicatePair>, CliError> {
    // `Unspecified` selects all kinds of duplicates except similar shots, which are different photos of the same scene.
    // Users can hide similar shots, too, so --hidden must also list those groups.
    let mut kinds = vec![DuplicateKind::Unspecified];
    if args.hidden {
        kinds.push(DuplicateKind::SimilarShot);
    }

    let mut pairs = BTreeMap::new();
    for kind in kinds {
        let add_group = |group: DuplicateGroup| {
            let ids: HashSet<String> = group.images.iter().map(|image| image.id.clone()).collect();
            let ids = Arc::new(ids);
            for image in &group.images {
                if let Some(pair) = pair_with_kept_copy(image, is_candidate(image, &group), &ids, args) {
                    pairs.insert(image.id.clone(), pair);
                }
            }
        };
        for_each_group(omma, collection, kind, add_group).await?;
    }
    Ok(pairs.into_values().collect())
}

/// Whether the server has found that nothing is lost with `image`, except perhaps a location that it does not store.
fn is_candidate(image: &DuplicateImage, group: &DuplicateGroup) -> bool {
    let replaces_a_copy = || {
        let mut others = group.images.iter();
        others.any(|other| other.verdict() == Verdict::Redundant && other.preferred_id == image.id)
    };
    image.verdict() == Verdict::Redundant
        || (image.review_reason() == ReviewReason::UnknownLocation && !replaces_a_copy())
}

/// Pairs `image` with its kept copy, or returns `None` if `args` does not select the image for removal. `group` has
/// the IDs of all images in the same duplicate group. `is_redundant` is the result of [`is_candidate`].
fn pair_with_kept_copy(
    image: &DuplicateImage,
    is_redundant: bool,
    group: &Arc<HashSet<String>>,
    args: &CleanArgs,
) -> Option<DuplicatePair> {
    let is_selected = if args.hidden {
        image.decision() == Decision::Hidden
    } else {
        is_redundant
    };
    // Each page of a multi-page file is stored as an image. Use only the first page, so that the file is listed once.
    if !is_selected || FileAttributesView(&image.file_attributes).is_later_page() {
        return None;
    }

    // `preferred_id` is the copy that the server recommends keeping. `kept_copy_id` is the copy that searches return in
    // place of a hidden image.
    let kept_id = if is_redundant {
        &image.preferred_id
    } else {
        &image.kept_copy_id
    };
    Some(DuplicatePair {
        redundant_id: image.id.clone(),
        kept_id: kept_id.clone(),
        // `FirstId` means that the copies are equally good, and the tie was broken by ID.
        is_interchangeable: !args.hidden && image.reason() == KeepReason::FirstId,
        // If the user has hidden an image that the server does not consider redundant, record the server's
        // explanation of why the image may be worth keeping.
        review_reason: (!is_redundant).then(|| explain_verdict(image)),
        group: Arc::clone(group),
    })
}

/// Returns a summary such as "38 files (5.3 MB)".
fn summarize(files: &[PlannedFile]) -> String {
    let bytes: u64 = files.iter().map(|file| file.bytes).sum();
    format!(
        "{} ({})",
        format_count(files.len() as u64, "file", "files"),
        format_size(bytes)
    )
}

/// Describes a plan. Lists up to `limit` files that would be moved, and up to `limit` skipped files.
fn describe_plan(files: &[PlannedFile], skipped: &[SkippedFile], args: &CleanArgs, limit: usize) -> String {
    let reasons = describe_skipped(skipped, limit);
    if files.is_empty() {
        return format!("{reasons}No file can be moved.");
    }

    let current_folder = std::env::current_dir().unwrap_or_default();
    let shorten = |path: &Path| path.strip_prefix(&current_folder).unwrap_or(path).display().to_string();
    let mut table = Table::new(&[Column::left("move"), Column::right("size"), Column::left("keep")]);
    for file in files.iter().take(limit) {
        let mut name = shorten(&file.path);
        if !file.sidecars.is_empty() {
            name.push_str(&format!(" (+{})", file.sidecars.len()));
        }
        table.add_row([name, format_size(file.bytes), shorten(&file.kept_path)]);
    }

    let mut text = format!(
        "{}\n{reasons}{} would be moved to {}, with their sidecars.",
        table.render(),
        summarize(files),
        args.destination_name()
    );
    if files.len() > limit || skipped.len() > limit {
        text.push_str(" --dry-run lists all files.");
    }
    text
}

fn describe_outcome(outcome: &Outcome, args: &CleanArgs) -> String {
    let reasons = describe_skipped(&outcome.skipped, usize::MAX);
    if outcome.moved.is_empty() {
        return format!("{reasons}Nothing was moved.");
    }

    // The start of the sentence that tells the user for how long the move can be undone.
    let undo_period = match args.to {
        Some(_) => "While they are there",
        None => "Empty the trash to free the space. Until then",
    };
    format!(
        "{reasons}Moved {} to {}. {undo_period}, `omma duplicates clean --undo` brings them back.",
        summarize(&outcome.moved),
        args.destination_name()
    )
}

/// Returns one line for each of the first `limit` skipped files, with the reason why it is not moved.
fn describe_skipped(skipped: &[SkippedFile], limit: usize) -> String {
    let mut lines: String = skipped
        .iter()
        .take(limit)
        .map(|file| format!("{} stays, because {}.\n", file.id, file.reason))
        .collect();
    if skipped.len() > limit {
        lines.push_str(&format!("{} more stay.\n", skipped.len() - limit));
    }
    lines
}

fn plan_json(files: &[PlannedFile], skipped: &[SkippedFile]) -> Value {
    let files: Vec<Value> = files.iter().map(file_json).collect();
    let skipped: Vec<Value> = skipped
        .iter()
        .map(|file| json!({ "id": file.id, "reason": file.reason.to_string() }))
        .collect();
    json!({ "moved": false, "files": files, "skipped": skipped })
}

fn outcome_json(moved: &[PlannedFile], skipped: &[SkippedFile]) -> Value {
    let mut report = plan_json(moved, skipped);
    report["moved"] = Value::Bool(true);
    report
}

fn file_json(file: &PlannedFile) -> Value {
    json!({
        "id": file.id,
        "path": file.path.display().to_string(),
        "kept": file.kept_path.display().to_string(),
        "sidecars": path_strings(&file.sidecars),
        "bytes": file.bytes,
    })
}

fn path_strings(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).collect()
}

async fn undo(context: &Context, omma: &Omma, collection: &Collection) -> Result<(), CliError> {
    let bar = progress::bar(0, "Storing");
    let outcome = omma_clean::undo(omma, collection, bar.clone()).await?;
    bar.finish_and_clear();
    let Some(outcome) = outcome else {
        return context.output.print_result(
            || json!({ "restored": 0, "missing": [] }),
            || "There is nothing to undo.".to_owned(),
        );
    };

    for path in &outcome.missing {
        print_note(format!(
            "{} is missing or has changed. If its folder was renamed or its disk unmounted, put it back.",
            path.display()
        ));
    }
    for failure in &outcome.failures {
        print_note(format!("{}: {}", failure.id, failure.reason));
    }

    // The journal is the file that records a run's moves. It remains if some files could not be restored.
    if let Some(journal) = &outcome.journal {
        print_note(format!(
            "Fix this and undo again. To give up on these files, delete {}",
            journal.display()
        ));
    }

    context.output.print_result(
        || json!({ "restored": outcome.restored_count, "missing": path_strings(&outcome.missing) }),
        || {
            format!(
                "Brought back {}.",
                format_count(outcome.restored_count, "file", "files")
            )
        },
    )?;
    refresh_groups(omma, collection).await;
    ensure_no_failures(outcome.missing.len() + outcome.failures.len())
}

fn ensure_no_failures(failure_count: usize) -> Result<(), CliError> {
    if failure_count > 0 {
        return Err(CliError::Incomplete(failure_count));
    }
    Ok(())
}

/// Recomputes the groups of duplicates. A failure is only a warning, because the files have already been moved.
async fn refresh_groups(omma: &Omma, collection: &Collection) {
    let job = async { follow_job(omma, omma.find_duplicates(&collection.name).await?.job_id).await };
    if let Err(error) = job.await {
        print_note(format!(
            "The groups are out of date until the next `omma duplicates`: {error}"
        ));
    }
}
