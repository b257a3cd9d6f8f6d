//! Stores decisions about duplicates.

use clap::Args;
use omma_client::Omma;
use omma_client::proto::{CopyKind, DecideDuplicatesRequest, Decision, DuplicateImage, ImageIds};
use omma_common::limits::MAX_IDS;
use serde_json::json;

use super::{Kind, copy_kind, groups};
use crate::args::InCollection;
use crate::commands::Context;
use crate::exit::CliError;
use crate::text::count;

#[derive(Debug, Args)]
pub(super) struct Ids {
    /// Ids of the images.
    #[arg(required = true, num_args = 1..=MAX_IDS)]
    ids: Vec<String>,
    #[command(flatten)]
    within: InCollection,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("chosen").required(true))]
pub(super) struct Chosen {
    /// Ids of the images.
    #[arg(group = "chosen")]
    ids: Vec<String>,
    /// All images of this kind that are not kept. Of other shots, that leaves the first of each group.
    #[arg(long, group = "chosen")]
    kind: Option<Kind>,
    /// All images that are not kept.
    #[arg(long, group = "chosen")]
    all: bool,
    #[command(flatten)]
    within: InCollection,
}

fn about(within: &InCollection) -> DecideDuplicatesRequest {
    DecideDuplicatesRequest { collection: within.collection.clone(), ..Default::default() }
}

/// `sentence` has "{}" for the images.
fn report(context: &Context, images: usize, sentence: &str) -> Result<(), CliError> {
    let for_people = || sentence.replace("{}", &count(images as u64, "image", "images"));
    context.output.result(|| json!({ "image_count": images }), for_people)
}

pub(super) async fn keep(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest { keep: ids.clone(), ..about(&within) }).await?;
    report(context, ids.len(), "Keeping {}.")
}

pub(super) async fn separate(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    let not_duplicates = vec![ImageIds { ids: ids.clone() }];
    omma.decide_duplicates(DecideDuplicatesRequest { not_duplicates, ..about(&within) }).await?;
    report(context, ids.len(), "These {} are no duplicates of each other.")
}

pub(super) async fn reset(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest { reset: ids.clone(), ..about(&within) }).await?;
    report(
        context,
        ids.len(),
        "Forgot the decisions about {}. Separated ones come back with the next `omma duplicates`.",
    )
}

pub(super) async fn set_hidden(context: &Context, omma: &Omma, chosen: Chosen, hides: bool) -> Result<(), CliError> {
    let Chosen { mut ids, kind, all, within } = chosen;
    // A group that only has other shots is listed only on request.
    let shots = (all && !hides).then_some(CopyKind::AnotherShot);
    for listed in (all || kind.is_some()).then(|| copy_kind(kind)).into_iter().chain(shots) {
        let images = groups::groups_of(omma, &within.collection, listed).await?.into_iter().flat_map(|g| g.images);
        ids.extend(images.filter(|image| is_meant(image, kind, hides)).map(|image| image.id));
    }
    ids.sort_unstable();
    ids.dedup();
    for ids in ids.chunks(MAX_IDS) {
        let (hide, show) = if hides { (ids.to_vec(), Vec::new()) } else { (Vec::new(), ids.to_vec()) };
        omma.decide_duplicates(DecideDuplicatesRequest { hide, show, ..about(&within) }).await?;
    }
    let hidden = "Searches leave out {} more; `omma duplicates unhide` undoes it. No file was touched.";
    report(context, ids.len(), if hides { hidden } else { "Searches find {} again." })
}

fn is_meant(image: &DuplicateImage, kind: Option<Kind>, hides: bool) -> bool {
    let is_of_kind = kind.is_none() || image.relation.as_ref().is_some_and(|own| own.kind() == copy_kind(kind));
    is_of_kind
        && match image.decision() {
            Decision::Hidden => !hides,
            Decision::Kept => false,
            Decision::Unspecified => hides && (!image.keep || kind == Some(Kind::AnotherShot)),
        }
}
