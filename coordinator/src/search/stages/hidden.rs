//! Drops the hits that are hidden duplicates.
//!
//! When duplicates are hidden, one image (the kept copy) stays visible. Each other copy is marked as hidden, and refers
//! to the kept copy by its content key, a hash of its content. See [`omma_cluster::duplicates::hidden`].
//!
//! A marked hit is only dropped if the same search can find its kept copy. The kept copy must pass the filter, have an
//! embedding to compare, and match every keyword that a marked copy matches. Otherwise, the marked hit is an orphan,
//! and stays in the results.
//!
//! This stage (a post-processing step of a search) runs after each retrieval of hits from the shard groups. It needs up
//! to three retrievals:
//!
//! 1. It looks up the kept copies of the marked hits. A search without marked hits needs no lookup.
//! 2. If too few hits remain, it retrieves more, and checks them in the same way.
//! 3. If that is still not enough, it looks up all kept copies, and the shard groups exclude every hidden image.

use std::collections::{BTreeSet, HashMap};

use omma_cluster::duplicates::hidden::{OrphanedKeys, mentions_hidden};
use omma_cluster::duplicates::state::{self, CONTENT_KEY_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_cluster::plan::summary;
use omma_cluster::schema::built_in::DUPLICATES;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_of, is_in};
use omma_common::ids::FieldId;
use omma_proto::attributes::integer;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{Decision, Filter};
use omma_proto_internal::v1::{ContentKeys, GetKeptCopiesRequest, GetKeptCopiesResponse, GroupHit, Summaries};

use crate::search::plan::{Ranking, Retrieval, Stage, StageContext, StageOutcome, StageRun};
use crate::search::ranker::MAX_RETRIEVALS;

/// The number of the last retrieval, in which the shard groups exclude all hidden images themselves.
const FINAL_RETRIEVAL: usize = MAX_RETRIEVALS;
/// The second retrieval fetches this many extra hits for each dropped one, plus [`MIN_EXTRA_HITS`]. That usually
/// suffices if up to half of a collection is hidden.
const EXTRA_HITS_PER_DROPPED: usize = 2;
const MIN_EXTRA_HITS: usize = 8;

/// The stage that drops hidden duplicates. It must be the first stage of its plan.
#[derive(Debug, Clone, Copy)]
pub(in crate::search) struct DropHidden;

impl DropHidden {
    /// Returns `None` if the query includes hidden images, or if its filter has an explicit condition on them. Such a
    /// condition is handled by [`crate::reads::hidden::rewrite_filter`].
    pub(in crate::search) fn new(include_hidden: bool, filter: Option<&Filter>) -> Option<Self> {
        (!include_hidden && !filter.is_some_and(mentions_hidden)).then_some(Self)
    }
}

impl Stage for DropHidden {
    fn name(&self) -> &'static str {
        "drop_hidden"
    }

    fn field_ids(&self) -> &[FieldId] {
        &[DUPLICATES]
    }

    fn run<'a>(&'a self, context: &'a mut StageContext<'_>, ranking: &'a mut Ranking) -> StageRun<'a> {
        Box::pin(async move {
            assert_eq!(
                context.plan.stages[0].name(),
                self.name(),
                "hidden hits are dropped first"
            );
            let mut kept_copy_keys = take_kept_copy_keys(ranking, context.plan.query.summaries.as_ref())?;
            if kept_copy_keys.is_empty() || context.retrieval_number == FINAL_RETRIEVAL {
                return Ok(StageOutcome::Done);
            }

            let orphans = find_orphans(context, Some(kept_copy_keys.values().copied().collect())).await?;
            kept_copy_keys.retain(|_, key| !orphans.contains(*key));

            let candidate_count = context.plan.candidate_count();
            let is_collapsed = context.plan.query.collapse.is_some();
            let is_hidden: Vec<bool> = ranking
                .hits
                .iter()
                .map(|hit| kept_copy_keys.contains_key(&hit.id))
                .collect();
            if !needs_more_hits(&is_hidden, candidate_count, ranking.reached_limit, is_collapsed) {
                ranking.hits.retain(|hit| !kept_copy_keys.contains_key(&hit.id));
                ranking
                    .extra_candidates
                    .retain(|hit| !kept_copy_keys.contains_key(&hit.id));
                return Ok(StageOutcome::Done);
            }

            let retrieval = if context.retrieval_number + 1 < FINAL_RETRIEVAL {
                let dropped_count = is_hidden.iter().filter(|is_hidden| **is_hidden).count();
                let keys: BTreeSet<i64> = kept_copy_keys.into_values().collect();
                Retrieval {
                    limit: candidate_count + EXTRA_HITS_PER_DROPPED * dropped_count + MIN_EXTRA_HITS,
                    excluded: Some(has_key(KEPT_COPY_ATTRIBUTE, &keys)),
                }
            } else {
                let orphans = find_orphans(context, None).await?;
                context.reader.context.memory.reserve(orphans.filter_bytes())?;
                Retrieval {
                    limit: candidate_count,
                    excluded: Some(orphans.hidden_filter()),
                }
            };
            Ok(StageOutcome::Retrieve(retrieval))
        })
    }
}

/// Returns a map from the ID of each marked hit to the content key of its kept copy. Also removes the `DUPLICATES`
/// field, which holds the mark and the key, from all hits.
fn take_kept_copy_keys(ranking: &mut Ranking, summaries: Option<&Summaries>) -> Result<HashMap<String, i64>, ApiError> {
    let mut kept_copy_keys = HashMap::new();
    for hit in ranking.hits.iter_mut().chain(&mut ranking.extra_candidates) {
        if let Some(key) = kept_copy_key(hit, summaries)? {
            kept_copy_keys.insert(hit.id.clone(), key);
        }
        hit.values.remove(&DUPLICATES);
    }
    Ok(kept_copy_keys)
}

/// Returns the content key of a hit's kept copy, if the hit is marked as hidden. A summary has no field values, and
/// carries the key as an attribute instead.
fn kept_copy_key(hit: &GroupHit, summaries: Option<&Summaries>) -> Result<Option<i64>, ApiError> {
    let Some(summaries) = summaries else {
        let duplicate_state = state::read(&hit.values);
        return Ok((duplicate_state.decision() == Decision::Hidden).then_some(duplicate_state.kept_copy_key));
    };
    let Some(column) = summaries.attributes.iter().position(|name| name == KEPT_COPY_ATTRIBUTE) else {
        return Ok(None);
    };
    match summary::value(hit, column)?.kind {
        Some(Kind::IntegerValue(key)) => Ok(Some(key)),
        _ => Ok(None),
    }
}

/// Finds the content keys whose kept copy this search cannot return. Checks only `keys` if they are given, and the
/// whole collection otherwise.
async fn find_orphans(context: &mut StageContext<'_>, keys: Option<BTreeSet<i64>>) -> Result<OrphanedKeys, ApiError> {
    let plan = context.plan;
    let mut conditions: Vec<Filter> = plan.query.filter.iter().cloned().collect();
    if let Some(keys) = &keys {
        // Look only at the marked copies that refer to these keys, and at the kept copies that have these keys.
        conditions.push(any_of([
            has_key(KEPT_COPY_ATTRIBUTE, keys),
            has_key(CONTENT_KEY_ATTRIBUTE, keys),
        ]));
    }
    let request = GetKeptCopiesRequest {
        filter: (!conditions.is_empty()).then(|| all_of(conditions)),
        ..plan.kept_copy_requirements()
    };
    let mut responses = context.fan_out(&request).await?;

    let Some(keys) = keys else {
        return context
            .reader
            .context
            .run_blocking(move || OrphanedKeys::from_responses(&responses))
            .await;
    };
    // A key is orphaned if some response lists it as referenced, and no response lists it as kept. The responses may
    // omit a hit's reference if its shard group has failed or changed since the retrieval. Add a synthetic response
    // that references all keys, so that a hit is never dropped unless its kept copy was found.
    responses.push(GetKeptCopiesResponse {
        selections: vec![ContentKeys {
            referenced: keys.into_iter().collect(),
            kept: Vec::new(),
        }],
    });
    Ok(OrphanedKeys::from_responses(&responses))
}

fn has_key(attribute: &str, keys: &BTreeSet<i64>) -> Filter {
    is_in(attribute, keys.iter().copied().map(integer))
}

/// Returns whether another retrieval is needed to find the top `candidate_count` visible images. `is_hidden` has one
/// entry per hit, in rank order. `reached_limit` means that the last retrieval returned as many hits as it asked for,
/// so more may exist. `is_collapsed` means that the query limits the number of hits per attribute value.
fn needs_more_hits(is_hidden: &[bool], candidate_count: usize, reached_limit: bool, is_collapsed: bool) -> bool {
    if is_collapsed {
        // A hidden hit counts against the maximum number of hits for its attribute value. It may therefore have
        // displaced a visible image, such as its own kept copy.
        return is_hidden.iter().take(candidate_count).any(|is_hidden| *is_hidden);
    }
    let visible_count = is_hidden.iter().filter(|is_hidden| !**is_hidden).count();
    reached_limit && visible_count < candidate_count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncollapsed_hits_suffice_if_enough_remain_or_no_more_exist() {
        assert!(!needs_more_hits(&[false, true, false], 2, true, false));
        assert!(!needs_more_hits(&[false, true], 2, false, false));
        assert!(needs_more_hits(&[false, true], 2, true, false));
    }

    #[test]
    fn collapsed_hits_suffice_only_if_none_of_the_top_hits_is_hidden() {
        assert!(!needs_more_hits(&[false, false, true], 2, true, true));
        assert!(needs_more_hits(&[false, true, false], 2, true, true));
        assert!(needs_more_hits(&[true], 2, false, true));
    }
}
