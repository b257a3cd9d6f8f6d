//! Says of each image of a group whether it is spare, needs a look, or is kept. Pure.
//!
//! People delete what is called spare. So the best images stay, one after the other, and a further one is spare only beside one that
//! stays, that was compared with it, and that has all that it has.

mod pair;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};

use omma_common::duplicates::relation::is_plain;
use omma_common::duplicates::{File, Merits, description_count};
use omma_common::file_attributes::{IDENTITY, LINK, MISSING};
use omma_proto::internal::v1::Membership;
use omma_proto::v1::{Decision, Doubt, DuplicateImage, DuplicateKind, KeepReason, Verdict};

use super::member::Member;

/// Most images that stay and that a further one is weighed against.
const MAX_RIVALS: usize = 8;

const PASSING: [&str; 17] = [
    "trash",
    "recycle",
    "deleted",
    "tmp",
    "temp",
    "cache",
    "download",
    "downloads",
    "dl",
    "desktop",
    "inbox",
    "unsorted",
    "backup",
    "backups",
    "old",
    "copy",
    "copies",
];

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
    pub(super) fn all(group: &'a [Member]) -> Vec<Self> {
        let name = |one: &'a Member| {
            let file = File(&one.file_attributes);
            Some((
                file.integer(IDENTITY).filter(|_| !file.flag(MISSING))?,
                file.integer("page"),
                &one.digest,
            ))
        };
        let (mut names, shown) = (
            HashMap::new(),
            HashSet::<_>::from_iter(group.iter().filter_map(Member::shown_picture)),
        );
        group
            .iter()
            .filter_map(name)
            .for_each(|name| *names.entry(name).or_insert(0) += 1);
        let of = |member: &'a Member| {
            let is_orphan = member.state.decision() == Decision::Hidden && !shown.contains(&member.state.stand_in);
            Some(Self {
                member,
                membership: member.state.membership.as_ref()?,
                decision: if is_orphan {
                    Decision::Unspecified
                } else {
                    member.state.decision()
                },
                merits: Merits::of(&member.id, &member.file_attributes),
                has_other_name: name(member).is_some_and(|name| names[&name] > 1),
            })
        };
        group.iter().filter_map(of).collect()
    }

    fn file(&self) -> File<'a> {
        File(&self.member.file_attributes)
    }

    /// Whether it shows something that the representative does not.
    fn shows_more(&self) -> bool {
        self.membership
            .relation
            .as_ref()
            .is_some_and(|to| to.kind() == DuplicateKind::AnotherShot || to.is_whole)
    }

    /// Whether others may go because it stays.
    fn can_stay_for_others(&self) -> bool {
        self.decision != Decision::Hidden && !self.file().flag(MISSING)
    }

    /// Lower for an image that should rather stay. `is_derived`: the evidence says that another picture is its original.
    fn rank(&self, is_derived: bool) -> impl Ord + use<'a> {
        let (file, id) = (self.file(), self.member.id.as_str());
        let kind = self
            .membership
            .relation
            .as_ref()
            .map_or(DuplicateKind::Identical, |to| to.kind());
        // The members of archives have this sign in their ids.
        let flaws = [
            !self.can_stay_for_others(),
            self.decision != Decision::Kept,
            is_derived,
            file.flag(LINK),
            id.contains('#'),
        ];
        let merits = (
            self.merits.pixels,
            self.has_other_name,
            description_count(file) + self.member.attributes.len(),
        );
        // Of the same pixels, the best described file stays, whichever is the representative.
        let plainness = if self.membership.relation.as_ref().is_none_or(is_plain) {
            DuplicateKind::Identical
        } else {
            kind
        };
        (flaws, plainness, Reverse(merits), kind, looks_passing(id), id.len(), id)
    }
}

/// Whether a path is one where people leave files for a while, or put copies of them.
fn looks_passing(id: &str) -> bool {
    let mut words = id.split(|c: char| !c.is_alphabetic());
    words.any(|word| PASSING.iter().any(|passing| word.eq_ignore_ascii_case(passing)))
}

/// For each picture, those that are known to differ from it in nothing but size and compression.
fn plain_copies(group: &[Candidate<'_>]) -> HashMap<i64, BTreeSet<i64>> {
    let representative = group
        .iter()
        .find(|one| one.membership.relation.is_none())
        .map(|one| one.membership.picture);
    let mut all = HashMap::<_, BTreeSet<_>>::new();
    for Membership {
        picture,
        plain_copies,
        relation,
        ..
    } in group.iter().map(|one| one.membership)
    {
        let representative = representative.filter(|_| relation.as_ref().is_some_and(is_plain));
        for other in plain_copies
            .iter()
            .copied()
            .chain(representative)
            .filter(|other| other != picture)
        {
            all.entry(*picture).or_default().insert(other);
            all.entry(other).or_default().insert(*picture);
        }
    }
    all
}

/// The images, those that should rather stay first, each with its id and what concerns its verdict.
pub(super) fn verdicts<'a, 'b>(group: &'b [Candidate<'a>]) -> Vec<(&'b Candidate<'a>, DuplicateImage)> {
    let (plain, usable) = (
        plain_copies(group),
        group.iter().filter(|one| one.can_stay_for_others()),
    );
    let copies_of = |one: &Candidate<'_>| plain.get(&one.membership.picture).into_iter().flatten();
    let mut best = HashMap::new();
    for one in usable {
        best.entry(one.membership.picture)
            .and_modify(|known| *known = one.merits.max(*known))
            .or_insert(one.merits);
    }
    let is_derived = |one| {
        copies_of(one)
            .filter_map(|other| best.get(other))
            .any(|other| other.reason_over(&one.merits).is_some())
    };
    let mut ranked = Vec::from_iter(group.iter().map(|one| (one, is_derived(one))));
    ranked.sort_by_cached_key(|(one, is_derived)| one.rank(*is_derived));
    // Those that stay by their pictures, each with its rank and whether other pictures may go for it; and the first of all.
    let (mut staying, mut first) = (HashMap::<_, Vec<(usize, &Candidate<'_>, bool)>>::new(), None);
    let judge = |(rank, (one, is_derived)): (usize, (&'b Candidate<'a>, bool))| {
        let of = |picture| staying.get(picture).into_iter().flatten().take(MAX_RIVALS);
        let mut rivals = Vec::from_iter(
            of(&one.membership.picture).chain(copies_of(one).flat_map(of).filter(|(.., counts)| *counts)),
        );
        rivals.sort_unstable_by_key(|(rank, ..)| *rank);
        let image = verdict(one, rivals.iter().take(MAX_RIVALS).map(|(_, kept, _)| *kept), first);
        if image.verdict() != Verdict::Spare && one.can_stay_for_others() {
            // An enlargement is no reason for a smaller copy to go.
            staying.entry(one.membership.picture).or_default().push((
                rank,
                one,
                !is_derived || one.decision == Decision::Kept,
            ));
            first = first.or(Some(one).filter(|one| !one.shows_more()));
        }
        (
            one,
            DuplicateImage {
                id: one.member.id.clone(),
                ..image
            },
        )
    };
    ranked.into_iter().enumerate().map(judge).collect()
}

/// `rivals`: its plain copies that stay. `first`: the best copy that stays.
fn verdict<'a>(
    one: &Candidate<'_>,
    mut rivals: impl Iterator<Item = &'a Candidate<'a>>,
    first: Option<&Candidate<'_>>,
) -> DuplicateImage {
    let keep = DuplicateImage {
        verdict: Verdict::Keep.into(),
        ..DuplicateImage::default()
    };
    match (rivals.next().map(|best| pair::weigh(one, best)), first) {
        _ if one.decision == Decision::Kept => keep,
        (Some(weighed), _) if weighed.verdict() == Verdict::Spare => weighed,
        (Some(weighed), _) => rivals
            .map(|kept| pair::weigh(one, kept))
            .find(|other| other.verdict() == Verdict::Spare)
            .unwrap_or(weighed),
        _ if one.shows_more() && one.can_stay_for_others() => keep,
        (None, Some(kept)) => DuplicateImage {
            reason: altered(one).into(),
            ..pair::look(kept, Doubt::Edited)
        },
        _ if one.can_stay_for_others() => keep,
        _ => DuplicateImage {
            verdict: Verdict::Look.into(),
            doubt: Doubt::OnlyOneLeft.into(),
            ..keep
        },
    }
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
