//! Tests the shipping of IVF segments to another replica.

use rand::RngExt;

use super::data::{blend, clustered, random_directions};
use super::*;
use crate::IncomingSegments;

const DIMENSION: usize = 32;

fn config() -> IndexConfig {
    IndexConfig {
        max_segment_size: 1_000,
        ..ivf_config(DIMENSION)
    }
}

fn shipped_bytes(index: &LiveIndex, hidden_keys: Vec<u64>) -> Vec<u8> {
    let mut bytes = Vec::new();
    index.outgoing_segments(hidden_keys).unwrap().write(&mut bytes).unwrap();
    bytes
}

/// Returns a replica of `sender` that has received `bytes`, and has inserted the later records.
fn receive<'a>(sender: &Fixture<'a>, bytes: &[u8]) -> Fixture<'a> {
    let mut receiver = sender.restarted();
    let incoming = IncomingSegments::read(config(), bytes).unwrap();
    let watermark = incoming.watermark();
    receiver.index = receiver.with_context(|context| incoming.into_index(context)).unwrap();

    let record_count = sender.vectors.len() / sender.vectors_per_record;
    receiver.insert((0..record_count).filter(|record| key(*record) > watermark));
    receiver
}

#[test]
fn a_receiver_returns_the_same_hits_and_has_no_work_to_do() {
    let rng = &mut seeded_rng(random_seed());
    let vectors = clustered(rng, 2_010, DIMENSION, 20);
    let sender = Fixture::calibrated(&vectors, config());
    let receiver = receive(&sender, &shipped_bytes(&sender.index, Vec::new()));

    assert_eq!(receiver.index.layout_digest(), sender.index.layout_digest());
    assert!(!receiver.is_rebuild_due() && !receiver.calibrate(TARGET_RECALL));
    for query in random_directions(rng, 20, DIMENSION) {
        assert_eq!(receiver.top_keys(&query, 10), sender.top_keys(&query, 10));
    }
}

#[test]
fn lists_with_removed_vectors_are_encoded_again() {
    for vectors_per_record in [1, 3] {
        let rng = &mut seeded_rng(random_seed());
        let vectors = clustered(rng, 1_800, DIMENSION, 20);
        let record_count = vectors.len() / vectors_per_record;
        let mut sender = Fixture::empty(&vectors, config());
        sender.vectors_per_record = vectors_per_record;
        sender.load(0..record_count);
        assert!(sender.calibrate(TARGET_RECALL));

        let removed: Vec<_> = (0..20).map(|_| rng.random_range(1..record_count - 1)).collect();
        sender.remove(removed);
        let outgoing = sender.index.outgoing_segments(vec![key(0)]).unwrap();
        // The first removal is part of the snapshot as a hidden key. The second comes too late.
        sender.remove([0]);
        let later_record = record_count - 1;
        let expected_live_count = sender.live_count();
        sender.remove([later_record]);
        let mut bytes = Vec::new();
        outgoing.write(&mut bytes).unwrap();

        let receiver = receive(&sender, &bytes);
        receiver.removed_records.lock().remove(&later_record);
        assert_eq!(receiver.live_count(), expected_live_count);
        assert!(!receiver.calibrate(TARGET_RECALL));
        receiver.assert_finds_only_live(0..vectors.len());

        let mut found_count = 0;
        let queries = random_directions(rng, 100, DIMENSION);
        for query in &queries {
            let exact = receiver.search(query, &exact_options()).hits;
            let is_exact = |key: &&u64| exact.iter().any(|hit| hit.key == **key);
            found_count += receiver.top_keys(query, 10).iter().filter(is_exact).count();
        }
        assert!(found_count >= 940, "{found_count} of 1,000");
    }
}

/// A segment of this size has a single list.
#[test]
fn neither_codes_nor_centroids_reveal_a_removed_vector() {
    let rng = &mut seeded_rng(random_seed());
    let vectors = random_directions(rng, 100, DIMENSION);
    let other_vectors = random_directions(rng, 100, DIMENSION);

    let [first, second] = [&vectors, &other_vectors].map(|vectors| {
        let sender = Fixture::loaded(vectors, config());
        let bytes = shipped_bytes(&sender.index, vec![key(7)]);
        let incoming = IncomingSegments::read(config(), bytes.as_slice()).unwrap();
        assert_eq!(incoming.removed_keys().collect::<Vec<_>>(), [key(7)]);
        bytes
    });
    // Only the segment's ID, the direction of its mean and the digest depend on any vector of the list.
    let differing_count = first.iter().zip(&second).filter(|(a, b)| a != b).count();
    assert_eq!(first.len(), second.len());
    assert!(differing_count <= 8 + 4 * DIMENSION + 16, "{differing_count}");
}

#[test]
fn a_list_whose_vectors_are_all_removed_stays_empty() {
    let vectors = random_directions(&mut seeded_rng(random_seed()), 100, DIMENSION);
    let sender = Fixture::loaded(&vectors, config());
    sender.remove(0..100);
    let receiver = receive(&sender, &shipped_bytes(&sender.index, Vec::new()));
    assert!(receiver.top_keys(&vectors[0], 10).is_empty());
}

#[test]
fn damaged_truncated_and_foreign_streams_are_rejected() {
    let rng = &mut seeded_rng(random_seed());
    let vectors = clustered(rng, 300, DIMENSION, 5);
    let sender = Fixture::loaded(&vectors, config());
    sender.remove([5]);
    let bytes = shipped_bytes(&sender.index, Vec::new());
    let is_rejected =
        |config, bytes: &[u8]| matches!(IncomingSegments::read(config, bytes), Err(IndexError::Checkpoint(_)));

    assert!(!is_rejected(config(), &bytes));
    assert!(is_rejected(ivf_config(DIMENSION + 1), &bytes));
    // The first bytes hold the format version and the counts.
    let random_positions: Vec<_> = (0..300).map(|_| rng.random_range(0..bytes.len())).collect();
    for position in (0..64).chain(random_positions).chain([bytes.len() - 1]) {
        let mut damaged = bytes.clone();
        damaged[position] ^= 1 << rng.random_range(0..8);
        assert!(is_rejected(config(), &damaged), "damage at {position}");
        assert!(is_rejected(config(), &bytes[..position]), "truncation at {position}");
    }
}

#[test]
fn a_sample_with_the_same_origin_causes_no_rebuild() {
    let rng = &mut seeded_rng(random_seed());
    let vectors = clustered(rng, 300, DIMENSION, 5);
    let queries = random_directions(rng, 30, DIMENSION);
    let rounded: Vec<_> = queries.iter().map(|query| blend(query, 1e-3, &vectors[0])).collect();
    let sample = |queries: &[Vec<f32>], origin: &str| {
        Some(
            QuerySample::new(DIMENSION, &queries.concat())
                .unwrap()
                .with_origin(origin.as_bytes()),
        )
    };

    let mut fixture = Fixture::loaded(&vectors, config());
    fixture.optimize_for(&queries);
    fixture.query_sample = sample(&queries, "prompts");
    assert!(
        !fixture.is_rebuild_due(),
        "the segments were built before samples had origins"
    );

    fixture.query_sample = sample(&rounded, "prompts");
    fixture.rebuild_all();
    fixture.query_sample = sample(&queries, "prompts");
    assert!(!fixture.is_rebuild_due());
    fixture.query_sample = sample(&queries, "other prompts");
    assert!(fixture.is_rebuild_due());
}
