//! Compares the merge of any number of groups with one sorted list of all images.

use omma_proto::attributes::strings;
use omma_proto::internal::v1::Collapse;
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
        collapsed_by: plan::value_fingerprints(Some(&strings(tags))),
        ..Default::default()
    };
    prop::collection::vec(image, 0..80).prop_map(move |all| all.into_iter().enumerate().map(hit).collect())
}

/// The best of `hits` that `admit` lets in.
fn best(mut hits: Vec<GroupHit>, query: &GroupQuery, admit: fn(&mut Collapser, &[u8]) -> bool) -> Vec<GroupHit> {
    hits.retain(|hit| !query.excluded_ids.contains(&hit.id));
    hits.sort_by(by_rank);
    let mut values = Collapser::new(
        query
            .collapse
            .as_ref()
            .map_or(usize::MAX, |collapse| collapse.max_hits as usize),
    )
    .after(query.shown.as_ref());
    hits.into_iter()
        .filter(|hit| admit(&mut values, &hit.collapsed_by))
        .take(query.limit as usize)
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn the_hits_do_not_depend_on_the_groups(
        all in images(), groups in 1usize..6, limit in 1u32..12, max_hits in prop::option::weighted(0.8, 1u32..4),
        own in 0usize..80,
    ) {
        let collapse = max_hits.map(|max_hits| Collapse { attribute: "tags".to_owned(), max_hits });
        let query = GroupQuery { limit, collapse, excluded_ids: vec![own.to_string()], ..GroupQuery::default() };
        let (mut merge, mut rounds) = (Merge::new(query.clone()), 0);
        while !merge.is_complete() {
            let sent = merge.next_query();
            let response = |group| {
                let images = all.iter().skip(group).step_by(groups).cloned().collect();
                GroupHits { hits: best(images, &sent, Collapser::try_admit_partial), own_hits: Vec::new() }
            };
            merge.add((0..groups).map(response).collect());
            rounds += 1;
        }
        let most_rounds = if max_hits.is_some() { limit } else { 1 };
        prop_assert!(rounds <= most_rounds);
        prop_assert_eq!(merge.into_ranking().hits, best(all, &query, Collapser::try_admit));
    }
}
