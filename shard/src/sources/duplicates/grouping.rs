//! Forms groups of duplicates from the relations between pairs of images. The result does not depend on the input
//! order.
//!
//! A *relation* is the result of comparing (*verifying*) two thumbnails, such as "resized copy" or "crop". A *match* is
//! a related pair that the earlier search phase of the job has found and stored.
//!
//! The algorithm is greedy star clustering (Aslam, Pelekhov and Rus, 2004): the best ungrouped image becomes a
//! representative, and its duplicates join its group. Every member is verified against the representative itself. If A
//! matches B and B matches C, then C is only a candidate for the group of A, so groups never form transitive chains.
//!
//! A second pass groups the remaining images with their similar shots, such as the photos of a burst. A group has at
//! most one image of each file or camera.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use omma_cluster::duplicates::FileQuality;
use omma_cluster::duplicates::relation::{can_share_group, identical, is_copy, is_unedited_copy, reversed};
use omma_common::ids::{file_of, parse_frame_id};
use omma_common::limits::MAX_DUPLICATE_GROUP_SIZE;
use omma_proto::v1::{DuplicateKind, Relation};
use omma_proto_internal::v1::{DuplicateState, Matches};

use super::dedup_image::{ContentHash, directed_relation};
use super::files::PartInfo;
use super::quality_signals::QualitySignals;

/// The maximum number of distinct content hashes that are considered for one representative.
const MAX_CANDIDATES: usize = 2 * MAX_DUPLICATE_GROUP_SIZE;

/// An image that takes part in a match.
#[derive(Debug, Clone, Default)]
pub(super) struct MatchedImage {
    pub(super) id: String,
    /// The ID prefix of the image's namespace, or `None` if the collection has no namespaces.
    pub(super) namespace: Option<String>,
    pub(super) etag: String,
    pub(super) content_hash: ContentHash,
    pub(super) quality: FileQuality,
    /// Set for a frame of a video file, or a page of a document.
    pub(super) part: Option<PartInfo>,
    /// See [`super::dedup_image::text_hash`].
    pub(super) text_hash: Option<u64>,
    pub(super) matches: Matches,
    /// The image's current group, and the user's decisions about the image.
    pub(super) state: DuplicateState,
}

/// Two content hashes in ascending order.
pub(super) type HashPair = (ContentHash, ContentHash);

pub(super) fn sorted_pair(a: ContentHash, b: ContentHash) -> HashPair {
    (a.min(b), a.max(b))
}

/// The match graph of one namespace. Identical images share one vertex.
pub(super) struct Graph {
    /// The images, ordered from the best representative to the worst.
    pub(super) images: Vec<MatchedImage>,
    vertices: HashMap<ContentHash, Vertex>,
    /// The relation of each verified pair, or `None` if its images are unrelated. It describes how the image with the
    /// smaller content hash relates to the image with the larger one.
    pub(super) relations: HashMap<HashPair, Option<Relation>>,
}

#[derive(Default)]
struct Vertex {
    /// The indexes of the images that have this content hash.
    images: Vec<usize>,
    /// The content hashes that share a match with this one.
    neighbors: BTreeSet<ContentHash>,
}

/// The groups that follow from the relations verified so far.
#[derive(Debug, Default)]
pub(super) struct DuplicateGroups {
    /// The index of each image's representative, which may be the image itself, or `None` if it is in no group.
    pub(super) representatives: Vec<Option<usize>>,
    /// Pairs of a representative's and a candidate's index that must be verified, because the groups depend on them.
    pub(super) unverified_pairs: Vec<(usize, usize)>,
}

impl Graph {
    pub(super) fn new(mut images: Vec<MatchedImage>) -> Self {
        // Identical images share a vertex, which is rated by the best of their files.
        let mut best_quality = HashMap::<_, FileQuality>::new();
        for image in &images {
            best_quality
                .entry(image.content_hash)
                .and_modify(|best| *best = image.quality.max(*best))
                .or_insert(image.quality);
        }

        let mut vertices: HashMap<_, _> = best_quality
            .keys()
            .map(|content_hash| (*content_hash, Vertex::default()))
            .collect();
        let mut relations = HashMap::new();
        // For each vertex, collect evidence from its matches on whether it is an original or a derived copy.
        let mut signals = HashMap::<_, QualitySignals>::new();
        for image in &mut images {
            for edge in std::mem::take(&mut image.matches).matches {
                // Skip matches with images that are not part of this graph.
                let other_hash = ContentHash::try_from(&edge.content_hash[..])
                    .ok()
                    .filter(|other_hash| best_quality.contains_key(other_hash));
                let Some(other_hash) = other_hash else { continue };
                let Some(relation) = edge.relation else {
                    continue;
                };

                let (smaller_hash, larger_hash) = sorted_pair(image.content_hash, other_hash);
                for (content_hash, other_hash, relation_to_other) in [
                    (smaller_hash, larger_hash, relation.clone()),
                    (larger_hash, smaller_hash, reversed(&relation)),
                ] {
                    signals.entry(content_hash).or_default().add(
                        &best_quality[&content_hash],
                        &best_quality[&other_hash],
                        &relation_to_other,
                    );
                }
                vertices.entry(smaller_hash).or_default().neighbors.insert(larger_hash);
                vertices.entry(larger_hash).or_default().neighbors.insert(smaller_hash);
                relations.insert((smaller_hash, larger_hash), Some(relation));
            }
        }

        // Sort the likeliest originals first. Among equally good images, the shortest ID wins.
        let rank = |image: &MatchedImage| {
            signals
                .get(&image.content_hash)
                .copied()
                .unwrap_or_default()
                .rank(image.quality)
        };
        images.sort_by_cached_key(|image| (rank(image), image.id.len(), image.id.clone()));
        for (index, image) in images.iter().enumerate() {
            vertices.entry(image.content_hash).or_default().images.push(index);
        }

        Self {
            images,
            vertices,
            relations,
        }
    }

    /// Returns the relation between the images at two indexes, or `None` if they are unrelated or unverified.
    pub(super) fn relation(&self, from: usize, to: usize) -> Option<Relation> {
        let from = self.images[from].content_hash;
        let to = self.images[to].content_hash;
        if from == to {
            Some(identical())
        } else {
            Some(directed_relation(
                from,
                to,
                self.relations.get(&sorted_pair(from, to))?.as_ref()?,
            ))
        }
    }

    /// Returns the indexes of the images that differ from the image at `index` only in size and compression. If several
    /// of those copies are identical, only the best is returned.
    pub(super) fn unedited_copies(&self, index: usize) -> impl Iterator<Item = usize> {
        let content_hash = self.images[index].content_hash;
        let is_unedited = move |other_hash: &&ContentHash| {
            self.relations
                .get(&sorted_pair(content_hash, **other_hash))
                .is_some_and(|relation| relation.as_ref().is_some_and(is_unedited_copy))
        };
        self.vertices[&content_hash]
            .neighbors
            .iter()
            .filter(is_unedited)
            .filter_map(|other_hash| self.vertices[other_hash].images.first().copied())
    }

    /// Clusters the images: duplicates first, then similar shots.
    pub(super) fn groups(&self) -> DuplicateGroups {
        let mut groups = DuplicateGroups {
            representatives: vec![None; self.images.len()],
            unverified_pairs: Vec::new(),
        };
        for accepts_kind in [is_copy, |kind| kind == DuplicateKind::SimilarShot] {
            for representative in 0..self.images.len() {
                // Skip images that have already joined the group of another representative.
                if groups.representatives[representative].is_none_or(|current| current == representative) {
                    self.grow_group(representative, accepts_kind, &mut groups);
                }
            }
        }
        groups
    }

    /// Extends the group of `representative` with the ungrouped images whose relation to it satisfies `accepts_kind`.
    /// Candidates are found by a breadth-first search that continues only through members.
    fn grow_group(&self, representative: usize, accepts_kind: fn(DuplicateKind) -> bool, groups: &mut DuplicateGroups) {
        let representative_hash = self.images[representative].content_hash;
        // Images with a lower index are better. The first pass has already tried them as representatives, so they can
        // join this group only in the second pass, as similar shots.
        let is_second_pass = !accepts_kind(DuplicateKind::Identical);
        let is_available = |index: &usize| {
            groups.representatives[*index].is_none()
                && (*index > representative || (*index < representative && is_second_pass))
                && file_of(&self.images[*index].id) != file_of(&self.images[representative].id)
        };

        let mut visited_hashes = HashSet::from([representative_hash]);
        let mut queue = VecDeque::from([representative_hash]);
        let mut members = vec![representative];
        let mut candidates = Vec::new();
        let mut unverified_pairs = Vec::new();
        while let Some(content_hash) = queue.pop_front() {
            let vertex = &self.vertices[&content_hash];
            // Collect the images of this vertex that have already joined the group in the first pass.
            let previous_member_count = members.len();
            members.extend(
                vertex.images.iter().filter(|index| {
                    **index != representative && groups.representatives[**index] == Some(representative)
                }),
            );
            let mut available_images = vertex.images.iter().copied().filter(is_available).peekable();
            let has_members = members.len() > previous_member_count;

            let kind = match self.relations.get(&sorted_pair(content_hash, representative_hash)) {
                _ if content_hash == representative_hash => Some(DuplicateKind::Identical),
                Some(relation) => relation
                    .as_ref()
                    .filter(|relation| can_share_group(relation))
                    .map(Relation::kind),
                // This vertex has not been compared with the representative yet, so request that comparison.
                None => {
                    if let Some(index) = available_images.peek() {
                        unverified_pairs.push((representative, *index));
                    }
                    None
                }
            };

            let joins_group = kind.is_some_and(accepts_kind) && available_images.peek().is_some();
            if joins_group {
                candidates.extend(available_images);
            }
            if joins_group || has_members || content_hash == representative_hash {
                for neighbor in &vertex.neighbors {
                    if visited_hashes.len() < MAX_CANDIDATES && visited_hashes.insert(*neighbor) {
                        queue.push_back(*neighbor);
                    }
                }
            }
        }
        groups.unverified_pairs.extend(unverified_pairs);

        candidates.sort_by_cached_key(|index| (self.frame_distance(representative, *index), *index));
        for index in self.select_new_members(&members, candidates) {
            groups.representatives[index] = Some(representative);
            groups.representatives[representative] = Some(representative);
        }
    }

    /// Returns a sort key that pairs the corresponding frames of two streams: identical frames come first,
    /// and then those that are closest in time. It is `None` unless both images are frames.
    fn frame_distance(&self, a: usize, b: usize) -> Option<(bool, u64)> {
        let (_, second_of_a) = parse_frame_id(&self.images[a].id)?;
        let (_, second_of_b) = parse_frame_id(&self.images[b].id)?;
        let is_different = self.images[a].content_hash != self.images[b].content_hash;
        let milliseconds = (second_of_a - second_of_b).abs() * 1000.0;
        Some((is_different, milliseconds as u64))
    }

    /// Returns the `candidates` that can join `members`, preferring earlier ones. Two images cannot share a group if
    /// they are parts of one file, if their text layers differ, or if a user has marked them as "not duplicates",
    /// which gives them a common entry in `separations`.
    fn select_new_members(&self, members: &[usize], candidates: Vec<usize>) -> Vec<usize> {
        let member_images = members.iter().map(|index| &self.images[*index]);
        let mut files: HashSet<_> = member_images.clone().map(|image| file_of(&image.id)).collect();
        let mut text_hash = member_images.clone().find_map(|image| image.text_hash);
        let mut separations: HashSet<_> = member_images.flat_map(|image| &image.state.separations).collect();

        let mut new_members = Vec::new();
        for index in candidates {
            let image = &self.images[index];
            let file = file_of(&image.id);
            let is_separated =
                image.state.separations.iter().any(|entry| separations.contains(entry)) || files.contains(file);
            let has_other_text = text_hash.zip(image.text_hash).is_some_and(|(a, b)| a != b);
            if !is_separated && !has_other_text && members.len() + new_members.len() < MAX_DUPLICATE_GROUP_SIZE {
                separations.extend(&image.state.separations);
                text_hash = text_hash.or(image.text_hash);
                files.insert(file);
                new_members.push(index);
            }
        }
        new_members
    }
}

#[cfg(test)]
mod tests;
