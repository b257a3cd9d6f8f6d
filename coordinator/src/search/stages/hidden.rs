//! Drops the hits that are hidden duplicates.
//!
//! When duplicates are hidden, one image (the kept copy) stays visible. Each other copy is marked as hidden, and refers
//! to the kept copy by its content key, a hash of its content. See [`omma_common::duplicates::hidden`].
//!
//! A marked hit is only dropped if the same search can find its kept copy. The kept copy must pass the filter, have an
//! embedding to compare, and match every keyword that a marked copy matches. Otherwise, the marked hit is an orphan,
//! and stays in the results.
//!
//! The stage needs up to three retrievals:
//!
//! 1. It looks up the kept copies of the marked hits. A search without marked hits needs no lookup.
//! 2. If too few hits remain, it retrieves more, and checks them in the same way.
//! 3. If that is still not enough, it looks up all kept copies, and the shard groups exclude every hidden image.

use std::collections::{BTreeSet, HashMap};

use omma_common::duplicates::hidden::{OrphanedKeys, mentions_hidden};
use omma_common::duplicates::state::{self, CONTENT_KEY_ATTRIBUTE, KEPT_COPY_ATTRIBUTE};
use omma_common::error::ApiError;
use omma_common::filter::{all_of, any_of, is_in};
use omma_common::ids::FieldId;
use omma_common::schema::built_in::DUPLICATES;
use omma_proto::attributes::integer;
use omma_proto::internal::v1::{ContentKeys, GetKeptCopiesRequest, GetKeptCopiesResponse};
use omma_proto::v1::{Decision, Filter};

use crate::search::plan::{Ranking, Retrieval, Stage, StageContext, StageOutcome};

/// The retrieval in which the shard groups exclude all hidden images themselves.
const FINAL_ATTEMPT: usize = 3;
/// The second retrieval fetches this many extra hits for each dropped one, plus [`MIN_EXTRA_HITS`]. That usually
/// suffices if up to half of a collection is hidden.
const EXTRA_HITS_PER_DROPPED: usize = 2;
const MIN_EXTRA_HITS: usize = 8;

/// The stage that drops hidden duplicates. It must be the first stage of its plan.
#[derive(Debug)]
pub(in crate::search) struct DropHidden;

impl DropHidden {
    /// Returns `None` if the query includes hidden images, or if its filter has an explicit condition on them. Such a
    /// condition is handled by [`crate::reads::hidden::rewrite_filter`].
    pub(in crate::search) fn new(include_hidden: bool, filter: Option<&Filter>) -> Option<Self> {
        (!include_hidden && !filter.is_some_and(mentions_hidden)).then_some(Self)
    }
}

#[tonic::async_trait]
impl Stage for DropHidden {
    fn field_ids(&self) -> &[FieldId] {
        &[DUPLICATES]
    }

    async fn run(&self, context: &mut StageContext<'_>, ranking: &mut Ranking) -> Result<StageOutcome, ApiError> {
        let mut kept_copy_keys = take_kept_copy_keys(ranking);
        if kept_copy_keys.is_empty() || context.attempt == FINAL_ATTEMPT {
            return Ok(StageOutcome::Done);
        }

        let orphans = find_orphans(context, Some(kept_copy_keys.values().copied().collect())).await?;
        kept_copy_keys.retain(|_, key| !orphans.contains(*key));

        let depth = context.plan.depth();
        let is_grouped = context.plan.query.collapse.is_some();
        let is_hidden: Vec<bool> = ranking
            .hits
            .iter()
            .map(|hit| kept_copy_keys.contains_key(&hit.id))
            .collect();
        if !needs_more_hits(&is_hidden, depth, ranking.reached_limit, is_grouped) {
            ranking.hits.retain(|hit| !kept_copy_keys.contains_key(&hit.id));
            ranking
                .extra_candidates
                .retain(|hit| !kept_copy_keys.contains_key(&hit.id));
            return Ok(StageOutcome::Done);
        }

        let retrieval = if context.attempt + 1 < FINAL_ATTEMPT {
            let dropped_count = is_hidden.iter().filter(|is_hidden| **is_hidden).count();
            let keys: BTreeSet<i64> = kept_copy_keys.into_values().collect();
            Retrieval {
                limit: depth + EXTRA_HITS_PER_DROPPED * dropped_count + MIN_EXTRA_HITS,
                excluded: Some(has_key(KEPT_COPY_ATTRIBUTE, &keys)),
            }
        } else {
            let orphans = find_orphans(context, None).await?;
            context.reader.context.memory.reserve(orphans.filter_bytes())?;
            Retrieval {
                limit: depth,
                excluded: Some(orphans.hidden_filter()),
            }
        };
        Ok(StageOutcome::Retrieve(retrieval))
    }
}

/// Removes the duplicate state from all hits. Returns a map from the ID of each marked hit to the content key of its
/// kept copy.
fn take_kept_copy_keys(ranking: &mut Ranking) -> HashMap<String, i64> {
    let mut kept_copy_keys = HashMap::new();
    for hit in ranking.hits.iter_mut().chain(&mut ranking.extra_candidates) {
        let duplicate_state = state::read(&hit.values);
        if duplicate_state.decision() == Decision::Hidden {
            kept_copy_keys.insert(hit.id.clone(), duplicate_state.kept_copy_key);
        }
        hit.values.remove(&DUPLICATES);
    }
    kept_copy_keys
}

/// Finds the content keys whose kept copy this search cannot return. Checks only `keys` if they are given, and the
/// whole collection otherwise.
async fn find_orphans(context: &mut StageContext<'_>, keys: Option<BTreeSet<i64>>) -> Result<OrphanedKeys, ApiError> {
    let plan = context.plan;
    let mut conditions: Vec<Filter> = plan.query.filter.iter().cloned().collect();
    if let Some(keys) = &keys {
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
    // Record that the hits refer to these keys. The responses may omit a reference if the hit's shard group has failed
    // or changed since the retrieval.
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

/// Returns whether another retrieval is needed to find the top `depth` visible images. `is_hidden` has one entry per
/// hit, in rank order.
fn needs_more_hits(is_hidden: &[bool], depth: usize, reached_limit: bool, is_grouped: bool) -> bool {
    if is_grouped {
        // A hidden hit counts against the maximum number of hits for its `group_by` value. It may therefore have
        // displaced a visible image, such as its own kept copy.
        return is_hidden.iter().take(depth).any(|is_hidden| *is_hidden);
    }
    let visible_count = is_hidden.iter().filter(|is_hidden| !**is_hidden).count();
    reached_limit && visible_count < depth
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ungrouped_hits_suffice_if_enough_remain_or_no_more_exist() {
        assert!(!needs_more_hits(&[false, true, false], 2, true, false));
        assert!(!needs_more_hits(&[false, true], 2, false, false));
        assert!(needs_more_hits(&[false, true], 2, true, false));
    }

    #[test]
    fn grouped_hits_suffice_only_if_no_hidden_hit_took_a_place() {
        assert!(!needs_more_hits(&[false, false, true], 2, true, true));
        assert!(needs_more_hits(&[false, true, false], 2, true, true));
        assert!(needs_more_hits(&[true], 2, false, true));
    }
}
