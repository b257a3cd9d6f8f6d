//! Which images of a group to keep, and why. Pure.

use std::cmp::Reverse;
use std::collections::HashMap;

use omma_common::duplicates::Merits;
use omma_common::duplicates::marks::Marks;
use omma_proto::attributes::string;
use omma_proto::v1::{CopyKind, Decision, DuplicateGroup, DuplicateImage, Image, KeepReason, Relation};

/// The attributes of a file that help to choose.
const SHOWN: [&str; 8] = ["bytes", "camera", "folder", "format", "height", "pages", "taken", "width"];

/// An image that is in a group.
pub(super) struct Member {
    pub(super) group_id: String,
    digest: Vec<u8>,
    image: DuplicateImage,
}

impl Member {
    /// `image` has its marks.
    pub(super) fn of(
        Image { id, mut attributes, mut file_attributes, content_digest: digest, .. }: Image,
    ) -> Option<Self> {
        let Marks { membership, decision, .. } = Marks::take(&mut attributes);
        let (membership, decision) = (membership?, decision.into());
        file_attributes.retain(|name, _| SHOWN.contains(&name.as_str()));
        let image =
            DuplicateImage { id, relation: membership.relation, decision, file_attributes, ..Default::default() };
        Some(Self { group_id: membership.group_id, digest, image })
    }
}

fn kind(image: &DuplicateImage) -> Option<CopyKind> {
    image.relation.as_ref().map(|relation| relation.kind())
}

fn is_cropped(image: &DuplicateImage) -> bool {
    image.relation.as_ref().is_some_and(|relation| relation.kind() == CopyKind::PartOf && !relation.is_whole)
}

fn merits(image: &DuplicateImage) -> Merits {
    Merits::of(&image.id, &image.file_attributes)
}

/// Whether the image's file may be more than a copy, although its picture is one: it has other pages or frames, or it is a
/// dated photo that the centre shows smaller, as a collage does.
fn is_worth_more(image: &DuplicateImage, centre: Merits) -> bool {
    let (own, is_gif) = (merits(image), image.file_attributes.get("format") == Some(&string("GIF")));
    let share =
        image.relation.as_ref().and_then(|relation| relation.r#box).map_or(1.0, |part| part.width * part.height);
    let is_sharper = own.has_date && !centre.has_date && own.pixels as f32 > 1.2 * share * centre.pixels as f32;
    !own.is_whole_file
        || (is_gif && kind(image).is_some_and(|kind| kind != CopyKind::Identical))
        || (is_cropped(image) && is_sharper)
}

/// Whether the image shows something that the centre does not.
fn shows_more(image: &DuplicateImage) -> bool {
    image.relation.as_ref().is_some_and(|relation| relation.kind() == CopyKind::AnotherShot || relation.is_whole)
}

/// Of images with the same bytes, only one keeps its relation to the centre: one that is kept, if there is any.
fn with_twins(mut members: Vec<Member>) -> Vec<DuplicateImage> {
    let rank = |i: &DuplicateImage| {
        (i.decision() == Decision::Hidden, i.decision() != Decision::Kept, i.id.len(), i.id.clone())
    };
    members.sort_by_cached_key(|member| rank(&member.image));
    let mut firsts = HashMap::new();
    let named = members.into_iter().map(|Member { digest, mut image, .. }| {
        if let Some(relation) = image.relation.as_mut().filter(|relation| relation.kind() != CopyKind::Identical) {
            let first = firsts.entry(digest).or_insert_with(|| image.id.clone());
            if *first != image.id {
                let (kind, transform) = (CopyKind::Identical.into(), std::mem::take(&mut relation.transform));
                (*relation, image.identical_to) = (Relation { kind, transform, ..Relation::default() }, first.clone());
            }
        }
        image
    });
    named.collect()
}

/// Why the centre, with these merits, is preferred to a copy.
fn reason_against(copy: &DuplicateImage, centre: Merits) -> KeepReason {
    let own = merits(copy);
    match &copy.relation {
        _ if is_cropped(copy) => KeepReason::NotCropped,
        _ if centre.pixels > own.pixels => KeepReason::MorePixels,
        Some(relation) if relation.is_edited || own > centre => KeepReason::NotEdited,
        _ => centre.reason_over(own),
    }
}

/// `None` if the centre is not among the members, or nothing else.
pub(super) fn group(members: Vec<Member>) -> Option<DuplicateGroup> {
    let mut images = with_twins(members);
    images.sort_by(|a, b| (kind(a), &a.id).cmp(&(kind(b), &b.id)));
    let group_id = images.first().filter(|centre| centre.relation.is_none() && images.len() > 1)?.id.clone();
    let centre = merits(&images[0]);
    let copies = images
        .iter()
        .filter(|image| !shows_more(image) && image.identical_to.is_empty() && image.decision() != Decision::Hidden);
    let best = copies
        .min_by_key(|i| (i.decision() != Decision::Kept, i.relation.is_some(), is_cropped(i), Reverse(merits(i))));
    let best = best.cloned();
    for image in &mut images {
        let reason = match (image.decision(), &best) {
            (Decision::Kept, _) => KeepReason::Unspecified,
            (Decision::Unspecified, Some(best)) if best.id == image.id => KeepReason::Unspecified,
            (Decision::Unspecified, _) if shows_more(image) || is_worth_more(image, centre) => KeepReason::Unspecified,
            _ if !image.identical_to.is_empty() => KeepReason::FirstId,
            (_, Some(best)) if best.relation.is_none() && !shows_more(image) => reason_against(image, merits(best)),
            _ => KeepReason::Decided,
        };
        (image.keep, image.reason) = (reason == KeepReason::Unspecified, reason.into());
    }
    Some(DuplicateGroup { group_id, images })
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::integer;

    use super::*;

    /// The reasons of a centre, a smaller copy, a crop, a collage and another shot.
    fn reasons(decisions: [Decision; 5]) -> Vec<KeepReason> {
        let kinds = [
            None,
            Some(CopyKind::SamePicture),
            Some(CopyKind::PartOf),
            Some(CopyKind::PartOf),
            Some(CopyKind::AnotherShot),
        ];
        let member = |at: usize| {
            let relation =
                kinds[at].map(|kind| Relation { kind: kind.into(), is_whole: at == 3, ..Default::default() });
            let file_attributes = ["width", "height"].map(|side| (side.to_owned(), integer(9 - at as i64))).into();
            let (id, decision) = (at.to_string(), decisions[at].into());
            Member {
                group_id: "0".into(),
                digest: vec![at as u8],
                image: DuplicateImage { id, relation, decision, file_attributes, ..Default::default() },
            }
        };
        let images = group((0..5).rev().map(member).collect()).unwrap().images;
        assert!(images.iter().all(|image| image.keep == (image.reason() == KeepReason::Unspecified)));
        images.iter().map(DuplicateImage::reason).collect()
    }

    #[test]
    fn of_two_identical_collages_one_is_kept_whichever_is_hidden() {
        for (hidden, expected) in [("", ["centre", "a"]), ("a", ["centre", "b"])] {
            let member = |id: &str| {
                let whole = Relation { kind: CopyKind::PartOf.into(), is_whole: true, ..Default::default() };
                let (relation, decision) =
                    ((id != "centre").then_some(whole), i32::from(id == hidden) * Decision::Hidden as i32);
                let image = DuplicateImage { id: id.into(), relation, decision, ..Default::default() };
                Member { group_id: "centre".into(), digest: vec![id.len() as u8], image }
            };
            let images = group(["b", "centre", "a"].map(member).into()).unwrap().images;
            assert!(images.iter().filter(|image| image.keep).map(|image| &image.id).eq(expected), "{images:?}");
            assert_eq!((kind(&images[1]), images[1].identical_to.as_str()), (Some(CopyKind::Identical), expected[1]));
        }
    }

    #[test]
    fn a_file_with_other_pages_or_frames_is_never_proposed_for_removal() {
        let member = |(id, (name, value)): (&str, (&str, _))| {
            let relation =
                (id != "centre").then(|| Relation { kind: CopyKind::SamePicture.into(), ..Default::default() });
            let image = DuplicateImage {
                id: id.into(),
                relation,
                file_attributes: [(name.into(), value)].into(),
                ..Default::default()
            };
            Member { group_id: "centre".into(), digest: id.into(), image }
        };
        let jpeg = || ("format", string("JPEG"));
        let files = [
            ("centre", jpeg()),
            ("a", ("pages", integer(2))),
            ("b", ("format", string("GIF"))),
            ("c#t=1", jpeg()),
            ("d", jpeg()),
        ];
        let images = group(files.map(member).into()).unwrap().images;
        assert!(images.iter().map(|image| image.keep).eq([true, true, true, true, false]));
    }

    #[test]
    fn one_copy_is_kept_and_all_that_shows_more() {
        use Decision::{Hidden, Kept, Unspecified as Open};
        use KeepReason::{Decided, MorePixels, NotCropped, Unspecified as Keep};
        assert_eq!(reasons([Open; 5]), [Keep, MorePixels, NotCropped, Keep, Keep]);
        assert_eq!(reasons([Open, Open, Open, Hidden, Kept]), [Keep, MorePixels, NotCropped, Decided, Keep]);
        assert_eq!(reasons([Open, Open, Kept, Open, Open]), [Decided, Decided, Keep, Keep, Keep]);
        assert_eq!(reasons([Hidden, Open, Open, Open, Open]), [Decided, Keep, Decided, Keep, Keep]);
    }
}
