//! Tests of single promises of a live index. `tests/stress.rs` tests them all at once.

use std::collections::HashSet;

use super::*;
use crate::graph::QUICK_EF;
use crate::{Quantization, dot};
use rand::SeedableRng;
use rand::rngs::SmallRng;

const DIMENSION: usize = 16;

fn filled(count: usize) -> (LiveIndex, Vec<Vec<f32>>) {
    let vectors = crate::tests::recall::clustered(&mut SmallRng::seed_from_u64(21), count, DIMENSION, 10);
    let index = LiveIndex::new(IndexConfig::new(DIMENSION)).unwrap();
    vectors.iter().enumerate().for_each(|(i, v)| index.insert(key(i), v));
    (index, vectors)
}

fn key(i: usize) -> u64 {
    4096 * (i as u64 + 2)
}

fn first(index: &LiveIndex, query: &[f32]) -> Option<u64> {
    index.search(query, 1).unwrap().first().map(|hit| hit.key)
}

#[test]
fn a_part_of_the_vectors_needs_fewer_candidates() {
    let config = IndexConfig { expansion_search: 128, ..IndexConfig::new(DIMENSION) };
    assert_eq!([1.0, 1.0 / 3.0, 0.01].map(|corpus_share| config.effective_ef(corpus_share, 1.0)), [128, 59, QUICK_EF]);
    assert_eq!([0.0, 0.5, 4.0, 1e9].map(|accuracy| config.effective_ef(1.0, accuracy)), [1, 64, 512, 100_000]);
    assert_eq!(IndexConfig { expansion_search: 16, ..config }.effective_ef(0.1, 1.0), 16);
}

#[test]
fn vectors_are_found_before_and_after_they_are_indexed() {
    let (index, vectors) = filled(500);
    let all_found = || (0..500).all(|i| first(&index, &vectors[i]) == Some(key(i)));
    assert!(all_found());
    assert_eq!(index.link(200).unwrap(), 200);
    assert_eq!((index.stats().graph, index.stats().unindexed, index.stats().watermark), (200, 300, key(199)));
    assert!(all_found());
    assert_eq!((index.link(1000).unwrap(), index.link(1000).unwrap()), (300, 0));
    assert!(all_found());
}

#[test]
fn a_search_returns_spare_candidates_without_duplicates() {
    let (index, vectors) = filled(300);
    index.link(150).unwrap();
    let hits = index.search(&vectors[0], 10).unwrap();
    let different = hits.iter().map(|hit| hit.key).collect::<HashSet<_>>().len();
    assert!(different == hits.len() && different >= 18, "{different} of {}", hits.len());
    assert!(index.search(&vectors[0], 0).unwrap().is_empty());
    assert_eq!(index.search(&vectors[0], 10_000).unwrap().len(), 300);
}

#[test]
fn removed_vectors_are_not_found() {
    let (index, vectors) = filled(200);
    index.link(100).unwrap();
    for i in [5, 150] {
        index.remove(key(i));
        assert_ne!(first(&index, &vectors[i]), Some(key(i)));
        assert!(index.is_removed(key(i)) && !index.is_removed(key(i + 1)));
    }
    index.remove(key(150));
    index.remove(1 << 50);
    assert_eq!((index.stats().unindexed, index.stats().removed), (100, 2));
    index.link(1000).unwrap();
    assert_ne!(first(&index, &vectors[150]), Some(key(150)));
}

/// A search of the graph would pass through hundreds of removed rows. It gives up, or does not begin.
#[test]
fn removed_vectors_hide_no_others() {
    const ALL: usize = 3_000;
    let (index, vectors) = filled(ALL);
    index.link(ALL).unwrap();
    let mut live: Vec<usize> = (0..ALL).collect();
    for nearest in [200, 2_500] {
        live.sort_by(|a, b| dot(&vectors[0], &vectors[*b]).total_cmp(&dot(&vectors[0], &vectors[*a])));
        live.drain(..nearest).for_each(|i| index.remove(key(i)));
        let found: Vec<u64> = index.search(&vectors[0], 10).unwrap().iter().take(10).map(|hit| hit.key).collect();
        assert_eq!(found, live[..10].iter().map(|i| key(*i)).collect::<Vec<_>>(), "after {nearest}");
    }
}

#[test]
fn a_rebuild_drops_removed_vectors() {
    let (index, vectors) = filled(400);
    index.link(350).unwrap();
    (0..99).for_each(|i| index.remove(key(i)));
    assert!(!index.needs_rebuild());
    index.remove(key(99));
    assert!(index.needs_rebuild());
    let late: Vec<f32> = vectors[3].iter().map(|x| -x).collect();
    let mut calls = 0;
    let between = || {
        calls += 1;
        index.insert(key(400 + calls), &late);
        index.remove(key(100 + calls));
        true
    };
    assert!(!index.rebuild(|| false).unwrap() && index.needs_rebuild());
    assert!(index.rebuild(between).unwrap());
    let (stats, calls) = (index.stats(), calls);
    assert!(calls > 0 && !index.needs_rebuild());
    assert_eq!(stats.graph + stats.unindexed - stats.removed, 300, "as many came as went");
    assert!((101 + calls..400).all(|i| first(&index, &vectors[i]) == Some(key(i))));
    assert_eq!(first(&index, &late), Some(key(401)));
    let gone = key(100)..key(101);
    assert!((0..100).all(|i| index.search(&vectors[i], 50).unwrap().iter().all(|hit| hit.key >= gone.start)));
}

#[test]
fn a_checkpoint_restores_the_whole_graph() {
    let (index, vectors) = filled(300);
    let copy = key(300);
    index.insert(copy, &vectors[9]);
    index.link(1000).unwrap();
    index.verify(1000).unwrap();
    (301..320).for_each(|i| index.insert(key(i), &vectors[i - 301]));
    index.parts()[0].graph.add_extra([(76, 77), (78, 78)]);
    index.remove(key(7));
    let export = index.exported();
    assert_eq!((export.watermark, export.count), (copy, 301));
    let config = IndexConfig::new(DIMENSION);
    let back = LiveIndex::restore(config.clone(), export.bytes.as_slice()).unwrap();
    [7, 299, 310].into_iter().for_each(|i| back.remove(key(i)));
    let expected = IndexStats { unindexed: 0, removed: 2, ..index.stats() };
    assert_eq!(back.stats(), expected);
    assert!(expected.extra_links >= 1 && back.verify(10).unwrap() == 0, "nothing is looked for again");
    assert_ne!(first(&back, &vectors[7]), Some(key(7)));
    (301..320).for_each(|i| back.insert(key(i), &vectors[i - 301]));
    assert_eq!(back.link(1000).unwrap(), 19, "the engine has loaded the graph");
    assert!((20..299).all(|i| first(&back, &vectors[i]) == Some(key(i))));
    back.remove(key(9));
    let keys: Vec<u64> = back.search(&vectors[9], 2).unwrap().iter().take(2).map(|hit| hit.key).collect();
    assert_eq!(keys, [copy, key(310)], "copies outlive their original");
    for cut in [0, 10, 25, 60, export.bytes.len() - 1] {
        let cut = LiveIndex::restore(config.clone(), &export.bytes[..cut]);
        assert!(matches!(cut, Err(IndexError::Checkpoint(_))));
    }
    let other = LiveIndex::restore(IndexConfig { quantization: Quantization::I8, ..config }, export.bytes.as_slice());
    assert!(matches!(other, Err(IndexError::Checkpoint(_))));
}

#[test]
fn unreachable_vectors_get_new_links() {
    let (index, vectors) = filled(600);
    index.link(1000).unwrap();
    let (part, lost) = (index.parts()[0].clone(), 123);
    let view = part.rows.view();
    for row in 0..600 {
        let others = view.neighbours(row).filter(|row| *row != lost).map(|row| row as u32);
        view.set_links(row, others.collect::<Vec<_>>().into_iter());
    }
    let before = index.stats().extra_links;
    while index.verify(100).unwrap() > 0 {}
    assert!(index.stats().extra_links > before || first(&index, &vectors[lost]) == Some(key(lost)));
    assert_eq!(first(&index, &vectors[lost]), Some(key(lost)));
    assert_eq!(index.verify(100).unwrap(), 0);
}

#[test]
fn many_equal_vectors_do_not_hide_others() {
    let (index, vectors) = filled(1500);
    let copies = 700;
    (0..copies).for_each(|i| index.insert(key(1500 + i), &vectors[3]));
    (0..).find(|_| index.link(300).unwrap() == 0);
    let hits = index.search(&vectors[3], 20).unwrap();
    assert!(hits.iter().take(20).all(|hit| hit.score > 0.999));
    assert!(index.search(&vectors[3], copies).unwrap().iter().take(copies).all(|hit| hit.score > 0.999));
    let lost: Vec<_> = (4..1500).filter(|&i| first(&index, &vectors[i]) != Some(key(i))).collect();
    assert!(lost.is_empty(), "{lost:?}, {:?}", index.stats());
}

/// Each write asks for it, on a thread that also serves Raft. It once looked at every duplicate, under the graph's locks.
#[test]
fn the_number_of_unindexed_vectors_needs_no_lock_of_the_graph() {
    let (index, vectors) = filled(1);
    (1..1_000).for_each(|i| index.insert(key(i), &vectors[0]));
    index.link(900).unwrap();
    let (index, (sender, answer)) = (Arc::new(index), std::sync::mpsc::channel());
    let (asked, part) = (index.clone(), index.parts()[0].clone());
    let _locks = (index.worker.lock(), part.graph.copies.write());
    std::thread::spawn(move || sender.send(asked.unindexed()));
    assert_eq!(answer.recv_timeout(std::time::Duration::from_secs(30)), Ok(100));
}

#[test]
fn invalid_vectors_are_refused() {
    let (index, _) = filled(10);
    index.insert(1 << 40, [f32::NAN; DIMENSION]);
    index.insert(1 << 40, [1.0; 3]);
    assert_eq!(index.unindexed(), 10);
    assert_eq!(index.search(&[1.0; 3], 1), Err(IndexError::Dimension { expected: DIMENSION, actual: 3 }));
    assert_eq!(index.search(&[f32::NAN; DIMENSION], 1), Err(IndexError::NotFinite));
}

#[test]
fn a_key_with_several_vectors_is_found_once_even_if_a_checkpoint_ends_amid_them() {
    const PER_KEY: usize = 20;
    let (_, vectors) = filled(30 * PER_KEY);
    let insert = |index: &LiveIndex, from: usize| {
        let groups = vectors.chunks(PER_KEY).enumerate().skip(from);
        groups.for_each(|(i, group)| index.insert_all(key(i), group.iter().map(Vec::as_slice)));
    };
    let before = LiveIndex::new(IndexConfig { expansion_search: 16, ..IndexConfig::new(DIMENSION) }).unwrap();
    insert(&before, 0);
    before.link(7 * PER_KEY + 3).unwrap();
    let export = before.exported();
    let index = LiveIndex::restore(before.config().clone(), &export.bytes[..]).unwrap();
    assert_eq!(export.watermark, key(7));
    insert(&index, 7);
    index.link(usize::MAX).unwrap();
    assert_eq!(index.stats().graph, vectors.len());
    (0..10).for_each(|i| index.remove(key(3 * i)));
    for is_rebuilt in [false, true] {
        for (i, vector) in vectors.iter().enumerate() {
            let found: Vec<_> = index.search(vector, 20).unwrap().iter().map(|hit| hit.key).collect();
            assert_eq!((found.len(), found.iter().collect::<HashSet<_>>().len()), (20, 20), "{is_rebuilt}");
            assert_eq!(found[0] == key(i / PER_KEY), !(i / PER_KEY).is_multiple_of(3), "{is_rebuilt}");
        }
        assert!(index.rebuild(|| true).unwrap());
    }
}
