//! Compares the keyword index with the reference scorer.

use omma_common::file_attributes::Attributes;
use omma_common::filter::has_words;
use omma_proto::attributes::{integer, numbers, string, strings};
use omma_text::{QueryAnalyzer, Scorer, apply_statistics, merge_statistics, required_terms, searched_attributes};
use parking_lot::RwLock;
use proptest::prelude::*;

use super::*;
use crate::attributes::fuzzing::export_to_bytes;
use crate::attributes::{InsertionPosition, matches};

/// Few syllables, so that all kinds of matches are common.
const TEXT: &str = "(((ba|Bab|bé|ab){1,4}s?|[01]{1,4}|[猫犬]{1,3}|ba|ab)( | |/|\\.|-|-\n|)){0,6}";

struct Record {
    key: u64,
    id: String,
    attributes: Attributes,
}

fn attributes() -> impl Strategy<Value = Attributes> {
    let repetitions = prop::sample::select(&[1, 1, 1, 2, 30][..]);
    (TEXT, repetitions, prop::collection::vec(TEXT, 0..3), 0..12i64).prop_map(
        |(title, repetitions, keywords, number)| {
            let values = [
                ("title", string(title.repeat(repetitions))),
                ("keywords", strings(keywords)),
                ("caption", integer(number)),
            ];
            values.map(|(name, value)| (name.to_owned(), value)).into()
        },
    )
}

fn insert(index: &mut AttributeIndex, record: &Record) {
    let insertion = InsertionPosition { time: 0, tie_break: 0 };
    index.insert_image(record.key, &record.id, insertion, &record.attributes);
}

/// Indexes each record, and then removes it (operation 0), updates it (1), or leaves it. Returns the live records.
fn build(steps: Vec<(String, Attributes, Attributes, u8)>) -> (AttributeIndex, Vec<Record>) {
    let mut index = AttributeIndex::default();
    let mut pending = Vec::new();
    for (key, (id, attributes, updated, operation)) in (1..).zip(steps) {
        let record = Record { key, id, attributes };
        insert(&mut index, &record);
        pending.push((record, updated, operation));
    }

    let mut records = Vec::new();
    for (record, attributes, operation) in pending {
        match operation {
            0 => index.remove(record.key),
            1 => {
                index.update(record.key, &record.attributes, &attributes);
                records.push(Record { attributes, ..record });
            }
            _ => records.push(record),
        }
    }
    (index, records)
}

fn with_statistics(mut query: KeywordQuery, groups: &[AttributeIndex]) -> KeywordQuery {
    let mut statistics = KeywordStatistics::default();
    for group in groups {
        merge_statistics(&mut statistics, &group.keyword_statistics(&query, None));
    }
    apply_statistics(&mut query, &statistics, &["bab".to_owned()]);
    query
}

fn check_query(index: &AttributeIndex, records: &[Record], query: &KeywordQuery) {
    let scorer = Scorer::new(query);
    let score = |record: &Record| Some((record.key, scorer.score_image(&record.id, &record.attributes)?.score));
    let expected: Vec<_> = records.iter().filter_map(score).collect();
    let scores = index.keyword_scores(query, None);
    assert_eq!(scores.iter().collect::<Vec<_>>(), expected, "{query:?}");
    assert!(expected.iter().all(|(key, score)| scores.get(*key) == Some(*score)));

    if let Some(third) = scores.nth_best(2) {
        let best = scores.select(third..);
        assert!(best.len() >= 3 && scores.select(third.next_up()..).len() < 3);
        assert_eq!(scores.max_in(..third), scores.nth_best(best.len()));
        assert!(
            scores
                .iter()
                .filter(|(_, score)| *score >= third)
                .eq(index.keyword_scores(query, Some(&best)).iter())
        );
    }

    let matching = records
        .iter()
        .filter(|record| scorer.matches_any_term(&record.id, &record.attributes));
    assert!(
        index
            .select_any_term(query, None)
            .keys()
            .eq(matching.map(|record| record.key))
    );
    if let Some(required) = required_terms(query) {
        let scorer = Scorer::new(&required);
        let matching = records
            .iter()
            .filter(|record| scorer.matches_all_terms(&record.id, &record.attributes));
        let selection = index.select_all_terms(&required, None);
        assert!(selection.keys().eq(matching.map(|record| record.key)), "{required:?}");
    }
    for (term, selection) in query.terms.iter().zip(index.select_each_term(query, None)) {
        assert_eq!(term.document_frequency, selection.len() as u64);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_index_agrees_with_the_reference_however_it_is_sharded(
        steps in prop::collection::vec((TEXT, attributes(), attributes(), 0..4u8), 0..30),
        queries in prop::collection::vec((TEXT, prop::bool::weighted(0.2), -0.5..0.8f32), 6),
        language in "en|de|none",
    ) {
        let (index, records) = build(steps);
        let index = RwLock::new(index);
        let restored = AttributeIndex::restore(&export_to_bytes(&index)[..]).unwrap();
        let indexes = [index.into_inner(), restored];
        let mut groups: [AttributeIndex; 3] = Default::default();
        for record in &records {
            insert(&mut groups[record.key as usize % 3], record);
        }
        let attributes = searched_attributes(&["title^2".to_owned()], &[]);
        let analyzer = QueryAnalyzer::new(&[language], &["baba, ab ba, 猫".to_owned()], attributes);

        for ((text, is_quoted, min_score), index) in queries.into_iter().zip(indexes.iter().cycle()) {
            let text = if is_quoted { format!("\"{text}\"") } else { text };
            for filter in [has_words("title", &text), has_words("keywords", &text)] {
                let passing = records.iter().filter(|record| matches(&filter, &record.id, &record.attributes));
                prop_assert!(index.select(&filter).keys().eq(passing.map(|record| record.key)));
            }
            if let Some(mut query) = analyzer.keywords(&text) {
                query.terms[0].exceptions = vec!["ab ba".to_owned(), "bab".to_owned()];
                let sharded = with_statistics(query.clone(), &groups);
                prop_assert_eq!(&sharded, &with_statistics(query, std::slice::from_ref(index)));
                check_query(index, &records, &KeywordQuery { min_score, ..sharded });
            }
        }
    }
}

#[test]
fn integers_in_lists_are_searched() {
    let steps = [numbers([36.5, 38.0, 38.0]), numbers([38.5]), integer(38)].map(|value| {
        let attributes = Attributes::from([("title".to_owned(), value)]);
        ("shoe".to_owned(), attributes, Attributes::new(), 2)
    });
    let (index, records) = build(steps.into());
    let query = QueryAnalyzer::default().keywords("38").unwrap();
    let query = with_statistics(query, std::slice::from_ref(&index));

    assert_eq!(query.terms[0].document_frequency, 2);
    check_query(&index, &records, &query);
}

#[test]
fn phrases_and_lengths_are_exact_in_a_large_index() {
    // Among this many numbers, some have the same short hash as "b".
    let title = |text: String| Attributes::from([("title".to_owned(), string(text))]);
    let step = |n: u32| {
        let operation = if n > 1024 { n % 4 } else { 2 };
        (
            n.to_string(),
            title(format!("a {n} b")),
            title("a b".to_owned()),
            operation as u8,
        )
    };
    let (index, _) = build((1..=3024).map(step).collect());
    let updated = index.select(&has_words("title", "a-b"));
    assert_eq!(updated.len(), 500);
    assert_eq!(index.select(&has_words("title", "a-2002-b")).len(), 1);
    assert_eq!(index.first_by_id(&updated, 2, |key, _| key != 1029), [1025, 1033]);

    let query = QueryAnalyzer::default().keywords("b").unwrap();
    let position = query
        .attributes
        .iter()
        .position(|attribute| attribute.name == "title")
        .unwrap();
    assert_eq!(
        index.keyword_statistics(&query, None).token_counts[position],
        2024 * 3 + 500 * 2
    );
    assert_eq!(
        index.keyword_statistics(&query, Some(&updated)).token_counts[position],
        500 * 2
    );
}
