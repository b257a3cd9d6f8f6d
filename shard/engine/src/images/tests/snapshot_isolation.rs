//! Tests snapshot isolation: a read is unaffected by entries that are applied while it runs.

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_common::filter::parse;
use omma_proto_internal::v1::UpsertRecord;

use super::filters::numbered;
use super::support::{SUPPLIED, attributes_value, delete, embedding_value, nearest, schema, update, with_attributes};
use super::*;
use crate::images::{KnnQuery, ReadSnapshot, SearchScope};

const IMAGES: usize = 200;
const K: usize = 10;

/// A write whose content digest is derived from its embedding, so that a new embedding creates a new document. In
/// contrast, an [`update`] of the embedding keeps the content, and therefore the document.
fn image(id: &str, embedding: &[f32]) -> UpsertRecord {
    let record = UpsertRecord {
        id: id.to_owned(),
        content_digest: embedding_value(embedding),
        ..UpsertRecord::default()
    };
    with_attributes(with_value(record, SUPPLIED, embedding_value(embedding)), numbered(0))
}

/// The IDs and scores of the [`K`] nearest neighbors.
fn top_hits(snapshot: &ReadSnapshot, embedding: &[f32], scope: &SearchScope) -> Vec<(String, f32)> {
    let query = KnnQuery {
        field: SUPPLIED,
        embedding,
        k: K,
        min_score: f32::MIN,
        accuracy: 1.0,
    };
    snapshot
        .search_nearest(query, scope)
        .unwrap()
        .iter()
        .map(|hit| (hit.record.id.clone(), hit.score.value))
        .collect()
}

#[test]
fn a_search_of_a_snapshot_is_unaffected_by_later_writes() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let mut index = 1..;
    let query = unit(rng);
    let mut run = |command| assert_eq!(apply(&state, index.next().unwrap(), command).rejection, 0);
    let write = |records| upsert_in(schema(SUPPLIED, &[SUPPLIED]), records);
    let items: Vec<_> = (0..IMAGES).map(|n| (format!("i{n}"), unit(rng))).collect();
    run(write(
        items.iter().map(|(id, embedding)| image(id, embedding)).collect(),
    ));
    let mut expected: Vec<_> = items
        .iter()
        .map(|(id, embedding)| (id.clone(), dot(&query, embedding)))
        .collect();
    expected.sort_by(|a, b| b.1.total_cmp(&a.1));
    let (snapshot, allowed) = state
        .snapshot_and_select(UID, None, |selector| selector.index.select(&parse("n = 0").unwrap()))
        .unwrap();

    // Delete, replace or update the best hits. Make the worst image and some new images the best hits.
    let id = |rank: usize| expected[rank].0.as_str();
    let opposite: Vec<_> = query.iter().map(|x| -x).collect();
    run(delete(vec![id(0).to_owned()]));
    run(write(vec![
        image(id(1), &opposite),
        update(id(2), SUPPLIED, embedding_value(&opposite)),
    ]));
    run(write(vec![
        update(id(3), ATTRIBUTES, attributes_value(numbered(1))),
        image(id(IMAGES - 1), &query),
    ]));
    run(write((0..IMAGES).map(|n| image(&format!("new{n}"), &query)).collect()));

    for scope in [
        SearchScope::default(),
        SearchScope {
            allowed: Some(allowed),
            ..SearchScope::default()
        },
    ] {
        assert_eq!(top_hits(&snapshot, &query, &scope), expected[..K]);
    }
    for (id, score) in &expected {
        let doc = snapshot.find_doc_id(id).unwrap().unwrap();
        assert_eq!(
            snapshot.score_documents(SUPPLIED, &query, &[doc]).unwrap()[0].map(|score| score.value),
            Some(*score),
            "{id}"
        );
        assert_eq!(snapshot.attributes(doc).unwrap(), numbered(0), "{id}");
    }

    // A new search sees all of these changes, although the index still has the old embeddings.
    assert_eq!(state.stats().tombstone_count, 0);
    let hits = state.find(nearest(SUPPLIED, &query, IMAGES + 3), None).unwrap();
    assert_eq!(
        [0, IMAGES + 1, IMAGES + 2].map(|rank| hits[rank].id.as_str()),
        [id(IMAGES - 1), id(3), id(4)]
    );
    drop(snapshot);
    until("the old embeddings are removed", || state.stats().tombstone_count == 4);
}

#[test]
fn a_count_of_long_values_is_truncated_and_reports_it() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let long = |n: usize| [("text".to_owned(), omma_proto::attributes::string(format!("{n:60000}")))].into();
    let state = open(&dir);
    let records = (0..20).map(|n| with_attributes(image(&n.to_string(), &unit(rng)), long(n)));
    apply(&state, 1, upsert_in(schema(SUPPLIED, &[SUPPLIED]), records.collect()));
    let counted = state
        .count(UID, None, &["text".to_owned()], None)
        .unwrap()
        .attributes
        .remove(0);
    assert_eq!((counted.values.len(), counted.truncated), (9, true));
}

#[test]
fn entries_are_applied_during_a_slow_filter_and_the_next_read_sees_them() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let filter = parse("n = 0").unwrap();
    let mut write = |index, id| {
        apply(
            &state,
            index,
            upsert_in(schema(SUPPLIED, &[SUPPLIED]), vec![image(id, &unit(rng))]),
        )
    };
    write(1, "old");
    let during = state.snapshot_and_select(UID, None, |selector| {
        write(2, "new");
        write(3, "newer");
        apply(&state, 4, delete(vec!["old".to_owned()]));
        (
            selector.index.select(&filter).len(),
            state.has_blocked_index_updates(UID),
        )
    });
    assert_eq!(during.unwrap().1, (1, true));
    assert_eq!(state.count(UID, Some(&filter), &[], None).unwrap().image_count, 2);
    assert!(!state.has_blocked_index_updates(UID));
}
