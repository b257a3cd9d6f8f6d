//! Tests that a restart finds a current checkpoint after every image has changed.

use std::sync::atomic::Ordering;

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use omma_proto_internal::v1::UpsertRecord;

use super::support::{attributes_value, nearest, update};
use super::*;
use crate::images::indexes::checkpoint::MIN_NEW_IMAGES;

const IMAGE_COUNT: usize = MIN_NEW_IMAGES;

#[derive(Debug, Clone, Copy)]
enum Change {
    Attributes,
    WholeImage,
}

fn config() -> IndexingConfig {
    IndexingConfig {
        ivf_threshold: 200,
        full_scan_threshold: usize::MAX,
        ..IndexingConfig::default()
    }
}

fn open(dir: &TempDir) -> ImageState {
    ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config()).unwrap()
}

/// Sets the attribute `round` of all images to `round`, which is also the log index.
fn write_all(state: &ImageState, round: u64, change: Change, rng: &mut StdRng) {
    let value = AttributeValue {
        kind: Some(Kind::IntegerValue(round as i64)),
    };
    let attributes = attributes_value([("round".to_owned(), value)].into());
    let record = |number: usize| match change {
        Change::Attributes => update(&number.to_string(), ATTRIBUTES, attributes.clone()),
        Change::WholeImage => UpsertRecord {
            content_digest: round.to_le_bytes().to_vec().into(),
            ..with_value(
                embedded(&number.to_string(), &unit(rng)),
                ATTRIBUTES,
                attributes.clone(),
            )
        },
    };
    apply(
        state,
        round,
        upsert_in(one_vector(DIMENSION), (0..IMAGE_COUNT).map(record).collect()),
    );
}

/// Returns a state with a checkpoint of all images.
fn open_loaded(dir: &TempDir, rng: &mut StdRng) -> ImageState {
    let state = open(dir);
    write_all(&state, 1, Change::WholeImage, rng);
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index == LogIndex(1)
    });
    state
}

/// The number of updates and removals that a restart has to replay.
fn unsaved_change_count(replica: &Replica) -> u64 {
    let indexes = replica.data().collections.indexes(UID).unwrap();
    indexes.changes_since_checkpoint.load(Ordering::Relaxed)
}

/// Checks that a restart has no changes to replay, and finds the attributes of round 2.
fn check_restart(dir: &TempDir, rng: &mut StdRng) {
    // Without a maintenance thread, no new checkpoint can be written meanwhile.
    let replica = Replica::open(
        Store::open(dir.path(), 64 << 20).unwrap(),
        1,
        &config(),
        Default::default(),
    )
    .unwrap();
    assert_eq!(unsaved_change_count(&replica), 0);
    drop(replica);

    let state = open(dir);
    let query = nearest(FIRST, &unit(rng), 10);
    assert_eq!(state.find(query.clone(), Some("round = 1")).unwrap().len(), 0);
    assert_eq!(state.find(query, Some("round = 2")).unwrap().len(), 10);
}

#[test]
fn a_clean_stop_saves_a_change_of_every_image() {
    let rng = &mut StdRng::seed_from_u64(seed());
    for (change, saved_log_index) in [(Change::Attributes, 1), (Change::WholeImage, 2)] {
        let dir = tempfile::tempdir().unwrap();
        let state = open_loaded(&dir, rng);
        state.maintenance.stop();
        write_all(&state, 2, change, rng);
        assert_eq!(unsaved_change_count(&state.replica), IMAGE_COUNT as u64);

        ImageState::close_all(vec![state]);
        assert_eq!(
            open(&dir).stats().checkpoint_log_index,
            LogIndex(saved_log_index),
            "{change:?}"
        );
        check_restart(&dir, rng);
    }
}

#[test]
fn a_change_of_every_image_is_saved_without_a_clean_stop() {
    let rng = &mut StdRng::seed_from_u64(seed());
    for change in [Change::Attributes, Change::WholeImage] {
        let dir = tempfile::tempdir().unwrap();
        let state = open_loaded(&dir, rng);
        write_all(&state, 2, change, rng);
        until("a checkpoint has the changes", || {
            unsaved_change_count(&state.replica) == 0
        });

        drop(state);
        check_restart(&dir, rng);
    }
}
