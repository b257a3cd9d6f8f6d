//! Stores decisions about duplicates.

use clap::Args;
use omma_client::proto::{DecideDuplicatesRequest, Decision, DuplicateGroup, DuplicateImage, Image, ImageIds, Verdict};
use omma_client::{ListOptions, Omma, filter};
use omma_common::duplicates::relation::is_copy;
use omma_common::duplicates::state::STAND_IN;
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
    /// All images of this kind, spare or not. Of each group, the best one is left.
    #[arg(long, group = "chosen")]
    kind: Option<Kind>,
    /// All spare copies.
    #[arg(long, group = "chosen")]
    all: bool,
    #[command(flatten)]
    within: InCollection,
}

fn about(within: &InCollection) -> DecideDuplicatesRequest {
    DecideDuplicatesRequest {
        collection: within.collection.clone(),
        ..Default::default()
    }
}

/// `sentence` has "{}" for the images.
fn report(context: &Context, images: usize, sentence: &str) -> Result<(), CliError> {
    let for_people = || sentence.replace("{}", &count(images as u64, "image", "images"));
    context.output.result(|| json!({ "image_count": images }), for_people)
}

pub(super) async fn keep(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest {
        keep: ids.clone(),
        ..about(&within)
    })
    .await?;
    report(context, ids.len(), "Keeping {}.")
}

pub(super) async fn separate(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    let not_duplicates = vec![ImageIds { ids: ids.clone() }];
    omma.decide_duplicates(DecideDuplicatesRequest {
        not_duplicates,
        ..about(&within)
    })
    .await?;
    report(context, ids.len(), "These {} are no duplicates of each other.")
}

pub(super) async fn reset(context: &Context, omma: &Omma, Ids { ids, within }: Ids) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest {
        reset: ids.clone(),
        ..about(&within)
    })
    .await?;
    report(
        context,
        ids.len(),
        "Forgot the decisions about {}. Separated ones come back with the next `omma duplicates`.",
    )
}

pub(super) async fn set_hidden(context: &Context, omma: &Omma, chosen: Chosen, hides: bool) -> Result<(), CliError> {
    let Chosen {
        mut ids,
        kind,
        all,
        within,
    } = chosen;
    if all && !hides {
        // Also those that are shown only because their stand-in is gone, and those of no listed group.
        let hidden = ListOptions {
            filter: Some(filter::exists(STAND_IN)),
            page_size: MAX_IDS as u32,
            ..ListOptions::default()
        };
        let take = |image: Image| {
            ids.push(image.id);
            true
        };
        omma.each_image(&within.collection, &hidden, take).await?;
    } else if all || kind.is_some() {
        for group in groups::groups_of(omma, &within.collection, copy_kind(kind)).await? {
            ids.extend(
                group
                    .images
                    .iter()
                    .filter(|image| is_meant(image, &group, kind, hides))
                    .map(|image| image.id.clone()),
            );
        }
    }
    ids.sort_unstable();
    ids.dedup();
    for ids in ids.chunks(MAX_IDS) {
        let (hide, unhide) = if hides {
            (ids.to_vec(), Vec::new())
        } else {
            (Vec::new(), ids.to_vec())
        };
        omma.decide_duplicates(DecideDuplicatesRequest {
            hide,
            unhide,
            ..about(&within)
        })
        .await?;
    }
    let hidden = "Searches leave out {} more; `omma duplicates unhide` undoes it. No file was touched.";
    report(
        context,
        ids.len(),
        if hides { hidden } else { "Searches find {} again." },
    )
}

fn is_meant(image: &DuplicateImage, group: &DuplicateGroup, kind: Option<Kind>, hides: bool) -> bool {
    // A representative is of the kind of the copy that was chosen instead.
    let mut chosen = group
        .images
        .iter()
        .filter(|other| other.decision() == Decision::Kept)
        .flat_map(|other| &other.relation);
    let relation = image
        .relation
        .as_ref()
        .or_else(|| chosen.find(|relation| is_copy(relation.kind())));
    let is_of_kind = kind.is_none() || relation.is_some_and(|own| own.kind() == copy_kind(kind));
    is_of_kind
        && match image.decision() {
            Decision::Hidden => !hides,
            Decision::Kept => false,
            Decision::Unspecified if kind.is_some() => {
                hides && (image.verdict() != Verdict::Keep || kind == Some(Kind::SimilarShot))
            }
            Decision::Unspecified => hides && image.verdict() == Verdict::Redundant,
        }
}
