//! Which images of a group to keep, and why. Pure.

use std::cmp::Reverse;
use std::collections::HashMap;

use bytes::Bytes;
use omma_common::duplicates::Merits;
use omma_proto::attributes::string;
use omma_proto::v1::{Decision, DuplicateGroup, DuplicateImage, DuplicateKind, KeepReason, Relation};

use super::member::Member;

/// The attributes of a file that help to choose.
const SHOWN: [&str; 8] = ["bytes", "camera", "folder", "format", "height", "pages", "taken", "width"];

/// The images of a group as callers see them, each with its digest.
fn shown(members: &[Member]) -> Vec<(Bytes, DuplicateImage)> {
    let mut has_representative = false;
    let shown = |member: &Member| {
        let (mut file_attributes, mut relation) =
            (member.file_attributes.clone(), member.state.membership.as_ref()?.relation.clone());
        file_attributes.retain(|name, _| SHOWN.contains(&name.as_str()));
        // A representative that is being renamed is there twice.
        if relation.is_none() && std::mem::replace(&mut has_representative, true) {
            relation = Some(Relation { kind: DuplicateKind::Identical.into(), ..Relation::default() });
        }
        let decision = if member.is_orphan(members) { Decision::Unspecified } else { member.state.decision() }.into();
        Some((
            member.digest.clone(),
            DuplicateImage { id: member.id.clone(), relation, decision, file_attributes, ..Default::default() },
        ))
    };
    members.iter().filter_map(shown).collect()
}

fn kind(image: &DuplicateImage) -> Option<DuplicateKind> {
    image.relation.as_ref().map(|relation| relation.kind())
}

fn is_cropped(image: &DuplicateImage) -> bool {
    image.relation.as_ref().is_some_and(|relation| relation.kind() == DuplicateKind::PartOf && !relation.is_whole)
}

fn merits(image: &DuplicateImage) -> Merits {
    Merits::of(&image.id, &image.file_attributes)
}

/// Whether the image's file may be more than a copy, although its picture is one: it has other pages or frames, or it is a
/// dated photo that the representative shows smaller, as a collage does.
fn is_worth_more(image: &DuplicateImage, representative: Merits) -> bool {
    let (own, is_gif) = (merits(image), image.file_attributes.get("format") == Some(&string("GIF")));
    let share =
        image.relation.as_ref().and_then(|relation| relation.r#box).map_or(1.0, |part| part.width * part.height);
    let is_sharper =
        own.has_date && !representative.has_date && own.pixels as f32 > 1.2 * share * representative.pixels as f32;
    !own.is_whole_file
        || (is_gif && kind(image).is_some_and(|kind| kind != DuplicateKind::Identical))
        || (is_cropped(image) && is_sharper)
}

/// Whether the image shows something that the representative does not.
fn shows_more(image: &DuplicateImage) -> bool {
    image.relation.as_ref().is_some_and(|relation| relation.kind() == DuplicateKind::AnotherShot || relation.is_whole)
}

/// Of images with the same bytes, only one keeps its relation to the representative: one that is kept, if there is any.
fn with_twins(mut members: Vec<(Bytes, DuplicateImage)>) -> Vec<DuplicateImage> {
    let rank = |i: &DuplicateImage| {
        (i.decision() == Decision::Hidden, i.decision() != Decision::Kept, i.id.len(), i.id.clone())
    };
    members.sort_by_cached_key(|(_, image)| rank(image));
    let mut firsts = HashMap::new();
    let named = members.into_iter().map(|(digest, mut image)| {
        if let Some(relation) = image.relation.as_mut().filter(|relation| relation.kind() != DuplicateKind::Identical) {
            let first = firsts.entry(digest).or_insert_with(|| image.id.clone());
            if *first != image.id {
                let (kind, transform) = (DuplicateKind::Identical.into(), std::mem::take(&mut relation.transform));
                (*relation, image.identical_to) = (Relation { kind, transform, ..Relation::default() }, first.clone());
            }
        }
        image
    });
    named.collect()
}

/// Why the representative, with these merits, is preferred to a copy.
fn reason_against(copy: &DuplicateImage, representative: Merits) -> KeepReason {
    let own = merits(copy);
    match &copy.relation {
        _ if is_cropped(copy) => KeepReason::NotCropped,
        _ if representative.pixels > own.pixels => KeepReason::MorePixels,
        Some(relation) if relation.is_edited || own > representative => KeepReason::NotEdited,
        _ => representative.reason_over(own),
    }
}

/// `None` if the representative is not among the members, or nothing else.
pub(super) fn group(members: &[Member]) -> Option<DuplicateGroup> {
    let mut images = with_twins(shown(members));
    images.sort_by(|a, b| (kind(a), &a.id).cmp(&(kind(b), &b.id)));
    let group_id =
        images.first().filter(|representative| representative.relation.is_none() && images.len() > 1)?.id.clone();
    let representative = merits(&images[0]);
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
            (Decision::Unspecified, _) if shows_more(image) || is_worth_more(image, representative) => {
                KeepReason::Unspecified
            }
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
    use omma_common::file_attributes::Attributes;
    use omma_proto::attributes::integer;
    use omma_proto::internal::v1::{DuplicateState, Membership};

    use super::*;

    /// Members with the same `picture` have the same bytes.
    fn member(id: &str, picture: i64, relation: Option<Relation>, file_attributes: Attributes) -> Member {
        let membership = Some(Membership { group_id: "group".into(), relation, picture, ..Default::default() });
        let state = DuplicateState { membership, ..Default::default() };
        Member { id: id.into(), digest: picture.to_string().into(), state, file_attributes }
    }

    /// The images of a group after these decisions. The first one that is shown stands in for those that are hidden.
    fn decided<const N: usize>(mut members: [Member; N], decision: impl Fn(&str) -> Decision) -> Vec<DuplicateImage> {
        members.iter_mut().for_each(|member| member.state.set_decision(decision(&member.id)));
        let stand_in = members.iter().find_map(Member::shown_picture).unwrap();
        for member in members.iter_mut().filter(|member| member.shown_picture().is_none()) {
            member.state.stand_in = stand_in;
        }
        group(&members).unwrap().images
    }

    /// The reasons of a representative, a smaller copy, a crop, a collage and another shot.
    fn reasons(decisions: [Decision; 5]) -> Vec<KeepReason> {
        let kinds = [
            None,
            Some(DuplicateKind::SamePicture),
            Some(DuplicateKind::PartOf),
            Some(DuplicateKind::PartOf),
            Some(DuplicateKind::AnotherShot),
        ];
        let member = |at: usize| {
            let relation =
                kinds[at].map(|kind| Relation { kind: kind.into(), is_whole: at == 3, ..Default::default() });
            let file_attributes = ["width", "height"].map(|side| (side.to_owned(), integer(9 - at as i64))).into();
            member(&at.to_string(), at as i64 + 1, relation, file_attributes)
        };
        let images = decided([4, 3, 2, 1, 0].map(member), |id| decisions[id.parse::<usize>().unwrap()]);
        assert!(images.iter().all(|image| image.keep == (image.reason() == KeepReason::Unspecified)));
        images.iter().map(DuplicateImage::reason).collect()
    }

    #[test]
    fn of_two_identical_collages_one_is_kept_whichever_is_hidden() {
        for (hidden, expected) in [("", ["representative", "a"]), ("a", ["representative", "b"])] {
            let member = |id: &str| {
                let whole = Relation { kind: DuplicateKind::PartOf.into(), is_whole: true, ..Default::default() };
                member(id, id.len() as i64, (id != "representative").then_some(whole), Attributes::new())
            };
            let decision = |id: &str| if id == hidden { Decision::Hidden } else { Decision::Unspecified };
            let images = decided(["b", "representative", "a"].map(member), decision);
            assert!(images.iter().filter(|image| image.keep).map(|image| &image.id).eq(expected), "{images:?}");
            assert_eq!(
                (kind(&images[1]), images[1].identical_to.as_str()),
                (Some(DuplicateKind::Identical), expected[1])
            );
        }
    }

    #[test]
    fn a_file_with_other_pages_or_frames_is_never_proposed_for_removal() {
        let member = |(id, (name, value)): (&str, (&str, _))| {
            let relation = (id != "representative")
                .then(|| Relation { kind: DuplicateKind::SamePicture.into(), ..Default::default() });
            member(id, i64::from(id.as_bytes()[0]), relation, [(name.into(), value)].into())
        };
        let jpeg = || ("format", string("JPEG"));
        let files = [
            ("representative", jpeg()),
            ("a", ("pages", integer(2))),
            ("b", ("format", string("GIF"))),
            ("c#t=1", jpeg()),
            ("d", jpeg()),
        ];
        let images = group(&files.map(member)).unwrap().images;
        assert!(images.iter().map(|image| image.keep).eq([true, true, true, true, false]));
    }

    #[test]
    fn a_hidden_image_without_its_stand_in_is_listed_as_undecided() {
        let copy = Relation { kind: DuplicateKind::SamePicture.into(), ..Default::default() };
        let mut members = [member("a", 1, None, Attributes::new()), member("b", 2, Some(copy), Attributes::new())];
        members[1].state.set_decision(Decision::Hidden);
        for (stand_in, expected) in [(1, Decision::Hidden), (9, Decision::Unspecified)] {
            members[1].state.stand_in = stand_in;
            assert_eq!(group(&members).unwrap().images[1].decision(), expected);
        }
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
