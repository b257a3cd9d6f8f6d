//! Compares the merge of any number of groups with one sorted list of all images.

use omma_common::filter::exists;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{GroupBy, StringList};
use proptest::prelude::*;

use super::*;

const TAGS: &str = "tags";
const PREFERRED: &str = "preferred";

fn images() -> impl Strategy<Value = Vec<GroupHit>> {
    let score = (-8i8..8).prop_map(|eighths| f32::from(eighths) / 8.0);
    let image = (score, prop::collection::vec("[a-h]", 0..4), any::<bool>());
    let hit = |(i, (score, values, is_preferred)): (usize, (f32, Vec<String>, bool))| {
        let tags = (TAGS.to_owned(), AttributeValue { kind: Some(Kind::StringListValue(StringList { values })) });
        let preferred = is_preferred.then(|| (PREFERRED.to_owned(), AttributeValue::default()));
        GroupHit { id: i.to_string(), score, attributes: [tags].into_iter().chain(preferred).collect(), r#box: None }
    };
    prop::collection::vec(image, 0..80).prop_map(move |all| all.into_iter().enumerate().map(hit).collect())
}

/// Evaluates the conditions that a merge sends.
fn satisfies(hit: &GroupHit, filter: &Filter) -> bool {
    match filter.condition.as_ref().unwrap() {
        Condition::AllOf(list) => list.filters.iter().all(|filter| satisfies(hit, filter)),
        Condition::Negation(filter) => !satisfies(hit, filter),
        Condition::Exists(condition) => hit.attributes.contains_key(&condition.attribute),
        Condition::IsIn(condition) => {
            let Some(Kind::StringListValue(tags)) = &hit.attributes[TAGS].kind else { unreachable!() };
            let is_tag = |kind: &Kind| matches!(kind, Kind::StringValue(text) if tags.values.contains(text));
            condition.values.iter().filter_map(|value| value.kind.as_ref()).any(is_tag)
        }
        other => panic!("{other:?}"),
    }
}

/// What a group with these images answers.
fn answer(mut hits: Vec<GroupHit>, query: &EncodedQuery) -> GroupHits {
    hits.retain(|hit| query.filter.iter().all(|filter| satisfies(hit, filter)));
    hits.sort_by(by_rank);
    if let Some(by) = query.group_by() {
        let mut values = HitsPerValue::new(by.max_hits as usize);
        hits.retain(|hit| !by.without.contains(&hit.id) && values.try_admit_partial(hit.attributes.get(TAGS)));
    }
    hits.truncate(query.group_k() as usize);
    GroupHits { hits }
}

fn expected(mut all: Vec<GroupHit>, query: &EncodedQuery) -> Vec<GroupHit> {
    let is_other = |hit: &GroupHit| query.preferred.as_ref().is_some_and(|filter| !satisfies(hit, filter));
    all.iter_mut().filter(|hit| is_other(hit)).for_each(|hit| hit.score = lowered(hit.score));
    all.retain(|hit| query.min_score.is_none_or(|least| hit.score >= least) && !query.without.contains(&hit.id));
    all.sort_by(by_rank);
    let mut values = HitsPerValue::new(query.by.as_ref().map_or(usize::MAX, |by| by.max_hits as usize));
    all.into_iter().filter(|hit| values.try_admit(hit.attributes.get(TAGS))).take(query.k).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn the_hits_do_not_depend_on_the_groups(
        all in images(), groups in 1usize..6, k in 1usize..12, max_hits in prop::option::weighted(0.8, 1u32..4),
        min_score in prop::option::of(-1f32..1.0), own in 0usize..80, prefers: bool,
    ) {
        let by = max_hits.map(|max_hits| GroupBy { attribute: TAGS.to_owned(), max_hits });
        let (without, preferred) = (vec![own.to_string()], prefers.then(|| exists(PREFERRED)));
        let query = EncodedQuery { k, by, min_score, without, preferred, ..EncodedQuery::default() };
        let (mut best, mut rounds) = (BestHits::new(&query), 0);
        while let sent @ [_, ..] = &best.next_queries()[..] {
            let answers = |group| {
                let images: Vec<_> = all.iter().skip(group).step_by(groups).cloned().collect();
                sent.iter().map(move |query| answer(images.clone(), query))
            };
            best.add(&mut (0..groups).map(answers).collect::<Vec<_>>());
            rounds += 1;
        }
        let most_rounds = if max_hits.is_some() { k } else { 1 };
        prop_assert!(rounds <= most_rounds);
        prop_assert_eq!(best.into_sorted(), expected(all, &query));
    }
}
