//! Forms groups of duplicates from what is known about pairs of pictures. Pure, and independent of the order of its input.
//!
//! The best image that is in no group yet becomes a representative, and takes those that are copies of itself: greedy star clustering
//! (Aslam, Pelekhov and Rus, 2004). Matches only lead to candidates, so no group is a chain. Images that are still alone then
//! join a representative of which they are another shot.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use omma_common::duplicates::FileQuality;
use omma_common::duplicates::relation::{identical, is_close, is_copy, is_plain, reversed};
use omma_common::limits::MAX_GROUP_IMAGES;
use omma_proto::internal::v1::{DuplicateState, Matches};
use omma_proto::v1::{DuplicateKind, Relation};

use super::marks::Marks;
use super::subject::{Identity, seen_from};

/// Most pictures that one representative considers.
const MAX_CANDIDATES: usize = 2 * MAX_GROUP_IMAGES;

/// An image that has a match, or is one.
#[derive(Debug, Clone, Default)]
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) etag: String,
    pub(super) identity: Identity,
    pub(super) quality: FileQuality,
    pub(super) matches: Matches,
    pub(super) state: DuplicateState,
}

/// Two pictures, the lower identity first.
pub(super) type Pair = (Identity, Identity);

pub(super) fn pair(a: Identity, b: Identity) -> Pair {
    (a.min(b), a.max(b))
}

/// The images and their pictures.
pub(super) struct Graph {
    /// The best first.
    pub(super) images: Vec<Entry>,
    pictures: HashMap<Identity, Picture>,
    /// As in a `Match`; `None`: the pictures are unrelated.
    pub(super) relations: HashMap<Pair, Option<Relation>>,
}

#[derive(Default)]
struct Picture {
    /// Positions of the images that have it.
    images: Vec<usize>,
    /// The pictures that it has matches with.
    linked: BTreeSet<Identity>,
}

/// The groups, as far as the known relations tell.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// For each image the position of its representative, which may be its own; `None` if it is alone.
    pub(super) representatives: Vec<Option<usize>>,
    /// Positions of a representative and of an image whose relation could change the groups, and is not known.
    pub(super) in_doubt: Vec<(usize, usize)>,
}

impl Graph {
    pub(super) fn new(mut images: Vec<Entry>) -> Self {
        let mut best_quality = HashMap::<_, FileQuality>::new();
        for image in &images {
            best_quality
                .entry(image.identity)
                .and_modify(|best| *best = image.quality.max(*best))
                .or_insert(image.quality);
        }
        let mut pictures: HashMap<_, _> = best_quality
            .keys()
            .map(|identity| (*identity, Picture::default()))
            .collect();
        let mut relations = HashMap::new();
        let mut marks = HashMap::<_, Marks>::new();
        for image in &mut images {
            for found in std::mem::take(&mut image.matches).matches {
                let other = Identity::try_from(&found.identity[..])
                    .ok()
                    .filter(|other| best_quality.contains_key(other));
                let (Some(other), Some(relation)) = (other, found.relation) else {
                    continue;
                };
                let (low, high) = pair(image.identity, other);
                for (own, other, seen) in [(low, high, relation.clone()), (high, low, reversed(&relation))] {
                    marks
                        .entry(own)
                        .or_default()
                        .add(&best_quality[&own], &best_quality[&other], &seen);
                }
                pictures.entry(low).or_default().linked.insert(high);
                pictures.entry(high).or_default().linked.insert(low);
                relations.insert((low, high), Some(relation));
            }
        }
        let rank = |image: &Entry| {
            marks
                .get(&image.identity)
                .copied()
                .unwrap_or_default()
                .rank(image.quality)
        };
        images.sort_by_cached_key(|image| (rank(image), image.id.len(), image.id.clone()));
        images
            .iter()
            .enumerate()
            .for_each(|(at, image)| pictures.entry(image.identity).or_default().images.push(at));
        Self {
            images,
            pictures,
            relations,
        }
    }

    /// How one image relates to another; `None` if they are unrelated, or that is not known.
    pub(super) fn relation(&self, of: usize, to: usize) -> Option<Relation> {
        let of = self.images[of].identity;
        let to = self.images[to].identity;
        if of == to {
            Some(identical())
        } else {
            Some(seen_from(of, to, self.relations.get(&pair(of, to))?.as_ref()?))
        }
    }

    /// The best images of those pictures that a match shows to be plain copies of an image's.
    pub(super) fn plain_copies(&self, of: usize) -> impl Iterator<Item = usize> {
        let own = self.images[of].identity;
        let is_wanted = move |other: &&Identity| {
            self.relations
                .get(&pair(own, **other))
                .is_some_and(|known| known.as_ref().is_some_and(is_plain))
        };
        self.pictures[&own]
            .linked
            .iter()
            .filter(is_wanted)
            .filter_map(|other| self.pictures[other].images.first().copied())
    }

    pub(super) fn groups(&self) -> Groups {
        let mut groups = Groups {
            representatives: vec![None; self.images.len()],
            in_doubt: Vec::new(),
        };
        for is_wanted in [is_copy, |kind| kind == DuplicateKind::SimilarShot] {
            for representative in 0..self.images.len() {
                if groups.representatives[representative].is_none_or(|own| own == representative) {
                    self.gather(representative, is_wanted, &mut groups);
                }
            }
        }
        groups
    }

    /// Adds to the group of `representative` the images that are alone, and of a kind that `is_wanted`.
    fn gather(&self, representative: usize, is_wanted: fn(DuplicateKind) -> bool, groups: &mut Groups) {
        let own = self.images[representative].identity;
        // Of copies, a better image has had its turn.
        let is_free = |at: &usize| {
            groups.representatives[*at].is_none()
                && (*at > representative || *at < representative && !is_wanted(DuplicateKind::Identical))
        };
        let mut seen = HashSet::from([own]);
        let mut waiting = VecDeque::from([own]);
        let mut members = vec![representative];
        let mut joining = Vec::new();
        let mut in_doubt = Vec::new();
        while let Some(identity) = waiting.pop_front() {
            let picture = &self.pictures[&identity];
            let size = members.len();
            members.extend(
                picture
                    .images
                    .iter()
                    .filter(|at| **at != representative && groups.representatives[**at] == Some(representative)),
            );
            let mut free = picture.images.iter().copied().filter(is_free).peekable();
            let is_member = members.len() > size;
            let kind = match self.relations.get(&pair(identity, own)) {
                _ if identity == own => Some(DuplicateKind::Identical),
                Some(relation) => relation
                    .as_ref()
                    .filter(|relation| is_close(relation))
                    .map(Relation::kind),
                None => {
                    in_doubt.extend(free.peek().map(|at| (representative, *at)));
                    None
                }
            };
            let joins = kind.is_some_and(is_wanted) && free.peek().is_some();
            joining.extend(free.filter(|_| joins));
            if joins || is_member || identity == own {
                waiting.extend(
                    picture
                        .linked
                        .iter()
                        .filter(|next| seen.len() < MAX_CANDIDATES && seen.insert(**next)),
                );
            }
        }
        groups.in_doubt.extend(in_doubt);
        joining.sort_unstable();
        let mut separations: HashSet<_> = members
            .iter()
            .flat_map(|at| &self.images[*at].state.separations)
            .collect();
        for at in joining {
            let own = &self.images[at].state.separations;
            if members.len() < MAX_GROUP_IMAGES && !own.iter().any(|separation| separations.contains(separation)) {
                separations.extend(own);
                members.push(at);
                (groups.representatives[at], groups.representatives[representative]) =
                    (Some(representative), Some(representative));
            }
        }
    }
}

#[cfg(test)]
mod tests;
