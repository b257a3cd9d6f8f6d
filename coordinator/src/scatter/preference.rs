//! Images that a query prefers, such as those of a colour, rank higher than others. Pure.
//!
//! Each group searches twice: all images, and only the preferred ones. So preferred images are found even if many
//! others are equally near, and the others still follow.

use std::collections::HashSet;

use omma_common::filter::all_of;
use omma_proto::internal::v1::GroupHits;

use super::merge::EncodedQuery;

/// Factor for the scores of images that are not preferred. Measured with names and colours of clothes:
/// 0.3 to 0.6 are equally good. With higher values, more of the wanted things in other colours come
/// before other things in this colour.
const NON_PREFERRED_FACTOR: f32 = 0.6;

/// The query, and if it has a preference, the same query for preferred images only.
pub(super) fn with_preferred(query: EncodedQuery) -> Vec<EncodedQuery> {
    let preferred = query.preferred.clone().map(|preferred| {
        let filter = Some(all_of(query.filter.clone().into_iter().chain([preferred])));
        EncodedQuery { filter, ..query.clone() }
    });
    [query].into_iter().chain(preferred).collect()
}

/// The score of an image that is not preferred.
pub(super) fn lowered(score: f32) -> f32 {
    score - (1.0 - NON_PREFERRED_FACTOR) * score.abs()
}

/// The hits of both searches of a group.
pub(super) fn join(mut all: GroupHits, preferred: GroupHits) -> GroupHits {
    let ids: HashSet<&str> = preferred.hits.iter().map(|hit| hit.id.as_str()).collect();
    all.hits.retain(|hit| !ids.contains(hit.id.as_str()));
    all.hits.iter_mut().for_each(|hit| hit.score = lowered(hit.score));
    all.hits.extend(preferred.hits);
    all
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::GroupHit;
    use omma_proto::v1::Filter;
    use omma_proto::v1::filter::Condition;

    use super::*;

    #[test]
    fn preferred_images_come_first_and_others_follow() {
        let hits = |hits: &[(&str, f32)]| {
            let hit = |&(id, score): &(&str, f32)| GroupHit { id: id.to_owned(), score, ..GroupHit::default() };
            GroupHits { hits: hits.iter().map(hit).collect() }
        };
        let all = hits(&[("blue dress", 0.3), ("red dress", 0.28), ("blue hat", -0.1)]);
        let joined = join(all, hits(&[("red dress", 0.28), ("red car", 0.1)]));
        let scores: Vec<_> = joined.hits.iter().map(|hit| (hit.id.as_str(), (hit.score * 100.0).round())).collect();
        assert_eq!(scores, [("blue dress", 18.0), ("blue hat", -14.0), ("red dress", 28.0), ("red car", 10.0)]);
    }

    #[test]
    fn only_queries_with_a_preference_are_sent_twice() {
        let plain = EncodedQuery { filter: Some(Filter::default()), ..EncodedQuery::default() };
        let query = EncodedQuery { preferred: Some(Filter::default()), ..plain.clone() };
        let sent: Vec<_> = [plain.clone(), query, plain].into_iter().flat_map(with_preferred).collect();
        let filters = |query: &EncodedQuery| match query.filter.as_ref().and_then(|f| f.condition.as_ref()) {
            Some(Condition::AllOf(list)) => list.filters.len(),
            _ => 0,
        };
        assert_eq!(sent.iter().map(filters).collect::<Vec<_>>(), [0, 0, 2, 0]);
    }
}
