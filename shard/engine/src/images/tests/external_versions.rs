//! Tests external versions and tombstones in one replica. `slots_simulation` covers snapshots and slot moves.

use omma_proto::v1::AttributeUpdate;
use omma_proto::v1::WriteEffect::{Created, Stale, Unchanged, Unspecified, Updated};
use omma_proto_internal::v1::{ImageRejection, KeptEntries, UpsertMode, UpsertRecord};
use rand::seq::SliceRandom;

use super::support::header;
use super::*;

/// A replica whose clock, in microseconds, equals its log index.
pub(super) struct Fixture {
    pub(super) state: ImageState,
    index: u64,
    _dir: TempDir,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            state: open(&dir),
            index: 0,
            _dir: dir,
        }
    }

    pub(super) fn apply(&mut self, command: Command) -> ImageOutcome {
        self.index += 1;
        apply(&self.state, self.index, command)
    }

    pub(super) fn write(&mut self, record: UpsertRecord) -> WriteEffect {
        let command = upsert_in(one_vector(DIMENSION), vec![record]);
        self.apply(command).effects().next().unwrap()
    }

    pub(super) fn delete(&mut self, id: &str, version: Option<u64>) -> WriteEffect {
        let command = Command::Delete(DeleteRecords {
            ids: vec![id.to_owned()],
            external_versions: version.iter().map(|version| (id.to_owned(), *version)).collect(),
            write_micros: self.index as i64 + 1,
            schema: one_vector(DIMENSION),
            ..DeleteRecords::default()
        });
        self.apply(command).effects().next().unwrap()
    }

    fn version_of(&self, id: &str) -> Option<u64> {
        self.state.get(UID, id, &[]).unwrap()?.external_version
    }

    fn expiry_command(&self, cutoff_micros: i64) -> Command {
        let snapshot = self.state.collection_snapshot(UID).unwrap();
        Command::ExpireTombstones(snapshot.find_expired_tombstones(cutoff_micros).unwrap())
    }
}

fn embedding(seed: u64) -> Vec<f32> {
    unit(&mut StdRng::seed_from_u64(seed))
}

/// An upsert that always has the same embedding.
fn image(id: &str, external_version: Option<u64>) -> UpsertRecord {
    UpsertRecord {
        external_version,
        ..embedded(id, &embedding(0))
    }
}

/// An attribute update that changes no attribute.
fn empty_update(id: &str, external_version: u64) -> UpsertRecord {
    UpsertRecord {
        id: id.to_owned(),
        external_version: Some(external_version),
        update: Some(AttributeUpdate::default()),
        ..UpsertRecord::default()
    }
}

#[test]
fn shuffled_and_duplicated_events_give_the_state_of_the_ordered_log() {
    let mut rng = StdRng::seed_from_u64(seed());
    let log: Vec<(String, Option<Vec<f32>>)> = (0..60)
        .map(|n| (format!("i{}", n % 12), rng.random_bool(0.6).then(|| embedding(n % 5))))
        .collect();
    let mut deliveries: Vec<_> = (0u64..).zip(&log).flat_map(|event| [event; 2]).collect();
    deliveries.shuffle(&mut rng);

    let mut fixture = Fixture::new();
    for (version, (id, embedding)) in deliveries {
        match embedding {
            Some(embedding) => fixture.write(UpsertRecord {
                external_version: Some(version),
                ..embedded(id, embedding)
            }),
            None => fixture.delete(id, Some(version)),
        };
    }

    let final_state: BTreeMap<_, _> = log.into_iter().collect();
    for (id, embedding) in final_state {
        assert_eq!(fixture.state.embedding_of(&id), embedding, "{id}");
    }
}

#[test]
fn unchanged_writes_advance_the_version_and_unversioned_writes_keep_it() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.write(image("a", Some(0))), Created);
    assert_eq!(fixture.write(image("a", Some(0))), Stale);
    assert_eq!(fixture.write(image("a", Some(1))), Unchanged);
    assert_eq!(fixture.write(empty_update("a", 1)), Stale);
    assert_eq!(fixture.write(empty_update("a", 2)), Unchanged);

    assert_eq!(fixture.write(embedded("a", &embedding(1))), Updated);
    assert_eq!(fixture.delete("a", None), Updated);
    assert_eq!(fixture.write(image("a", Some(2))), Stale);
    assert_eq!(fixture.write(image("a", None)), Created);
    assert_eq!(fixture.version_of("a"), Some(2));
    assert_eq!(fixture.state.collection(UID).unwrap().tombstone_bytes, 0);
}

#[test]
fn staleness_is_checked_first_and_failed_writes_keep_the_version() {
    let mut fixture = Fixture::new();
    let with_wrong_etag = |version| UpsertRecord {
        expected_etag: Some("wrong".to_owned()),
        ..image("a", Some(version))
    };
    assert_eq!(fixture.delete("a", Some(5)), Unchanged);
    assert_eq!(fixture.write(with_wrong_etag(9)), Unspecified);
    assert_eq!(fixture.write(empty_update("a", 9)), Unspecified);
    assert_eq!(fixture.write(with_wrong_etag(5)), Stale);
    assert_eq!(fixture.write(empty_update("a", 5)), Stale);
    assert_eq!(fixture.write(image("a", Some(6))), Created);
}

#[test]
fn tombstones_expire_unless_they_were_renewed() {
    let mut fixture = Fixture::new();
    for id in ["old", "renewed", "young"] {
        fixture.delete(id, Some(5));
    }
    let expire_first_two = fixture.expiry_command(3);
    fixture.delete("renewed", Some(6));
    let digest = fixture.state.stats().digest;
    fixture.apply(expire_first_two);
    assert_ne!(fixture.state.stats().digest, digest);

    let unfinished = UpsertRecord {
        is_stale: true,
        ..image("old", Some(1))
    };
    assert_eq!(fixture.write(unfinished), Stale);
    let effects = ["old", "renewed", "young"].map(|id| fixture.write(image(id, Some(1))));
    assert_eq!(effects, [Created, Stale, Stale]);
}

#[test]
fn a_backup_pages_through_images_and_tombstones() {
    let mut fixture = Fixture::new();
    fixture.delete("a", Some(1));
    fixture.write(image("b", Some(2)));
    fixture.delete("c", Some(3));

    let state = &fixture.state;
    let backup = state.begin_backup(&header(DIMENSION, FIRST, &[FIRST]), 0).unwrap();
    let mut after_doc = 0;
    for expected in [(Some(1), true), (Some(2), false), (Some(3), true)] {
        let page = state.read_group_backup(backup.backup_id, UID, after_doc, 1).unwrap();
        assert_eq!((page.images[0].external_version, page.images[0].is_tombstone), expected);
        after_doc = page.last_doc;
    }
    assert_eq!((backup.image_count, after_doc), (1, 0));
}

#[test]
fn a_complete_record_replaces_newer_versions() {
    let mut fixture = Fixture::new();
    let restored = |version| UpsertRecord {
        mode: UpsertMode::Restore.into(),
        ..image("a", version)
    };
    fixture.write(image("a", Some(9)));
    for version in [Some(7), None] {
        fixture.write(restored(version));
        assert_eq!(fixture.version_of("a"), version);
    }

    fixture.write(UpsertRecord {
        is_tombstone: true,
        ..restored(Some(3))
    });
    assert_eq!(fixture.write(image("a", Some(3))), Stale);
    assert_eq!(fixture.write(image("a", Some(4))), Created);
}

fn restore_command(kept_entries: KeptEntries, record: UpsertRecord) -> Command {
    let record = UpsertRecord {
        mode: UpsertMode::Restore.into(),
        ..record
    };
    let mut command = upsert_in(one_vector(DIMENSION), vec![record]);
    if let Command::Upsert(upsert) = &mut command {
        upsert.set_kept_entries(kept_entries);
    }
    command
}

#[test]
fn a_restore_skips_the_ids_that_are_in_use() {
    for kept_entries in [KeptEntries::Images, KeptEntries::ImagesAndTombstones] {
        for is_tombstone in [false, true] {
            let mut fixture = Fixture::new();
            fixture.write(image("stored", Some(1)));
            fixture.delete("deleted", Some(1));

            let is_skipped = ["stored", "deleted", "unused"].map(|id| {
                let record = UpsertRecord {
                    is_tombstone,
                    ..image(id, Some(2))
                };
                fixture
                    .apply(restore_command(kept_entries, record))
                    .effects()
                    .eq([Stale])
            });
            let keeps_tombstones = kept_entries == KeptEntries::ImagesAndTombstones;
            assert_eq!(is_skipped, [true, keeps_tombstones, false]);
            assert_eq!(fixture.version_of("stored"), Some(1));
        }
    }
}

#[test]
fn a_deletion_with_a_newer_schema_fences_off_a_delayed_restore_batch() {
    let mut fixture = Fixture::new();
    let batch = restore_command(KeptEntries::Images, image("a", None));
    fixture.apply(batch.clone());

    let mut schema = one_vector(DIMENSION);
    schema.as_mut().unwrap().last_field_id += 1;
    let delete = Command::Delete(DeleteRecords {
        ids: vec!["a".into()],
        schema,
        ..Default::default()
    });
    assert_eq!(fixture.apply(delete).deleted_count, 1);
    assert_eq!(fixture.apply(batch).rejection(), ImageRejection::StaleSchema);
}
