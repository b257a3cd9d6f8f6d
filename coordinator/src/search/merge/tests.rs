//! Compares the merge of any number of groups with one sorted list of all images.

use omma_proto::attributes::strings;
use omma_proto_internal::v1::Collapse;
use proptest::prelude::*;

use super::*;

fn images() -> impl Strategy<Value = Vec<GroupHit>> {
    let image = (
        (-8i8..8).prop_map(|eighths| f32::from(eighths) / 8.0),
        prop::collection::vec("[a-h]", 0..4),
    );
    let hit = |(i, (score, tags)): (usize, (f32, Vec<String>))| GroupHit {
        id: i.to_string(),
        score,
        collapse_fingerprints: plan::value_fingerprints(Some(&strings(tags))),
        ..Default::default()
    };
    prop::collection::vec(image, 0..80)
        .prop_map(move |all_images| all_images.into_iter().enumerate().map(hit).collect())
}

/// Returns the best `hits` that `admit` accepts, by sorting all of them.
fn top_hits(mut hits: Vec<GroupHit>, query: &GroupQuery, admit: fn(&mut Collapser, &[u8]) -> bool) -> Vec<GroupHit> {
    hits.retain(|hit| !query.excluded_ids.contains(&hit.id));
    hits.sort_by(by_rank);
    let mut collapser = Collapser::new(
        query
            .collapse
            .as_ref()
            .map_or(usize::MAX, |collapse| collapse.max_hits as usize),
    )
    .with_previous_pages(query.previous_pages.as_ref());
    hits.into_iter()
        .filter(|hit| admit(&mut collapser, &hit.collapse_fingerprints))
        .take(query.limit as usize)
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn the_hits_do_not_depend_on_the_groups(
        all_images in images(), groups in 1usize..6, limit in 1u32..12,
        max_hits in prop::option::weighted(0.8, 1u32..4),
        excluded_id in 0usize..80,
    ) {
        let collapse = max_hits.map(|max_hits| Collapse { attribute: "tags".to_owned(), max_hits });
        let excluded_ids = vec![excluded_id.to_string()];
        let query = GroupQuery { limit, collapse, excluded_ids, ..GroupQuery::default() };
        let mut merger = HitMerger::new(query.clone());
        let mut rounds = 0;
        while !merger.is_complete() {
            let round_query = merger.next_query();
            let response = |group| {
                let images = all_images.iter().skip(group).step_by(groups).cloned().collect();
                let hits = top_hits(images, &round_query, Collapser::try_admit_in_shard);
                GroupHits { hits, ..GroupHits::default() }
            };
            merger.add_round((0..groups).map(response).collect());
            rounds += 1;
        }
        let max_rounds = if max_hits.is_some() { limit } else { 1 };
        prop_assert!(rounds <= max_rounds);
        prop_assert_eq!(merger.into_ranking().hits, top_hits(all_images, &query, Collapser::try_admit));
    }
}
