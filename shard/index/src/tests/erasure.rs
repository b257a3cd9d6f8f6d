//! Tests that removed vectors can be erased from an index and its exports.

use rand::RngExt;

use super::*;

const DIMENSION: usize = 32;
const COUNT: usize = 600;

fn erase(fixture: &Fixture) {
    for key in fixture.index.removed_key_of_each_segment() {
        fixture.with_context(|context| {
            let context = MaintenanceContext {
                key_to_erase: Some(key),
                ..*context
            };
            assert!(fixture.index.rebuild(&context, || true).unwrap());
            assert_eq!(fixture.index.rebuild_memory_bytes(&context), None);
        });
    }
}

fn exported_bytes(index: &LiveIndex) -> Vec<u8> {
    let mut bytes = Vec::new();
    let export = index.export();
    for segment in export.sealed_segments() {
        segment.write(&mut bytes).unwrap();
    }
    export.write_root(&mut bytes).unwrap();
    bytes
}

#[test]
fn erased_vectors_have_no_influence_on_an_export() {
    let rng = &mut seeded_rng(random_seed());
    let mut random_vector = || {
        let vector: Vec<f32> = (0..DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect();
        let norm = dot(&vector, &vector).sqrt();
        vector.iter().map(|value| value / norm).collect::<Vec<_>>()
    };
    let vectors: Vec<_> = (0..COUNT).map(|_| random_vector()).collect();
    let removed = [0, 130, 131, COUNT / 2, COUNT - 1];
    let mut other_vectors = vectors.clone();
    for record in removed {
        other_vectors[record] = random_vector();
    }

    for config in both_configs(DIMENSION, 8) {
        let exports = [&vectors, &other_vectors].map(|vectors| {
            let fixture = Fixture::loaded(vectors, config.clone());
            fixture.remove(removed);
            let before = exported_bytes(&fixture.index);
            erase(&fixture);

            assert_eq!(fixture.index.stats().removed, 0);
            let is_present = |record: &usize| fixture.index.contains(key(*record));
            assert_eq!((0..COUNT).filter(is_present).count(), COUNT - removed.len());
            (before, exported_bytes(&fixture.index))
        });
        assert!(exports[0].0 != exports[1].0, "a removal alone leaves the vectors");
        assert!(exports[0].1 == exports[1].1, "{config:?}");
    }
}
