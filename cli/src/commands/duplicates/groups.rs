//! Lists groups of duplicates.
//!
//! Each image in a group has a verdict, which is the server's suggestion: keep, redundant or review. It may also have a
//! decision, which is the user's choice and overrides the verdict: keep the image, or hide it from search results.
//! An image's relation says what kind of duplicate it is (such as identical or cropped), and how it differs.

use omma_cli_common::text::{format_count, format_size, format_thousands};
use omma_client::Omma;
use omma_client::proto::{Decision, DuplicateGroup, DuplicateImage, DuplicateKindCount, Verdict};
use omma_cluster::duplicates::FileAttributesView;
use omma_common::file_attributes::MISSING_FLAG;
use omma_terminal::Context;
use omma_terminal::duplicates::{explain_verdict, for_each_group};
use omma_terminal::exit::CliError;
use omma_terminal::json;
use omma_terminal::table::{Column, Table};
use serde_json::json;

use super::display::{enum_label, format_relation, relation_csv_cells};
use super::{ListArgs, print_csv, to_proto_kind};

/// The header of the CSV output. The less obvious columns are:
///
/// - `preferred_id` and `reason`: the copy that the server recommends keeping instead of this image, and why.
/// - `is_whole` and `box`: for crops, whether this image is the uncropped one, and where the crop lies.
/// - `extras`: the data, such as attributes, that this image has and the preferred copy lacks.
const CSV_COLUMNS: [&str; 16] = [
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
    "preferred_id",
    "review_reason",
    "extras",
];

/// The groups to display, and totals over all groups.
#[derive(Default)]
struct Listing {
    groups: Vec<DuplicateGroup>,
    counts: Vec<DuplicateKindCount>,
    has_more: bool,
    redundant_file_count: u64,
    redundant_bytes: u64,
    review_count: u64,
}

impl Listing {
    /// Adds `group` to the totals, and stores it unless `limit` groups are already stored.
    fn add(&mut self, group: DuplicateGroup, limit: usize) {
        for image in &group.images {
            let file = FileAttributesView(&image.file_attributes);
            // Count a multi-page file only once, and skip files that are no longer on disk.
            if image.verdict() == Verdict::Redundant && !file.is_later_page() && !file.flag(MISSING_FLAG) {
                self.redundant_file_count += 1;
                self.redundant_bytes = self
                    .redundant_bytes
                    .saturating_add(file.integer("bytes").map_or(0, i64::unsigned_abs));
            }
            // `keep` is false if the user has already hidden the image, in which case it needs no more review.
            if image.verdict() == Verdict::Review && image.keep {
                self.review_count += 1;
            }
        }

        if self.groups.len() < limit {
            self.groups.push(group);
        } else {
            self.has_more = true;
        }
    }
}

pub(super) async fn list(context: &Context, omma: &Omma, args: &ListArgs) -> Result<(), CliError> {
    let mut listing = Listing::default();
    let limit = args.limit(context);
    let kind = to_proto_kind(args.kind);
    listing.counts = for_each_group(omma, &args.collection_arg.collection, kind, |group| {
        listing.add(group, limit)
    })
    .await?;

    let Listing {
        groups,
        counts,
        has_more,
        redundant_file_count,
        redundant_bytes,
        ..
    } = &listing;
    if args.csv {
        return print_csv(
            CSV_COLUMNS,
            groups
                .iter()
                .flat_map(|group| group.images.iter().map(|image| csv_row(group, image))),
        );
    }

    let render_json = || {
        json!({
            "groups": groups,
            "counts": counts,
            "more": has_more,
            "redundant_files": redundant_file_count,
            "redundant_bytes": redundant_bytes,
        })
    };
    context.output.print_result(render_json, || render_text(&listing))
}

/// Formats one of an image's file attributes. Returns an empty string if it is missing.
fn file_attribute(image: &DuplicateImage, name: &str) -> String {
    image
        .file_attributes
        .get(name)
        .map(|value| json!(value).to_string())
        .unwrap_or_default()
}

fn csv_row(group: &DuplicateGroup, image: &DuplicateImage) -> [String; 16] {
    let [kind, is_whole, region, differences] = relation_csv_cells(image.relation.as_ref());
    let [width, height, bytes] = ["width", "height", "bytes"].map(|name| file_attribute(image, name));
    let names = [
        json::enum_name(image.reason()),
        json::enum_name(image.decision()),
        json::enum_name(image.verdict()),
        json::enum_name(image.review_reason()),
    ];
    let [reason, decision, verdict, review_reason] = names.map(|name| name.replace("unspecified", ""));
    let group = group.group_id.clone();
    let id = image.id.clone();
    let keep = image.keep.to_string();
    let preferred_id = image.preferred_id.clone();
    let extras = image.extras.join(" ");

    [
        group,
        id,
        keep,
        reason,
        decision,
        kind,
        is_whole,
        region,
        differences,
        width,
        height,
        bytes,
        verdict,
        preferred_id,
        review_reason,
        extras,
    ]
}

fn group_table(groups: &[DuplicateGroup]) -> String {
    // The untitled first column shows the decision or verdict.
    let mut table = Table::new(&[
        Column::left(""),
        Column::left("id"),
        Column::right("pixels"),
        Column::left("relation"),
        Column::left("reason"),
    ]);
    for (index, group) in groups.iter().enumerate() {
        if index > 0 {
            // An empty row separates the groups.
            table.add_row(Vec::<String>::new());
        }
        for image in &group.images {
            table.add_row(table_row(image));
        }
    }
    table.render()
}

fn render_text(listing: &Listing) -> String {
    let totals = listing
        .counts
        .iter()
        .filter(|count| count.image_count > 0)
        .map(|count| match count.hidden_count {
            0 => format!("{} {}", format_thousands(count.image_count), enum_label(count.kind())),
            hidden => format!(
                "{} {} ({} hidden)",
                format_thousands(count.image_count),
                enum_label(count.kind()),
                format_thousands(hidden)
            ),
        });
    let totals = totals.collect::<Vec<_>>().join(", ");
    if listing.groups.is_empty() {
        if totals.is_empty() {
            return "There are no duplicates.".into();
        }
        return format!("There are no such groups. Duplicates by kind: {totals}. Use --kind to list them.");
    }

    let mut lines = vec![group_table(&listing.groups)];
    if listing.has_more {
        lines.push("There are more groups. Use -n 0 or --csv to list all.".to_owned());
    }

    lines.push(format!("Duplicates by kind: {totals}."));
    if listing.redundant_file_count > 0 {
        let pronoun = match listing.redundant_file_count {
            1 => "it",
            _ => "them",
        };
        lines.push(format!(
            "{} redundant ({}). Run `omma duplicates clean` to move {pronoun} to the trash, or \
             `omma duplicates hide --all` to hide {pronoun} from searches.",
            format_count(listing.redundant_file_count, "copy is", "copies are"),
            format_size(listing.redundant_bytes)
        ));
    }

    if listing.review_count > 0 {
        lines.push(format!(
            "{} review. The web UI shows them side by side.",
            format_count(listing.review_count, "copy needs", "copies need")
        ));
    }
    lines.join("\n")
}

fn table_row(image: &DuplicateImage) -> [String; 5] {
    let verdict = match image.decision() {
        Decision::Unspecified => json::enum_name(image.verdict()),
        decision => json::enum_name(decision),
    };
    let width = file_attribute(image, "width");
    let height = file_attribute(image, "height");
    let pixels = if width.is_empty() {
        String::new()
    } else {
        format!("{width}x{height}")
    };

    let relation = match image.identical_to.as_str() {
        "" => image.relation.as_ref().map(format_relation).unwrap_or_default(),
        other_id => format!("identical to {other_id}"),
    };
    let name = if image.file_id.is_empty() {
        &image.id
    } else {
        &image.file_id
    };
    [verdict, name.clone(), pixels, relation, explain_verdict(image)]
}
