//! The whole log on disk: compared with a model, torn, damaged, and with groups that lag.

use std::collections::BTreeMap;
use std::path::Path;

use omma_common::ids::GroupId;
use proptest::prelude::*;

use super::*;
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

const SEGMENT: usize = 4096;

fn opened(folder: &Path) -> Result<Opened, StoreError> {
    super::open(folder, SEGMENT, DiskSpace::unchecked())
}

fn value(group: GroupId, index: u64, length: usize) -> Vec<u8> {
    (0..length)
        .map(|i| (i as u64 ^ index.wrapping_mul(31)) as u8 ^ group as u8)
        .collect()
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Group {
    metadata_by_kind: BTreeMap<u8, Vec<u8>>,
    entries: BTreeMap<u64, Vec<u8>>,
    /// Next index of an empty log.
    next: u64,
}

type Model = BTreeMap<GroupId, Group>;

fn matches(model: &Model, log: &Reader) -> Result<(), String> {
    for (id, group) in model {
        let ends = group
            .entries
            .keys()
            .next()
            .zip(group.entries.keys().last())
            .map(|(first, last)| (*first, last + 1));
        let range = log.index().range(*id);
        if range != ends {
            return Err(format!("group {id}: entries {range:?}, not {ends:?}"));
        }
        for (index, value) in &group.entries {
            if log.entry(*id, *index).unwrap().as_ref() != Some(value) {
                return Err(format!("group {id}: entry {index}"));
            }
        }
        for kind in 0..4 {
            if log.index().group_metadata(*id, kind) != group.metadata_by_kind.get(&kind).map(Vec::as_slice) {
                return Err(format!("group {id}: metadata {kind}"));
            }
        }
    }
    Ok(())
}

#[derive(Debug, Clone)]
enum Step {
    Append {
        group: GroupId,
        lengths: Vec<usize>,
    },
    /// Removes this `part` of the entries, from the end or from the beginning.
    Truncate {
        group: GroupId,
        part: f64,
    },
    Purge {
        group: GroupId,
        part: f64,
    },
    GroupMetadata {
        group: GroupId,
        kind: u8,
        length: usize,
    },
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    let group = || 0..4u32;
    prop_oneof![
        8 => (group(), prop::collection::vec(1usize..900, 1..5)).prop_map(|(group, lengths)| Step::Append { group, lengths }),
        1 => (group(), 0.0..1.0).prop_map(|(group, part)| Step::Truncate { group, part }),
        2 => (group(), 0.0..1.1).prop_map(|(group, part)| Step::Purge { group, part }),
        1 => (group(), 0..4u8, 0usize..40).prop_map(|(group, kind, length)| Step::GroupMetadata { group, kind, length }),
        1 => Just(Step::Reopen),
    ]
}

/// Applies the step to the model; returns the changes for the log.
fn take(model: &mut Model, step: &Step) -> Vec<Change> {
    match step {
        Step::Append { group: id, lengths } => {
            let group = model.entry(*id).or_default();
            let append = |length: &usize| {
                let (index, value) = (group.next, value(*id, group.next, *length));
                group.next += 1;
                group.entries.insert(index, value.clone());
                Change::Entry {
                    group: *id,
                    index,
                    value,
                }
            };
            lengths.iter().map(append).collect()
        }
        Step::Truncate { group: id, part } => {
            let group = model.entry(*id).or_default();
            group.next -= (group.entries.len() as f64 * part) as u64;
            group.entries.split_off(&group.next);
            vec![Change::Truncate {
                group: *id,
                from: group.next,
            }]
        }
        Step::Purge { group: id, part } => {
            let group = model.entry(*id).or_default();
            let to = group.next - group.entries.len() as u64 + (group.entries.len() as f64 * part) as u64;
            group.entries = group.entries.split_off(&to);
            group.next = group.next.max(to);
            vec![Change::Purge { group: *id, to }]
        }
        Step::GroupMetadata { group, kind, length } => {
            let value = value(*group, u64::from(*kind), *length);
            let metadata_by_kind = &mut model.entry(*group).or_default().metadata_by_kind;
            match length {
                0 => metadata_by_kind.remove(kind),
                _ => metadata_by_kind.insert(*kind, value.clone()),
            };
            vec![Change::GroupMetadata {
                group: *group,
                kind: *kind,
                value,
            }]
        }
        Step::Reopen => Vec::new(),
    }
}

fn size(folder: &Path) -> u64 {
    let numbers = segment::numbers(folder).unwrap();
    numbers
        .iter()
        .map(|number| std::fs::metadata(segment::path(folder, *number)).map_or(0, |file| file.len()))
        .sum()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    #[test]
    fn behaves_like_a_model(steps in prop::collection::vec(step(), 1..150)) {
        let dir = tempfile::tempdir().unwrap();
        let (mut model, mut log) = (Model::new(), Some(opened(dir.path()).unwrap()));
        for step in steps {
            if let Step::Reopen = step {
                // As a kill does: nothing more is written.
                drop(log.take());
                log = Some(opened(dir.path()).unwrap());
            } else {
                let Opened { writer, .. } = log.as_mut().unwrap();
                writer.write(&take(&mut model, &step)).unwrap();
                writer.compact(|| matches!(step, Step::Purge { .. })).unwrap();
            }
            let matched = matches(&model, &log.as_ref().unwrap().reader);
            prop_assert!(matched.is_ok(), "after {:?}: {:?}", step, matched);
        }
    }
}

/// Writes a log of several segments; returns its contents. The last write has two entries.
fn example(folder: &Path) -> Model {
    let (mut model, mut log) = (Model::new(), opened(folder).unwrap().writer);
    for round in 0..12 {
        let lengths = vec![300 + round, 500];
        for step in [
            Step::GroupMetadata {
                group: 1,
                kind: 0,
                length: 9 + round,
            },
            Step::Append { group: 1, lengths },
        ] {
            log.write(&take(&mut model, &step)).unwrap();
        }
    }
    model
}

/// The newest segment: its path, its bytes, and the offsets of its frames.
fn newest(folder: &Path) -> (std::path::PathBuf, Vec<u8>, Vec<usize>) {
    let path = segment::path(folder, *segment::numbers(folder).unwrap().last().unwrap());
    let bytes = std::fs::read(&path).unwrap();
    let start = segment::SegmentHeader::read(&path, &bytes).unwrap();
    let mut frames = frame::Frames::new(&bytes, segment::SEGMENT_HEADER_BYTES, start.salt, start.first, None);
    let mut locations = vec![frames.at];
    while frames.next().is_some() {
        locations.push(frames.at);
    }
    (path, bytes, locations)
}

#[test]
fn a_torn_last_write_is_complete_or_absent() {
    let dir = tempfile::tempdir().unwrap();
    let whole = example(dir.path());
    let mut without = whole.clone();
    let group = without.get_mut(&1).unwrap();
    group.entries.pop_last();
    group.entries.pop_last();
    let (path, bytes, locations) = newest(dir.path());
    let [.., begin, end] = locations[..] else {
        panic!("{locations:?}")
    };
    // The tests of frames try every byte. Padding after the last frame does not belong to it.
    for cut in (begin..end - 64).step_by(37) {
        let copy = tempfile::tempdir().unwrap();
        for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        let mut torn = bytes.clone();
        torn[cut..].fill(0);
        std::fs::write(copy.path().join(path.file_name().unwrap()), torn).unwrap();
        let mut log = opened(copy.path()).unwrap();
        matches(&without, &log.reader).unwrap_or_else(|why| panic!("{cut}: {why}"));
        // What was removed does not disturb later writes.
        let mut model = without.clone();
        model.get_mut(&1).unwrap().next -= 2;
        log.writer
            .write(&take(
                &mut model,
                &Step::Append {
                    group: 1,
                    lengths: vec![10],
                },
            ))
            .unwrap();
        drop(log);
        matches(&model, &opened(copy.path()).unwrap().reader).unwrap_or_else(|why| panic!("{cut}: {why}"));
    }
}

#[test]
fn a_flipped_bit_is_harmless_or_reported() {
    let dir = tempfile::tempdir().unwrap();
    let model = example(dir.path());
    let mut outcomes = [0; 3];
    for number in segment::numbers(dir.path()).unwrap() {
        let path = segment::path(dir.path(), number);
        let bytes = std::fs::read(&path).unwrap();
        for at in (0..bytes.len()).step_by(23) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            std::fs::write(&path, flipped).unwrap();
            let outcome = match opened(dir.path()) {
                Err(StoreError::Damaged { path: named, .. }) => {
                    assert_eq!(named, path);
                    0
                }
                Err(other) => panic!("{at}: {other}"),
                Ok(log) if log.suspects.is_empty() => {
                    matches(&model, &log.reader).unwrap_or_else(|why| panic!("{number}, {at}: {why}"));
                    1
                }
                Ok(log) => {
                    let mut others = model.clone();
                    let there = &mut others.get_mut(&1).unwrap().entries;
                    let differs =
                        |(_, index): &(GroupId, u64)| log.reader.entry(1, *index).unwrap().as_ref() != there.get(index);
                    assert_eq!(
                        log.suspects.iter().filter(|suspect| differs(suspect)).count(),
                        1,
                        "{number}, {at}"
                    );
                    2
                }
            };
            outcomes[outcome] += 1;
        }
        std::fs::write(&path, &bytes).unwrap();
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[test]
fn a_missing_or_shortened_segment_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let model = example(dir.path());
    let numbers = segment::numbers(dir.path()).unwrap();
    assert!(numbers.len() > 2);
    for number in &numbers[..numbers.len() - 1] {
        let path = segment::path(dir.path(), *number);
        let bytes = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(
            matches!(opened(dir.path()), Err(StoreError::Damaged { .. })),
            "{number}"
        );
        std::fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
        // If only entries are cut off, reading them reports it.
        let told = match opened(dir.path()) {
            Ok(log) => log
                .suspects
                .iter()
                .any(|(group, index)| log.reader.entry(*group, *index).is_err()),
            Err(error) => matches!(error, StoreError::Damaged { .. }),
        };
        assert!(told, "{number}");
        std::fs::write(&path, &bytes).unwrap();
    }
    matches(&model, &opened(dir.path()).unwrap().reader).unwrap();
}

#[test]
fn a_group_that_lags_does_not_keep_the_space_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    for part in 0..5 {
        let mut log = opened(dir.path()).unwrap();
        for round in 0..200 {
            let mut steps = vec![
                Step::Append {
                    group: 1,
                    lengths: vec![200, 150],
                },
                Step::Purge { group: 1, part: 0.3 },
            ];
            // This group grows now and then, and keeps everything.
            if round % 20 == 0 {
                steps.push(Step::Append {
                    group: 2,
                    lengths: vec![100],
                });
            }
            for step in steps {
                log.writer.write(&take(&mut model, &step)).unwrap();
                log.writer.compact(|| false).unwrap();
            }
        }
        // All deletions are finished after this.
        drop(log);
        let live: usize = model
            .values()
            .flat_map(|group| group.entries.values())
            .map(Vec::len)
            .sum();
        // Besides the allowed size: the segment that is written, and what is written while the oldest is cleared.
        let allowed = 2 * live + 4 * SEGMENT + 3 * SEGMENT;
        assert!(
            size(dir.path()) <= allowed as u64,
            "part {part}: {} bytes, {live} live",
            size(dir.path())
        );
    }
    matches(&model, &opened(dir.path()).unwrap().reader).unwrap();
}

/// A full disk refuses the writes that would otherwise drive the compaction.
#[test]
fn a_purge_frees_its_space_without_further_writes() {
    let dir = tempfile::tempdir().unwrap();
    let (mut model, mut log) = (Model::new(), opened(dir.path()).unwrap());
    // Each segment gets a few entries of a group that keeps them.
    for (group, length) in [(2, 10), (1, 1_500)].repeat(40) {
        log.writer
            .write(&take(
                &mut model,
                &Step::Append {
                    group,
                    lengths: vec![length],
                },
            ))
            .unwrap();
        log.writer.compact(|| true).unwrap();
    }
    assert!(size(dir.path()) > 15 * SEGMENT as u64);
    log.writer
        .write(&take(&mut model, &Step::Purge { group: 1, part: 0.99 }))
        .unwrap();
    log.writer.compact(|| true).unwrap();
    drop(log);
    assert!(size(dir.path()) <= 6 * SEGMENT as u64, "{} bytes", size(dir.path()));
    matches(&model, &opened(dir.path()).unwrap().reader).unwrap();
}

#[test]
fn only_one_process_has_the_log_open_and_the_next_waits() {
    let dir = tempfile::tempdir().unwrap();
    let log = opened(dir.path()).unwrap();
    let error = opened(dir.path()).err().unwrap();
    assert!(
        matches!(error, StoreError::Open { .. }) && error.to_string().contains("another process"),
        "{error}"
    );
    std::thread::scope(|scope| {
        let next = scope.spawn(|| opened(dir.path()).is_ok());
        drop(log);
        assert!(next.join().unwrap());
    });
}

#[test]
fn a_write_larger_than_a_segment_gets_its_own_segment() {
    let dir = tempfile::tempdir().unwrap();
    let (mut model, mut log) = (Model::new(), opened(dir.path()).unwrap().writer);
    for lengths in [vec![100], vec![3 * SEGMENT; 2], vec![100]] {
        log.write(&take(&mut model, &Step::Append { group: 1, lengths }))
            .unwrap();
        log.compact(|| false).unwrap();
    }
    drop(log);
    matches(&model, &opened(dir.path()).unwrap().reader).unwrap();
}

#[test]
fn a_full_disk_stops_preallocation_but_not_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let disk_space = DiskSpace::with_free(1 << 20, 1 << 19);
    let mut model = Model::new();
    let mut log = super::open(dir.path(), SEGMENT, disk_space).unwrap();
    for _ in 0..30 {
        log.writer
            .write(&take(
                &mut model,
                &Step::Append {
                    group: 1,
                    lengths: vec![700],
                },
            ))
            .unwrap();
    }
    assert!(size(dir.path()) < 30 * 1000, "{} bytes", size(dir.path()));
    drop(log);
    matches(&model, &opened(dir.path()).unwrap().reader).unwrap();
}

#[test]
fn nothing_is_written_after_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let (mut model, mut log) = (Model::new(), opened(dir.path()).unwrap());
    log.writer
        .write(&take(
            &mut model,
            &Step::Append {
                group: 1,
                lengths: vec![700],
            },
        ))
        .unwrap();
    let kept = model.clone();
    // The next segment cannot be created.
    let folder = dir.path().with_extension("moved");
    std::fs::rename(dir.path(), &folder).unwrap();
    let more = Step::Append {
        group: 1,
        lengths: vec![SEGMENT],
    };
    assert!(log.writer.write(&take(&mut model, &more)).is_err());
    std::fs::rename(&folder, dir.path()).unwrap();
    assert!(log.writer.write(&[Change::Truncate { group: 1, from: 0 }]).is_err() && log.reader.fatal_error().is_some());
    drop(log);
    matches(&kept, &opened(dir.path()).unwrap().reader).unwrap();
}
