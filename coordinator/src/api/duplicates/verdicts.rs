//! Says of each image of a group whether it is spare, needs a look, or is kept. Pure.
//!
//! People delete what is called spare. So the best images stay, one after the other, and a further one is spare only beside one that
//! stays, that was compared with it, and that has all that it has.

mod pair;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;

use omma_common::duplicates::relation::is_plain;
use omma_common::duplicates::{File, Merits, description_count};
use omma_common::file_attributes::{IDENTITY, LINK, MISSING};
use omma_proto::internal::v1::Membership;
use omma_proto::v1::{Decision, Doubt, DuplicateImage, DuplicateKind, KeepReason, Verdict};

use super::member::Member;

/// Most images that stay and that a further one is weighed against.
const MAX_RIVALS: usize = 32;

/// An image of the group.
pub(super) struct Candidate<'a> {
    pub(super) member: &'a Member,
    pub(super) membership: &'a Membership,
    /// Not hidden if nothing stands in for it.
    pub(super) decision: Decision,
    merits: Merits,
    /// Another image is a name of the same file, so that removing this one frees nothing, or breaks a link.
    has_other_name: bool,
}

impl<'a> Candidate<'a> {
    pub(super) fn of(member: &'a Member, group: &[Member]) -> Option<Self> {
        let name = |one: &Member| {
            let file = File(&one.file_attributes);
            Some((file.integer(IDENTITY).filter(|_| !file.flag(MISSING))?, file.integer("page")))
        };
        let own = name(member);
        let is_other_name =
            |other: &Member| other.digest == member.digest && other.id != member.id && name(other) == own;
        Some(Self {
            member,
            membership: member.state.membership.as_ref()?,
            decision: if member.is_orphan(group) { Decision::Unspecified } else { member.state.decision() },
            merits: Merits::of(&member.id, &member.file_attributes),
            has_other_name: own.is_some() && group.iter().any(is_other_name),
        })
    }

    fn file(&self) -> File<'a> {
        File(&self.member.file_attributes)
    }

    /// Whether it shows something that the representative does not.
    fn shows_more(&self) -> bool {
        self.membership.relation.as_ref().is_some_and(|to| to.kind() == DuplicateKind::AnotherShot || to.is_whole)
    }

    /// Whether the two are known to differ in nothing but size and compression.
    fn is_plain_copy_of(&self, other: &Self) -> bool {
        let knows = |one: &Membership, other: &Membership| {
            let is_representative = other.relation.as_ref().is_none_or(|to| to.kind() == DuplicateKind::Identical);
            one.plain_copies.contains(&other.picture)
                || (is_representative && one.relation.as_ref().is_some_and(is_plain))
        };
        let (own, other) = (self.membership, other.membership);
        own.picture == other.picture || knows(own, other) || knows(other, own)
    }

    /// Whether others may go because it stays.
    fn can_stay_for_others(&self) -> bool {
        self.decision != Decision::Hidden && !self.file().flag(MISSING)
    }

    /// Lower for an image that should rather stay. `is_derived`: the evidence says that another picture is its original.
    fn rank(&self, is_derived: bool) -> impl Ord + use<'a> {
        let (file, id) = (self.file(), self.member.id.as_str());
        let kind = self.membership.relation.as_ref().map_or(DuplicateKind::Identical, |to| to.kind());
        // The members of archives have this sign in their ids.
        let flaws = [
            !self.can_stay_for_others(),
            self.decision != Decision::Kept,
            is_derived,
            file.flag(LINK),
            id.contains('#'),
        ];
        let merits = (self.merits.pixels, self.has_other_name, description_count(file) + self.member.attributes.len());
        // Of the same pixels, the best described file stays, whichever is the representative.
        let plainness =
            if self.membership.relation.as_ref().is_none_or(is_plain) { DuplicateKind::Identical } else { kind };
        (flaws, plainness, Reverse(merits), kind, id.len(), id)
    }
}

/// The images, those that should rather stay first, each with its id and what concerns its verdict.
pub(super) fn verdicts<'a, 'b>(group: &'b [Candidate<'a>]) -> Vec<(&'b Candidate<'a>, DuplicateImage)> {
    let usable = group.iter().filter(|one| one.can_stay_for_others());
    let pictures: HashMap<_, _> = usable.map(|one| (one.membership.picture, one)).collect();
    let is_derived = |one: &Candidate<'_>| {
        pictures.values().any(|other| one.is_plain_copy_of(other) && other.merits.reason_over(&one.merits).is_some())
    };
    let mut ranked = Vec::from_iter(group.iter().map(|one| (one, is_derived(one))));
    ranked.sort_by_cached_key(|(one, is_derived)| one.rank(*is_derived));
    let mut staying = Vec::new();
    let judge = |(one, is_derived): (&'b Candidate<'a>, bool)| {
        let image = DuplicateImage { id: one.member.id.clone(), ..verdict(one, &staying) };
        staying.extend((image.verdict() != Verdict::Spare && one.can_stay_for_others()).then_some((one, is_derived)));
        (one, image)
    };
    ranked.into_iter().map(judge).collect()
}

/// `staying`: each with whether it is derived.
fn verdict(one: &Candidate<'_>, staying: &[(&Candidate<'_>, bool)]) -> DuplicateImage {
    let keep = DuplicateImage { verdict: Verdict::Keep.into(), ..DuplicateImage::default() };
    if one.decision == Decision::Kept {
        return keep;
    }
    // An enlargement is no reason for a smaller copy to go.
    let is_rival = |(kept, is_derived): &&(&Candidate<'_>, bool)| {
        kept.membership.picture == one.membership.picture
            || (one.is_plain_copy_of(kept) && (!is_derived || kept.decision == Decision::Kept))
    };
    let rivals = staying.iter().filter(is_rival).take(MAX_RIVALS);
    let weighed = rivals.map(|(kept, _)| pair::weigh(one, kept)).min_by_key(|image| image.verdict() != Verdict::Spare);
    weighed.unwrap_or_else(|| match staying.iter().map(|(kept, _)| kept).find(|kept| !kept.shows_more()) {
        _ if one.shows_more() && one.can_stay_for_others() => keep,
        Some(kept) => DuplicateImage { reason: altered(one).into(), ..pair::look(kept, Doubt::Edited) },
        None if one.can_stay_for_others() => keep,
        None => DuplicateImage { verdict: Verdict::Look.into(), doubt: Doubt::OnlyOneLeft.into(), ..keep },
    })
}

/// What speaks for the representative.
fn altered(one: &Candidate<'_>) -> KeepReason {
    match &one.membership.relation {
        _ if one.file().has("damage") => KeepReason::NotDamaged,
        Some(relation) if relation.kind() == DuplicateKind::PartOf && !relation.is_whole => KeepReason::NotCropped,
        Some(relation) if relation.is_edited => KeepReason::NotEdited,
        _ => KeepReason::Unspecified,
    }
}
