use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

const CODEC: Codec = Codec::Bytes(3, crate::Quantization::I16);

proptest! {
    /// Any mix of appending and removing leaves what a plain map would hold.
    #[test]
    fn rows_equal_a_map(steps in prop::collection::vec((any::<prop::sample::Index>(), 1usize..900), 1..8)) {
        let (rows, mut model, mut next) = (Rows::new(CODEC), BTreeMap::new(), 1u64);
        for (which, count) in steps {
            for _ in 0..count {
                let embedding = [1.0, 1.0 / next as f32, 0.0];
                assert!(rows.push(next * 7, &embedding));
                assert!(!rows.push(next, &embedding));
                model.insert(next * 7, (embedding, false));
                next += 1;
            }
            let key = *which.get(&model.keys().copied().collect::<Vec<_>>());
            rows.remove(key);
            rows.remove(key + 1);
            model.get_mut(&key).unwrap().1 = true;
        }
        prop_assert_eq!(rows.len(), model.len());
        prop_assert_eq!(rows.removed(), model.values().filter(|row| row.1).count());
        for (row, (key, (embedding, removed))) in model.iter().enumerate() {
            prop_assert_eq!((rows.find(*key), rows.find(key + 1).len(), rows.key(row)), (row..row + 1, 0, *key));
            for mut from in [0, row / 2, row, row + 1, model.len()] {
                prop_assert_eq!((rows.find_from(&mut from, *key), from), (row..row + 1, row));
            }
            prop_assert_eq!(rows.is_removed(row), *removed);
            let near = rows.embedding(row).iter().zip(embedding).all(|(a, b)| (a - b).abs() < 1e-4);
            prop_assert!(near, "{:?} for {:?}", rows.embedding(row), embedding);
        }
        // Numbers of the same list, of one with other keys between, and of none.
        for number in [|row: usize| row, |row| row + row / 3, |row| usize::MAX - row * row] {
            let mut finder = rows.finder();
            for (row, (key, _)) in model.iter().enumerate().step_by(3) {
                prop_assert_eq!((finder.find(number(row), *key), finder.find(number(row), *key + 1).len()), (row..row + 1, 0));
            }
        }
    }
}

#[test]
fn rows_can_be_read_during_inserts() {
    let rows = Rows::new(CODEC);
    std::thread::scope(|scope| {
        scope.spawn(|| (1..5_000).for_each(|key| assert!(rows.push(key, &[key as f32, 0.0, 1.0]))));
        while rows.len() < 4_999 {
            for number in (0..rows.len()).rev().take(50) {
                assert!((rows.embedding(number)[0] - rows.key(number) as f32).abs() < 0.1);
            }
        }
    });
}
