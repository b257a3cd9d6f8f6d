//! A randomized simulation of a hash slot move between two groups.
//!
//! A seed determines the steps: writes routed by current and stale cluster maps, retries, leader changes, crashes,
//! snapshot transfers, and move commands that are delayed or duplicated. In every interleaving:
//!
//! - Each request takes effect once, and always gets the same response.
//! - A write with an outdated external version is ignored, even if the image was deleted.
//! - Each image is readable in exactly one group.
//! - The replicas of a group end in the same state, and both groups together match a plain map.
//!
//! Meanwhile a client deletes another collection, using a map that may predate the second group. No data of that
//! collection may remain.
//!
//! Set `OMMA_SEED` to repeat one seed, or `OMMA_SIMULATIONS` to choose the number of seeds.

mod group;

use std::collections::BTreeMap;

use bytes::Bytes;
use group::Group;
use omma_cluster::slot::{SLOT_COUNT, SlotSet, slot_of, slot_ranges, slot_set};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::*;
use omma_raft::state_machine::StateMachine;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::UID;
use super::simulation::{DIMENSION, Replica, seeds, vector};
use super::support::{FIRST, embedded, nearest, one_vector, upsert_in};
use crate::images::apply::command::encode;
use crate::images::move_steps::{MoveAction, MoveSide, next_action};
use crate::search::{SearchOptions, execute};

const IDS: u32 = 40;
const REPLICAS: usize = 2;
/// The collection that is deleted.
const OTHER: CollectionUid = UID.next();

/// A client request, which may be sent several times.
struct Request {
    request_id: String,
    /// The image IDs and their embeddings. The request is a delete if the embeddings are `None`.
    items: Vec<(String, Option<Vec<f32>>)>,
    /// The external version of all items.
    external_version: Option<u64>,
    /// The first effect reported for each image.
    effects: BTreeMap<String, i32>,
}

struct Simulation {
    rng: StdRng,
    /// The source and the target of the move.
    groups: [Group; 2],
    /// The move as the cluster map records it.
    moving: SlotMove,
    /// The slots that move.
    slots: SlotSet,
    /// The collection UID and document ID at which the purge of the source continues.
    purge_cursor: (CollectionUid, u64),
    purged: bool,
    move_finished: bool,
    /// Move commands that may be delivered again later, each with its group.
    delayed_commands: Vec<(usize, Bytes)>,
    requests: Vec<Request>,
    /// The expected embedding of each image.
    model: BTreeMap<String, Vec<f32>>,
    /// The expected external version of each image or tombstone that has one.
    external_versions: BTreeMap<String, u64>,
    folder: tempfile::TempDir,
    crash_count: usize,
    /// Number of writes that were rejected because their slots were moving.
    rejected_writes: usize,
    /// Number of groups that the client deleting the other collection knows about.
    known_groups: usize,
    /// Number of groups that have dropped the other collection.
    dropped_groups: usize,
    other_deleted: bool,
}

impl Simulation {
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
        let known_groups = rng.random_range(1..=2);

        let mut simulation = Self {
            rng,
            groups,
            moving,
            slots,
            purge_cursor: (CollectionUid(0), 0),
            purged: false,
            move_finished: false,
            delayed_commands: Vec::new(),
            requests: Vec::new(),
            model: BTreeMap::new(),
            external_versions: BTreeMap::new(),
            folder,
            crash_count: 0,
            rejected_writes: 0,
            known_groups,
            dropped_groups: 0,
            other_deleted: false,
        };
        simulation.fill_other();
        simulation
    }

    /// Writes the images of the collection that is deleted later.
    fn fill_other(&mut self) {
        let records = (0..IDS)
            .map(|i| embedded(&format!("i{i}"), &vector(&mut self.rng)))
            .collect();
        self.groups[0].propose(encode("", OTHER, upsert_in(one_vector(DIMENSION), records)));
    }

    /// Takes one step in deleting the other collection. The deletion ends only when all current groups have dropped the
    /// collection, not just the groups in the map with which it began.
    fn delete_other(&mut self) {
        if self.dropped_groups < self.known_groups {
            self.groups[self.dropped_groups].propose(encode("", OTHER, Command::Drop(DropRecords {})));
            self.dropped_groups += 1;
        } else {
            self.other_deleted = self.known_groups == self.groups.len();
            self.known_groups = self.groups.len();
        }
    }

    /// The group to which the cluster map routes an image. A `stale_map` predates the move.
    fn group_of(&self, id: &str, stale_map: bool) -> usize {
        usize::from(self.moving.switched && !stale_map && self.slots.contains(slot_of(id)))
    }

    /// Creates a random upsert or delete, and sends it.
    fn new_request(&mut self) {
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
        let version = self.requests.len() as u64 + self.rng.random_range(0..60u64);
        self.requests.push(Request {
            external_version: self.rng.random_bool(0.5).then_some(version),
            request_id: format!("r{}", self.requests.len()),
            items,
            effects: BTreeMap::new(),
        });
        self.send(self.requests.len() - 1);
    }

    /// Sends or retries a request, split across the groups according to a current or stale map.
    fn send(&mut self, request: usize) {
        let stale_map = self.rng.random_bool(0.2);
        for g in 0..2 {
            let items: Vec<_> = self.requests[request]
                .items
                .iter()
                .filter(|(id, _)| self.group_of(id, stale_map) == g)
                .cloned()
                .collect();
            if items.is_empty() {
                continue;
            }
            let external_version = self.requests[request].external_version;
            let command = match items[0].1 {
                None => Command::Delete(DeleteRecords {
                    external_versions: items
                        .iter()
                        .filter_map(|(id, _)| Some((id.clone(), external_version?)))
                        .collect(),
                    schema: external_version.and(one_vector(DIMENSION)),
                    ids: items.iter().map(|(id, _)| id.clone()).collect(),
                    ..Default::default()
                }),
                Some(_) => {
                    let record = |(id, embedding): &(String, Option<Vec<f32>>)| UpsertRecord {
                        // Some images always have the same content, so writing them again is a re-encoding.
                        content_digest: if id.len() % 2 == 0 {
                            vec![7].into()
                        } else {
                            Default::default()
                        },
                        mode: UpsertMode::Reencode.into(),
                        external_version,
                        ..embedded(id, embedding.as_ref().unwrap())
                    };
                    upsert_in(one_vector(DIMENSION), items.iter().map(record).collect())
                }
            };
            let outcome = self.groups[g].propose(encode(&self.requests[request].request_id, UID, command));
            match outcome.rejection() {
                ImageRejection::Unspecified => self.check_outcome(request, &items, &outcome),
                ImageRejection::SlotsMoved => self.rejected_writes += 1,
                reason => panic!("{reason:?} for {}", self.requests[request].request_id),
            }
        }
    }

    /// Checks the outcome for some `items` of a request against the model or their first outcome, and updates the
    /// model.
    fn check_outcome(&mut self, request: usize, items: &[(String, Option<Vec<f32>>)], outcome: &ImageOutcome) {
        let version = self.requests[request].external_version;
        assert_eq!(outcome.effects.len(), items.len());
        for ((id, embedding), &actual) in items.iter().zip(&outcome.effects) {
            let is_stale = version.is_some() && version <= self.external_versions.get(id).copied();
            let expected = match self.model.get(id) {
                _ if is_stale => WriteEffect::Stale,
                old if old == embedding.as_ref() => WriteEffect::Unchanged,
                Some(_) => WriteEffect::Updated,
                None => WriteEffect::Created,
            };
            if let Some(first) = self.requests[request].effects.get(id) {
                assert_eq!(
                    *first, actual,
                    "{id} of {}, sent again",
                    self.requests[request].request_id
                );
                continue;
            }
            assert_eq!(expected as i32, actual, "{id} of {}", self.requests[request].request_id);
            self.requests[request].effects.insert(id.clone(), actual);
            if is_stale {
                continue;
            }
            if let Some(version) = version {
                self.external_versions.insert(id.clone(), version);
            }
            match embedding {
                Some(embedding) => self.model.insert(id.clone(), embedding.clone()),
                None => self.model.remove(id),
            };
        }
    }

    /// Asserts that the images that the leaders serve, according to one version of the map, match the model.
    fn read(&mut self) {
        let stale_map = self.rng.random_bool(0.2);
        let moved = self.moving.switched && !stale_map;
        let mut found = Vec::new();
        for g in 0..2 {
            let requested: SlotSet = (0..SLOT_COUNT)
                .filter(|slot| usize::from(moved && self.slots.contains(*slot)) == g)
                .collect();
            if requested.is_empty() {
                continue;
            }
            let state = &self.groups[g].leader().state;
            let embedding = &[1.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
            let k = self.rng.random_range(1..IDS as usize);
            let options = SearchOptions {
                uid: UID,
                slots: Some(&requested),
                ..SearchOptions::default()
            };
            let search = |k| execute(state, options, &nearest(FIRST, embedding, k)).map(|found| found.hits);
            let Ok(hits) = search(IDS as usize) else { return };
            let top_hits = search(k).unwrap();
            assert_eq!(
                top_hits[..],
                hits[..k.min(hits.len())],
                "the top k hits are a prefix of all hits"
            );
            found.extend(hits.into_iter().map(|hit| hit.id));
            for id in (0..IDS)
                .map(|i| format!("i{i}"))
                .filter(|id| requested.contains(slot_of(id)))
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

    fn move_status(&self, g: usize) -> AdvanceSlotMoveResponse {
        let (current_move, last_move_id) = self.groups[g].leader().state.slot_move();
        AdvanceSlotMoveResponse {
            r#move: current_move,
            last_move_id,
        }
    }

    /// Executes the next action of the move. Its command may be lost, or delivered again later.
    fn drive(&mut self) {
        let source = self.move_status(0);
        let target = self.move_status(1);
        let caught_up = self.rng.random_bool(0.3);
        let next = next_action(&self.moving, false, caught_up, self.purged, &source, &target);
        let (g, uid, command) = match next {
            MoveAction::Wait => return,
            MoveAction::UpdateClusterMap(_) => {
                self.moving.switched = true;
                return;
            }
            MoveAction::End => {
                self.move_finished = true;
                return;
            }
            MoveAction::Step(side, action) => {
                let imported_index = source.r#move.as_ref().map_or(0, |current| current.step_index);
                let slots = self.moving.slots.clone();
                let step = AdvanceSlotMove {
                    move_id: 1,
                    action: action.into(),
                    slots,
                    imported_index,
                };
                (
                    usize::from(side == MoveSide::Target),
                    CollectionUid(0),
                    Command::AdvanceSlotMove(step),
                )
            }
            MoveAction::Copy(cursor) => {
                let Ok(read) = self.groups[0].leader().state.export_slots(1, cursor) else {
                    return;
                };
                (1, read.uid(), Command::Import(read.batch.unwrap()))
            }
            MoveAction::Purge => {
                let Some(found) = self.groups[0]
                    .leader()
                    .state
                    .next_purge_batch(1, self.purge_cursor.0, self.purge_cursor.1)
                    .unwrap()
                else {
                    self.purged = true;
                    return;
                };
                self.purge_cursor = found.resume_at;
                (0, found.uid, Command::Purge(PurgeRecords { ids: found.ids }))
            }
        };

        let command = encode("", uid, command);
        if self.rng.random_bool(0.3) {
            self.delayed_commands.push((g, command.clone()));
        }
        // A lost command is sent again, because the driver of the move checks its progress. Purges are not repeated, so
        // they are never lost here.
        if next == MoveAction::Purge || self.rng.random_bool(0.9) {
            self.groups[g].propose(command);
        }
    }

    fn step(&mut self) {
        let g = self.rng.random_range(0..2);
        match self.rng.random_range(0..23) {
            0..5 => self.new_request(),
            22 => self.delete_other(),
            5..8 if !self.requests.is_empty() => {
                let request = self.rng.random_range(0..self.requests.len());
                self.send(request);
            }
            8..11 => self.drive(),
            11 | 12 => self.read(),
            13 => {
                if let Some((g, command)) = self.delayed_commands.choose(&mut self.rng).cloned() {
                    self.groups[g].propose(command);
                }
            }
            14 => {
                let other = 1 - self.groups[g].leader;
                let limit = self.rng.random_range(1..8);
                self.groups[g].apply(other, limit);
            }
            15 => {
                self.groups[g].transfer = None;
                self.groups[g].leader = 1 - self.groups[g].leader;
                self.groups[g].apply(self.groups[g].leader, usize::MAX);
            }
            16 => self.groups[g].leader().state.flush().unwrap(),
            17 => {
                let i = self.rng.random_range(0..REPLICAS);
                self.crash_count += 1;
                let into = self.folder.path().join(format!("crash-{}", self.crash_count));
                self.groups[g].transfer = None;
                let crashed = self.groups[g].replicas[i].take().unwrap().crash(into);
                self.groups[g].replicas[i] = Some(crashed);
                self.groups[g].apply(self.groups[g].leader, usize::MAX);
            }
            _ => self.groups[g].snapshot_step(),
        }
    }

    /// Asserts that each external version is stored in the group that owns its ID, and in no other.
    fn check_external_versions(&self) {
        for (g, group) in self.groups.iter().enumerate() {
            let snapshot = group.leader().state.collection_snapshot(UID).unwrap();
            for (id, &version) in &self.external_versions {
                let is_owner = self.group_of(id, false) == g;
                let staleness = [0, version, version + 1].map(|probe| snapshot.is_stale(id, Some(probe)).unwrap());
                assert_eq!(staleness, [is_owner, is_owner, false], "{id} in group {g}");
            }
        }
    }

    /// Completes the move and the deletion, retries every request, and checks the final state.
    fn finish(mut self) {
        for _ in 0..2000 {
            if self.move_finished {
                break;
            }
            self.drive();
        }
        assert!(
            self.move_finished,
            "the move does not end: {:?}, {:?}",
            self.move_status(0),
            self.move_status(1)
        );
        while !self.other_deleted {
            self.delete_other();
        }
        for request in 0..self.requests.len() {
            self.send(request);
        }
        self.read();
        self.check_external_versions();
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
                (stats[0].image_count, &stats[0].digest),
                (stats[1].image_count, &stats[1].digest),
                "group {g}"
            );
            assert_eq!(
                stats[0].image_count,
                count(g == 1),
                "group {g} holds exactly the images that the map assigns to it"
            );
            assert_eq!(slot_set(&self.moving.slots), self.slots);
        }
    }
}

/// Runs one seed, and returns the number of writes that the move caused to be rejected.
fn simulate(seed: u64) -> usize {
    let mut simulation = Simulation::new(seed);
    for _ in 0..300 {
        simulation.step();
    }
    let rejected_writes = simulation.rejected_writes;
    simulation.finish();
    rejected_writes
}

#[test]
fn slots_move_despite_random_faults() {
    let seeds = seeds();
    let is_single_seed = seeds.end - seeds.start == 1;

    let mut rejected_writes = 0;
    for seed in seeds {
        println!("OMMA_SEED={seed}");
        rejected_writes += simulate(seed);
    }
    assert!(
        is_single_seed || rejected_writes > 0,
        "no write hit a moving slot, so the simulation tested nothing"
    );
}
