//! Finds the duplicates of a query image.
//!
//! A vector search retrieves candidates. A candidate with the same content hash is an exact copy. All other candidates
//! go through geometric verification of the thumbnails, which yields their *relation* to the query image, such as a
//! resized copy, a crop or a similar shot. Candidates are verified a few at a time, in *rounds*, best score first.
//!
//! The finder serves both client requests and the background job that deduplicates a whole collection. The job stores
//! the related images of each image as its *matches*, which its later *grouping phase* clusters into duplicate groups.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{Stream, StreamExt, TryStreamExt};
use omma_cluster::duplicates::relation::{can_share_group, identical, is_copy};
use omma_cluster::duplicates::state::HAS_MATCHES_ATTRIBUTE;
use omma_cluster::schema::built_in::{DUPLICATE_MATCHES, FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, begins_with, exists, not};
use omma_common::ids::{FieldId, file_of, namespace_prefix};
use omma_common::limits::MAX_DUPLICATES_PER_IMAGE;
use omma_common::vector::to_bytes;
use omma_encoder::{BUILT_IN_NAME, Candidate, Comparison, ComparisonResult};
use omma_engine::StateError;
use omma_media::compare::ComparisonFailed;
use omma_proto::v1::{Duplicate, DuplicatesOfImage, Filter, SkipReason};
use omma_proto_internal::v1::{EncodeImageRequest, GroupHit, GroupRequestHeader, Match, Matches};

use super::dedup_image::{ContentHash, DedupImage, directed_relation};
use crate::cluster::remote_collection::{RemoteCollection, Requester};
use crate::inference::decode_embeddings;
use crate::node::Node;

/// The number of hits to retrieve for a query image. One of them may be the query image itself.
const SEARCH_LIMIT: usize = MAX_DUPLICATES_PER_IMAGE + 1;
/// The number of hits to retrieve if the first search returns only copies of very few distinct images.
const DEEP_SEARCH_LIMIT: usize = 256;
/// The deeper search runs only if the first search has returned at most this many distinct images.
const DEEP_SEARCH_MAX_DISTINCT_IMAGES: usize = 2;
/// The number of candidates that are verified in one round. Rounds continue until one of them finds no duplicate.
const ROUND_SIZE: usize = 10;
/// The round size for jobs. It can be smaller because a job queries with every image: if the search for image A misses
/// its duplicate B, the search for B can still find A.
const JOB_ROUND_SIZE: usize = 2;
/// The round size for the further frames of an animation, whose comparisons would otherwise dominate its cost.
const FRAME_ROUND_SIZE: usize = 4;
/// Above this score, the ranking does not separate duplicates from other images: for example, all pages of text have
/// similar embeddings. A smaller first round therefore grows to include up to [`ROUND_SIZE`] such candidates.
const HIGH_SIMILARITY_SCORE: f32 = 0.8;
/// The minimum score of identical images, regardless of which machines embedded them.
const IDENTICAL_SCORE: f32 = 0.9999;
/// The scores of identical candidates differ by less than this.
const SCORE_EPSILON: f32 = 1e-6;

/// Finds duplicates in one collection.
pub(crate) struct DuplicateFinder<'a> {
    pub(super) node: &'a Node,
    pub(crate) collection: RemoteCollection<'a>,
    /// The vector field that is searched for candidates.
    field: FieldId,
}

/// A candidate that verification has found to be related to the query image.
struct VerifiedHit {
    hit: GroupHit,
    content_hash: ContentHash,
    /// Whether a job has already stored matches for the candidate.
    has_matches: bool,
    /// The result of the verification. As in a [`Match`], the relation describes how the image with the smaller content
    /// hash relates to the image with the larger one.
    comparison: Comparison,
}

/// The results of the duplicate search for one query image.
#[derive(Default)]
struct Findings {
    verified_hits: Vec<VerifiedHit>,
    /// The verification result for each content hash that has been examined.
    comparisons: HashMap<ContentHash, ComparisonResult>,
    /// Whether a thumbnail, a frame or an embedding that the search needed was missing.
    lacks_input: bool,
}

impl Findings {
    /// Converts the findings into a response with an empty image ID.
    fn into_duplicates(self, query_hash: ContentHash) -> DuplicatesOfImage {
        let incomplete = self.lacks_input || self.comparisons.values().any(Result::is_err);
        let duplicates = self
            .verified_hits
            .into_iter()
            .take(MAX_DUPLICATES_PER_IMAGE)
            .map(|candidate| Duplicate {
                id: candidate.hit.id,
                score: candidate.hit.score,
                relation: Some(directed_relation(
                    candidate.content_hash,
                    query_hash,
                    &candidate.comparison.relation,
                )),
            });

        DuplicatesOfImage {
            id: String::new(),
            duplicates: duplicates.collect(),
            incomplete,
        }
    }

    /// Converts the findings into the matches that a job stores, normally one for each content hash.
    fn into_matches(self, query_hash: ContentHash) -> Matches {
        let mut content_hashes = HashSet::new();
        let mut matches = Vec::new();
        for candidate in self.verified_hits {
            if !can_share_group(&candidate.comparison.relation) {
                continue;
            }

            let is_new_content =
                content_hashes.len() < MAX_DUPLICATES_PER_IMAGE && content_hashes.insert(candidate.content_hash);
            // Also list each exact copy that has no stored matches of its own. The grouping phase finds images through
            // matches, so it would otherwise miss that copy.
            if is_new_content || (candidate.content_hash == query_hash && !candidate.has_matches) {
                matches.push(Match {
                    id: candidate.hit.id,
                    content_hash: candidate.content_hash.to_vec().into(),
                    relation: Some(candidate.comparison.relation),
                });
            }
        }

        // If a comparison failed, mark the matches as incomplete, so that the next job examines the image again.
        let skip_reason = if self.comparisons.values().all(Result::is_ok) {
            SkipReason::Unspecified
        } else {
            SkipReason::Unusable
        };
        Matches {
            matches,
            skip_reason: skip_reason.into(),
        }
    }
}

impl<'a> DuplicateFinder<'a> {
    pub(crate) fn new(
        node: &'a Node,
        header: GroupRequestHeader,
        requester: Requester,
        deadline: Deadline,
    ) -> Result<Self, ApiError> {
        let field = Schema::from(&header)
            .duplicate_detection_field(BUILT_IN_NAME)
            .ok_or(StateError::FieldDropped)?
            .id;
        Ok(Self {
            node,
            collection: RemoteCollection::new(&node.cluster, header, requester, deadline),
            field,
        })
    }

    /// Returns the client that is charged for encoding and comparing images.
    fn client_id(&self) -> u64 {
        match self.collection.requester {
            Requester::Client { client } => client,
            Requester::Job => self
                .node
                .admission
                .accounts
                .tenant_id_for_collection(self.collection.header.uid()),
        }
    }

    /// Returns the vector field that is searched for candidates.
    pub(crate) fn vector_field_id(&self) -> FieldId {
        self.field
    }

    /// Returns the vector space of [`Self::vector_field_id`], or `None` if the field has no model.
    pub(crate) fn vector_space_id(&self) -> Option<&str> {
        Schema::from(&self.collection.header)
            .get(self.field)
            .filter(|field| field.has_model())
            .map(FieldView::space_id)
    }

    /// Returns the ID prefix of the namespace in which the duplicates of `image` must be, or `None` if any will do.
    fn namespace_of<'i>(&self, image: &'i DedupImage) -> Option<&'i str> {
        image.namespace.as_deref().filter(|_| self.collection.header.namespaced)
    }

    /// Returns the filter that keeps other namespaces, and the other parts of its own file, from crowding out the
    /// candidates for `image`. It cannot select the IDs without a namespace, so the hits must still be checked.
    fn candidate_filter(&self, image: &DedupImage) -> Option<Filter> {
        let prefix = self.namespace_of(image).filter(|prefix| !prefix.is_empty());
        let in_namespace = prefix.map(|prefix| begins_with(ID_ATTRIBUTE, prefix));
        let in_other_file = image
            .file_id()
            .map(|file| not(begins_with(ID_ATTRIBUTE, format!("{file}#"))));
        in_namespace
            .into_iter()
            .chain(in_other_file)
            .reduce(|a, b| all_of([a, b]))
    }

    /// Returns the duplicates and similar shots of each query image, closest first. The `id` of each result is empty.
    pub(crate) async fn find_duplicates(
        &self,
        mut queries: Vec<DedupImage>,
    ) -> Result<Vec<DuplicatesOfImage>, ApiError> {
        // While the vector field is being backfilled, the search cannot find the images that have no embedding yet, so
        // the results are marked as incomplete.
        let schema = Schema::from(&self.collection.header);
        let is_backfilling = schema.get(self.field).is_some_and(|field| !field.is_ready());

        let all_findings: Vec<_> = self.search_all(&mut queries).await?.try_collect().await?;
        let results = all_findings.into_iter().map(|(query_hash, mut findings)| {
            findings.lacks_input |= is_backfilling;
            findings.into_duplicates(query_hash)
        });
        Ok(results.collect())
    }

    /// Appends the matches of each query image to `results`, in the form that a job stores. After an error, `results`
    /// contains the matches of all query images before the one that failed.
    pub(crate) async fn find_matches(
        &self,
        queries: Vec<DedupImage>,
        results: &mut Vec<Matches>,
    ) -> Result<(), ApiError> {
        // Identical images have the same matches, so search only once for each distinct image. `query_positions` maps
        // each query to its position in `distinct_queries`.
        let mut position_by_content = HashMap::new();
        let mut distinct_queries = Vec::new();
        let mut query_positions = Vec::new();
        for query in queries {
            // The matches of a frame or page also depend on its file.
            let file = query.file_id().map(str::to_owned);
            let key = (
                query.content_hash,
                query.embedding.is_empty(),
                query.thumbnail.clone(),
                file,
                self.namespace_of(&query).map(str::to_owned),
            );
            let position = *position_by_content.entry(key).or_insert(distinct_queries.len());
            if position == distinct_queries.len() {
                distinct_queries.push(query);
            }
            query_positions.push(position);
        }

        let mut searches = self.search_all(&mut distinct_queries).await?;
        let mut distinct_matches = Vec::new();
        for position in query_positions {
            // At the first occurrence of a distinct image, its result is the next one in the stream.
            if position == distinct_matches.len()
                && let Some((content_hash, findings)) = searches.try_next().await?
            {
                distinct_matches.push(findings.into_matches(content_hash));
            }
            if let Some(matches) = distinct_matches.get(position) {
                results.push(matches.clone());
            }
        }
        Ok(())
    }

    /// Returns the IDs of images that may be identical to the image `id`, but have no stored matches. If there are more
    /// identical images than one search returns, the grouping phase would otherwise miss some of them.
    pub(super) async fn find_unmatched_copies(&self, id: &str) -> Result<Vec<String>, ApiError> {
        let include_embeddings = true;
        let query = self
            .load_images(vec![id.to_owned()], include_embeddings)
            .await?
            .remove(id);
        let Some(query) = query.filter(|query| !query.embedding.is_empty()) else {
            return Ok(Vec::new());
        };

        let is_unmatched = not(exists(HAS_MATCHES_ATTRIBUTE));
        let filter = all_of(self.candidate_filter(&query).into_iter().chain([is_unmatched]));
        let hits = self
            .collection
            .search(self.field, &[query.embedding], SEARCH_LIMIT, Some(&filter))
            .await?
            .concat();
        Ok(hits
            .into_iter()
            .filter(|hit| hit.score >= IDENTICAL_SCORE)
            .map(|hit| hit.id)
            .collect())
    }

    /// Returns the number of query images to process concurrently, which is enough to keep all cores busy.
    pub(super) fn concurrency() -> usize {
        2 * core_count()
    }

    /// Retrieves candidates for all query images, and returns a stream that verifies them, in the order of `queries`.
    async fn search_all(
        &self,
        queries: &mut [DedupImage],
    ) -> Result<impl Stream<Item = Result<(ContentHash, Findings), ApiError>> + Unpin, ApiError> {
        let mut unembedded: Vec<_> = queries.iter_mut().filter(|query| query.embedding.is_empty()).collect();
        // A job leaves most of the CPU to clients.
        let is_job = self.collection.requester == Requester::Job;
        for chunk in unembedded.chunks_mut(if is_job { 1 } else { Self::concurrency() }) {
            let embeddings = try_join_all(chunk.iter().map(|query| self.embed_thumbnail(&query.thumbnail))).await?;
            for (query, embedding) in chunk.iter_mut().zip(embeddings) {
                query.embedding = embedding;
            }
        }

        let embeddings: Vec<_> = queries
            .iter()
            .filter(|query| !query.embedding.is_empty())
            .map(|query| (query.embedding.clone(), self.candidate_filter(query)))
            .collect();
        let results = self
            .collection
            .search_each(self.field, &embeddings, SEARCH_LIMIT)
            .await?;
        let mut hits = results.hits.into_iter();

        let verifications = queries.iter().map(|query| {
            let candidates = if query.embedding.is_empty() {
                Vec::new()
            } else {
                hits.next().unwrap_or_default()
            };
            let findings = Findings {
                lacks_input: results.lacks_embeddings || query.lacks_input(),
                ..Findings::default()
            };
            self.verify_hits(query, candidates, findings)
        });
        Ok(futures::stream::iter(verifications.collect::<Vec<_>>()).buffered(Self::concurrency()))
    }

    /// Embeds a thumbnail. Returns empty bytes if the field has no model, or if the thumbnail is missing or invalid.
    async fn embed_thumbnail(&self, thumbnail: &Bytes) -> Result<Bytes, ApiError> {
        if thumbnail.is_empty() {
            return Ok(Bytes::new());
        }
        let Some(space_id) = self.vector_space_id() else {
            return Ok(Bytes::new());
        };

        let request = EncodeImageRequest {
            content: thumbnail.clone(),
            vector_space_id: space_id.to_owned(),
            client: self.client_id(),
            background: self.collection.requester == Requester::Job,
            ..Default::default()
        };
        match self
            .node
            .inference
            .encode_anywhere(request, self.collection.deadline)
            .await
            .and_then(decode_embeddings)
        {
            Err(error) if error.reason.code() == tonic::Code::InvalidArgument => Ok(Bytes::new()),
            result => Ok(to_bytes(&result?.whole_image)),
        }
    }

    /// Verifies the hits of one query image, and sorts the related ones by closeness.
    async fn verify_hits(
        &self,
        query: &DedupImage,
        hits: Vec<GroupHit>,
        mut findings: Findings,
    ) -> Result<(ContentHash, Findings), ApiError> {
        let reached_limit = hits.len() == SEARCH_LIMIT;
        let lowest_score = hits.last().map_or(0.0, |hit| hit.score);
        let stopped_early = self.verify_in_rounds(query, hits, &mut findings).await?;

        // Exact copies of very few images may have crowded out all other hits. In that case, retrieve more hits, and
        // skip further exact copies by taking one candidate for each distinct score.
        if !stopped_early
            && reached_limit
            && findings.comparisons.len() <= DEEP_SEARCH_MAX_DISTINCT_IMAGES
            && !query.thumbnail.is_empty()
        {
            let embedding = std::slice::from_ref(&query.embedding);
            let mut deeper_hits = self
                .collection
                .search(
                    self.field,
                    embedding,
                    DEEP_SEARCH_LIMIT,
                    self.candidate_filter(query).as_ref(),
                )
                .await?
                .concat();
            deeper_hits.retain(|hit| hit.score < lowest_score - SCORE_EPSILON);
            deeper_hits.dedup_by(|later, earlier| earlier.score - later.score < SCORE_EPSILON);
            deeper_hits.truncate(SEARCH_LIMIT);
            self.verify_in_rounds(query, deeper_hits, &mut findings).await?;
        }

        findings.verified_hits.sort_by(|a, b| {
            let by_kind = a.comparison.relation.kind.cmp(&b.comparison.relation.kind);
            let by_similarity = b.comparison.similarity.total_cmp(&a.comparison.similarity);
            by_kind
                .then(by_similarity)
                .then_with(|| (a.content_hash, &a.hit.id).cmp(&(b.content_hash, &b.hit.id)))
        });
        Ok((query.content_hash, findings))
    }

    /// Verifies the hits in rounds. Returns `true` if it stopped because a round found no duplicate.
    async fn verify_in_rounds(
        &self,
        query: &DedupImage,
        mut hits: Vec<GroupHit>,
        findings: &mut Findings,
    ) -> Result<bool, ApiError> {
        let may_be_identical = |hit: &GroupHit| hit.score >= IDENTICAL_SCORE;
        // If the query image has no thumbnail to compare, only its exact copies can be recognized.
        hits.retain(|hit| !query.thumbnail.is_empty() || may_be_identical(hit));
        // The frames or pages of one file are not duplicates of each other, however similar they look.
        hits.retain(|hit| file_of(&hit.id) != file_of(&query.id));
        if let Some(namespace) = self.namespace_of(query) {
            hits.retain(|hit| namespace_prefix(&hit.id) == namespace);
        }

        let round_size = if self.collection.requester == Requester::Job {
            JOB_ROUND_SIZE
        } else if query.is_frame {
            FRAME_ROUND_SIZE
        } else {
            ROUND_SIZE
        };
        let first_round_size = hits
            .iter()
            .take(ROUND_SIZE)
            .filter(|hit| hit.score > HIGH_SIMILARITY_SCORE)
            .count()
            .max(round_size)
            .min(hits.len());

        for round in hits[..first_round_size]
            .chunks(ROUND_SIZE)
            .chain(hits[first_round_size..].chunks(round_size))
        {
            let previous_count = findings.verified_hits.len();
            self.verify_round(query, round, findings).await?;
            let has_copy = findings.verified_hits[previous_count..]
                .iter()
                .any(|candidate| is_copy(candidate.comparison.relation.kind()));
            if !has_copy && !round.iter().all(may_be_identical) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compares `query` with each hit whose content hash has not been examined yet, and records the related hits.
    async fn verify_round(
        &self,
        query: &DedupImage,
        hits: &[GroupHit],
        findings: &mut Findings,
    ) -> Result<(), ApiError> {
        // The content hash of an image that was stored without a file is computed from its embedding. Recognizing the
        // exact copies of such a query image therefore requires the candidates' embeddings.
        let include_embeddings = !query.has_image_file;
        let ids = hits.iter().map(|hit| hit.id.clone()).collect();
        let candidates = self.load_images(ids, include_embeddings).await?;
        findings.lacks_input |= candidates
            .values()
            .any(|candidate| candidate.thumbnail.is_empty() && candidate.content_hash != query.content_hash);

        let mut new_candidates_by_hash = HashMap::new();
        for candidate in candidates.values() {
            if !findings.comparisons.contains_key(&candidate.content_hash) {
                new_candidates_by_hash.insert(candidate.content_hash, candidate);
            }
        }
        let (content_hashes, new_candidates): (Vec<_>, Vec<_>) = new_candidates_by_hash.into_iter().unzip();
        let results = self.compare(query, &new_candidates).await?;
        findings.comparisons.extend(content_hashes.into_iter().zip(results));

        for hit in hits {
            if let Some(candidate) = candidates.get(&hit.id)
                && let Some(Ok(Some(comparison))) = findings.comparisons.get(&candidate.content_hash)
            {
                findings.verified_hits.push(VerifiedHit {
                    hit: hit.clone(),
                    content_hash: candidate.content_hash,
                    has_matches: candidate.has_matches,
                    comparison: comparison.clone(),
                });
            }
        }
        Ok(())
    }

    /// Reads stored images with their thumbnails, and returns them by ID.
    pub(super) async fn load_images(
        &self,
        ids: Vec<String>,
        include_embeddings: bool,
    ) -> Result<HashMap<String, DedupImage>, ApiError> {
        let mut fields = vec![FILE_ATTRIBUTES, THUMBNAIL, DUPLICATE_MATCHES];
        if include_embeddings {
            fields.push(self.field);
        }

        let images = self.collection.get(ids, &fields).await?.into_iter();
        Ok(images
            .map(|image| (image.id.clone(), DedupImage::from_image(&image, self.field)))
            .collect())
    }

    /// Compares `query` with each candidate. Each relation is directed from the smaller content hash to the larger.
    pub(super) async fn compare(
        &self,
        query: &DedupImage,
        candidates: &[&DedupImage],
    ) -> Result<Vec<ComparisonResult>, ApiError> {
        let mut results = self.compare_batch(query, candidates).await?;
        // Comparisons run in a sandboxed process. A pair that crashes the process fails its whole batch, so retry the
        // failed pairs individually.
        for (result, candidate) in results.iter_mut().zip(candidates) {
            if result.is_err()
                && let Some(retry) = self.compare_batch(query, &[candidate]).await?.pop()
            {
                *result = retry;
            }
        }
        Ok(results)
    }

    async fn compare_batch(
        &self,
        query: &DedupImage,
        candidates: &[&DedupImage],
    ) -> Result<Vec<ComparisonResult>, ApiError> {
        let RemoteCollection {
            requester, deadline, ..
        } = self.collection;
        let needs_verification = |candidate: &DedupImage| {
            candidate.content_hash != query.content_hash
                && !candidate.thumbnail.is_empty()
                && !query.thumbnail.is_empty()
        };
        let candidates_to_verify = candidates.iter().filter(|candidate| needs_verification(candidate));
        let to_comparer_input = |candidate: &&DedupImage| Candidate {
            thumbnail: candidate.thumbnail.clone(),
            // Order each pair by content hash, so that the result does not depend on which image is the query.
            is_first: candidate.content_hash < query.content_hash,
        };
        let comparer_inputs: Vec<_> = candidates_to_verify.map(to_comparer_input).collect();

        let inference = &self.node.inference;
        let comparer = if requester == Requester::Job {
            &inference.job_comparer
        } else {
            &inference.comparer
        };
        let results = if comparer_inputs.is_empty() {
            Vec::new()
        } else {
            comparer
                .compare(query.thumbnail.clone(), comparer_inputs, self.client_id(), deadline)
                .await?
        };

        let mut results = results.into_iter();
        let result_for_candidate = |candidate: &&DedupImage| {
            if needs_verification(candidate) {
                let comparison = results.next().ok_or(ComparisonFailed)??;
                Ok(comparison.map(|comparison| Comparison {
                    relation: query.refine_relation(candidate, comparison.relation),
                    ..comparison
                }))
            } else if candidate.content_hash == query.content_hash {
                Ok(Some(Comparison {
                    relation: identical(),
                    similarity: 1.0,
                }))
            } else {
                Ok(None)
            }
        };
        Ok(candidates.iter().map(result_for_candidate).collect())
    }
}
