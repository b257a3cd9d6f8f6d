//! Whether anything is lost with a copy that differs from a kept image in nothing but size and compression. Pure.

use omma_common::duplicates::{File, description_count, extras};
use omma_common::file_attributes::{FILE_DIGEST, LINK, MISSING};
use omma_proto::v1::{Decision, Doubt, DuplicateImage, KeepReason, Verdict};

use super::Candidate;

/// Attributes that only say where a frame or a member is.
const ADDRESSES: [&str; 3] = ["film", "second", "archive"];

pub(super) fn look(kept: &Candidate<'_>, doubt: Doubt) -> DuplicateImage {
    let kept_id = kept.member.id.clone();
    DuplicateImage {
        verdict: Verdict::Look.into(),
        doubt: doubt.into(),
        kept_id,
        ..DuplicateImage::default()
    }
}

pub(super) fn weigh(copy: &Candidate<'_>, kept: &Candidate<'_>) -> DuplicateImage {
    let is_identical = is_same_file_content(copy, kept);
    let is_as_good = is_identical || kept.merits.is_as_good_as(&copy.merits);
    let reason = if is_as_good {
        Some(among_equals(copy, kept))
    } else {
        kept.merits.reason_over(&copy.merits)
    };
    let extras = lost(copy, kept, is_identical);
    let files = [copy.file(), kept.file()];
    let has_fine_detail = files
        .iter()
        .any(|file| file.has("text") || file.text("format") == Some("DICOM"));
    let doubt = match reason {
        _ if (copy.has_other_name || files[0].flag(LINK)) && !files[0].flag(MISSING) => Doubt::SameFile,
        _ if !is_as_good && (is_edit_and_original(files) || copy.merits.has_other_tint_than(&kept.merits)) => {
            Doubt::Edited
        }
        _ if !extras.is_empty() => Doubt::HasMore,
        _ if !is_as_good && has_fine_detail => Doubt::FineDetail,
        _ if !is_identical && !kept.merits.is_sound => Doubt::OnlyOneLeft,
        None => Doubt::Even,
        Some(_) => Doubt::Unspecified,
    };
    let mut image = DuplicateImage {
        reason: reason.unwrap_or_default().into(),
        ..look(kept, doubt)
    };
    match doubt {
        Doubt::Unspecified => image.set_verdict(Verdict::Spare),
        Doubt::HasMore => image.extras = extras,
        _ => {}
    }
    image
}

/// A file that has been through an editor and still has its time is somebody's work. Not all editors are known, so a dated copy counts
/// as such if it names any program that the kept file does not.
fn is_edit_and_original([copy, kept]: [File<'_>; 2]) -> bool {
    copy.has_date()
        && copy.text("software") != kept.text("software")
        && (copy.text("software").is_some() || kept.names_editor())
}

/// Whether the two are the same part of files with the same bytes. The picture of a frame or of a very large file is not its file.
fn is_same_file_content(copy: &Candidate<'_>, kept: &Candidate<'_>) -> bool {
    let [own, theirs] = [copy, kept].map(|one| {
        let file = one.file();
        (
            one.membership.picture,
            &one.member.digest,
            file.text(FILE_DIGEST),
            file.integer("bytes"),
            file.integer("page"),
        )
    });
    let is_part = |one: &Candidate<'_>| one.file().is_further_part() || one.member.id.contains("#t=");
    own == theirs && (own.2.is_some() || !(is_part(copy) || is_part(kept)))
}

fn among_equals(copy: &Candidate<'_>, kept: &Candidate<'_>) -> KeepReason {
    if copy.file().flag(MISSING) {
        KeepReason::NotMissing
    } else if kept.decision == Decision::Kept {
        KeepReason::Decided
    } else if description_count(kept.file()) > description_count(copy.file()) {
        KeepReason::MoreDescribed
    } else {
        KeepReason::FirstId
    }
}

/// The names of what the copy has, and the kept image lacks.
fn lost(copy: &Candidate<'_>, kept: &Candidate<'_>, is_identical: bool) -> Vec<String> {
    let is_raw = copy.file().text("format") == Some("RAW");
    // The evidence for an enlargement is not good enough to remove the larger file.
    let of_content = [
        ("pixels", copy.merits.pixels > kept.merits.pixels),
        ("pages", !copy.merits.is_whole_file),
        ("sensor_data", is_raw),
    ];
    let mut all = Vec::from_iter(
        of_content
            .into_iter()
            .filter_map(|(name, is_so)| (is_so && !is_identical).then_some(name)),
    );
    all.extend(extras(copy.file(), kept.file(), is_identical));
    let own = copy
        .member
        .attributes
        .iter()
        .filter(|(name, value)| kept.member.attributes.get(*name) != Some(value));
    all.extend(
        own.map(|(name, _)| name.as_str())
            .filter(|name| !ADDRESSES.contains(name)),
    );
    all.sort_unstable();
    all.dedup();
    all.into_iter().map(str::to_owned).collect()
}
