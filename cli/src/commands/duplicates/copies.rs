//! Lists the copies of one picture, and those of a collection's images in another collection.

use omma_client::Omma;
use omma_client::proto::weighted_target::Target as Part;
use omma_client::proto::{Duplicate, DuplicatesOfImage};
use omma_common::duplicates::relation::is_copy;
use serde_json::json;

use super::words::{cells, describe};
use super::{ListArgs, copy_kind, print_csv};
use crate::commands::Context;
use crate::exit::CliError;
use crate::output::note;
use crate::progress;
use crate::table::Table;
use crate::text::{count, thousands};

/// Explains why a search for copies can be incomplete.
const INCOMPLETE_CAUSES: &str = "Both images of a pair need a thumbnail and an embedding in the same vector space. Without thumbnails, only identical files are found.";

/// `omma search --copies`. `parts`: the query's targets, with their weights.
pub(in crate::commands) async fn search_duplicates(
    context: &Context,
    collection: &str,
    parts: Vec<(Part, f32)>,
) -> Result<(), CliError> {
    let response = match &parts[..] {
        [(Part::Image(picture), 1.0)] => {
            context
                .connect()
                .await?
                .duplicates_of_picture(collection, picture.clone())
                .await?
        }
        [(Part::ImageId(id), 1.0)] => context.connect().await?.duplicates_of_image(collection, id).await?,
        _ => return Err(CliError::Usage("--copies takes one picture, or one --id".into())),
    };
    if response.incomplete {
        note(format!(
            "Copies may be missing: the image could not be compared with all similar images. {INCOMPLETE_CAUSES}"
        ));
    }

    let copies = &response.duplicates;
    let mut table = Table::new(&["id", ">score", "to the query"]);
    copies
        .iter()
        .for_each(|copy| table.row([copy.id.clone(), format!("{:.4}", copy.score), described(copy)]));
    let for_people = || {
        if copies.is_empty() && response.incomplete {
            format!("Found no copy of it in {collection}.")
        } else if copies.is_empty() {
            format!("{collection} has no copy of it.")
        } else {
            table.render()
        }
    };
    context.output.result(|| json!(response), for_people)
}

fn described(copy: &Duplicate) -> String {
    copy.relation.as_ref().map(describe).unwrap_or_default()
}

/// `omma duplicates --in`.
pub(super) async fn list(context: &Context, omma: &Omma, args: &ListArgs, reference: &str) -> Result<(), CliError> {
    let collection = &args.within.collection;
    let bar = progress::bar(omma.get_collection(collection).await?.image_count(), "Looking");
    let is_wanted = |copy: &Duplicate| {
        copy.relation.as_ref().is_some_and(|r| {
            if args.kind.is_some() {
                r.kind() == copy_kind(args.kind)
            } else {
                is_copy(r.kind())
            }
        })
    };
    let mut images = Vec::<DuplicatesOfImage>::new();
    let mut token = Some(String::new());
    let mut checked = 0;
    let mut skipped = 0;
    while let Some(next) = token {
        let mut page = omma.compare_collections(collection, reference, next).await?;
        page.images
            .iter_mut()
            .for_each(|image| image.duplicates.retain(is_wanted));
        images.extend(page.images.into_iter().filter(|image| !image.duplicates.is_empty()));
        (checked, skipped) = (
            checked + u64::from(page.checked_count),
            skipped + u64::from(page.skipped_count),
        );
        bar.set_position(checked);
        token = Some(page.next_page_token).filter(|token| !token.is_empty());
    }
    bar.finish_and_clear();
    if skipped > 0 {
        note(format!(
            "Copies may be missing: {} could not be compared with all similar images of {reference}. {INCOMPLETE_CAUSES}",
            count(skipped, "image", "images")
        ));
    }
    let found = images.len();
    let limit = args.limit(context);
    images.truncate(limit);
    let pairs = || {
        images
            .iter()
            .flat_map(|image| image.duplicates.iter().map(|copy| (image.id.clone(), copy)))
    };
    if args.csv {
        let row = |(id, copy): (String, &Duplicate)| {
            let [kind, is_whole, part, differences] = cells(copy.relation.as_ref());
            [id, copy.id.clone(), kind, is_whole, part, differences]
        };
        return print_csv(
            ["id", "copy", "kind", "is_whole", "box", "differences"],
            pairs().map(row),
        );
    }
    let for_people = || {
        let mut table = Table::new(&["id", "copy", "to the image"]);
        pairs().for_each(|(id, copy)| table.row([id, copy.id.clone(), described(copy)]));
        let table = if found > 0 {
            table.render() + "\n"
        } else {
            String::new()
        };
        let all = count(checked, "image", "images");
        let more = if found > limit {
            " -n 0 lists all, and so does --csv."
        } else {
            ""
        };
        format!(
            "{table}Found {} of the {all} of {collection} in {reference}.{more}",
            thousands(found as u64)
        )
    };
    let for_programs =
        || json!({ "images": images, "checked_count": checked, "skipped_count": skipped, "more": found > limit });
    context.output.result(for_programs, for_people)
}
