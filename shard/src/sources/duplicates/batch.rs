//! Forms and stores the duplicate groups for one batch of connected components of the match graph.
//!
//! In the *match graph*, an edge connects two images that the job's matching phase has found to be duplicates.
//!
//! Each group has a *representative*, its best image. Every member must be verified as a duplicate of the
//! representative, by comparing their thumbnails. A comparison yields the pair's *relation*, such as a resized copy or
//! a crop. Verification runs in *rounds*, in which the groups grow outward along the edges of the graph. Each round
//! forms tentative groups from the known relations. The images that are one edge away from a group's members are its
//! *candidates*, and are then compared with its representative.

use std::collections::{BTreeMap, HashMap};

use futures::future::try_join_all;
use omma_cluster::duplicates::{FileQuality, state};
use omma_cluster::schema::built_in::{COLORS, DUPLICATE_MATCHES, DUPLICATES, FILE_ATTRIBUTES};
use omma_cluster::schema::values;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FieldId, namespace_prefix};
use omma_common::limits::{MAX_DUPLICATES_PER_IMAGE, MAX_SEPARATIONS};
use omma_metadata::feature_level::is_upgraded;
use omma_proto::v1::Relation;
use omma_proto_internal::v1::{DuplicateChange, GroupImage as StoredImage};
use omma_server::threads::blocking;
use prost::Message;

use super::components::BatchPlan;
use super::dedup_image::text_hash;
use super::files::{PartInfo, group_files};
use super::grouping::{Graph, HashPair, MatchedImage, sorted_pair};
use super::memberships::membership_changes;
use super::{DedupImage, DuplicateFinder};

/// The maximum number of verification rounds. Each round follows the matches one step further from the representatives.
const MAX_ROUNDS: usize = 16;
/// The number of images that are read or written in one step.
pub(super) const PAGE_SIZE: usize = 128;
/// The maximum number of images that one task compares with a representative.
const MAX_CANDIDATES_PER_TASK: usize = 16;
/// The maximum number of matches that are loaded for one image. It is well above the number that a job stores.
const MAX_LOADED_MATCHES: usize = 4 * MAX_DUPLICATES_PER_IMAGE;
/// The fields that grouping reads.
pub(super) const GROUPING_FIELDS: [FieldId; 4] = [FILE_ATTRIBUTES, COLORS, DUPLICATES, DUPLICATE_MATCHES];
/// The estimated memory of one relation, in a hash table that has just doubled its capacity.
const RELATION_BYTES: usize = 300;

/// The remaining work of a batch. It has four phases: read the `unread_ids` into `images`, build the match graph from
/// the `images`, run the `verification`, and store the resulting `pending_changes`. The two middle phases run once for
/// each namespace, so no group can span two. Videos and documents skip them, because [`group_files`] needs no thumbnails.
#[derive(Default)]
pub(super) struct RegroupBatch {
    unread_ids: Vec<String>,
    /// The images by their namespace.
    images: BTreeMap<Option<String>, Vec<MatchedImage>>,
    verification: Option<Verification>,
    pending_changes: Vec<DuplicateChange>,
    /// The initial memory estimate, from [`BatchPlan::bytes`].
    bytes: usize,
}

/// The phase of a batch that compares thumbnails until all relations that affect the groups are known.
struct Verification {
    graph: Graph,
    /// The relations between images and their representatives that earlier jobs stored.
    stored_relations: HashMap<HashPair, Relation>,
    /// The pending comparisons of this round: the index of a representative, and the indexes of its candidates.
    tasks: Vec<(usize, Vec<usize>)>,
    round: usize,
}

impl RegroupBatch {
    pub(super) fn new(BatchPlan { ids, bytes }: BatchPlan) -> Self {
        Self {
            unread_ids: ids,
            bytes,
            ..Self::default()
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.unread_ids.is_empty()
            && self.images.is_empty()
            && self.verification.is_none()
            && self.pending_changes.is_empty()
    }

    /// Returns the estimated peak memory of the remaining work, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.max(
            self.verification
                .as_ref()
                .map_or(0, |verification| verification.graph.relations.len() * RELATION_BYTES),
        )
    }

    /// Performs the next step. A step that fails can be retried.
    pub(super) async fn advance(&mut self, finder: &DuplicateFinder<'_>) -> Result<(), ApiError> {
        if !self.unread_ids.is_empty() {
            for image in read_last_page(finder, &mut self.unread_ids).await? {
                self.images.entry(image.namespace.clone()).or_default().push(image);
            }
        } else if self.verification.is_none()
            && let Some((_, images)) = self.images.pop_first()
        {
            let (mut parts, images): (Vec<_>, Vec<_>) = images.into_iter().partition(|image| image.part.is_some());
            // A replica of the first release would keep the state of a file that is edited, and so diverge.
            if !is_upgraded(&finder.node.cluster.metadata.current()) {
                parts.clear();
            }
            let (changes, verification) = blocking(move || (group_files(parts), Verification::new(images))).await;
            self.pending_changes.extend(changes);
            self.verification = Some(verification);
        } else if let Some(verification) = self.verification.take_if(|verification| verification.tasks.is_empty()) {
            // The round is complete. Either another round follows, or the groups are final.
            let (verification, changes) = blocking(move || verification.next_round()).await;
            self.verification = verification;
            self.pending_changes.extend(changes);
        } else if let Some(Verification { graph, tasks, .. }) = &mut self.verification {
            let start = tasks.len().saturating_sub(DuplicateFinder::concurrency());
            let comparisons: Vec<_> = tasks[start..]
                .iter()
                .map(|(representative, candidates)| compare_candidates(finder, graph, *representative, candidates))
                .collect();
            let relations = try_join_all(comparisons).await?;
            graph.relations.extend(relations.into_iter().flatten());
            tasks.truncate(start);
        } else {
            let page: Vec<_> = self.pending_changes.iter().rev().take(PAGE_SIZE).cloned().collect();
            finder.collection.change_duplicates(page).await?;
            self.pending_changes
                .truncate(self.pending_changes.len().saturating_sub(PAGE_SIZE));
        }
        Ok(())
    }
}

impl Verification {
    fn new(images: Vec<MatchedImage>) -> Self {
        let stored_relations = images.iter().filter_map(|image| {
            let representative = image.state.membership.as_ref()?.representative_match.as_ref()?;
            Some((
                sorted_pair(image.content_hash, representative.content_hash[..].try_into().ok()?),
                representative.relation.clone()?,
            ))
        });
        Self {
            stored_relations: stored_relations.collect(),
            graph: Graph::new(images),
            tasks: Vec::new(),
            round: 0,
        }
    }

    /// Plans the comparisons for the next round, and returns `(Some(self), no changes)`.
    ///
    /// If the groups are final, returns `(None, changes to store)` instead. The changes are in reverse order, because
    /// [`RegroupBatch::advance`] takes them from the end.
    fn next_round(mut self) -> (Option<Self>, Vec<DuplicateChange>) {
        let Self {
            graph,
            stored_relations,
            tasks,
            round,
        } = &mut self;
        let groups = graph.groups();
        if groups.unverified_pairs.is_empty() || *round == MAX_ROUNDS {
            let mut changes = membership_changes(graph, &groups.representatives);
            changes.reverse();
            return (None, changes);
        }

        let mut candidates_by_representative = BTreeMap::<_, Vec<_>>::new();
        for (representative, candidate) in groups.unverified_pairs {
            let pair = sorted_pair(
                graph.images[representative].content_hash,
                graph.images[candidate].content_hash,
            );
            // A pair without a stored relation counts as unrelated until it has been compared. It stays unrelated if
            // one of its images changes before the comparison.
            let stored_relation = stored_relations.get(&pair).cloned();
            let is_new_pair = graph.relations.insert(pair, stored_relation).is_none();
            if is_new_pair && !stored_relations.contains_key(&pair) {
                candidates_by_representative
                    .entry(representative)
                    .or_default()
                    .push(candidate);
            }
        }

        for (representative, candidates) in candidates_by_representative {
            for chunk in candidates.chunks(MAX_CANDIDATES_PER_TASK) {
                tasks.push((representative, chunk.to_vec()));
            }
        }
        *round += 1;
        (Some(self), Vec::new())
    }
}

/// Compares a representative with its candidates. All images are given as indexes into `graph`.
async fn compare_candidates(
    finder: &DuplicateFinder<'_>,
    graph: &Graph,
    representative: usize,
    candidates: &[usize],
) -> Result<Vec<(HashPair, Option<Relation>)>, ApiError> {
    let ids = candidates
        .iter()
        .chain([&representative])
        .map(|index| graph.images[*index].id.clone())
        .collect();
    let include_embeddings = false;
    let mut images = finder.load_images(ids, include_embeddings).await?;
    let Some(representative) = images.remove(&graph.images[representative].id) else {
        return Ok(Vec::new());
    };

    let candidates: Vec<_> = images.values().collect();
    let results = finder.compare(&representative, &candidates).await?;
    let relations = candidates.iter().zip(results).map(|(candidate, result)| {
        // Report a failed comparison instead of skipping the pair. Both thumbnails were compared successfully during
        // the matching phase, so a failure that persists across retries is very rare.
        let problem = || {
            format!(
                "two thumbnails cannot be compared: delete {:?} or {:?}",
                representative.id, candidate.id
            )
        };
        let comparison = result.map_err(|_| ApiError::new(Reason::Internal, problem()))?;
        Ok((
            sorted_pair(representative.content_hash, candidate.content_hash),
            comparison.map(|comparison| comparison.relation),
        ))
    });
    relations.collect()
}

/// Reads the images for the last page of `ids`, and then removes that page from `ids`.
pub(super) async fn read_last_page(
    finder: &DuplicateFinder<'_>,
    ids: &mut Vec<String>,
) -> Result<Vec<MatchedImage>, ApiError> {
    let start = ids.len().saturating_sub(PAGE_SIZE);
    let images = load_matched_images(
        finder,
        finder.collection.get(ids[start..].to_vec(), &GROUPING_FIELDS).await?,
    )
    .await?;
    ids.truncate(start);
    Ok(images)
}

/// Converts images that were read with [`GROUPING_FIELDS`] into the input of the match graph.
pub(super) async fn load_matched_images(
    finder: &DuplicateFinder<'_>,
    images: Vec<StoredImage>,
) -> Result<Vec<MatchedImage>, ApiError> {
    // An image that was stored as an embedding only has no file digest. Its content hash is computed from the
    // embedding, so read such images again, this time including the vector field.
    let (mut images, without_content): (Vec<_>, Vec<_>) =
        images.into_iter().partition(|image| !image.content_digest.is_empty());
    let field = finder.vector_field_id();
    let ids = without_content.into_iter().map(|image| image.id).collect();
    images.extend(
        finder
            .collection
            .get(ids, &[&GROUPING_FIELDS[..], &[field]].concat())
            .await?,
    );

    let is_namespaced = finder.collection.header.namespaced;
    let to_matched_image = move |image: StoredImage| {
        let DedupImage { content_hash, .. } = DedupImage::from_image(&image, field);
        let StoredImage { id, etag, values, .. } = image;
        let file_attributes = values::decode_attributes(&values, FILE_ATTRIBUTES).attributes;
        let colors = values::decode_scalar(&values, COLORS);
        let quality = FileQuality::new(&id, &file_attributes);
        let mut matches = state::read_matches(&values);
        let mut state = state::read(&values);
        // Bound the memory per image. Only data that was restored from a forged backup can exceed these limits.
        // A separation records a user's decision that certain images are not duplicates of each other.
        matches.matches.truncate(MAX_LOADED_MATCHES);
        state.separations.truncate(MAX_SEPARATIONS);
        MatchedImage {
            namespace: is_namespaced.then(|| namespace_prefix(&id).to_owned()),
            part: PartInfo::new(&id, content_hash, &file_attributes, colors.as_ref()),
            text_hash: text_hash(&file_attributes),
            id,
            etag,
            content_hash,
            quality,
            matches: deep_copy(&matches),
            state: deep_copy(&state),
        }
    };
    Ok(blocking(move || images.into_iter().map(to_matched_image).collect()).await)
}

/// Returns a deep copy of `message`. A decoded message points into the buffer of its RPC response, and would keep that
/// whole buffer in memory.
fn deep_copy<M: Message + Default>(message: &M) -> M {
    M::decode(&message.encode_to_vec()[..]).unwrap_or_default()
}
