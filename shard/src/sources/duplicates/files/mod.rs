//! Groups videos and documents as whole files.
//!
//! Each file stands in the match graph as one image, so the rules for representatives and decisions are those of
//! photos. The file's membership and decision are then stored in each of its *parts*, its frames or pages. All parts
//! thus have the file's content key, and are hidden together.
//!
//! The parts of one file must not share a group ID, because a search can return one hit for each. Instead, a part
//! shares it with the corresponding parts of the other files. One such set, the *leads*, stands for the files in
//! listings.

mod candidates;
mod compare;
mod incomplete;
mod part;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use omma_cluster::duplicates::relation::reversed;
use omma_cluster::duplicates::state;
use omma_proto::v1::{Decision, DuplicateKind, Relation};
use omma_proto_internal::v1::{DuplicateChange, DuplicateState, Match, Matches, Membership};

pub(super) use self::candidates::CandidateFiles;
use self::compare::PartMatches;
use self::incomplete::Incomplete;
pub(super) use self::part::PartInfo;
use self::part::{File, Part};
use super::dedup_image::{ContentHash, directed_relation};
use super::grouping::{Graph, MatchedImage};
use super::memberships::membership_changes;

/// The maximum number of different files that one file is compared with, and that one of its matches can suggest.
const MAX_CANDIDATES: usize = 32;

/// Groups the files that `parts` belong to, and returns a change for each part whose stored state differs. `parts` must
/// be in one namespace, and include all stored parts of their files.
pub(super) fn group_files(parts: Vec<MatchedImage>) -> Vec<DuplicateChange> {
    let mut files = File::from_parts(parts);
    let incomplete_files = incomplete::set_apart(&mut files);
    let part_matches = PartMatches::new(&files);
    let references = files.iter().filter(|file| !incomplete_files.contains_key(&file.hash));
    let copies = find_copies(references.collect(), &part_matches);
    let to_image = |file: &File| as_one_image(file, incomplete_files.get(&file.hash), &copies);
    let graph = Graph::new(files.iter().map(to_image).collect());

    let mut states: HashMap<_, _> = graph
        .images
        .iter()
        .map(|image| (&image.id, image.state.clone()))
        .collect();
    for change in membership_changes(&graph, &graph.groups().representatives) {
        if let Some(file_state) = states.get_mut(&change.id) {
            *file_state = state::apply_change(std::mem::take(file_state), &change);
        }
    }

    let mut changes = Vec::new();
    let mut groups = BTreeMap::<_, Vec<&File>>::new();
    for file in &files {
        match &states[&file.id].membership {
            Some(membership) => groups.entry(membership.group_id.clone()).or_default().push(file),
            None => changes.extend(file.parts.iter().filter_map(leave_group)),
        }
    }
    for (representative_id, members) in groups {
        let Some(representative) = members.iter().find(|file| file.id == representative_id) else {
            continue;
        };
        unhide_irreplaceable(&members, &mut states);
        let (lead, alignments) = align(representative, &members, &part_matches);
        let lead_id = &representative.parts[lead].image.id;
        for (file, counterparts) in members.iter().zip(alignments) {
            for (part, counterpart) in file.parts.iter().zip(counterparts) {
                let group_id = &counterpart.map_or(part, |index| &representative.parts[index]).image.id;
                changes.extend(join_group(part, &states[&file.id], group_id, lead_id));
            }
        }
    }
    changes
}

/// For the hash of a file, the hashes of its copies and how it relates to each.
type Copies = HashMap<ContentHash, Vec<(ContentHash, Relation)>>;

/// Compares the `files` that are not identical.
fn find_copies(files: Vec<&File>, part_matches: &PartMatches<'_>) -> Copies {
    let mut distinct_files = files;
    distinct_files.sort_by_key(|file| file.hash);
    distinct_files.dedup_by_key(|file| file.hash);

    let mut files_by_part = HashMap::<ContentHash, Vec<usize>>::new();
    for (index, file) in distinct_files.iter().enumerate() {
        for part in &file.parts {
            let indexes = files_by_part.entry(part.image.content_hash).or_default();
            if indexes.len() < MAX_CANDIDATES && indexes.last() != Some(&index) {
                indexes.push(index);
            }
        }
    }

    let mut compared_pairs = HashSet::new();
    let mut copies = Copies::new();
    for (index, file) in distinct_files.iter().enumerate() {
        // Each part votes for the files in which it has a match.
        let mut votes = BTreeMap::<usize, usize>::new();
        for part in &file.parts {
            let hashes = part_matches.matched_hashes(part).chain([part.image.content_hash]);
            let others: BTreeSet<_> = hashes.filter_map(|hash| files_by_part.get(&hash)).flatten().collect();
            for other in others.into_iter().filter(|other| **other != index) {
                *votes.entry(*other).or_default() += 1;
            }
        }
        let mut candidates: Vec<_> = votes.into_iter().collect();
        candidates.sort_by_key(|(_, vote_count)| Reverse(*vote_count));

        for (other_index, _) in candidates.into_iter().take(MAX_CANDIDATES) {
            let other = distinct_files[other_index];
            if compared_pairs.insert((index.min(other_index), index.max(other_index)))
                && let Some(relation) = part_matches.compare(file, other)
            {
                copies
                    .entry(other.hash)
                    .or_default()
                    .push((file.hash, reversed(&relation)));
                copies.entry(file.hash).or_default().push((other.hash, relation));
            }
        }
    }
    copies
}

/// Returns the matches of `file`. An incomplete file matches its reference, and the files that show the same as that.
fn matches_of(file: &File, incomplete: Option<&Incomplete>, copies: &Copies) -> Vec<Match> {
    let copies_of = |hash| copies.get(hash).into_iter().flatten();
    let to_match = |other: ContentHash, relation: &Relation| Match {
        id: String::new(),
        content_hash: other.to_vec().into(),
        relation: Some(directed_relation(file.hash, other, relation)),
    };
    let Some(incomplete) = incomplete else {
        return copies_of(&file.hash)
            .map(|(other, relation)| to_match(*other, relation))
            .collect();
    };

    copies_of(&incomplete.reference_hash)
        .filter(|(_, relation)| relation.kind() == DuplicateKind::SameImage)
        .map(|(other, relation)| to_match(*other, &incomplete.relation(relation)))
        .chain([to_match(incomplete.reference_hash, &incomplete.relation_to_reference())])
        .collect()
}

/// Returns the image that stands for `file` in the match graph. It has the decision of the lead, which is the part that
/// users see, and the separations of all parts.
fn as_one_image(file: &File, incomplete: Option<&Incomplete>, copies: &Copies) -> MatchedImage {
    let images = || file.parts.iter().map(|part| &part.image);
    let deciding_part = images()
        .filter_map(|image| Some((image, image.state.membership.as_ref()?)))
        .min_by_key(|(_, membership)| !state::is_lead(membership))
        .map_or(&file.parts[0].image, |(image, _)| image);
    let separations: BTreeSet<_> = images().flat_map(|image| &image.state.separations).collect();
    let mut quality = deciding_part.quality;
    // The file ranks below its reference, even if the parts that stand for them differ in size.
    if incomplete.is_some() {
        quality.pixel_count = 0;
    }

    MatchedImage {
        id: file.id.clone(),
        namespace: deciding_part.namespace.clone(),
        content_hash: file.hash,
        quality,
        matches: Matches {
            matches: matches_of(file, incomplete, copies),
            ..Matches::default()
        },
        state: DuplicateState {
            separations: separations.into_iter().cloned().collect(),
            ..deciding_part.state.clone()
        },
        ..MatchedImage::default()
    }
}

/// Unhides the `members` of a group whose kept copy lacks some of their content.
fn unhide_irreplaceable(members: &[&File], states: &mut HashMap<&String, DuplicateState>) {
    let visible_states = members
        .iter()
        .map(|file| &states[&file.id])
        .filter(|state| state.decision() != Decision::Hidden);
    let visible: HashMap<_, _> = visible_states
        .filter_map(|state| state.membership.clone())
        .map(|membership| (membership.content_key, membership))
        .collect();

    for file in members {
        let Some(file_state) = states.get_mut(&file.id) else {
            continue;
        };
        let memberships = visible
            .get(&file_state.kept_copy_key)
            .zip(file_state.membership.as_ref());
        let is_replaced = memberships.is_some_and(|(kept, hidden)| state::can_replace_file(kept, hidden));
        if file_state.decision() == Decision::Hidden && !is_replaced {
            file_state.set_decision(Decision::Unspecified);
            file_state.kept_copy_key = 0;
        }
    }
}

/// Pairs the parts of each of `members` with those of their `representative`. Returns the index of the representative's
/// lead, and for each part of each member, the index of its counterpart. No two parts of a file have the same
/// counterpart, and each file has one for the lead.
fn align(representative: &File, members: &[&File], part_matches: &PartMatches<'_>) -> (usize, Vec<Vec<Option<usize>>>) {
    let mut member_counts = vec![0; representative.parts.len()];
    let mut alignments = Vec::new();
    for file in members {
        let mut pairs: Vec<_> = (file.parts.iter().enumerate())
            .filter_map(|(index, part)| Some((index, part_matches.counterpart(part, representative)?)))
            .collect();
        pairs.sort_by_key(|(_, counterpart)| counterpart.distance);

        let mut taken = HashSet::new();
        let mut counterparts = vec![None; file.parts.len()];
        for (index, counterpart) in pairs {
            if taken.insert(counterpart.index) {
                counterparts[index] = Some(counterpart.index);
                member_counts[counterpart.index] += 1;
            }
        }
        alignments.push(counterparts);
    }

    let lead = member_counts
        .iter()
        .position(|count| *count == members.len())
        .unwrap_or(0);
    for counterparts in &mut alignments {
        if !counterparts.contains(&Some(lead)) {
            counterparts[0] = Some(lead);
        }
    }
    (lead, alignments)
}

/// Returns the change that gives `part` the membership and the decision of its file, unless it has them.
fn join_group(part: &Part, file_state: &DuplicateState, group_id: &str, lead_id: &str) -> Option<DuplicateChange> {
    let membership = Membership {
        group_id: group_id.to_owned(),
        file_group_id: lead_id.to_owned(),
        ..file_state.membership.clone()?
    };
    let stored = &part.image.state;
    let decision_of = |state: &DuplicateState| -> (Decision, i64) { (state.decision(), state.kept_copy_key) };
    // Without a decision, the change keeps one that a user has made since the part was read.
    let decision = (decision_of(stored) != decision_of(file_state)).then_some(file_state.decision);
    (stored.membership.as_ref() != Some(&membership) || decision.is_some()).then(|| DuplicateChange {
        decision,
        kept_copy_key: file_state.kept_copy_key,
        ..change_membership(part, membership)
    })
}

/// Returns the change that removes `part` from its group, if it has one. That also unhides it.
fn leave_group(part: &Part) -> Option<DuplicateChange> {
    let is_in_group = part.image.state.membership.is_some();
    is_in_group.then(|| change_membership(part, Membership::default()))
}

fn change_membership(part: &Part, membership: Membership) -> DuplicateChange {
    DuplicateChange {
        id: part.image.id.clone(),
        expected_etag: Some(part.image.etag.clone()),
        membership: Some(membership),
        ..DuplicateChange::default()
    }
}
