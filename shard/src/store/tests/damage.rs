//! Flips bits in a store's files. The store must report the damage, or open in an earlier state.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::store::*;

pub(super) fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|e| e.unwrap().path());
    let mut files: Vec<_> = entries
        .flat_map(|p| if p.is_dir() { files(&p) } else { vec![p] })
        .collect();
    files.sort();
    files
}

pub(super) fn copy(from: &Path, to: &Path) {
    for file in files(from) {
        let copied = to.join(file.strip_prefix(from).unwrap());
        std::fs::create_dir_all(copied.parent().unwrap()).unwrap();
        std::fs::copy(&file, copied).unwrap();
    }
}

pub(super) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// All entries of a store; an error if it is damaged.
pub(super) fn contents(folder: &Path) -> Result<Entries, StoreError> {
    let store = Store::open(folder, 4 << 20)?;
    entries(&store).inspect_err(|error| {
        assert!(
            store.fatal_error().is_some_and(|t| t.to_string() == error.to_string()),
            "{error}"
        );
    })
}

/// Entries of both tables.
fn entries(store: &Store) -> Result<Entries, StoreError> {
    let mut all = Entries::new();
    for name in ["a", "b"] {
        for entry in store.table(name)?.prefix(b"") {
            let (key, value) = entry?;
            all.push((key.to_vec(), value.to_vec()));
        }
    }
    Ok(all)
}

/// Leaves a store in `left` as a killed process does, half in sorted files and half in the journal; returns its contents
/// after each change.
pub(super) fn leave_killed_store(dir: &Path) -> Vec<Entries> {
    let (live, left) = (dir.join("live"), dir.join("left"));
    let store = Store::open(&live, 4 << 20).unwrap();
    let mut states = vec![Entries::new()];
    for round in 0..12u32 {
        for name in ["a", "b"] {
            let mut batch = Batch::default();
            let value = |i: u32| {
                (0..700 + i)
                    .map(|n| (n * 7 + round * 31 + i) as u8)
                    .collect::<Vec<u8>>()
            };
            (0..40u32).for_each(|i| batch.insert((round % 3 * 100 + i).to_be_bytes(), value(i)));
            let table = store.table(name).unwrap();
            table.apply(batch).unwrap();
            if round == 5 {
                table.0.keyspace.rotate_memtable_and_wait().unwrap();
            }
            states.push(entries(&store).unwrap());
        }
        store.flush().unwrap();
    }
    copy(&live, &left);
    assert_eq!(states.last().unwrap().len(), 240);
    states
}

/// Copies the store in `left` and flips one random bit, but none in the journal's unused end; returns where.
fn flipped(left: &Path, to: &Path, rng: &mut StdRng) -> String {
    copy(left, to);
    let used = |f: &PathBuf| {
        std::fs::read(f)
            .unwrap()
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1)
    };
    let sizes: Vec<_> = files(left).into_iter().map(|f| (used(&f), f)).collect();
    let mut at = rng.random_range(0..sizes.iter().map(|(size, _)| size).sum());
    let hit = |(size, _): &&(usize, PathBuf)| {
        let hit = at < *size;
        at -= if hit { 0 } else { *size };
        hit
    };
    let (_, file) = sizes.iter().find(hit).unwrap();
    let name = file.strip_prefix(left).unwrap();
    let mut bytes = std::fs::read(file).unwrap();
    bytes[at] ^= 1 << rng.random_range(0..8);
    std::fs::write(to.join(name), bytes).unwrap();
    format!("byte {at} of {}", name.display())
}

/// Damage in the journal can look like a torn write. The store is then as it was before that write. `GroupHost` notices
/// that entries are missing when it starts the replica.
/// `OMMA_SEED` chooses the flips, `OMMA_FLIPS` their number.
#[test]
fn a_flipped_bit_is_reported_or_restores_an_earlier_state() {
    let number = |name: &str| std::env::var(name).ok().map(|v| v.parse::<u64>().unwrap());
    let (seed, flips) = (
        number("OMMA_SEED").unwrap_or_else(rand::random),
        number("OMMA_FLIPS").unwrap_or(40),
    );
    println!("OMMA_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let states = leave_killed_store(dir.path());
    let (left, tried) = (dir.path().join("left"), dir.path().join("tried"));
    let (mut noticed, mut earlier, mut harmless) = (0, 0, 0);
    for _ in 0..flips {
        let flip = flipped(&left, &tried, &mut rng);
        match contents(&tried) {
            Ok(found) if Some(&found) == states.last() => harmless += 1,
            Ok(found) => {
                assert!(
                    states.contains(&found),
                    "OMMA_SEED={seed}: {flip}: contents that the store never had"
                );
                earlier += 1;
            }
            Err(error) => {
                let damaged = matches!(&error, StoreError::Damaged { .. });
                assert!(damaged, "OMMA_SEED={seed}: {flip}: {error}");
                noticed += 1;
            }
        }
        std::fs::remove_dir_all(&tried).unwrap();
    }
    println!("noticed {noticed} times, an earlier state {earlier} times, harmless {harmless} times");
    assert!(flips < 40 || noticed > 0);
}

/// Small files say which tables there are, and which sorted files each of them has. Only the lowest bit of a byte is flipped:
/// a higher one could make fjall ask for more memory than there is (`docs/reliability.md`).
#[test]
fn damage_in_a_small_file_hides_no_entries() {
    const PLACES: usize = 40;
    let dir = tempfile::tempdir().unwrap();
    let states = leave_killed_store(dir.path());
    let (left, tried) = (dir.path().join("left"), dir.path().join("tried"));
    // This also cuts off the journal's unused end, which would be copied each time.
    assert!(Some(&contents(&left).unwrap()) == states.last());
    for file in files(&left) {
        let (name, intact) = (file.strip_prefix(&left).unwrap(), std::fs::read(&file).unwrap());
        if intact.is_empty() || intact.len() > 10_000 {
            continue;
        }
        let flipped = (0..intact.len()).step_by(intact.len().div_ceil(PLACES)).map(|at| {
            let mut bytes = intact.clone();
            bytes[at] ^= 1;
            (format!("byte {at}"), bytes)
        });
        // Last, the file is empty.
        for (place, bytes) in flipped.chain([("all".to_owned(), Vec::new())]) {
            copy(&left, &tried);
            std::fs::write(tried.join(name), bytes).unwrap();
            match contents(&tried) {
                Ok(found) => assert!(
                    Some(&found) == states.last(),
                    "{place} of {}: other entries",
                    name.display()
                ),
                Err(StoreError::Damaged { .. }) => {}
                Err(error) => panic!("{place} of {}: {error}", name.display()),
            }
            std::fs::remove_dir_all(&tried).unwrap();
        }
    }
}

/// Without its file `current`, a table looks as if it was being dropped, and fjall removes the rest of it. So that file is left.
#[test]
fn a_missing_file_is_reported_or_restores_an_earlier_state() {
    let dir = tempfile::tempdir().unwrap();
    let states = leave_killed_store(dir.path());
    let (left, tried) = (dir.path().join("left"), dir.path().join("tried"));
    for file in files(&left) {
        let name = file.strip_prefix(&left).unwrap();
        if name.ends_with("current") && !name.starts_with("keyspaces/0") {
            continue;
        }
        copy(&left, &tried);
        std::fs::remove_file(tried.join(name)).unwrap();
        match contents(&tried) {
            Ok(found) => assert!(
                states.contains(&found),
                "without {}: contents that it never had",
                name.display()
            ),
            Err(StoreError::Damaged { .. }) => {}
            Err(error) => panic!("without {}: {error}", name.display()),
        }
        std::fs::remove_dir_all(&tried).unwrap();
    }
}

/// A process that is killed while it drops a table may leave some of its files.
#[test]
fn the_rest_of_a_dropped_table_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let states = leave_killed_store(dir.path());
    let left = dir.path().join("left");
    let rest = left.join("keyspaces/99");
    std::fs::create_dir(&rest).unwrap();
    std::fs::copy(left.join("keyspaces/0/current"), rest.join("current")).unwrap();
    assert!(Some(&contents(&left).unwrap()) == states.last());
    assert!(!rest.exists());
}

/// A store with damage in its sorted files that opening it does not meet.
fn store_with_damaged_entries(dir: &Path) -> Store {
    leave_killed_store(dir);
    let left = dir.join("left");
    for file in files(&left.join("keyspaces")) {
        let mut bytes = std::fs::read(&file).unwrap();
        if bytes.len() > 50_000 {
            bytes[1_000..40_000].iter_mut().step_by(64).for_each(|byte| *byte ^= 1);
            std::fs::write(&file, bytes).unwrap();
        }
    }
    Store::open(&left, 4 << 20).unwrap()
}

/// fjall merges sorted files on threads of its own. One that meets damage closes the store, and the next write does not say
/// why.
#[test]
fn damage_that_only_a_merge_meets_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let store = store_with_damaged_entries(dir.path());
    let (table, begun) = (store.table("a").unwrap(), Instant::now());
    let closed = loop {
        assert!(begun.elapsed() < Duration::from_secs(60), "no merge meets the damage");
        let mut batch = Batch::default();
        (0..400u32).for_each(|i| batch.insert(i.to_be_bytes(), [7; 100]));
        if let Err(error) = table.apply(batch) {
            break error;
        }
        // Some files of the same keys are merged with the damaged one.
        table.0.keyspace.rotate_memtable().unwrap();
        std::thread::sleep(Duration::from_millis(20));
    };
    assert!(matches!(closed, StoreError::Io { .. }), "{closed}");
    assert!(matches!(store.check(), Err(StoreError::Damaged { .. })));
    drop((table, store));
    // Each start begins that merge again, which races with the start's own write.
    for _ in 0..30 {
        let found = Store::open(&dir.path().join("left"), 4 << 20).and_then(|store| store.check());
        assert!(matches!(found, Err(StoreError::Damaged { .. })), "{found:?}");
    }
}

/// Otherwise a caller that collects a range would fill the memory with errors.
#[test]
fn damage_ends_a_range() {
    let dir = tempfile::tempdir().unwrap();
    let table = store_with_damaged_entries(dir.path()).table("a").unwrap();
    let read: Vec<_> = table.prefix(b"").take(1000).collect();
    assert!(
        matches!(read.last(), Some(Err(StoreError::Damaged { .. }))),
        "{:?}",
        read.last()
    );
    assert_eq!(read.iter().filter(|entry| entry.is_err()).count(), 1);
}
