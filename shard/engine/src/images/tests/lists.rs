//! Compares lists, counts and grouped (collapsed) searches with a brute-force model.
//!
//! Each test prints its seed; set `OMMA_SEED` to repeat a run.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use omma_cluster::attribute_order::{Direction, LAST_SORT_VALUE, sort_value};
use omma_cluster::plan::Collapser;
use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_common::attribute_keys::{members, value_key};
use omma_common::topk::compare_by_rank;
use omma_index::attributes::matches;
use omma_index::dot;
use omma_proto::v1::{Filter, ImageOrder};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{Collapse, GroupQuery};
use omma_raft::state_machine::StateMachine;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::filters::{History, numbered};
use super::support::{FIRST, attributes_value, embedded, nearest, one_vector, update, upsert_in, with_attributes};
use super::{DIMENSION, UID, apply, open, seed, unit};
use crate::images::{ImageState, ListOptions};
use crate::random_attributes::filter;

/// Follows the pagination to the end, and returns all listed IDs.
fn list_all_ids(state: &ImageState, options: &ListOptions<'_>) -> Vec<String> {
    let mut after = Vec::new();
    let mut ids = Vec::new();
    loop {
        let page = state
            .list(
                UID,
                &ListOptions {
                    after: &after,
                    ..*options
                },
            )
            .unwrap();
        assert!(page.images.len() <= options.count && (!page.has_more || !page.images.is_empty()));
        ids.extend(
            page.images
                .iter()
                .map(|listed| listed.image.as_ref().unwrap().id.clone()),
        );
        if !page.has_more {
            return ids;
        }
        let last = page.images.last().unwrap().sort_key.to_vec();
        assert!(last > after, "a page without progress");
        after = last;
    }
}

/// Compares lists in each order, counts and collapsed searches with the model, for 30 random filters.
fn check(history: &mut History, state: &ImageState) {
    for i in 0..30 {
        let filter = filter(&mut history.rng, i % 3);
        let attribute = ["a", "b", "c"][i % 3];
        let descending = i % 2 == 0;
        let options = ListOptions {
            filter: Some(&filter),
            id_prefix: ["", "i1", "i25"][i % 3],
            count: history.rng.random_range(1..40),
            ..ListOptions::default()
        };

        let mut matching = Vec::new();
        for (id, (_, attributes)) in &history.model {
            if matches(&filter, id, attributes) {
                matching.push(id.clone());
            }
        }
        let with_prefix: Vec<_> = matching
            .iter()
            .filter(|id| id.starts_with(options.id_prefix))
            .cloned()
            .collect();

        assert_eq!(list_all_ids(state, &options), with_prefix, "{filter:?}");
        check_order_by_attribute(history, state, options, attribute, descending, &matching);
        check_order_by_create_time(history, state, options, descending, with_prefix);
        check_counts(history, state, &filter, attribute, &matching);
        check_collapse(history, state, &filter, attribute, i % 3 + 1);
    }
}

/// Lists by `attribute`, excluded an ID prefix. `matching` holds the IDs that match the filter.
fn check_order_by_attribute(
    history: &History,
    state: &ImageState,
    options: ListOptions<'_>,
    attribute: &str,
    descending: bool,
    matching: &[String],
) {
    let order = ImageOrder {
        attribute: attribute.to_owned(),
        descending,
        by_create_time: false,
        shuffled: false,
    };
    let options = ListOptions {
        order: Some(&order),
        id_prefix: "",
        ..options
    };
    let direction = Direction::from_descending(descending);
    let sort_key = |id: &String| {
        let value = history.model[id].1.get(attribute)?;
        Some(sort_value(value, direction).unwrap_or_else(|| LAST_SORT_VALUE.to_vec()))
    };
    let mut expected: Vec<_> = matching.iter().filter_map(sort_key).collect();
    expected.sort();

    let ids = list_all_ids(state, &options);
    let actual: Vec<_> = ids.iter().filter_map(sort_key).collect();
    assert_eq!(actual, expected, "{order:?} {:?}", options.filter);
    let distinct_ids: BTreeSet<_> = ids.iter().collect();
    assert_eq!(distinct_ids.len(), expected.len(), "an image is listed twice");
}

/// Lists by creation time. `expected` holds the IDs that must be listed, in any order.
fn check_order_by_create_time(
    history: &History,
    state: &ImageState,
    options: ListOptions<'_>,
    descending: bool,
    mut expected: Vec<String>,
) {
    let order = ImageOrder {
        attribute: String::new(),
        descending,
        by_create_time: true,
        shuffled: false,
    };
    let options = ListOptions {
        order: Some(&order),
        ..options
    };
    expected.sort_by_key(|id| history.created[id]);
    if descending {
        expected.reverse();
    }
    assert_eq!(
        list_all_ids(state, &options),
        expected,
        "{order:?} {:?}",
        options.filter
    );
}

/// Counts the values of `attribute`. `matching` holds the IDs that match `filter`.
fn check_counts(history: &History, state: &ImageState, filter: &Filter, attribute: &str, matching: &[String]) {
    let counts = state.count(UID, Some(filter), &[attribute.to_owned()], None).unwrap();
    assert_eq!(counts.image_count, matching.len() as u64);

    for counted in &counts.attributes[0].values {
        let wanted = value_key(counted.value.as_ref().unwrap());
        let has_value = |id: &&String| {
            let stored = history.model[*id].1.get(attribute);
            stored.is_some_and(|value| members(value).iter().any(|member| value_key(member) == wanted))
        };
        assert_eq!(
            counted.image_count,
            matching.iter().filter(has_value).count() as u64,
            "{counted:?}"
        );
    }
}

/// Searches with at most `max_hits` hits for each value of the attribute `name`, and with the best image excluded.
fn check_collapse(history: &mut History, state: &ImageState, filter: &Filter, name: &str, max_hits: usize) {
    const K: usize = 12;
    let embedding = &unit(&mut history.rng);
    let satisfying = history
        .model
        .iter()
        .filter(|(id, (_, attributes))| matches(filter, id, attributes));
    let mut all: Vec<(f32, &String)> = satisfying
        .map(|(id, (stored, _))| (dot(embedding, stored), id))
        .collect();
    all.sort_by(|a, b| compare_by_rank(a.0, a.1, b.0, b.1));
    let excluded: Vec<String> = all.first().map(|(_, id)| (*id).clone()).into_iter().collect();
    let mut values = Collapser::new(max_hits);
    all.retain(|(_, id)| {
        !excluded.contains(id)
            && values.try_admit_in_shard(&omma_cluster::plan::value_fingerprints(history.model[*id].1.get(name)))
    });

    let grouping = Collapse {
        attribute: name.to_owned(),
        max_hits: max_hits as u32,
    };
    let filter = Some(filter.clone());
    let collapse = Some(grouping.clone());
    let query = GroupQuery {
        filter: filter.clone(),
        collapse,
        excluded_ids: excluded,
        ..nearest(FIRST, embedding, K)
    };
    let hits = state.find(query, None).unwrap();
    let actual: Vec<_> = hits.iter().map(|hit| (hit.score, &hit.id)).collect();
    assert_eq!(actual, all[..K.min(all.len())], "{grouping:?} {filter:?}");
}

#[test]
fn lists_and_counts_match_brute_force_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::new();
    for _ in 0..2 {
        let state = open(&dir);
        check(&mut history, &state);
        history.run(&state, 200);
        check(&mut history, &state);
        state.flush().unwrap();
    }
}

fn upsert(ids: impl Iterator<Item = u64>, n: i64, rng: &mut StdRng) -> Command {
    let record = |i| with_attributes(embedded(&format!("i{i:03}"), &unit(rng)), numbered(n));
    upsert_in(one_vector(DIMENSION), ids.map(record).collect())
}

/// All images exist throughout the test, but each is replaced repeatedly.
#[test]
fn concurrently_replaced_images_are_listed_and_counted_once() {
    const IMAGES: u64 = 200;
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    apply(&state, 1, upsert(0..IMAGES, 0, &mut rng));
    let done = AtomicBool::new(false);
    let order = ImageOrder {
        attribute: "n".to_owned(),
        descending: false,
        by_create_time: false,
        shuffled: false,
    };
    let by_age = ImageOrder {
        attribute: String::new(),
        descending: true,
        by_create_time: true,
        shuffled: false,
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for index in 2..600 {
                let from = rng.random_range(0..IMAGES - 20);
                apply(&state, index, upsert(from..from + 20, 0, &mut rng));
            }
            done.store(true, Ordering::Relaxed);
        });
        while !done.load(Ordering::Relaxed) {
            assert_eq!(state.count(UID, None, &[], None).unwrap().image_count, IMAGES);
            let all = Filter::default();
            let options = ListOptions {
                count: 1000,
                filter: Some(&all),
                ..ListOptions::default()
            };
            for order in [None, Some(&order), Some(&by_age)] {
                let page = state.list(UID, &ListOptions { order, ..options }).unwrap();
                assert_eq!(page.images.len() as u64, IMAGES, "by {order:?}");
            }
        }
    });
}

#[test]
fn a_delete_keeps_images_that_were_replaced_since() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    apply(&state, 1, upsert(0..3, 0, &mut rng));
    let find_all = || {
        let found = state.prepare_delete_by_filter(UID, &Filter::default(), 0, &|_, _| false);
        found.unwrap().0
    };
    let found = find_all();
    assert_eq!(found.ids, ["i000", "i001", "i002"]);
    apply(&state, 2, upsert(1..2, 1, &mut rng));
    let outcome = apply(&state, 3, Command::Delete(found));
    assert_eq!(outcome.deleted_count, 2);
    assert_eq!(find_all().ids, ["i001"]);

    // An update keeps the document, but the image may no longer satisfy the filter.
    let found = find_all();
    apply(
        &state,
        4,
        upsert_in(
            one_vector(DIMENSION),
            vec![update("i001", ATTRIBUTES, attributes_value(numbered(2)))],
        ),
    );
    assert_eq!(apply(&state, 5, Command::Delete(found)).deleted_count, 0);
}

#[test]
fn a_delete_continues_past_a_full_batch_of_spared_images() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    apply(&state, 1, upsert(0..600, 0, &mut rng));
    apply(&state, 2, upsert(600..1002, 0, &mut rng));
    let find_after = |cursor| {
        let found =
            state.prepare_delete_by_filter(UID, &Filter::default(), cursor, &|_, image| image.record.id != "i1000");
        found.unwrap()
    };

    let (first, cursor) = find_after(0);
    assert_eq!(first.ids, [""; 0]);
    let (second, cursor) = find_after(cursor.unwrap());
    assert_eq!(second.ids, ["i1000"]);
    assert_eq!(cursor, None);
}
