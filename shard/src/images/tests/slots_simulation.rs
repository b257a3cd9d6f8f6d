//! Simulates two groups between which slots move. A seed selects the steps: writes by old and new maps, retries, leader
//! changes, crashes, snapshots that are read while more is applied, and steps and batches that are late or repeated. In
//! any order, each request must have one effect and one answer, each image must be readable in one group, and the
//! replicas must end equal to each other and, together, to a plain map. Meanwhile another collection is deleted by a
//! client whose map may be older than the second group; nothing of the collection may remain.
//!
//! `OMMA_SEED` repeats one seed; `OMMA_SIMULATIONS` sets how many are run.

mod group;

use std::collections::BTreeMap;

use bytes::Bytes;
use group::Group;
use omma_common::slot::{SLOTS, SlotSet, slot_of};
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;
use omma_proto::v1::PutEffect;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::UID;
use super::simulation::{DIMENSION, Replica, vector};
use super::support::{FIRST, embedded, nearest, one_vector, put_in};
use crate::group::state_machine::StateMachine;
use crate::images::apply::command::encode;
use crate::images::move_steps::{MoveAction, MoveSide, next_action};
use crate::images::slots::{slot_ranges, slot_set};
use crate::search::{Reading, answer};

const IDS: u32 = 40;
const REPLICAS: usize = 2;
/// The collection that is deleted.
const OTHER: u64 = UID + 1;

/// A request of a client.
struct Op {
    request_id: String,
    /// The images to put; without embeddings: a delete.
    items: Vec<(String, Option<Vec<f32>>)>,
    /// The answer for each image.
    answers: BTreeMap<String, i32>,
}

struct World {
    rng: StdRng,
    groups: [Group; 2],
    moving: SlotMove,
    slots: SlotSet,
    purge: (u64, u64),
    purged: bool,
    over: bool,
    late: Vec<(usize, Bytes)>,
    ops: Vec<Op>,
    model: BTreeMap<String, Vec<f32>>,
    folder: tempfile::TempDir,
    folders: usize,
    refused: usize,
    /// Number of groups that the deletion of the other collection knows, and how many of them have dropped it.
    known: usize,
    dropped: usize,
    deleted: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let folder = tempfile::tempdir().unwrap();
        let group = |g: usize| Group {
            log: Vec::new(),
            replicas: (0..REPLICAS)
                .map(|i| Some(Replica::open(folder.path().join(format!("{g}-{i}")))))
                .collect(),
            leader: 0,
            transfer: None,
        };
        let first = rng.random_range(0..1500);
        let slots: SlotSet = (first..first + 2000).collect();
        let moving = SlotMove {
            move_id: 1,
            from_group_id: 0,
            to_group_id: 1,
            slots: slot_ranges(&slots),
            ..Default::default()
        };
        let groups = [group(0), group(1)];
        let (late, ops, model) = (Vec::new(), Vec::new(), BTreeMap::new());
        let (purge, purged, over, folders, refused) = ((0, 0), false, false, 0, 0);
        let (known, dropped, deleted) = (rng.random_range(1..=2), 0, false);
        let mut world = Self {
            rng,
            groups,
            moving,
            slots,
            purge,
            purged,
            over,
            late,
            ops,
            model,
            folder,
            folders,
            refused,
            known,
            dropped,
            deleted,
        };
        world.fill_other();
        world
    }

    fn fill_other(&mut self) {
        let records = (0..IDS)
            .map(|i| embedded(&format!("i{i}"), &vector(&mut self.rng)))
            .collect();
        self.groups[0].propose(encode("", OTHER, put_in(one_vector(DIMENSION), records)));
    }

    /// One step of deleting the other collection. It ends only when all current groups have dropped the collection, not
    /// just those of the map with which it began.
    fn delete_other(&mut self) {
        if self.dropped < self.known {
            self.groups[self.dropped].propose(encode("", OTHER, Command::Drop(DropRecords {})));
            self.dropped += 1;
        } else {
            self.deleted = self.known == self.groups.len();
            self.known = self.groups.len();
        }
    }

    /// The group to which the map sends an image; with `old`, an outdated map.
    fn group_of(&self, id: &str, old: bool) -> usize {
        usize::from(self.moving.switched && !old && self.slots.contains(slot_of(id)))
    }

    fn new_op(&mut self) {
        let mut ids: Vec<_> = (0..self.rng.random_range(1..5))
            .map(|_| format!("i{}", self.rng.random_range(0..IDS)))
            .collect();
        ids.sort();
        ids.dedup();
        let delete = self.rng.random_bool(0.3);
        let items = ids
            .into_iter()
            .map(|id| (id, (!delete).then(|| vector(&mut self.rng))))
            .collect();
        self.ops.push(Op {
            request_id: format!("r{}", self.ops.len()),
            items,
            answers: BTreeMap::new(),
        });
        self.send(self.ops.len() - 1);
    }

    /// Sends a request or repeats it, split into parts by the map.
    fn send(&mut self, at: usize) {
        let old = self.rng.random_bool(0.2);
        for g in 0..2 {
            let items: Vec<_> = self.ops[at]
                .items
                .iter()
                .filter(|(id, _)| self.group_of(id, old) == g)
                .cloned()
                .collect();
            if items.is_empty() {
                continue;
            }
            let command = match items[0].1 {
                None => Command::Delete(DeleteRecords {
                    ids: items.iter().map(|(id, _)| id.clone()).collect(),
                    ..Default::default()
                }),
                Some(_) => {
                    let record = |(id, v): &(String, Option<Vec<f32>>)| PutRecord {
                        // Some images are always the same picture, which is encoded again.
                        content_digest: if id.len() % 2 == 0 {
                            vec![7].into()
                        } else {
                            Default::default()
                        },
                        mode: PutMode::Reencode.into(),
                        ..embedded(id, v.as_ref().unwrap())
                    };
                    put_in(one_vector(DIMENSION), items.iter().map(record).collect())
                }
            };
            let outcome = self.groups[g].propose(encode(&self.ops[at].request_id, UID, command));
            match outcome.refusal() {
                ImageRefusal::Unspecified => self.answered(at, &items, &outcome),
                ImageRefusal::SlotsMoved => self.refused += 1,
                why => panic!("{why:?} for {}", self.ops[at].request_id),
            }
        }
    }

    fn answered(&mut self, at: usize, items: &[(String, Option<Vec<f32>>)], outcome: &ImageOutcome) {
        let given: Vec<i32> = match items[0].1 {
            Some(_) => outcome.effects.clone(),
            None => outcome.existed.iter().map(|e| i32::from(*e)).collect(),
        };
        assert_eq!(given.len(), items.len());
        for ((id, v), given) in items.iter().zip(given) {
            let before = match v {
                Some(v) => self.model.get(id).map_or(PutEffect::Created, |old| match old == v {
                    true => PutEffect::Unchanged,
                    false => PutEffect::Replaced,
                }) as i32,
                None => i32::from(self.model.contains_key(id)),
            };
            if let Some(first) = self.ops[at].answers.get(id) {
                assert_eq!(*first, given, "{id} of {}, sent again", self.ops[at].request_id);
                continue;
            }
            assert_eq!(before, given, "{id} of {}", self.ops[at].request_id);
            self.ops[at].answers.insert(id.clone(), given);
            match v {
                Some(v) => self.model.insert(id.clone(), v.clone()),
                None => self.model.remove(id),
            };
        }
    }

    /// The images that the leaders serve, by one map, must equal the model.
    fn read(&mut self) {
        let old = self.rng.random_bool(0.2);
        let moved = self.moving.switched && !old;
        let mut found = Vec::new();
        for g in 0..2 {
            let asked: SlotSet = (0..SLOTS)
                .filter(|s| usize::from(moved && self.slots.contains(*s)) == g)
                .collect();
            if asked.is_empty() {
                continue;
            }
            let state = &self.groups[g].leader().state;
            let embedding = &[1.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
            let k = self.rng.random_range(1..IDS as usize);
            let reading = Reading {
                uid: UID,
                slots: Some(&asked),
                ..Reading::default()
            };
            let search = |k| answer(state, reading, &nearest(FIRST, embedding, k)).map(|found| found.hits);
            let Ok(hits) = search(IDS as usize) else { return };
            let few = search(k).unwrap();
            assert_eq!(
                few[..],
                hits[..k.min(hits.len())],
                "the best of few are the best of all"
            );
            found.extend(hits.into_iter().map(|hit| hit.id));
            for id in (0..IDS)
                .map(|i| format!("i{i}"))
                .filter(|id| asked.contains(slot_of(id)))
            {
                assert_eq!(
                    state.embedding_of(&id).as_ref(),
                    self.model.get(&id),
                    "{id} in group {g}"
                );
            }
        }
        found.sort();
        assert_eq!(found, self.model.keys().cloned().collect::<Vec<_>>());
    }

    fn move_status(&self, g: usize) -> StepSlotsResponse {
        let (current_move, last_move_id) = self.groups[g].leader().state.slot_move();
        StepSlotsResponse {
            r#move: current_move,
            last_move_id,
        }
    }

    fn drive(&mut self) {
        let (source, target) = (self.move_status(0), self.move_status(1));
        let caught_up = self.rng.random_bool(0.3);
        let act = next_action(&self.moving, false, caught_up, self.purged, &source, &target);
        let command = match act {
            MoveAction::Wait => return,
            MoveAction::Switch(_) => return self.moving.switched = true,
            MoveAction::End => return self.over = true,
            MoveAction::Step(side, action) => {
                let imported_index = source.r#move.as_ref().map_or(0, |m| m.step_index);
                let slots = self.moving.slots.clone();
                let step = StepSlots {
                    move_id: 1,
                    action: action.into(),
                    slots,
                    imported_index,
                };
                (usize::from(side == MoveSide::Target), 0, Command::StepSlots(step))
            }
            MoveAction::Copy(cursor) => {
                let Ok(read) = self.groups[0].leader().state.export(1, cursor) else {
                    return;
                };
                (1, read.collection_uid, Command::Import(read.batch.unwrap()))
            }
            MoveAction::Purge => {
                let Some(found) = self.groups[0]
                    .leader()
                    .state
                    .next_purge(1, self.purge.0, self.purge.1)
                    .unwrap()
                else {
                    return self.purged = true;
                };
                self.purge = found.next;
                (0, found.uid, Command::Purge(PurgeRecords { ids: found.ids }))
            }
        };
        let (g, uid, command) = command;
        let command = encode("", uid, command);
        if self.rng.random_bool(0.3) {
            self.late.push((g, command.clone()));
        }
        // A lost command is sent again, because the driver of the move checks its progress. Purges are not repeated, so
        // they are never lost here.
        if act == MoveAction::Purge || self.rng.random_bool(0.9) {
            self.groups[g].propose(command);
        }
    }

    fn step(&mut self) {
        let g = self.rng.random_range(0..2);
        match self.rng.random_range(0..23) {
            0..5 => self.new_op(),
            22 => self.delete_other(),
            5..8 if !self.ops.is_empty() => {
                let at = self.rng.random_range(0..self.ops.len());
                self.send(at);
            }
            8..11 => self.drive(),
            11 | 12 => self.read(),
            13 => {
                if let Some((g, command)) = self.late.choose(&mut self.rng).cloned() {
                    self.groups[g].propose(command);
                }
            }
            14 => {
                let other = 1 - self.groups[g].leader;
                let most = self.rng.random_range(1..8);
                self.groups[g].apply(other, most);
            }
            15 => {
                self.groups[g].transfer = None;
                self.groups[g].leader = 1 - self.groups[g].leader;
                self.groups[g].apply(self.groups[g].leader, usize::MAX);
            }
            16 => self.groups[g].leader().state.flush().unwrap(),
            17 => {
                let i = self.rng.random_range(0..REPLICAS);
                self.folders += 1;
                let into = self.folder.path().join(format!("crash-{}", self.folders));
                self.groups[g].transfer = None;
                let crashed = self.groups[g].replicas[i].take().unwrap().crash(into);
                self.groups[g].replicas[i] = Some(crashed);
                self.groups[g].apply(self.groups[g].leader, usize::MAX);
            }
            _ => self.groups[g].snapshot_step(),
        }
    }

    fn finish(mut self) {
        for _ in 0..2000 {
            if self.over {
                break;
            }
            self.drive();
        }
        assert!(
            self.over,
            "the move does not end: {:?}, {:?}",
            self.move_status(0),
            self.move_status(1)
        );
        while !self.deleted {
            self.delete_other();
        }
        for at in 0..self.ops.len() {
            self.send(at);
        }
        self.read();
        let count = |moved: bool| {
            self.model
                .keys()
                .filter(|id| self.slots.contains(slot_of(id)) == moved)
                .count() as u64
        };
        for (g, group) in self.groups.iter().enumerate() {
            group.apply(1 - group.leader, usize::MAX);
            let stats = [0, 1].map(|i| group.replica(i).state.stats());
            assert!(!stats[0].digest.is_empty());
            assert_eq!(
                (stats[0].images, &stats[0].digest),
                (stats[1].images, &stats[1].digest),
                "group {g}"
            );
            assert_eq!(
                stats[0].images,
                count(g == 1),
                "group {g} has what the map says and nothing else"
            );
            assert_eq!(slot_set(&self.moving.slots), self.slots);
        }
    }
}

fn simulate(seed: u64) -> usize {
    let mut world = World::new(seed);
    for _ in 0..300 {
        world.step();
    }
    let refused = world.refused;
    world.finish();
    refused
}

#[test]
fn slots_move_despite_random_faults() {
    let number = |name: &str| std::env::var(name).ok().and_then(|v| v.parse::<u64>().ok());
    let seeds = match number("OMMA_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("OMMA_SIMULATIONS").unwrap_or(4),
    };
    let single = seeds.end - seeds.start == 1;
    let refused: usize = seeds.map(|seed| (println!("OMMA_SEED={seed}"), simulate(seed)).1).sum();
    assert!(
        single || refused > 0,
        "no write met a slot on the move: nothing was tried"
    );
}
