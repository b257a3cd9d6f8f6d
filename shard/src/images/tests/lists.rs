//! Compares lists, counts and collapsed searches with brute force. Seeds are printed; set `OMMA_SEED` to repeat one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use omma_common::plan::Collapser;
use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::slot::{SLOTS, SlotSet};
use omma_common::topk::rank;
use omma_index::attributes::matches;
use omma_index::dot;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{Collapse, GroupQuery};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeValue, Filter, ImageOrder};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::filters::{History, numbered};
use super::support::{FIRST, attributes_value, embedded, nearest, one_vector, put_in, update, with_attributes};
use super::{DIMENSION, UID, apply, open, seed, unit};
use crate::group::state_machine::StateMachine;
use crate::images::{ImageState, ListOptions};
use crate::random_attributes::filter;

/// The ids of all pages of a list.
fn listed(state: &ImageState, options: &ListOptions<'_>) -> Vec<String> {
    let (mut after, mut ids) = (Vec::new(), Vec::new());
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
        assert!(page.images.len() <= options.count && (!page.more || !page.images.is_empty()));
        ids.extend(
            page.images
                .iter()
                .map(|listed| listed.image.as_ref().unwrap().id.clone()),
        );
        if !page.more {
            return ids;
        }
        let last = page.images.last().unwrap().sort_key.to_vec();
        assert!(last > after, "a page without progress");
        after = last;
    }
}

/// A sort key for a number or a timestamp.
fn sortable(value: Option<&AttributeValue>) -> Option<(u8, f64)> {
    match value?.kind.as_ref()? {
        Kind::IntegerValue(n) => Some((0, *n as f64)),
        Kind::FloatValue(x) => Some((0, *x)),
        Kind::TimestampValue(t) => Some((1, t.seconds as f64 + f64::from(t.nanos) / 1e9)),
        _ => None,
    }
}

fn check(history: &mut History, state: &ImageState) {
    for i in 0..30 {
        let filter = filter(&mut history.rng, i % 3);
        let satisfying = || {
            history
                .model
                .iter()
                .filter(|(id, (_, attributes))| matches(&filter, id, attributes))
        };
        let (count, prefix) = (history.rng.random_range(1..40), ["", "i1", "i25"][i % 3]);
        let by_id = ListOptions {
            filter: Some(&filter),
            id_prefix: prefix,
            count,
            ..ListOptions::default()
        };
        let want: Vec<_> = satisfying()
            .map(|(id, _)| id.clone())
            .filter(|id| id.starts_with(prefix))
            .collect();
        assert_eq!(listed(state, &by_id), want, "{filter:?}");

        let name = ["a", "b", "c"][i % 3];
        let order = ImageOrder {
            attribute: name.to_owned(),
            descending: i % 2 == 0,
            by_create_time: false,
            shuffled: false,
        };
        let by_value = ListOptions {
            order: Some(&order),
            id_prefix: "",
            ..by_id
        };
        let value = |id: &String| sortable(history.model[id].1.get(name));
        let mut want: Vec<_> = satisfying().filter_map(|(id, _)| value(id)).collect();
        want.sort_by(|a, b| a.partial_cmp(b).unwrap());
        if order.descending {
            want.reverse();
        }
        let ids = listed(state, &by_value);
        assert_eq!(
            ids.iter().filter_map(value).collect::<Vec<_>>(),
            want,
            "{order:?} {filter:?}"
        );
        assert_eq!(
            ids.iter().collect::<std::collections::BTreeSet<_>>().len(),
            want.len(),
            "one is there twice"
        );

        let order = ImageOrder {
            attribute: String::new(),
            descending: i % 2 == 0,
            by_create_time: true,
            shuffled: false,
        };
        let by_age = ListOptions {
            order: Some(&order),
            ..by_id
        };
        let mut want: Vec<_> = satisfying()
            .map(|(id, _)| id.clone())
            .filter(|id| id.starts_with(prefix))
            .collect();
        want.sort_by_key(|id| history.created[id]);
        if order.descending {
            want.reverse();
        }
        assert_eq!(listed(state, &by_age), want, "{order:?} {filter:?}");

        let counts = state.count(UID, Some(&filter), &[name.to_owned()], None).unwrap();
        assert_eq!(counts.image_count, satisfying().count() as u64);
        for counted in &counts.attributes[0].values {
            let has = |(_, (_, attributes)): &(&String, &(Vec<f32>, BTreeMap<_, _>))| {
                let (stored, wanted) = (attributes.get(name), counted.value.as_ref().unwrap());
                match (stored.and_then(|s: &AttributeValue| s.kind.as_ref()), &wanted.kind) {
                    (Some(Kind::StringListValue(list)), Some(Kind::StringValue(text))) => list.values.contains(text),
                    (Some(Kind::FloatValue(a)), Some(Kind::FloatValue(b))) => a == b,
                    (stored, wanted) => stored == wanted.as_ref(),
                }
            };
            assert_eq!(
                counted.image_count,
                satisfying().filter(has).count() as u64,
                "{counted:?}"
            );
        }
        collapse(history, state, &filter, name, i % 3 + 1);
    }
}

fn collapse(history: &mut History, state: &ImageState, filter: &Filter, name: &str, most: usize) {
    const K: usize = 12;
    let embedding = &unit(&mut history.rng);
    let satisfying = history
        .model
        .iter()
        .filter(|(id, (_, attributes))| matches(filter, id, attributes));
    let mut all: Vec<(f32, &String)> = satisfying.map(|(id, (v, _))| (dot(embedding, v), id)).collect();
    all.sort_by(|a, b| rank(a.0, a.1, b.0, b.1));
    let without: Vec<String> = all.first().map(|(_, id)| (*id).clone()).into_iter().collect();
    let mut values = Collapser::new(most);
    all.retain(|(_, id)| {
        !without.contains(id)
            && values.try_admit_partial(&omma_common::plan::value_fingerprints(history.model[*id].1.get(name)))
    });
    let by = Collapse {
        attribute: name.to_owned(),
        max_hits: most as u32,
    };
    let (filter, collapse) = (Some(filter.clone()), Some(by.clone()));
    let query = GroupQuery {
        filter: filter.clone(),
        collapse,
        excluded_ids: without,
        ..nearest(FIRST, embedding, K)
    };
    let hits = state.find(query, None).unwrap();
    let got: Vec<_> = hits.iter().map(|hit| (hit.score, &hit.id)).collect();
    assert_eq!(got, all[..K.min(all.len())], "{by:?} {filter:?}");
}

#[test]
fn equals_brute_force_also_after_a_restart() {
    let (dir, mut history) = (tempfile::tempdir().unwrap(), History::new());
    for _ in 0..2 {
        let state = open(&dir);
        check(&mut history, &state);
        history.run(&state, 200);
        check(&mut history, &state);
        state.flush().unwrap();
    }
}

fn put(ids: impl Iterator<Item = u64>, n: i64, rng: &mut StdRng) -> Command {
    let record = |i| with_attributes(embedded(&format!("i{i:03}"), &unit(rng)), numbered(n));
    put_in(one_vector(DIMENSION), ids.map(record).collect())
}

/// All images exist all the time; each is replaced repeatedly.
#[test]
fn images_replaced_meanwhile_are_listed_and_counted_once() {
    const IMAGES: u64 = 200;
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
    let state = open(&dir);
    apply(&state, 1, put(0..IMAGES, 0, &mut rng));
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
                apply(&state, index, put(from..from + 20, 0, &mut rng));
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
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
    let state = open(&dir);
    apply(&state, 1, put(0..3, 0, &mut rng));
    let all: SlotSet = (0..SLOTS).collect();
    let found = state.matching(UID, &Filter::default(), &all).unwrap();
    assert_eq!(found.ids, ["i000", "i001", "i002"]);
    apply(&state, 2, put(1..2, 1, &mut rng));
    let outcome = apply(&state, 3, Command::Delete(found));
    assert_eq!((outcome.deleted_count, outcome.existed), (2, vec![true, false, true]));
    assert_eq!(state.matching(UID, &Filter::default(), &all).unwrap().ids, ["i001"]);

    // An update keeps the document, but the image may no longer satisfy the filter.
    let found = state.matching(UID, &Filter::default(), &all).unwrap();
    apply(
        &state,
        4,
        put_in(
            one_vector(DIMENSION),
            vec![update("i001", ATTRIBUTES, attributes_value(numbered(2)))],
        ),
    );
    assert_eq!(apply(&state, 5, Command::Delete(found)).existed, [false]);
}
