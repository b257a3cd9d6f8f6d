//! Ranks images by vector similarity plus keyword bonus and boosts, with a variant of the threshold algorithm (Fagin,
//! Lotem and Naor, 2001). docs/internals/algorithms.md#ranking explains it.
//!
//! An image's *prior* is the part of its score that is known without its vectors. A *pass* searches the vector indexes
//! down to some similarity, its *cutoff*. An image that it has not found needs a high prior to become a hit, so the
//! next pass searches only the images with such priors.

mod bounds;
mod pass;
mod ranking;
mod seeds;

use omma_index::AllowList;
use omma_index::attributes::Selection;

use self::bounds::{Prior, bisect_threshold};
pub(super) use self::pass::MAX_DIRECTLY_SCORED;
use self::pass::{Depth, Pass};
use self::ranking::Ranking;
use self::seeds::select_seeds;
use super::retrieve::{Candidate, Goal, SCORE_EPSILON, Search};
use crate::error::StateError;
use crate::images::{DocId, SearchScope, count_images_with_field};

impl Search<'_> {
    /// Returns at least the top images in `scope`, in any order.
    pub(super) fn search_hybrid(&self, scope: &SearchScope, goal: Goal) -> Result<Vec<Candidate>, StateError> {
        let mut ranking = Ranking::new(self, scope, goal);
        let max_prior = self.search_best_keyword_matches(&mut ranking, scope)?;

        let mut narrowed_scope = None;
        for depth in Depth::schedule(goal) {
            let scope: &SearchScope = narrowed_scope.as_ref().unwrap_or(scope);
            let pass = Pass { max_prior, depth };
            let Some(cutoff) = pass.run(&mut ranking, scope)? else {
                break;
            };
            let Some(contenders) = self.select_contenders(&ranking, max_prior, cutoff) else {
                break;
            };
            narrowed_scope = Some(scope.intersection(&contenders));
        }

        self.add_matches_without_embeddings(&mut ranking, scope);
        ranking.finish()
    }

    /// Returns the prior of each document.
    fn priors(&self, docs: &[DocId]) -> Vec<Prior> {
        let mut keyword_scores = vec![None; docs.len()];
        let mut total_boosts = vec![0.0; docs.len()];
        if let Some(doc_values) = &self.filters.doc_values {
            let batch = doc_values.batch(docs);
            if let Some(keywords) = &self.filters.keywords {
                keyword_scores = keywords.scores.get_batch(&batch);
            }
            if let Some(boosts) = &self.filters.boosts {
                total_boosts = boosts.totals(&batch);
            }
        }

        let prior = |index: usize| Prior {
            keyword_score: keyword_scores[index],
            boost: total_boosts[index],
            is_preferred: self
                .preferred_images()
                .is_none_or(|matches| matches.contains(docs[index])),
        };
        (0..docs.len()).map(prior).collect()
    }

    /// Searches the best keyword matches, which raises the threshold early. Returns a bound on all other priors.
    fn search_best_keyword_matches(&self, ranking: &mut Ranking, scope: &SearchScope) -> Result<Prior, StateError> {
        let prior = |keyword_score| Prior {
            keyword_score,
            boost: self.filters.max_boost(),
            is_preferred: true,
        };
        let Some(keywords) = &self.filters.keywords else {
            return Ok(prior(None));
        };

        let (seeds, best_remaining_score) = select_seeds(&keywords.scores, ranking.goal.limit);
        let pass = Pass {
            max_prior: prior(keywords.scores.max_in(..)),
            depth: Depth::UNLIMITED,
        };
        pass.run(ranking, &scope.intersection(&seeds))?;
        Ok(prior(best_remaining_score))
    }

    /// Selects the images for the next pass: all whose prior is at most `max_prior`, but high enough to make them hits
    /// at the similarity `cutoff`. The result may include other images. Returns `None` if no image can qualify.
    fn select_contenders(&self, ranking: &Ranking, max_prior: Prior, cutoff: f32) -> Option<Selection> {
        let with_keyword_score = |keyword_score| Prior {
            keyword_score,
            ..max_prior
        };
        let keywords_with_max = self.filters.keywords.as_ref().zip(max_prior.keyword_score);
        let keyword_matches = keywords_with_max.map(|(keywords, max)| {
            let min = bisect_threshold(|score| ranking.is_competitive(with_keyword_score(Some(score)), cutoff));
            keywords.scores.select(min..=max)
        });

        // Keyword matches, preferred images and all other images each have their own upper bound on the prior.
        let mut classes = Vec::new();
        if let Some(matches) = &keyword_matches {
            classes.push((matches, max_prior));
        }
        if let Some(matches) = self.preferred_images() {
            classes.push((matches, with_keyword_score(None)));
        }
        let other_prior = Prior {
            is_preferred: self.preferred_images().is_none(),
            ..with_keyword_score(None)
        };
        classes.push((self.filters.allow_list(&self.filters.scope)?, other_prior));

        classes.retain(|(_, prior)| ranking.is_competitive(*prior, cutoff));
        let contenders = classes.into_iter().map(|(images, prior)| {
            let min_boost = ranking.threshold() - prior.unboosted_score(&self.fusion, cutoff) - SCORE_EPSILON;
            match &self.filters.boosts {
                Some(boosts) if min_boost >= *boosts.bounds().start() => images.intersection(&boosts.above(min_boost)),
                _ => images.clone(),
            }
        });
        contenders.reduce(|mut union, images| {
            union.insert_all(&images);
            union
        })
    }

    /// Adds the keyword matches that no vector index can find.
    fn add_matches_without_embeddings(&self, ranking: &mut Ranking, scope: &SearchScope) {
        let collection = self.snapshot.collection();
        let is_complete = |field| count_images_with_field(collection, field) >= collection.image_count;
        if self.vector_fields().any(is_complete) {
            return;
        }

        let goal = Goal {
            min_score: Some(ranking.min_hit_score()),
            ..ranking.goal
        };
        let lacks_embeddings = |doc| {
            !self
                .vector_fields()
                .any(|field| self.snapshot.has_embedding(field, doc))
        };
        ranking.add_exact(self.top_keyword_matches(scope, goal, lacks_embeddings));
    }
}
