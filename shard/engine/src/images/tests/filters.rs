//! Compares filtered searches with a brute-force model, across restarts, checkpoints, snapshots and concurrent writes.
//!
//! Each test prints its seed; set `OMMA_SEED` to repeat a run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use omma_cluster::schema::values;
use omma_common::topk::compare_by_rank;
use omma_index::attributes::matches;
use omma_index::dot;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, EqualsCondition, Filter};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, UpsertRecords};
use omma_raft::LogIndex;
use omma_raft::state_machine::StateMachine;
use omma_test_support::until;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::support::{embedded, one_vector, with_attributes};
use super::{DIMENSION, UID, apply, open, seed, unit};
use crate::images::ImageState;
use crate::random_attributes::{attributes, filter};

type Attributes = BTreeMap<String, AttributeValue>;

const K: usize = 5;

fn upsert(items: &[(String, Vec<f32>, Attributes)], write_micros: i64) -> Command {
    let record = |(id, embedding, attributes): &(String, Vec<f32>, Attributes)| {
        with_attributes(embedded(id, embedding), attributes.clone())
    };
    let records = items.iter().map(record).collect();
    Command::Upsert(UpsertRecords {
        schema: one_vector(DIMENSION),
        records,
        write_micros,
        ..UpsertRecords::default()
    })
}

/// Generates a random sequence of commands on images with attributes, and tracks the state that they should produce.
pub(super) struct History {
    pub(super) rng: StdRng,
    index: u64,
    pub(super) model: BTreeMap<String, (Vec<f32>, Attributes)>,
    /// The creation time of each image, in microseconds.
    pub(super) created: BTreeMap<String, i64>,
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed()),
            index: 0,
            model: BTreeMap::new(),
            created: BTreeMap::new(),
        }
    }

    pub(super) fn run(&mut self, state: &ImageState, steps: usize) {
        for (index, command) in self.log(steps) {
            apply(state, index, command);
        }
    }

    fn log(&mut self, steps: usize) -> Vec<(u64, Command)> {
        (0..steps).map(|_| self.next()).collect()
    }

    fn next(&mut self) -> (u64, Command) {
        self.index += 1;
        let ids: Vec<String> = (0..self.rng.random_range(1..8))
            .map(|_| format!("i{}", self.rng.random_range(0..300)))
            .collect();
        if self.rng.random_bool(0.2) {
            for id in &ids {
                self.model.remove(id);
                self.created.remove(id);
            }
            return (
                self.index,
                Command::Delete(DeleteRecords {
                    ids,
                    ..Default::default()
                }),
            );
        }

        let mut item = |id: String| {
            // An image that keeps its embedding keeps its document, whose attributes are updated.
            let kept = self
                .model
                .get(&id)
                .filter(|_| self.rng.random_bool(0.5))
                .map(|(embedding, _)| embedding.clone());
            let new = (kept.unwrap_or_else(|| unit(&mut self.rng)), attributes(&mut self.rng));
            self.model.insert(id.clone(), new.clone());
            (id, new.0, new.1)
        };
        let items: Vec<_> = ids.into_iter().map(&mut item).collect();
        let now = 1_700_000_000_000_000 + 1000 * self.index as i64;
        for (position, (id, _, _)) in (0..).zip(&items) {
            self.created.entry(id.clone()).or_insert(now + position);
        }
        (self.index, upsert(&items, now))
    }

    /// Asserts that searches with 30 random filters return the same hits as a brute-force search of the model.
    fn check(&mut self, state: &ImageState) {
        for i in 0..30 {
            let query = unit(&mut self.rng);
            let filter = filter(&mut self.rng, i % 3);
            let satisfying = self
                .model
                .iter()
                .filter(|(id, (_, attributes))| matches(&filter, id, attributes));
            let mut expected: Vec<(f32, &String)> = satisfying
                .map(|(id, (embedding, _))| (dot(&query, embedding), id))
                .collect();
            expected.sort_by(|a, b| compare_by_rank(a.0, a.1, b.0, b.1));
            expected.truncate(K);
            let hits = state.search_where(&query, K, Some(&filter));
            let actual: Vec<_> = hits.iter().map(|hit| (hit.score, &hit.id)).collect();
            assert_eq!(actual, expected, "{filter:?}");
            assert!(
                hits.iter()
                    .all(|hit| values::user_and_file_attributes(&hit.values).0 == self.model[&hit.id].1)
            );
        }
    }
}

#[test]
fn filtered_searches_match_brute_force_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::new();
    for _ in 0..3 {
        let state = open(&dir);
        history.check(&state);
        history.run(&state, 150);
        history.check(&state);
        until("the graph has all images", || state.stats().unindexed_count == 0);
        history.check(&state);
        state.flush().unwrap();
    }
}

#[test]
fn a_snapshot_includes_the_attributes() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut history = History::new();
    history.run(&leader, 300);
    let (raft, chunks) = leader.snapshot().unwrap();
    let later = history.log(150);
    for (index, command) in &later {
        apply(&leader, *index, command.clone());
    }

    follower.install(raft, chunks).unwrap();
    for (index, command) in later {
        apply(&follower, index, command);
    }
    history.check(&follower);
    follower.flush().unwrap();
    drop(follower);
    history.check(&open(&to));
}

fn integer(n: i64) -> AttributeValue {
    AttributeValue {
        kind: Some(Kind::IntegerValue(n)),
    }
}

/// Attributes with the single integer `n`.
pub(super) fn numbered(n: i64) -> Attributes {
    Attributes::from([("n".to_owned(), integer(n))])
}

fn n_is(n: i64) -> Filter {
    let condition = EqualsCondition {
        attribute: "n".into(),
        value: Some(integer(n)),
    };
    Filter::from(Condition::Equals(condition))
}

#[test]
fn filters_work_after_restarting_from_an_intact_or_corrupt_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let items: Vec<_> = (0..4_000)
        .map(|i| (format!("i{i}"), unit(&mut rng), numbered(i % 40)))
        .collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk, 0));
    }
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    until("the graph has all images", || state.stats().unindexed_count == 0);

    // After the checkpoint, one image is deleted, one changes and one is new.
    apply(
        &state,
        41,
        Command::Delete(DeleteRecords {
            ids: vec!["i3".into()],
            ..Default::default()
        }),
    );
    apply(
        &state,
        42,
        upsert(
            &[
                ("i43".into(), items[43].1.clone(), numbered(4)),
                ("new".into(), items[0].1.clone(), numbered(3)),
            ],
            0,
        ),
    );
    state.flush().unwrap();
    drop(state);

    let check_after_restart = |what: &str| {
        let state = open(&dir);
        let found = |n: i64| {
            let hits = state.search_where(&items[0].1, 1000, Some(&n_is(n)));
            let mut ids: Vec<_> = hits.into_iter().map(|hit| hit.id).collect();
            ids.sort();
            ids
        };
        let original_ids = |n: usize| (n..4_000).step_by(40).map(|i| format!("i{i}"));
        let sorted = |mut ids: Vec<String>| {
            ids.sort();
            ids
        };
        let threes = original_ids(3)
            .filter(|id| !["i3", "i43"].contains(&id.as_str()))
            .chain(["new".to_owned()]);
        assert_eq!(found(3), sorted(threes.collect()), "{what}");
        assert_eq!(
            found(4),
            sorted(original_ids(4).chain(["i43".to_owned()]).collect()),
            "{what}"
        );
        assert_eq!(found(5), sorted(original_ids(5).collect()), "{what}");
    };
    check_after_restart("from the checkpoint");
    crate::images::indexes::checkpoint::tests::corrupt(&dir.path().join("checkpoints/1.0"), UID);
    check_after_restart("from a damaged one");
}

/// While an image is rewritten, a filter that it always matches must always find it, and one that it never matches must
/// not.
#[test]
fn searches_never_miss_an_image_that_is_being_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let target = unit(&mut rng);
    let with_other = |n: i64| Attributes::from([("n".to_owned(), integer(1)), ("other".to_owned(), integer(n))]);
    apply(
        &state,
        1,
        upsert(&[("target".into(), target.clone(), with_other(0))], 0),
    );
    let stop = AtomicBool::new(false);
    std::thread::scope(|threads| {
        for _ in 0..2 {
            threads.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    let hits = state.search_where(&target, 3, Some(&n_is(1)));
                    assert_eq!(hits.len(), 1);
                    assert_eq!(hits[0].id, "target");
                    assert!(state.search_where(&target, 3, Some(&n_is(2))).is_empty());
                }
            });
        }
        for index in 2..1200 {
            apply(
                &state,
                index,
                upsert(&[("target".into(), target.clone(), with_other(index as i64))], 0),
            );
        }
        stop.store(true, Ordering::Relaxed);
    });
}
