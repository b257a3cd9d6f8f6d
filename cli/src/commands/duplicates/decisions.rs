//! Records the user's decisions about duplicates: keep, hide, unhide, separate and reset.
//!
//! A hidden duplicate is excluded from search results. It refers to its kept copy, the duplicate that stays visible.
//! The server suggests a verdict for each image (keep, redundant or review), and the user's decision overrides it.

use std::collections::HashSet;

use clap::Args;
use omma_cli_common::flags::CollectionArg;
use omma_cli_common::text::format_count;
use omma_client::proto::{DecideDuplicatesRequest, Decision, DuplicateGroup, DuplicateImage, Image, ImageIds, Verdict};
use omma_client::{ListOptions, Omma, filter};
use omma_cluster::duplicates::relation::is_copy;
use omma_cluster::duplicates::state::KEPT_COPY_ATTRIBUTE;
use omma_common::ids::file_of;
use omma_common::limits::MAX_IDS;
use omma_terminal::Context;
use omma_terminal::duplicates::list_groups;
use omma_terminal::exit::CliError;
use serde_json::json;

use super::{Kind, to_proto_kind};

/// The number of videos or documents in one request. The server writes all of their frames or pages.
const FILES_PER_REQUEST: usize = 10;

#[derive(Debug, Args)]
pub(super) struct IdArgs {
    /// IDs of the images, videos or documents.
    #[arg(required = true, num_args = 1..=MAX_IDS)]
    ids: Vec<String>,
    #[command(flatten)]
    collection_arg: CollectionArg,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("image_selection").required(true))]
pub(super) struct SelectionArgs {
    /// IDs of the images, videos or documents.
    #[arg(group = "image_selection")]
    ids: Vec<String>,
    /// Select all duplicates of this kind, even if they are not marked as redundant. The best copy in each group is not
    /// selected.
    #[arg(long, group = "image_selection")]
    kind: Option<Kind>,
    /// Select all redundant copies.
    #[arg(long, group = "image_selection")]
    all: bool,
    #[command(flatten)]
    collection_arg: CollectionArg,
}

fn new_request(collection_arg: &CollectionArg) -> DecideDuplicatesRequest {
    DecideDuplicatesRequest {
        collection: collection_arg.collection.clone(),
        ..Default::default()
    }
}

/// Prints the result of a decision. The "{}" in `template` is replaced with a count such as "3 images".
fn print_outcome(context: &Context, image_count: usize, template: &str) -> Result<(), CliError> {
    let render_text = || template.replace("{}", &format_count(image_count as u64, "image", "images"));
    context
        .output
        .print_result(|| json!({ "image_count": image_count }), render_text)
}

pub(super) async fn keep(
    context: &Context,
    omma: &Omma,
    IdArgs { ids, collection_arg }: IdArgs,
) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest {
        keep: ids.clone(),
        ..new_request(&collection_arg)
    })
    .await?;
    print_outcome(context, ids.len(), "Keeping {}.")
}

/// Marks the images as not duplicates of each other.
pub(super) async fn separate(
    context: &Context,
    omma: &Omma,
    IdArgs { ids, collection_arg }: IdArgs,
) -> Result<(), CliError> {
    let not_duplicates = vec![ImageIds { ids: ids.clone() }];
    omma.decide_duplicates(DecideDuplicatesRequest {
        not_duplicates,
        ..new_request(&collection_arg)
    })
    .await?;
    print_outcome(context, ids.len(), "Marked {} as not duplicates of each other.")
}

pub(super) async fn reset(
    context: &Context,
    omma: &Omma,
    IdArgs { ids, collection_arg }: IdArgs,
) -> Result<(), CliError> {
    omma.decide_duplicates(DecideDuplicatesRequest {
        reset: ids.clone(),
        ..new_request(&collection_arg)
    })
    .await?;
    print_outcome(
        context,
        ids.len(),
        "Reset the decisions for {}. Separated images are regrouped by the next `omma duplicates`.",
    )
}

/// The change that [`set_visibility`] makes to the selected images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Hide,
    Unhide,
}

/// Hides the selected images from search results, or makes them visible again.
pub(super) async fn set_visibility(
    context: &Context,
    omma: &Omma,
    selection: SelectionArgs,
    visibility: Visibility,
) -> Result<(), CliError> {
    let should_hide = visibility == Visibility::Hide;
    let SelectionArgs {
        mut ids,
        kind,
        all,
        collection_arg,
    } = selection;
    let mut file_ids = Vec::new();
    if all && !should_hide {
        // Find all hidden images by filtering for the attribute that refers to their kept copy. Listing the duplicate
        // groups instead would miss some hidden images, such as those whose kept copy has been deleted.
        let options = ListOptions {
            filter: Some(filter::exists(KEPT_COPY_ATTRIBUTE)),
            page_size: MAX_IDS as u32,
            ..ListOptions::default()
        };
        let collect_id = |image: Image| {
            ids.push(image.id);
            true // Continue with the next image.
        };
        omma.for_each_image(&collection_arg.collection, &options, collect_id)
            .await?;
    } else if all || kind.is_some() {
        for group in list_groups(omma, &collection_arg.collection, to_proto_kind(kind)).await? {
            for image in group
                .images
                .iter()
                .filter(|image| is_selected(image, &group, kind, should_hide))
            {
                let selected_ids = if image.file_id.is_empty() {
                    &mut ids
                } else {
                    &mut file_ids
                };
                selected_ids.push(image.id.clone());
            }
        }
    }

    ids.sort_unstable();
    ids.dedup();
    for ids in ids.chunks(MAX_IDS).chain(file_ids.chunks(FILES_PER_REQUEST)) {
        let (hide, unhide) = if should_hide {
            (ids.to_vec(), Vec::new())
        } else {
            (Vec::new(), ids.to_vec())
        };
        omma.decide_duplicates(DecideDuplicatesRequest {
            hide,
            unhide,
            ..new_request(&collection_arg)
        })
        .await?;
    }

    let template = if should_hide {
        "Hid {} from searches. No files were changed. Run `omma duplicates unhide` to undo this."
    } else {
        "Restored {} to search results."
    };
    let files: HashSet<_> = ids.iter().chain(&file_ids).map(|id| file_of(id)).collect();
    print_outcome(context, files.len(), template)
}

/// Returns whether `--all` or `--kind` selects `image` for hiding or unhiding.
fn is_selected(image: &DuplicateImage, group: &DuplicateGroup, kind: Option<Kind>, should_hide: bool) -> bool {
    // --kind is matched against the image's `relation`, which says how it differs from the group's representative (the
    // member with which all other members were compared). The representative has no relation of its own. If the user
    // has chosen to keep another copy, that copy's relation describes the same pair of images, so it is used instead.
    let mut kept_relations = group
        .images
        .iter()
        .filter(|other| other.decision() == Decision::Kept)
        .flat_map(|other| &other.relation);
    let relation = image
        .relation
        .as_ref()
        .or_else(|| kept_relations.find(|relation| is_copy(relation.kind())));
    let matches_kind = kind.is_none() || relation.is_some_and(|relation| relation.kind() == to_proto_kind(kind));

    if !matches_kind {
        return false;
    }
    if !should_hide {
        return image.decision() == Decision::Hidden;
    }

    // Do not hide an image that the user has already hidden, or has chosen to keep.
    if image.decision() != Decision::Unspecified {
        return false;
    }
    match kind {
        // --all hides only redundant copies.
        None => image.verdict() == Verdict::Redundant,
        // Similar shots are different photos of the same scene, not copies, so their verdict does not matter.
        Some(Kind::SimilarShot) => true,
        // Any other --kind hides both redundant copies and copies that need review.
        Some(_) => image.verdict() != Verdict::Keep,
    }
}
