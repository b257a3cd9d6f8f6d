use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

const LAYOUT: Layout = Layout { dimension: 3, low: true, links: 4 };

proptest! {
    /// Any mix of appending and removing leaves what a plain map would hold.
    #[test]
    fn rows_equal_a_map(steps in prop::collection::vec((any::<prop::sample::Index>(), 1usize..900), 1..8)) {
        let (rows, mut model, mut next) = (Rows::new(LAYOUT), BTreeMap::new(), 1u64);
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
        let view = rows.view();
        prop_assert_eq!(view.len(), model.len());
        prop_assert_eq!(rows.removed(), model.values().filter(|row| row.1).count());
        for (row, (key, (embedding, removed))) in model.iter().enumerate() {
            prop_assert_eq!((view.find(*key), view.find(key + 1).len(), view.key(row)), (row..row + 1, 0, *key));
            for mut from in [0, row / 2, row, row + 1, model.len()] {
                prop_assert_eq!((view.find_from(&mut from, *key), from), (row..row + 1, row));
            }
            prop_assert_eq!(view.is_removed(row), *removed);
            let near = view.embedding(row).iter().zip(embedding).all(|(a, b)| (a - b).abs() < 1e-4);
            prop_assert!(near, "{:?} for {:?}", view.embedding(row), embedding);
        }
        // Numbers of the same list, of one with other keys between, and of none.
        for number in [|row: usize| row, |row| row + row / 3, |row| usize::MAX - row * row] {
            let mut finder = view.finder();
            for (row, (key, _)) in model.iter().enumerate().step_by(3) {
                prop_assert_eq!((finder.find(number(row), *key), finder.find(number(row), *key + 1).len()), (row..row + 1, 0));
            }
        }
        let mut next = view.len() / 3;
        for (number, row) in view.runs(next..usize::MAX).flatten() {
            let same = view.row(number);
            prop_assert_eq!((number, row.high, row.low, row.scales), (next, same.high, same.low, same.scales));
            next += 1;
        }
        prop_assert_eq!(next, view.len());
    }
}

#[test]
fn rows_can_be_read_during_inserts() {
    let rows = Rows::new(LAYOUT);
    std::thread::scope(|scope| {
        scope.spawn(|| (1..5_000).for_each(|key| assert!(rows.push(key, &[key as f32, 0.0, 1.0]))));
        while rows.view().len() < 4_999 {
            let view = rows.view();
            for number in (0..view.len()).rev().take(50) {
                assert!((view.embedding(number)[0] - view.key(number) as f32).abs() < 0.1);
            }
        }
    });
}
