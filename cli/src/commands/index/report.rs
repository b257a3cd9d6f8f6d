//! The report that `omma index` prints at its end.

use std::collections::{BTreeMap, HashMap};

use omma_sync::{ContainerKind, Examples, Failure, LeftOutReason, ReviewReason, Tally};
use serde_json::{Value, json};

use crate::exit::CliError;
use crate::json;
use crate::output::Output;
use crate::text::{count, duration, thousands};

/// Most kinds of failures to name in the report for people; --json names all files.
const NAMED_FAILURES: usize = 20;

pub(super) fn show(output: Output, collection: &str, tally: &Tally) -> Result<(), CliError> {
    output.result(|| for_programs(collection, tally), || for_people(collection, tally))
}

fn for_programs(collection: &str, tally: &Tally) -> Value {
    let seconds = tally.took.as_secs_f64().max(1e-6);
    let left_out =
        |(why, left): (&LeftOutReason, &Examples)| json!({ "why": why, "count": left.count, "example": left.example });
    let [(videos, frames), (archives, members), (_, further_pages)] = containers(tally);
    json!({
        "collection": collection,
        "pictures": tally.total,
        "created": tally.created,
        "replaced": tally.replaced.count,
        "dropped_fields": BTreeMap::from_iter(tally.dropped_fields.iter().map(|(field, images)| (field, images.count))),
        "updated": tally.updated.count,
        "reencoded": tally.reencoded,
        "unchanged": tally.unchanged,
        "expired": tally.expired.count,
        "failed": tally.failures.iter().map(|f| json!({ "id": f.id, "reason": f.reason })).collect::<Vec<_>>(),
        "unreadable": tally.unreadable.iter().map(|f| json!({ "id": f.id, "format": f.format })).collect::<Vec<_>>(),
        "no_pictures": tally.left_out.count(LeftOutReason::NoPicture),
        "left_out": tally.left_out.0.iter().map(left_out).collect::<Vec<_>>(),
        "scaled_down": tally.scaled.len(),
        "videos": videos.count,
        "frames": frames,
        "archives": archives.count,
        "members": members,
        "gone_members": tally.gone_members.count,
        "further_pages": further_pages,
        "gone": tally.missing_images.ids,
        "kept": tally.missing_images.kept_count(),
        "conflicts": tally.conflicts,
        "deleted": tally.deleted.unwrap_or(0),
        "old_frames": tally.old_parts.len(),
        "odd_values": tally.odd_values.count,
        "unmatched": tally.unmatched.count,
        "interrupted": tally.interrupted,
        "bytes_sent": tally.bytes_sent,
        "seconds": seconds,
        "images_per_second": tally.stored() as f64 / seconds,
        "megabytes_per_second": tally.bytes_sent as f64 / 1e6 / seconds,
        "error": tally.fatal_error.as_ref().map(json::error),
    })
}

/// The videos, the archives, and the files with pages; each with the number of their parts.
fn containers(tally: &Tally) -> [(Examples, u64); 3] {
    [ContainerKind::Video, ContainerKind::Archive, ContainerKind::Pages].map(|kind| {
        let mut files = Examples::default();
        let mut parts = 0;
        let has_parts = |count: u64| count > 0 || kind != ContainerKind::Pages;
        for (id, one) in tally
            .containers
            .iter()
            .filter(|(_, one)| one.kind == kind && has_parts(one.parts))
        {
            files.add(id);
            parts += one.parts;
        }
        (files, parts)
    })
}

/// The number of ids, and the first of them.
fn examples<'a>(mut ids: impl ExactSizeIterator<Item = &'a String>) -> Examples {
    Examples {
        count: ids.len() as u64,
        example: ids.next().cloned().unwrap_or_default(),
    }
}

/// Lists errors and remarks, then a summary in the last line, where people look first.
fn for_people(collection: &str, tally: &Tally) -> String {
    let mut lines = failures(&tally.failures);
    let mut formats: BTreeMap<&str, Examples> = BTreeMap::new();
    tally
        .unreadable
        .iter()
        .for_each(|file| formats.entry(file.format).or_default().add(&file.id));
    for (format, files) in &formats {
        let files = files.describe(&format!("{format} picture"), &format!("{format} pictures"));
        lines.push(format!("cannot be read yet: {files}"));
    }
    lines.extend(tally.left_out.lines());
    let mut add = |what: &str, some: &Examples, one: &str, many: &str, hint: &str| {
        lines.extend((some.count > 0).then(|| format!("{what} {}{hint}", some.describe(one, many))));
    };
    add("left out:", &tally.odd_values, "attribute", "attributes", "");
    add(
        "failed:",
        &tally.unmatched,
        "id with attributes",
        "ids with attributes",
        ": none names a picture",
    );
    add(
        "scaled down before sending:",
        &examples(tally.scaled.iter()),
        "large picture",
        "large pictures",
        "",
    );
    add(
        "replaced:",
        &tally.replaced,
        "image that had another picture",
        "images that had other pictures",
        "",
    );
    for (field, images) in &tally.dropped_fields {
        add(
            &format!("lost the field {field} with the old picture:"),
            images,
            "image",
            "images",
            "",
        );
    }
    add("new attributes:", &tally.updated, "image", "images", "");
    let [(videos, frames), (archives, members), (paged, further_pages)] = containers(tally);
    add(
        &format!("videos: {} of", count(frames, "frame", "frames")),
        &videos,
        "video",
        "videos",
        "",
    );
    add(
        &format!("archives: {} in", count(members, "picture", "pictures")),
        &archives,
        "archive",
        "archives",
        "",
    );
    add(
        &format!("pages: {} of", count(further_pages + paged.count, "page", "pages")),
        &paged,
        "file",
        "files",
        "",
    );
    add(
        "deleted, because their file no longer has them:",
        &examples(tally.old_parts.iter()),
        "image",
        "images",
        "",
    );
    add(
        "no longer in their archives, but still stored:",
        &tally.gone_members,
        "image",
        "images",
        " (--prune deletes them)",
    );
    let hint = " (--include-expired brings them back, and so does --attributes with a later time)";
    add(
        "expired or deleted, and not stored again:",
        &tally.expired,
        "image",
        "images",
        hint,
    );
    let what =
        format!("not stored, because {collection} has other pictures, maybe of another folder, under their ids:");
    let hint = " (--prefix keeps both, --replace replaces them; use --moved-from if this folder had another path)";
    add(&what, &examples(tally.conflicts.iter()), "file", "files", hint);
    for (doubt, ids) in &tally.missing_images.kept {
        let (why, hint) = explain(*doubt);
        add(
            &format!("still in {collection}, because {why}:"),
            &examples(ids.iter()),
            "image",
            "images",
            hint,
        );
    }
    if let Some(deleted @ 1..) = tally.deleted {
        let images = count(deleted, "image", "images");
        lines.push(format!(
            "deleted, because their files are missing or left out: {images}"
        ));
    } else {
        let what = format!("missing from the folder or left out, but still in {collection}:");
        let hint = if tally.deleted.is_some() {
            ""
        } else {
            " (--prune deletes them)"
        };
        add(
            &what,
            &examples(tally.missing_images.ids.iter()),
            "image",
            "images",
            hint,
        );
    }
    lines.push(summary(collection, tally));
    lines.join("\n")
}

/// Why images stay although their files are missing, and what deletes them.
fn explain(doubt: ReviewReason) -> (&'static str, &'static str) {
    match doubt {
        ReviewReason::EmptyFolder => (
            "their folder is there but has no pictures",
            " (is a disk missing? If not, delete the folder or name it in --exclude)",
        ),
        ReviewReason::Renamed => (
            "their files may have new names that are not stored yet",
            " (--prune waits for that)",
        ),
        ReviewReason::OutOfSight => (
            "they have attributes, and their files may be in a folder that this run could not see",
            " (index the whole folder; make each subfolder readable, or name it in --exclude)",
        ),
        ReviewReason::OnlyAttributes => (
            "they have attributes, which the other files with their pictures lack",
            " (give those files attributes with --attributes, or delete the images with `omma delete`)",
        ),
        ReviewReason::OtherFolder => (
            "another folder has them, too",
            " (--prune=all deletes them; use --moved-from if this folder had another path)",
        ),
    }
}

/// A line for each kind of failure.
fn failures(failures: &[Failure]) -> Vec<String> {
    let mut kinds: Vec<(&str, Examples)> = Vec::new();
    let mut places = HashMap::new();
    for Failure { id, reason } in failures {
        let at = *places.entry(reason.as_str()).or_insert(kinds.len());
        if at == kinds.len() {
            kinds.push((reason, Examples::default()));
        }
        kinds[at].1.add(id);
    }
    let line = |(reason, files): &(&str, Examples)| match files.count {
        1 => format!("failed: {}: {reason}", files.example),
        n => format!("failed: {} pictures, such as {}: {reason}", thousands(n), files.example),
    };
    let mut lines: Vec<String> = kinds.iter().take(NAMED_FAILURES).map(line).collect();
    let more: u64 = kinds.iter().skip(NAMED_FAILURES).map(|(_, files)| files.count).sum();
    if more > 0 {
        lines.push(format!("… and {more} more (--json names all)"));
    }
    lines
}

fn summary(collection: &str, tally: &Tally) -> String {
    let there = tally.stored() + tally.unchanged;
    let pictures = count(tally.total, "picture", "pictures");
    let begin = match (there, tally.total) {
        _ if tally.interrupted => {
            format!(
                "Interrupted: {} of {pictures} are known to be in {collection}",
                thousands(there)
            )
        }
        // There may be more, from earlier runs.
        _ if tally.fatal_error.is_some() => {
            format!(
                "Stopped: {} of {pictures} are known to be in {collection}",
                thousands(there)
            )
        }
        (0, 0) if tally.left_out.count(LeftOutReason::JustChanged) > 0 => {
            return format!("Nothing was put into {collection} yet.");
        }
        (0, 0) if tally.deleted > Some(0) => return format!("Nothing was added to {collection}."),
        (0, 0) => return format!("There are no pictures to put into {collection}."),
        (1, 1) => format!("The picture is in {collection}"),
        (0, 1) => format!("The picture is not in {collection}"),
        (0, _) => format!("None of {pictures} is in {collection}"),
        (there, total) if there == total => format!("All {pictures} are in {collection}"),
        _ => format!("{} of {pictures} are in {collection}", thousands(there)),
    };
    let parts = [
        (tally.created, "new"),
        (tally.replaced.count, "replaced"),
        (tally.updated.count, "with new attributes"),
        (tally.reencoded, "with new embeddings"),
        (tally.unchanged, "unchanged"),
        (tally.expired.count, "expired"),
        (tally.conflicts.len() as u64, "in conflict"),
        (tally.failures.len() as u64, "failed"),
        (tally.unreadable.len() as u64, "cannot be read"),
    ];
    let parts: Vec<_> = parts
        .iter()
        .filter(|(n, _)| *n > 0)
        .map(|(n, what)| format!("{} {what}", thousands(*n)))
        .collect();
    let parts = if parts.is_empty() {
        String::new()
    } else {
        format!(": {}", parts.join(", "))
    };
    let rates = match tally.stored() {
        0 => String::new(),
        stored => {
            let seconds = tally.took.as_secs_f64().max(1e-6);
            format!(
                ", {:.1} images/s, {:.1} MB/s",
                stored as f64 / seconds,
                tally.bytes_sent as f64 / 1e6 / seconds
            )
        }
    };
    let end = if tally.interrupted || tally.fatal_error.is_some() {
        " Run it again to go on."
    } else {
        ""
    };
    format!("{begin}{parts}. It took {}{rates}.{end}", duration(tally.took))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn outcome(mut tally: Tally, total: u64, interrupted: bool) -> String {
        (tally.took, tally.interrupted, tally.total) = (Duration::from_secs(2), interrupted, total);
        summary("photos", &tally)
    }

    #[test]
    fn each_kind_of_failure_has_a_line() {
        let failure = |id: &str, reason: &str| Failure {
            id: id.into(),
            reason: reason.into(),
        };
        let all = [
            failure("a", "404 Not Found"),
            failure("b", "is broken"),
            failure("c", "404 Not Found"),
        ];
        assert_eq!(
            failures(&all),
            ["failed: 2 pictures, such as a: 404 Not Found", "failed: b: is broken"]
        );
    }

    #[test]
    fn the_last_line_begins_with_the_number_of_stored_pictures() {
        let tally = |created, unchanged| {
            let mut tally = Tally::default();
            (tally.created, tally.unchanged, tally.bytes_sent) = (created, unchanged, 4_000_000);
            tally
        };
        let all = "All 1,300 pictures are in photos: 100 new, 1,200 unchanged. It took 2.0 s, 50.0 images/s, 2.0 MB/s.";
        assert_eq!(outcome(tally(100, 1200), 1300, false), all);
        assert!(outcome(tally(0, 1), 1, false).starts_with("The picture is in photos: 1 unchanged. It took 2.0 s."));
        assert!(outcome(tally(3, 0), 4, false).starts_with("3 of 4 pictures are in photos: 3 new."));
        assert!(outcome(tally(0, 0), 4, false).starts_with("None of 4 pictures is in photos. It"));
        assert_eq!(
            outcome(tally(0, 0), 0, false),
            "There are no pictures to put into photos."
        );
        let stopped = outcome(tally(3, 0), 4, true);
        assert!(
            stopped.starts_with("Interrupted: 3 of 4") && stopped.ends_with("Run it again to go on."),
            "{stopped}"
        );
    }
}
