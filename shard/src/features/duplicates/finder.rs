//! Finds the copies of pictures: the index names candidates, digests tell the identical ones, and verification of the
//! thumbnails decides about the others.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use omma_common::deadline::Deadline;
use omma_common::duplicates::relation::{identical, is_close, is_copy};
use omma_common::duplicates::state::MATCHED;
use omma_common::error::ApiError;
use omma_common::filter::{exists, not};
use omma_common::ids::FieldId;
use omma_common::limits::MAX_COPIES;
use omma_common::schema::built_in::{FILE, MATCHES, THUMBNAIL};
use omma_common::schema::{FieldView, Schema};
use omma_common::vector::to_bytes;
use omma_encoder::{BUILT_IN_NAME, Candidate, Compared, Comparison, NotCompared};
use omma_proto::internal::v1::{EncodeImageRequest, GroupHit, GroupRequestHeader, Match, Matches};
use omma_proto::v1::{Duplicate, DuplicatesOfImage, SkipReason};

use super::subject::{Identity, Subject, seen_from};
use crate::group::state_machine::StateError;
use crate::node::Node;
use crate::node::remote::{Purpose, RemoteCollection};
use crate::runtime::cores;

/// Hits of a subject, which may be one of them.
const HITS: usize = MAX_COPIES + 1;
/// Hits of a subject whose usual ones are all the same few pictures.
const HITS_IN_A_CROWD: usize = 256;
/// Candidates that are looked at together. Further ones follow as long as these have a copy. A job needs fewer, because it
/// looks from both sides of a pair.
const ROUND: usize = 10;
const ROUND_OF_JOB: usize = 2;
/// Candidates with a higher score are look-alikes, such as pages of text, whose order says little. So even a job looks at up
/// to `ROUND` of them.
const ALIKE_SCORE: f32 = 0.8;
/// Identical pictures score at least this, whichever machines have encoded them.
const IDENTICAL_SCORE: f32 = 0.9999;
/// The scores of identical pictures differ by less than this.
const SCORE_NOISE: f32 = 1e-6;

/// Finds copies in one collection.
pub(crate) struct Finder<'a> {
    pub(crate) collection: RemoteCollection<'a>,
    /// It names the candidates.
    field: FieldId,
}

/// A stored image that has something in common with a subject.
struct Found {
    hit: GroupHit,
    identity: Identity,
    has_matches: bool,
    /// As in a `Match`.
    comparison: Comparison,
}

/// The search for the copies of one subject.
#[derive(Default)]
struct Findings {
    found: Vec<Found>,
    /// The result for each picture that was looked at.
    seen: HashMap<Identity, Compared>,
    /// Whether a thumbnail or an embedding that the search needed was missing.
    lacks_input: bool,
}

impl Findings {
    /// Converts the findings for the image `subject` into a response, without its id.
    fn into_duplicates(self, subject: Identity) -> DuplicatesOfImage {
        let incomplete = self.lacks_input || self.seen.values().any(Result::is_err);
        let duplicates = self.found.into_iter().take(MAX_COPIES).map(|found| Duplicate {
            id: found.hit.id,
            score: found.hit.score,
            relation: Some(seen_from(found.identity, subject, &found.comparison.relation)),
        });

        DuplicatesOfImage {
            id: String::new(),
            duplicates: duplicates.collect(),
            incomplete,
        }
    }

    /// What a job stores for the picture `own`: each other picture once.
    fn into_matches(self, own: Identity) -> Matches {
        let mut pictures = HashSet::new();
        let stored = self
            .found
            .into_iter()
            .filter(|found| is_close(&found.comparison.relation))
            .filter(|found| {
                let is_first = pictures.len() < MAX_COPIES && pictures.insert(found.identity);
                // An image that was alone when a job looked at it is only known from the matches of others.
                is_first || (found.identity == own && !found.has_matches)
            });
        let matches = stored.map(
            |Found {
                 hit,
                 identity,
                 comparison,
                 ..
             }| Match {
                id: hit.id,
                identity: identity.to_vec().into(),
                relation: Some(comparison.relation),
            },
        );
        let skip_reason = if self.seen.values().all(Result::is_ok) {
            SkipReason::Unspecified
        } else {
            SkipReason::Unusable
        };
        Matches {
            matches: matches.collect(),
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
            .for_duplicates(BUILT_IN_NAME)
            .ok_or(StateError::FieldDropped)?
            .id;
        Ok(Self {
            collection: RemoteCollection::new(node, header, purpose, deadline),
            field,
        })
    }

    /// The field that names the candidates.
    pub(crate) fn field(&self) -> FieldId {
        self.field
    }

    /// The vector space of that field, if it has a model.
    pub(crate) fn model_space(&self) -> Option<&str> {
        Schema::from(&self.collection.header)
            .get(self.field)
            .filter(|field| field.has_model())
            .map(FieldView::space_id)
    }

    /// Returns the copies and other shots of each subject, closest first. The `id` of each result is empty.
    pub(crate) async fn copies(&self, mut subjects: Vec<Subject>) -> Result<Vec<DuplicatesOfImage>, ApiError> {
        // Images that a backfill has not reached yet are not among the candidates.
        let schema = Schema::from(&self.collection.header);
        let is_backfilling = schema.get(self.field).is_some_and(|field| !field.is_ready());

        let found: Vec<_> = self.find(&mut subjects).await?.try_collect().await?;
        let results = found.into_iter().map(|(subject, mut findings)| {
            findings.lacks_input |= is_backfilling;
            findings.into_duplicates(subject)
        });
        Ok(results.collect())
    }

    /// Adds the matches of each subject to `all`, in the form that a job stores. After an error, `all` has the matches of the subjects before the one that failed.
    pub(crate) async fn matches(&self, subjects: Vec<Subject>, all: &mut Vec<Matches>) -> Result<(), ApiError> {
        // Identical images have the same matches.
        let mut positions = HashMap::new();
        let mut different = Vec::new();
        let mut wanted = Vec::new();
        for subject in subjects {
            let key = (
                subject.identity,
                subject.embedding.is_empty(),
                subject.thumbnail.clone(),
            );
            wanted.push(*positions.entry(key).or_insert_with(|| {
                different.push(subject);
                different.len() - 1
            }));
        }
        let mut findings = self.find(&mut different).await?;
        let mut known = Vec::new();
        for position in wanted {
            if position == known.len() {
                let next = findings.try_next().await?;
                known.extend(next.map(|(own, found)| found.into_matches(own)));
            }
            all.extend(known.get(position).cloned());
        }
        Ok(())
    }

    /// Ids of images without matches that may be identical to the image `id`. In a crowd, they may be among nobody's hits.
    pub(super) async fn unmatched_twins(&self, id: &str) -> Result<Vec<String>, ApiError> {
        let subject = self.subjects(vec![id.to_owned()], true).await?.remove(id);
        let embedding = Vec::from_iter(subject.map(|subject| subject.embedding).filter(|own| !own.is_empty()));
        let hits = self
            .collection
            .search(self.field, &embedding, HITS, Some(&not(exists(MATCHED))))
            .await?
            .concat();
        Ok(hits
            .into_iter()
            .filter(|hit| hit.score >= IDENTICAL_SCORE)
            .map(|hit| hit.id)
            .collect())
    }

    /// Number of subjects that keep the cores busy.
    pub(super) fn at_once() -> usize {
        2 * cores()
    }

    async fn find(
        &self,
        subjects: &mut [Subject],
    ) -> Result<impl Stream<Item = Result<(Identity, Findings), ApiError>> + Unpin, ApiError> {
        for subject in subjects.iter_mut().filter(|subject| subject.embedding.is_empty()) {
            subject.embedding = self.encode(&subject.thumbnail).await?;
        }
        let embeddings: Vec<_> = subjects
            .iter()
            .map(|s| s.embedding.clone())
            .filter(|e| !e.is_empty())
            .collect();
        let mut hits = self
            .collection
            .search(self.field, &embeddings, HITS, None)
            .await?
            .into_iter();
        let each = subjects.iter().map(|subject| {
            self.find_one(
                subject,
                if subject.embedding.is_empty() {
                    Vec::new()
                } else {
                    hits.next().unwrap_or_default()
                },
            )
        });
        Ok(futures::stream::iter(each.collect::<Vec<_>>()).buffered(Self::at_once()))
    }

    /// The embedding of a thumbnail; empty if there can be none.
    async fn encode(&self, thumbnail: &Bytes) -> Result<Bytes, ApiError> {
        let Some(space_id) = self.model_space().filter(|_| !thumbnail.is_empty()) else {
            return Ok(Bytes::new());
        };
        let RemoteCollection {
            node,
            purpose,
            deadline,
            ..
        } = self.collection;
        let vector_space_id = space_id.to_owned();
        let picture = thumbnail.clone();
        let client = self.collection.tenant();
        let background = purpose == Purpose::Job;
        match node
            .encode_anywhere(
                EncodeImageRequest {
                    content: picture,
                    vector_space_id,
                    client,
                    background,
                    ..Default::default()
                },
                deadline,
            )
            .await
        {
            Err(error) if error.reason.code() == tonic::Code::InvalidArgument => Ok(Bytes::new()),
            encoded => Ok(to_bytes(&encoded?.whole)),
        }
    }

    async fn find_one(&self, subject: &Subject, hits: Vec<GroupHit>) -> Result<(Identity, Findings), ApiError> {
        let mut findings = Findings::default();
        let is_full = hits.len() == HITS;
        findings.lacks_input = subject.thumbnail.is_empty() || subject.embedding.is_empty();
        let lowest = hits.last().map_or(0.0, |hit| hit.score);
        let has_ended = self.go_through(subject, hits, &mut findings).await?;
        if !has_ended && is_full && findings.seen.len() <= ROUND_OF_JOB && !subject.thumbnail.is_empty() {
            let embedding = std::slice::from_ref(&subject.embedding);
            let mut more = self
                .collection
                .search(self.field, embedding, HITS_IN_A_CROWD, None)
                .await?
                .concat();
            more.retain(|hit| hit.score < lowest - SCORE_NOISE);
            more.dedup_by(|later, earlier| earlier.score - later.score < SCORE_NOISE);
            more.truncate(HITS);
            self.go_through(subject, more, &mut findings).await?;
        }
        findings.found.sort_by(|a, b| {
            let x = &a.comparison;
            let y = &b.comparison;
            let closer = x
                .relation
                .kind
                .cmp(&y.relation.kind)
                .then(y.agreement.total_cmp(&x.agreement));
            closer.then_with(|| (a.identity, &a.hit.id).cmp(&(b.identity, &b.hit.id)))
        });
        Ok((subject.identity, findings))
    }

    /// Looks at the hits in rounds. Returns whether one had no copy.
    async fn go_through(
        &self,
        subject: &Subject,
        mut hits: Vec<GroupHit>,
        findings: &mut Findings,
    ) -> Result<bool, ApiError> {
        let may_be_identical = |hit: &GroupHit| hit.score >= IDENTICAL_SCORE;
        hits.retain(|hit| hit.id != subject.id && (!subject.thumbnail.is_empty() || may_be_identical(hit)));
        let size = if self.collection.purpose == Purpose::Job {
            ROUND_OF_JOB
        } else {
            ROUND
        };
        let first = hits
            .iter()
            .take(ROUND)
            .filter(|hit| hit.score > ALIKE_SCORE)
            .count()
            .max(size)
            .min(hits.len());
        for round in hits[..first].chunks(ROUND).chain(hits[first..].chunks(size)) {
            let before = findings.found.len();
            self.look_at(subject, round, findings).await?;
            let has_copy = findings.found[before..]
                .iter()
                .any(|found| is_copy(found.comparison.relation.kind()));
            if !has_copy && !round.iter().all(may_be_identical) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn look_at(&self, subject: &Subject, hits: &[GroupHit], findings: &mut Findings) -> Result<(), ApiError> {
        let candidates = self
            .subjects(hits.iter().map(|hit| hit.id.clone()).collect(), !subject.has_digest)
            .await?;
        findings.lacks_input |= candidates
            .values()
            .any(|candidate| candidate.thumbnail.is_empty() && candidate.identity != subject.identity);

        let new = candidates.values().filter(|c| !findings.seen.contains_key(&c.identity));
        let new: Vec<_> = new
            .map(|c| (c.identity, c))
            .collect::<HashMap<_, _>>()
            .into_values()
            .collect();
        findings.seen.extend(
            new.iter()
                .map(|candidate| candidate.identity)
                .zip(self.compare(subject, &new).await?),
        );
        for hit in hits {
            let Some(&Subject {
                identity, has_matches, ..
            }) = candidates.get(&hit.id)
            else {
                continue;
            };
            let comparison = findings.seen.get(&identity).cloned().and_then(Result::ok).flatten();
            findings.found.extend(comparison.map(|comparison| Found {
                hit: hit.clone(),
                identity,
                has_matches,
                comparison,
            }));
        }
        Ok(())
    }

    /// Stored images with their thumbnails, by their ids.
    pub(super) async fn subjects(
        &self,
        ids: Vec<String>,
        include_embeddings: bool,
    ) -> Result<HashMap<String, Subject>, ApiError> {
        let fields = [FILE, THUMBNAIL, MATCHES]
            .into_iter()
            .chain(include_embeddings.then_some(self.field));
        let images = self.collection.get(ids, &Vec::from_iter(fields)).await?.into_iter();
        Ok(images
            .map(|image| (image.id.clone(), Subject::of(&image, self.field)))
            .collect())
    }

    /// What `subject` has in common with each candidate, as in a `Match`.
    pub(super) async fn compare(&self, subject: &Subject, candidates: &[&Subject]) -> Result<Vec<Compared>, ApiError> {
        let mut all = self.compare_together(subject, candidates).await?;
        // One pair that crashes the child takes the others of its call along.
        for (compared, candidate) in all.iter_mut().zip(candidates) {
            if compared.is_err()
                && let Some(alone) = self.compare_together(subject, &[candidate]).await?.pop()
            {
                *compared = alone;
            }
        }
        Ok(all)
    }

    async fn compare_together(&self, subject: &Subject, candidates: &[&Subject]) -> Result<Vec<Compared>, ApiError> {
        let RemoteCollection {
            node,
            purpose,
            deadline,
            ..
        } = self.collection;
        let is_in_doubt =
            |c: &Subject| c.identity != subject.identity && !c.thumbnail.is_empty() && !subject.thumbnail.is_empty();
        let in_doubt = candidates.iter().filter(|candidate| is_in_doubt(candidate));
        let pair = |c: &&Subject| Candidate {
            thumbnail: c.thumbnail.clone(),
            is_first: c.identity < subject.identity,
        };
        let pairs: Vec<_> = in_doubt.map(pair).collect();
        let comparer = if purpose == Purpose::Job {
            &node.job_comparer
        } else {
            &node.comparer
        };
        let mut looks = match pairs.is_empty() {
            true => Vec::new().into_iter(),
            false => comparer
                .compare(subject.thumbnail.clone(), pairs, self.collection.tenant(), deadline)
                .await?
                .into_iter(),
        };
        let result = |candidate: &&Subject| match is_in_doubt(candidate) {
            true => {
                let look = looks.next().ok_or(NotCompared)??;
                Ok(look.map(|look| Comparison {
                    relation: subject.corrected(candidate, look.relation),
                    ..look
                }))
            }
            false => Ok((candidate.identity == subject.identity).then(|| Comparison {
                relation: identical(),
                agreement: 1.0,
            })),
        };
        Ok(candidates.iter().map(result).collect())
    }
}
