//! Finds the duplicates of images. A vector search retrieves candidates, content digests identify the exact copies, and
//! geometric verification of the thumbnails decides about the rest.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use omma_common::deadline::Deadline;
use omma_common::duplicates::relation::{can_share_group, identical, is_copy};
use omma_common::duplicates::state::MATCHED;
use omma_common::error::ApiError;
use omma_common::filter::{exists, not};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_COPIES;
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_common::schema::{FieldView, Schema};
use omma_common::vector::to_bytes;
use omma_encoder::{BUILT_IN_NAME, Candidate, Comparison, ComparisonResult, NotCompared};
use omma_proto::internal::v1::{EncodeImageRequest, GroupHit, GroupRequestHeader, Match, Matches};
use omma_proto::v1::{Duplicate, DuplicatesOfImage, SkipReason};

use super::subject::{Identity, Subject, directed_relation};
use crate::cluster::remote_collection::{Purpose, RemoteCollection};
use crate::group::state_machine::StateError;
use crate::node::Node;
use crate::runtime::cores;

/// The number of hits to retrieve for a subject. One of them may be the subject itself.
const SEARCH_LIMIT: usize = MAX_COPIES + 1;
/// The number of hits to retrieve if the first search returns only copies of very few distinct images.
const DEEP_SEARCH_LIMIT: usize = 256;
/// The number of candidates that are verified in one round. Rounds continue until one of them finds no duplicate.
const ROUND_SIZE: usize = 10;
/// The round size for jobs. It is smaller because a job examines each pair from both sides.
const JOB_ROUND_SIZE: usize = 2;
/// Above this score, the order of candidates says little about which ones are duplicates, as with pages of text. Even a
/// job therefore verifies up to [`ROUND_SIZE`] of them.
const HIGH_SIMILARITY_SCORE: f32 = 0.8;
/// The minimum score of identical images, regardless of which machines embedded them.
const IDENTICAL_SCORE: f32 = 0.9999;
/// The scores of identical candidates differ by less than this.
const SCORE_EPSILON: f32 = 1e-6;

/// Finds duplicates in one collection.
pub(crate) struct Finder<'a> {
    pub(super) node: &'a Node,
    pub(crate) collection: RemoteCollection<'a>,
    /// The vector field that is searched for candidates.
    field: FieldId,
}

/// A candidate that verification has found to be related to the subject.
struct VerifiedHit {
    hit: GroupHit,
    identity: Identity,
    has_matches: bool,
    /// The relation is from the lower identity to the higher one, as in a [`Match`].
    comparison: Comparison,
}

/// The results of the duplicate search for one subject.
#[derive(Default)]
struct Findings {
    verified_hits: Vec<VerifiedHit>,
    /// The verification result for each identity that has been examined.
    comparisons: HashMap<Identity, ComparisonResult>,
    /// Whether a thumbnail or an embedding that the search needed was missing.
    lacks_input: bool,
}

impl Findings {
    /// Converts the findings for the image `subject` into a response, without its ID.
    fn into_duplicates(self, subject: Identity) -> DuplicatesOfImage {
        let incomplete = self.lacks_input || self.comparisons.values().any(Result::is_err);
        let duplicates = self
            .verified_hits
            .into_iter()
            .take(MAX_COPIES)
            .map(|candidate| Duplicate {
                id: candidate.hit.id,
                score: candidate.hit.score,
                relation: Some(directed_relation(
                    candidate.identity,
                    subject,
                    &candidate.comparison.relation,
                )),
            });

        DuplicatesOfImage {
            id: String::new(),
            duplicates: duplicates.collect(),
            incomplete,
        }
    }

    /// Converts the findings for `subject` into the matches that a job stores, normally one for each identity.
    fn into_matches(self, subject: Identity) -> Matches {
        let mut identities = HashSet::new();
        let mut matches = Vec::new();
        for candidate in self.verified_hits {
            if !can_share_group(&candidate.comparison.relation) {
                continue;
            }

            let is_first = identities.len() < MAX_COPIES && identities.insert(candidate.identity);
            // Grouping finds an image that has no matches of its own only through the matches of other images.
            if is_first || (candidate.identity == subject && !candidate.has_matches) {
                matches.push(Match {
                    id: candidate.hit.id,
                    identity: candidate.identity.to_vec().into(),
                    relation: Some(candidate.comparison.relation),
                });
            }
        }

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

impl<'a> Finder<'a> {
    pub(crate) fn new(
        node: &'a Node,
        header: GroupRequestHeader,
        purpose: Purpose,
        deadline: Deadline,
    ) -> Result<Self, ApiError> {
        let field = Schema::from(&header)
            .duplicate_detection_field(BUILT_IN_NAME)
            .ok_or(StateError::FieldDropped)?
            .id;
        Ok(Self {
            node,
            collection: RemoteCollection::new(&node.cluster, header, purpose, deadline),
            field,
        })
    }

    /// Returns the client that is charged for encoding and comparing images.
    fn client(&self) -> u64 {
        match self.collection.purpose {
            Purpose::Request { client } => client,
            Purpose::Job => self
                .node
                .admission
                .accounts
                .client_of(self.collection.header.collection_uid),
        }
    }

    /// Returns the vector field that is searched for candidates.
    pub(crate) fn field(&self) -> FieldId {
        self.field
    }

    /// Returns the vector space of [`Self::field`], or `None` if the field has no model.
    pub(crate) fn model_space(&self) -> Option<&str> {
        Schema::from(&self.collection.header)
            .get(self.field)
            .filter(|field| field.has_model())
            .map(FieldView::space_id)
    }

    /// Returns the duplicates and similar shots of each subject, closest first. The `id` of each result is empty.
    pub(crate) async fn find_duplicates(&self, mut subjects: Vec<Subject>) -> Result<Vec<DuplicatesOfImage>, ApiError> {
        // Images that a backfill has not reached yet are not among the candidates.
        let schema = Schema::from(&self.collection.header);
        let is_backfilling = schema.get(self.field).is_some_and(|field| !field.is_ready());

        let all_findings: Vec<_> = self.search_all(&mut subjects).await?.try_collect().await?;
        let results = all_findings.into_iter().map(|(subject, mut findings)| {
            findings.lacks_input |= is_backfilling;
            findings.into_duplicates(subject)
        });
        Ok(results.collect())
    }

    /// Appends the matches of each subject to `results`, in the form that a job stores. After an error, `results`
    /// contains the matches of all subjects before the one that failed.
    pub(crate) async fn find_matches(
        &self,
        subjects: Vec<Subject>,
        results: &mut Vec<Matches>,
    ) -> Result<(), ApiError> {
        // Identical images have the same matches.
        let mut positions = HashMap::new();
        let mut distinct_subjects = Vec::new();
        let mut subject_positions = Vec::new();
        for subject in subjects {
            let key = (
                subject.identity,
                subject.embedding.is_empty(),
                subject.thumbnail.clone(),
            );
            let position = *positions.entry(key).or_insert(distinct_subjects.len());
            if position == distinct_subjects.len() {
                distinct_subjects.push(subject);
            }
            subject_positions.push(position);
        }

        let mut searches = self.search_all(&mut distinct_subjects).await?;
        let mut distinct_matches = Vec::new();
        for position in subject_positions {
            if position == distinct_matches.len()
                && let Some((identity, findings)) = searches.try_next().await?
            {
                distinct_matches.push(findings.into_matches(identity));
            }
            if let Some(matches) = distinct_matches.get(position) {
                results.push(matches.clone());
            }
        }
        Ok(())
    }

    /// Returns the IDs of images that have no matches, but may be identical to the image `id`. In a large set of
    /// identical images, they may not appear in the hits of any other image.
    pub(super) async fn find_unmatched_copies(&self, id: &str) -> Result<Vec<String>, ApiError> {
        let subject = self.load_subjects(vec![id.to_owned()], true).await?.remove(id);
        let embedding = subject
            .map(|subject| subject.embedding)
            .filter(|embedding| !embedding.is_empty());
        let hits = self
            .collection
            .search(
                self.field,
                embedding.as_slice(),
                SEARCH_LIMIT,
                Some(&not(exists(MATCHED))),
            )
            .await?
            .concat();
        Ok(hits
            .into_iter()
            .filter(|hit| hit.score >= IDENTICAL_SCORE)
            .map(|hit| hit.id)
            .collect())
    }

    /// Returns the number of subjects to process concurrently, which is enough to keep all cores busy.
    pub(super) fn concurrency() -> usize {
        2 * cores()
    }

    /// Retrieves candidates for all subjects, and returns a stream that verifies them, in the order of `subjects`.
    async fn search_all(
        &self,
        subjects: &mut [Subject],
    ) -> Result<impl Stream<Item = Result<(Identity, Findings), ApiError>> + Unpin, ApiError> {
        for subject in subjects.iter_mut().filter(|subject| subject.embedding.is_empty()) {
            subject.embedding = self.embed_thumbnail(&subject.thumbnail).await?;
        }

        let embeddings: Vec<_> = subjects
            .iter()
            .map(|subject| subject.embedding.clone())
            .filter(|embedding| !embedding.is_empty())
            .collect();
        let mut hits = self
            .collection
            .search(self.field, &embeddings, SEARCH_LIMIT, None)
            .await?
            .into_iter();

        let verifications = subjects.iter().map(|subject| {
            let candidates = if subject.embedding.is_empty() {
                Vec::new()
            } else {
                hits.next().unwrap_or_default()
            };
            self.verify_subject(subject, candidates)
        });
        Ok(futures::stream::iter(verifications.collect::<Vec<_>>()).buffered(Self::concurrency()))
    }

    /// Embeds a thumbnail. Returns empty bytes if the field has no model, or if the thumbnail is missing or invalid.
    async fn embed_thumbnail(&self, thumbnail: &Bytes) -> Result<Bytes, ApiError> {
        let Some(space_id) = self.model_space().filter(|_| !thumbnail.is_empty()) else {
            return Ok(Bytes::new());
        };

        let request = EncodeImageRequest {
            content: thumbnail.clone(),
            vector_space_id: space_id.to_owned(),
            client: self.client(),
            background: self.collection.purpose == Purpose::Job,
            ..Default::default()
        };
        match self
            .node
            .inference
            .encode_anywhere(request, self.collection.deadline)
            .await
        {
            Err(error) if error.reason.code() == tonic::Code::InvalidArgument => Ok(Bytes::new()),
            result => Ok(to_bytes(&result?.whole)),
        }
    }

    /// Verifies the hits of one subject, and sorts the related ones by closeness.
    async fn verify_subject(&self, subject: &Subject, hits: Vec<GroupHit>) -> Result<(Identity, Findings), ApiError> {
        let mut findings = Findings::default();
        let is_full = hits.len() == SEARCH_LIMIT;
        findings.lacks_input = subject.thumbnail.is_empty() || subject.embedding.is_empty();
        let lowest_score = hits.last().map_or(0.0, |hit| hit.score);
        let stopped_early = self.verify_in_rounds(subject, hits, &mut findings).await?;

        // If copies of a few images fill all hits, search deeper, and take one candidate for each distinct score.
        if !stopped_early && is_full && findings.comparisons.len() <= JOB_ROUND_SIZE && !subject.thumbnail.is_empty() {
            let embedding = std::slice::from_ref(&subject.embedding);
            let mut deeper_hits = self
                .collection
                .search(self.field, embedding, DEEP_SEARCH_LIMIT, None)
                .await?
                .concat();
            deeper_hits.retain(|hit| hit.score < lowest_score - SCORE_EPSILON);
            deeper_hits.dedup_by(|later, earlier| earlier.score - later.score < SCORE_EPSILON);
            deeper_hits.truncate(SEARCH_LIMIT);
            self.verify_in_rounds(subject, deeper_hits, &mut findings).await?;
        }

        findings.verified_hits.sort_by(|a, b| {
            let by_kind = a.comparison.relation.kind.cmp(&b.comparison.relation.kind);
            let by_agreement = b.comparison.similarity.total_cmp(&a.comparison.similarity);
            by_kind
                .then(by_agreement)
                .then_with(|| (a.identity, &a.hit.id).cmp(&(b.identity, &b.hit.id)))
        });
        Ok((subject.identity, findings))
    }

    /// Verifies the hits in rounds. Returns `true` if it stopped because a round found no duplicate.
    async fn verify_in_rounds(
        &self,
        subject: &Subject,
        mut hits: Vec<GroupHit>,
        findings: &mut Findings,
    ) -> Result<bool, ApiError> {
        let may_be_identical = |hit: &GroupHit| hit.score >= IDENTICAL_SCORE;
        hits.retain(|hit| hit.id != subject.id && (!subject.thumbnail.is_empty() || may_be_identical(hit)));

        let round_size = if self.collection.purpose == Purpose::Job {
            JOB_ROUND_SIZE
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
            self.verify_round(subject, round, findings).await?;
            let has_copy = findings.verified_hits[previous_count..]
                .iter()
                .any(|candidate| is_copy(candidate.comparison.relation.kind()));
            if !has_copy && !round.iter().all(may_be_identical) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compares `subject` with each hit whose identity has not been examined yet, and records the related hits.
    async fn verify_round(
        &self,
        subject: &Subject,
        hits: &[GroupHit],
        findings: &mut Findings,
    ) -> Result<(), ApiError> {
        let candidates = self
            .load_subjects(hits.iter().map(|hit| hit.id.clone()).collect(), !subject.has_digest)
            .await?;
        findings.lacks_input |= candidates
            .values()
            .any(|candidate| candidate.thumbnail.is_empty() && candidate.identity != subject.identity);

        let mut by_identity = HashMap::new();
        for candidate in candidates.values() {
            if !findings.comparisons.contains_key(&candidate.identity) {
                by_identity.insert(candidate.identity, candidate);
            }
        }
        let (identities, new_candidates): (Vec<_>, Vec<_>) = by_identity.into_iter().unzip();
        let results = self.compare(subject, &new_candidates).await?;
        findings.comparisons.extend(identities.into_iter().zip(results));

        for hit in hits {
            if let Some(candidate) = candidates.get(&hit.id)
                && let Some(Ok(Some(comparison))) = findings.comparisons.get(&candidate.identity)
            {
                findings.verified_hits.push(VerifiedHit {
                    hit: hit.clone(),
                    identity: candidate.identity,
                    has_matches: candidate.has_matches,
                    comparison: comparison.clone(),
                });
            }
        }
        Ok(())
    }

    /// Reads stored images with their thumbnails, and returns them by ID.
    pub(super) async fn load_subjects(
        &self,
        ids: Vec<String>,
        include_embeddings: bool,
    ) -> Result<HashMap<String, Subject>, ApiError> {
        let mut fields = vec![FILE, THUMBNAIL, MATCHES];
        if include_embeddings {
            fields.push(self.field);
        }

        let images = self.collection.get(ids, &fields).await?.into_iter();
        Ok(images
            .map(|image| (image.id.clone(), Subject::from_image(&image, self.field)))
            .collect())
    }

    /// Compares `subject` with each candidate. Each relation is from the lower identity to the higher one.
    pub(super) async fn compare(
        &self,
        subject: &Subject,
        candidates: &[&Subject],
    ) -> Result<Vec<ComparisonResult>, ApiError> {
        let mut results = self.compare_batch(subject, candidates).await?;
        // A pair that crashes the sandbox fails its whole batch, so retry the failed pairs individually.
        for (result, candidate) in results.iter_mut().zip(candidates) {
            if result.is_err()
                && let Some(retry) = self.compare_batch(subject, &[candidate]).await?.pop()
            {
                *result = retry;
            }
        }
        Ok(results)
    }

    async fn compare_batch(
        &self,
        subject: &Subject,
        candidates: &[&Subject],
    ) -> Result<Vec<ComparisonResult>, ApiError> {
        let RemoteCollection { purpose, deadline, .. } = self.collection;
        let needs_verification = |candidate: &Subject| {
            candidate.identity != subject.identity && !candidate.thumbnail.is_empty() && !subject.thumbnail.is_empty()
        };
        let to_verify = candidates.iter().filter(|candidate| needs_verification(candidate));
        let pair = |candidate: &&Subject| Candidate {
            thumbnail: candidate.thumbnail.clone(),
            is_first: candidate.identity < subject.identity,
        };
        let pairs: Vec<_> = to_verify.map(pair).collect();

        let inference = &self.node.inference;
        let comparer = if purpose == Purpose::Job {
            &inference.job_comparer
        } else {
            &inference.comparer
        };
        let results = if pairs.is_empty() {
            Vec::new()
        } else {
            comparer
                .compare(subject.thumbnail.clone(), pairs, self.client(), deadline)
                .await?
        };

        let mut results = results.into_iter();
        let result = |candidate: &&Subject| {
            if needs_verification(candidate) {
                let comparison = results.next().ok_or(NotCompared)??;
                Ok(comparison.map(|comparison| Comparison {
                    relation: subject.refine_relation(candidate, comparison.relation),
                    ..comparison
                }))
            } else if candidate.identity == subject.identity {
                Ok(Some(Comparison {
                    relation: identical(),
                    similarity: 1.0,
                }))
            } else {
                Ok(None)
            }
        };
        Ok(candidates.iter().map(result).collect())
    }
}
