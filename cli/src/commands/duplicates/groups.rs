//! Lists groups of duplicates.

use omma_client::Omma;
use omma_client::proto::{
    Decision, DuplicateGroup, DuplicateImage, DuplicateKind, DuplicateKindCount, ListDuplicatesRequest, Verdict,
};
use omma_common::duplicates::File;
use omma_common::file_attributes::MISSING;
use serde_json::json;

use super::words::{cells, describe, plain, why};
use super::{ListArgs, copy_kind, print_csv};
use crate::commands::Context;
use crate::exit::CliError;
use crate::json;
use crate::table::Table;
use crate::text::{count, size, thousands};

const COLUMNS: [&str; 16] = [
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
    "verdict",
    "kept_id",
    "doubt",
    "extras",
];

/// Some groups, and the sums of all.
#[derive(Default)]
struct Listed {
    groups: Vec<DuplicateGroup>,
    counts: Vec<DuplicateKindCount>,
    more: bool,
    spare_files: u64,
    spare_bytes: u64,
    to_look_at: u64,
}

/// All groups with an image of this kind, also those of further frames and pages.
pub(crate) async fn groups_of(
    omma: &Omma,
    collection: &str,
    kind: DuplicateKind,
) -> Result<Vec<DuplicateGroup>, CliError> {
    let mut groups = Vec::new();
    each_group(omma, collection, kind, true, |group| groups.push(group)).await?;
    Ok(groups)
}

/// Returns the counts of all kinds.
pub(super) async fn each_group(
    omma: &Omma,
    collection: &str,
    kind: DuplicateKind,
    include_parts: bool,
    mut take: impl FnMut(DuplicateGroup),
) -> Result<Vec<DuplicateKindCount>, CliError> {
    let collection = collection.to_owned();
    let kind = kind.into();
    let mut counts = Vec::new();
    let mut request = ListDuplicatesRequest {
        collection,
        kind,
        include_parts,
        page_size: 200,
        ..Default::default()
    };
    loop {
        let page = omma.list_duplicates_with(request.clone()).await?;
        page.groups.into_iter().for_each(&mut take);
        counts.extend(page.counts);
        if page.next_page_token.is_empty() {
            return Ok(counts);
        }
        request.page_token = page.next_page_token;
    }
}

impl Listed {
    fn add(&mut self, group: DuplicateGroup, limit: usize) {
        for image in &group.images {
            let file = File(&image.file_attributes);
            if image.verdict() == Verdict::Redundant && !file.is_further_part() && !file.flag(MISSING) {
                self.spare_files += 1;
                self.spare_bytes = self
                    .spare_bytes
                    .saturating_add(file.integer("bytes").map_or(0, i64::unsigned_abs));
            }
            self.to_look_at += u64::from(image.verdict() == Verdict::Review && image.keep);
        }
        self.more |= self.groups.len() == limit;
        self.groups.extend((!self.more).then_some(group));
    }
}

pub(super) async fn list(context: &Context, omma: &Omma, args: &ListArgs) -> Result<(), CliError> {
    let mut listed = Listed::default();
    let limit = args.limit(context);
    listed.counts = each_group(omma, &args.within.collection, copy_kind(args.kind), false, |group| {
        listed.add(group, limit)
    })
    .await?;
    let Listed {
        groups,
        counts,
        more,
        spare_files,
        spare_bytes,
        ..
    } = &listed;
    if args.csv {
        return print_csv(
            COLUMNS,
            groups
                .iter()
                .flat_map(|group| group.images.iter().map(|image| row(group, image))),
        );
    }
    let for_programs = || json!({ "groups": groups, "counts": counts, "more": more, "spare_files": spare_files, "spare_bytes": spare_bytes });
    context.output.result(for_programs, || for_people(&listed))
}

/// What an image's file knows; empty if it does not.
fn fact(image: &DuplicateImage, name: &str) -> String {
    image
        .file_attributes
        .get(name)
        .map(|value| json!(value).to_string())
        .unwrap_or_default()
}

fn row(group: &DuplicateGroup, image: &DuplicateImage) -> [String; 16] {
    let [kind, is_whole, part, differences] = cells(image.relation.as_ref());
    let [width, height, bytes] = ["width", "height", "bytes"].map(|name| fact(image, name));
    let names = [
        json::name(image.reason()),
        json::name(image.decision()),
        json::name(image.verdict()),
        json::name(image.review_reason()),
    ];
    let [reason, decision, verdict, doubt] = names.map(|name| name.replace("unspecified", ""));
    let group = group.group_id.clone();
    let id = image.id.clone();
    let keep = image.keep.to_string();
    let kept = image.preferred_id.clone();
    let extras = image.extras.join(" ");
    [
        group,
        id,
        keep,
        reason,
        decision,
        kind,
        is_whole,
        part,
        differences,
        width,
        height,
        bytes,
        verdict,
        kept,
        doubt,
        extras,
    ]
}

pub(crate) fn table_of(groups: &[DuplicateGroup]) -> String {
    let mut table = Table::new(&["", "id", ">pixels", "to the first", "why"]);
    for (at, group) in groups.iter().enumerate() {
        if at > 0 {
            table.row(vec![String::new(); 5]);
        }
        group.images.iter().for_each(|image| table.row(cells_for_people(image)));
    }
    table.render()
}

fn for_people(
    Listed {
        groups,
        counts,
        more,
        spare_files,
        spare_bytes,
        to_look_at,
    }: &Listed,
) -> String {
    let found = counts
        .iter()
        .filter(|count| count.image_count > 0)
        .map(|count| match count.hidden_count {
            0 => format!("{}: {}", plain(count.kind()), thousands(count.image_count)),
            hidden => format!(
                "{}: {} ({} hidden)",
                plain(count.kind()),
                thousands(count.image_count),
                thousands(hidden)
            ),
        });
    let found = found.collect::<Vec<_>>().join(", ");
    if groups.is_empty() {
        let others = format!("There are no such groups. Beside the first of each group, {found}. --kind lists them.");
        return if found.is_empty() {
            "There are no duplicates.".into()
        } else {
            others
        };
    }
    let next = "`omma duplicates free` frees the disk of them, and `omma duplicates hide --all` only leaves them out of searches.";
    let lines = [
        Some(table_of(groups)),
        more.then(|| "There are more groups: -n 0 lists all, and so does --csv.".to_owned()),
        Some(format!("Beside the first of each group, {found}.")),
        (*spare_files > 0).then(|| {
            format!(
                "{} spare, with {}. {next}",
                count(*spare_files, "copy is", "copies are"),
                size(*spare_bytes)
            )
        }),
        (*to_look_at > 0).then(|| {
            format!(
                "{} a look. The web page shows them side by side.",
                count(*to_look_at, "copy needs", "copies need")
            )
        }),
    ];
    Vec::from_iter(lines.into_iter().flatten()).join("\n")
}

fn cells_for_people(image: &DuplicateImage) -> [String; 5] {
    let verdict = match image.decision() {
        Decision::Unspecified => json::name(image.verdict()),
        decided => json::name(decided),
    };
    let width = fact(image, "width");
    let height = fact(image, "height");
    let pixels = if width.is_empty() {
        width
    } else {
        format!("{width}x{height}")
    };
    let relation = match image.identical_to.as_str() {
        "" => image.relation.as_ref().map(describe).unwrap_or_default(),
        twin => format!("identical to {twin}"),
    };
    [verdict, image.id.clone(), pixels, relation, why(image)]
}
