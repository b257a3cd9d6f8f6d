//! Lists groups of duplicates.

use omma_client::Omma;
use omma_client::proto::{Decision, DuplicateGroup, DuplicateImage, DuplicateKind, DuplicateKindCount, KeepReason};
use serde_json::json;

use super::words::{cells, describe, plain};
use super::{ListArgs, copy_kind, print_csv};
use crate::commands::Context;
use crate::exit::CliError;
use crate::json;
use crate::table::Table;
use crate::text::thousands;

/// Some groups, and the counts of all.
#[derive(Default)]
struct Listed {
    groups: Vec<DuplicateGroup>,
    counts: Vec<DuplicateKindCount>,
    more: bool,
}

/// All groups with an image of this kind.
pub(crate) async fn groups_of(
    omma: &Omma,
    collection: &str,
    kind: DuplicateKind,
) -> Result<Vec<DuplicateGroup>, CliError> {
    Ok(read(omma, collection, kind, usize::MAX).await?.groups)
}

async fn read(omma: &Omma, collection: &str, kind: DuplicateKind, limit: usize) -> Result<Listed, CliError> {
    let (mut listed, mut token) = (Listed::default(), String::new());
    loop {
        let page = omma.list_duplicates(collection, kind, token).await?;
        listed.groups.extend(page.groups);
        listed.counts.extend(page.counts);
        listed.more = listed.groups.len() > limit;
        if listed.more || page.next_page_token.is_empty() {
            listed.groups.truncate(limit);
            return Ok(listed);
        }
        token = page.next_page_token;
    }
}

pub(super) async fn list(context: &Context, omma: &Omma, args: &ListArgs) -> Result<(), CliError> {
    let listed = read(omma, &args.within.collection, copy_kind(args.kind), args.limit(context)).await?;
    let Listed { groups, counts, more } = &listed;
    if args.csv {
        let columns = [
            "group",
            "id",
            "keep",
            "reason",
            "decision",
            "kind",
            "is_whole",
            "box",
            "differences",
            "width",
            "height",
            "bytes",
        ];
        return print_csv(columns, groups.iter().flat_map(|group| group.images.iter().map(|image| row(group, image))));
    }
    context.output.result(|| json!({ "groups": groups, "counts": counts, "more": more }), || for_people(&listed))
}

/// What an image's file knows; empty if it does not.
fn fact(image: &DuplicateImage, name: &str) -> String {
    image.file_attributes.get(name).map(|value| json!(value).to_string()).unwrap_or_default()
}

fn row(group: &DuplicateGroup, image: &DuplicateImage) -> [String; 12] {
    let [kind, is_whole, part, differences] = cells(image.relation.as_ref());
    let [width, height, bytes] = ["width", "height", "bytes"].map(|name| fact(image, name));
    let [reason, decision] =
        [json::name(image.reason()), json::name(image.decision())].map(|name| name.replace("unspecified", ""));
    let (group, id, keep) = (group.group_id.clone(), image.id.clone(), image.keep.to_string());
    [group, id, keep, reason, decision, kind, is_whole, part, differences, width, height, bytes]
}

pub(crate) fn table_of(groups: &[DuplicateGroup]) -> String {
    let mut table = Table::new(&["", "id", ">pixels", "to the first", "the kept one"]);
    for (at, group) in groups.iter().enumerate() {
        if at > 0 {
            table.row(vec![String::new(); 5]);
        }
        group.images.iter().for_each(|image| table.row(cells_for_people(image)));
    }
    table.render()
}

fn for_people(Listed { groups, counts, more }: &Listed) -> String {
    let found = counts.iter().filter(|count| count.image_count > 0).map(|count| match count.hidden_count {
        0 => format!("{}: {}", plain(count.kind()), thousands(count.image_count)),
        hidden => format!("{}: {} ({} hidden)", plain(count.kind()), thousands(count.image_count), thousands(hidden)),
    });
    let found = found.collect::<Vec<_>>().join(", ");
    match (groups.is_empty(), found.is_empty()) {
        (true, true) => "There are no duplicates.".into(),
        (true, false) => {
            format!("There are no such groups. Beside the first of each group, {found}. --kind lists them.")
        }
        _ => {
            let more = if *more { "There are more groups: -n 0 lists all, and so does --csv.\n" } else { "" };
            let next =
                "`omma duplicates hide --all` leaves the copies out of searches. The web page shows them side by side.";
            format!("{}\n{more}Beside the first of each group, {found}.\n{next}", table_of(groups))
        }
    }
}

fn cells_for_people(image: &DuplicateImage) -> [String; 5] {
    let verdict = match (image.decision(), image.keep) {
        (Decision::Hidden, _) => "hidden",
        (Decision::Kept, _) => "kept",
        (_, true) => "keep",
        (_, false) => "",
    };
    let reason = match image.reason() {
        KeepReason::Unspecified => "",
        KeepReason::Decided => "was chosen",
        KeepReason::NotCropped => "is not cropped",
        KeepReason::NotEdited => "is not edited",
        KeepReason::MorePixels => "has more pixels",
        KeepReason::HasDate => "has its date",
        KeepReason::LessCompressed => "is less compressed",
        KeepReason::FirstId => "is as good",
    };
    let (width, height) = (fact(image, "width"), fact(image, "height"));
    let pixels = if width.is_empty() { width } else { format!("{width}x{height}") };
    let relation = match image.identical_to.as_str() {
        "" => image.relation.as_ref().map(describe).unwrap_or_default(),
        twin => format!("identical to {twin}"),
    };
    [verdict.into(), image.id.clone(), pixels, relation, reason.into()]
}
