//! Searches that return a limited number of hits per value of an attribute.

use omma_common::per_value::HitsPerValue;
use omma_common::topk::rank;
use omma_proto::internal::v1::{GroupHit, GroupHitsBy};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, Filter, FilterList, InCondition};

use super::ranking::ImageQuery;
use crate::group::state_machine::StateError;
use crate::images::colours::COLOURS;
use crate::images::state::ImageState;
use omma_index::attributes::matches;

impl ImageState {
    /// As [`ImageState::search_in`], with at most `by.max_hits` hits per value and without the images `by.without`.
    /// Hits with several values do not count towards the limit: see [`HitsPerValue::try_admit_partial`]. Returns all attributes,
    /// and the colours if the limit is for them. Once a value has all its hits, the search is repeated without that value,
    /// so that many images of one value cannot push out the others.
    pub fn search_per_value(
        &self,
        uid: u64,
        query: &ImageQuery,
        by: &GroupHitsBy,
    ) -> Result<Vec<GroupHit>, StateError> {
        let ImageQuery { k, filter, .. } = *query;
        let asked = k + by.without.len();
        let (mut full, mut kept) = (Vec::new(), Vec::new());
        loop {
            let is_full = is_in(&by.attribute, &full);
            let rest = (!full.is_empty()).then(|| and_not(filter.cloned(), is_full.clone()));
            let query = ImageQuery { k: asked, filter: rest.as_ref().or(filter), attributes: true, ..*query };
            let found = self.search_with_colours(uid, &query)?;
            let is_all = found.len() < asked;
            // Hits of other values are found again.
            kept.retain(|hit: &GroupHit| matches(&is_full, &hit.attributes));
            kept.extend(found.into_iter().filter(|hit| !by.without.contains(&hit.id)));
            let newly_full = apply_limit(&mut kept, by);
            if is_all || kept.len() >= k || newly_full.is_empty() {
                kept.truncate(k);
                if by.attribute != COLOURS {
                    kept.iter_mut().for_each(|hit| drop(hit.attributes.remove(COLOURS)));
                }
                return Ok(kept);
            }
            full.extend(newly_full);
        }
    }
}

/// Keeps the best hits within the limit, best first. Returns the values that have reached it.
fn apply_limit(hits: &mut Vec<GroupHit>, by: &GroupHitsBy) -> Vec<AttributeValue> {
    hits.sort_by(|a, b| rank(a.score, a.id.as_str(), b.score, b.id.as_str()));
    let mut values = HitsPerValue::new(by.max_hits as usize);
    let mut refused = Vec::new();
    hits.retain(|hit| {
        let value = hit.attributes.get(&by.attribute);
        let keeps = values.try_admit_partial(value);
        if !keeps {
            refused.extend(values.full_among(value));
        }
        keeps
    });
    refused.sort_by_cached_key(prost::Message::encode_to_vec);
    refused.dedup();
    refused
}

fn is_in(attribute: &str, values: &[AttributeValue]) -> Filter {
    let condition = InCondition { attribute: attribute.to_owned(), values: values.to_vec() };
    Filter { condition: Some(Condition::IsIn(condition)) }
}

/// A filter for images that satisfy `filter` but not `other`.
pub(super) fn and_not(filter: Option<Filter>, other: Filter) -> Filter {
    let other = Filter { condition: Some(Condition::Negation(Box::new(other))) };
    let filters = filter.into_iter().chain([other]).collect();
    Filter { condition: Some(Condition::AllOf(FilterList { filters })) }
}
