//! `omma duplicates`: finds and lists `groups`, stores `decisions`, can `free` the disk, and finds `copies` in another collection.

mod copies;
mod decisions;
mod free;
mod groups;
mod words;

use clap::{Args, Subcommand, ValueEnum};
use omma_client::proto::DuplicateKind;

pub(super) use self::copies::search_duplicates;
pub(crate) use self::groups::{groups_of, table_of};
use super::Context;
use crate::args::InCollection;
use crate::exit::CliError;
use crate::job_progress::{follow, outcome};
use crate::output::note;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct DuplicatesArgs {
    #[command(subcommand)]
    command: Option<DuplicatesCommand>,
    #[command(flatten)]
    list: ListArgs,
    /// Instead, list the images that have copies in this other collection, such as test pictures in a training set.
    /// Nothing is stored.
    #[arg(long = "in", value_name = "COLLECTION")]
    reference: Option<String>,
}

#[derive(Debug, Subcommand)]
enum DuplicatesCommand {
    /// List the groups of the latest run, without looking again
    List(ListArgs),
    /// Move the files of spare copies to the trash, after checking each one; --undo brings them back
    Free(free::FreeArgs),
    /// Keep these images rather than those that Omma proposes
    Keep(decisions::Ids),
    /// Leave duplicates out of searches; `unhide` undoes it
    Hide(decisions::Chosen),
    /// Let searches find hidden duplicates again
    Unhide(decisions::Chosen),
    /// Say that these images are no duplicates of each other; later runs remember it
    Separate(decisions::Ids),
    /// Forget all decisions about these images
    Reset(decisions::Ids),
}

#[derive(Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    within: InCollection,
    /// Only groups with an image of this kind. If left out: all that have a copy, and not just other shots.
    #[arg(long)]
    kind: Option<Kind>,
    /// Print a row of CSV for each image.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Most groups to list; 0 for all. If left out: 20, and all as CSV or JSON.
    #[arg(short = 'n', long, value_name = "GROUPS")]
    limit: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// The same bytes
    Identical,
    /// Recompressed, resized, turned, mirrored, grey, or with a caption
    #[value(alias = "same_image")]
    SameImage,
    /// A crop, or pasted into another picture
    #[value(alias = "part_of")]
    PartOf,
    /// No copy: the same scene, a moment later or a step aside
    #[value(alias = "similar_shot")]
    SimilarShot,
}

/// `Unspecified` stands for all copies.
fn copy_kind(kind: Option<Kind>) -> DuplicateKind {
    match kind {
        None => DuplicateKind::Unspecified,
        Some(Kind::Identical) => DuplicateKind::Identical,
        Some(Kind::SameImage) => DuplicateKind::SameImage,
        Some(Kind::PartOf) => DuplicateKind::PartOf,
        Some(Kind::SimilarShot) => DuplicateKind::SimilarShot,
    }
}

impl ListArgs {
    fn limit(&self, context: &Context) -> usize {
        match self.limit {
            None if !self.csv && !context.output.json => 20,
            None | Some(0) => usize::MAX,
            Some(limit) => limit,
        }
    }
}

pub(crate) async fn run(context: &Context, args: DuplicatesArgs) -> Result<(), CliError> {
    let omma = &context.connect().await?;
    match (args.command, args.reference) {
        (None, Some(reference)) => copies::list(context, omma, &args.list, &reference).await,
        (None, None) => {
            let job = follow(omma, omma.find_duplicates(&args.list.within.collection).await?.job_id).await?;
            note(outcome(omma, &job).await?);
            groups::list(context, omma, &args.list).await
        }
        (Some(DuplicatesCommand::List(list)), _) => groups::list(context, omma, &list).await,
        (Some(DuplicatesCommand::Free(args)), _) => free::run(context, omma, args).await,
        (Some(DuplicatesCommand::Keep(ids)), _) => decisions::keep(context, omma, ids).await,
        (Some(DuplicatesCommand::Hide(chosen)), _) => decisions::set_hidden(context, omma, chosen, true).await,
        (Some(DuplicatesCommand::Unhide(chosen)), _) => decisions::set_hidden(context, omma, chosen, false).await,
        (Some(DuplicatesCommand::Separate(ids)), _) => decisions::separate(context, omma, ids).await,
        (Some(DuplicatesCommand::Reset(ids)), _) => decisions::reset(context, omma, ids).await,
    }
}

/// Prints rows as CSV.
fn print_csv<const N: usize>(columns: [&str; N], rows: impl Iterator<Item = [String; N]>) -> Result<(), CliError> {
    let mut out = csv::Writer::from_writer(std::io::stdout().lock());
    let mut rows = [columns.map(str::to_owned)]
        .into_iter()
        .chain(rows.map(|row| row.map(as_text)));
    let written = rows
        .try_for_each(|row| out.write_record(row))
        .map_err(|error| match error.into_kind() {
            csv::ErrorKind::Io(error) => error,
            other => std::io::Error::other(format!("{other:?}")),
        });
    written.and_then(|()| out.flush()).map_err(CliError::output)
}

/// Puts an apostrophe before whatever a spreadsheet could run as a formula (CWE-1236): ids come from anyone who may store an image.
/// In many countries spreadsheets split lines at semicolons, whatever the quotation marks say, so a cell may begin there, too.
fn as_text(cell: String) -> String {
    let is_formula = |part: &str| {
        part.trim_start_matches(|c: char| c.is_whitespace() || c == '"')
            .starts_with(['=', '+', '-', '@'])
    };
    cell.split_inclusive([';', '\t', '\r', '\n'])
        .flat_map(|part| [if is_formula(part) { "'" } else { "" }, part])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        for formula in ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\"=1"] {
            assert_eq!(as_text(formula.into()), format!("'{formula}"));
            assert_eq!(as_text(format!("a;{formula}")), format!("a;'{formula}"));
        }
        for text in ["", "a-b=c.jpg", "0.1 0.2", "a; b"] {
            assert_eq!(as_text(text.into()), text);
        }
    }
}
