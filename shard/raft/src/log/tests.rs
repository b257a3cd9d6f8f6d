//! Tests of the WAL on disk: comparison with an in-memory model, torn writes, damage, and compaction.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use omma_common::ids::GroupId;
use omma_test_support::until;
use proptest::prelude::*;

use super::frame::FrameReader;
use super::segment::{SEGMENT_HEADER_BYTES, SegmentHeader};
use super::*;
use crate::disk_space::DiskSpace;
use crate::store::StoreError;

/// A tiny segment size, so that a few writes span several segments.
const TEST_SEGMENT_BYTES: usize = 4096;

fn open_log(dir: &Path) -> Result<OpenedLog, StoreError> {
    super::open(dir, TEST_SEGMENT_BYTES, DiskSpace::unchecked())
}

/// Returns `length` deterministic bytes that depend on `group` and `index`.
fn test_value(group: GroupId, index: u64, length: usize) -> Vec<u8> {
    (0..length)
        .map(|i| (i as u64 ^ index.wrapping_mul(31)) as u8 ^ group as u8)
        .collect()
}

/// The expected contents of one group's log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct GroupModel {
    metadata_by_kind: BTreeMap<u8, Vec<u8>>,
    entries: BTreeMap<u64, Vec<u8>>,
    /// Index of the next entry to append.
    next_index: u64,
}

/// The expected contents of the WAL.
type Model = BTreeMap<GroupId, GroupModel>;

/// Compares the WAL with `model`, and describes the first difference.
fn compare_with_model(model: &Model, reader: &Reader) -> Result<(), String> {
    for (id, group) in model {
        let first_index = group.entries.keys().next().copied();
        let end_index = group.entries.keys().last().map(|last| last + 1);
        let expected_range = first_index.zip(end_index);
        let range = reader.index().entry_range(*id);
        if range != expected_range {
            return Err(format!("group {id} has entries {range:?}, expected {expected_range:?}"));
        }

        for (index, value) in &group.entries {
            if reader.read_entry(*id, *index).unwrap().as_ref() != Some(value) {
                return Err(format!("entry {index} of group {id} differs"));
            }
        }

        for kind in 0..4 {
            let expected = group.metadata_by_kind.get(&kind).map(Vec::as_slice);
            if reader.index().group_metadata(*id, kind) != expected {
                return Err(format!("metadata {kind} of group {id} differs"));
            }
        }
    }
    Ok(())
}

/// Opens the WAL in `dir` and compares it with `model`.
fn reopen_and_compare(model: &Model, dir: &Path) -> Result<(), String> {
    let log = open_log(dir).unwrap();
    compare_with_model(model, &log.reader)
}

/// An operation on the WAL and on the model.
#[derive(Debug, Clone)]
enum Step {
    /// Appends one entry for each of the `lengths`.
    Append { group: GroupId, lengths: Vec<usize> },
    /// Removes this `fraction` of the entries from the end.
    Truncate { group: GroupId, fraction: f64 },
    /// Removes this `fraction` of the entries from the start. A fraction above 1 purges past the last entry.
    Purge { group: GroupId, fraction: f64 },
    /// Sets metadata of `length` bytes, or removes it if `length` is 0.
    GroupMetadata { group: GroupId, kind: u8, length: usize },
    /// Closes the WAL and opens it again.
    Reopen,
}

impl Step {
    fn append(group: GroupId, lengths: &[usize]) -> Self {
        Self::Append {
            group,
            lengths: lengths.to_vec(),
        }
    }

    fn purge(group: GroupId, fraction: f64) -> Self {
        Self::Purge { group, fraction }
    }
}

fn any_step() -> impl Strategy<Value = Step> {
    let group = || 0..4u32;
    let lengths = prop::collection::vec(1usize..900, 1..5);
    prop_oneof![
        8 => (group(), lengths).prop_map(|(group, lengths)| Step::Append { group, lengths }),
        1 => (group(), 0.0..1.0).prop_map(|(group, fraction)| Step::Truncate { group, fraction }),
        2 => (group(), 0.0..1.1).prop_map(|(group, fraction)| Step::Purge { group, fraction }),
        1 => (group(), 0..4u8, 0usize..40).prop_map(|(group, kind, length)| Step::GroupMetadata { group, kind, length }),
        1 => Just(Step::Reopen),
    ]
}

/// Applies `step` to the model, and returns the equivalent changes for the WAL.
fn apply_to_model(model: &mut Model, step: &Step) -> Vec<Change> {
    match step {
        Step::Append { group: id, lengths } => {
            let group = model.entry(*id).or_default();
            let mut changes = Vec::new();
            for length in lengths {
                let index = group.next_index;
                let value = test_value(*id, index, *length);
                group.next_index += 1;
                group.entries.insert(index, value.clone());
                changes.push(Change::Entry {
                    group: *id,
                    index,
                    value,
                });
            }
            changes
        }
        Step::Truncate { group: id, fraction } => {
            let group = model.entry(*id).or_default();
            group.next_index -= (group.entries.len() as f64 * fraction) as u64;
            group.entries.split_off(&group.next_index);
            vec![Change::Truncate {
                group: *id,
                from: group.next_index,
            }]
        }
        Step::Purge { group: id, fraction } => {
            let group = model.entry(*id).or_default();
            let first_index = group.next_index - group.entries.len() as u64;
            let to = first_index + (group.entries.len() as f64 * fraction) as u64;
            group.entries = group.entries.split_off(&to);
            group.next_index = group.next_index.max(to);
            vec![Change::Purge { group: *id, to }]
        }
        Step::GroupMetadata { group, kind, length } => {
            let value = test_value(*group, u64::from(*kind), *length);
            let metadata_by_kind = &mut model.entry(*group).or_default().metadata_by_kind;
            if value.is_empty() {
                metadata_by_kind.remove(kind);
            } else {
                metadata_by_kind.insert(*kind, value.clone());
            }
            vec![Change::GroupMetadata {
                group: *group,
                kind: *kind,
                value,
            }]
        }
        Step::Reopen => Vec::new(),
    }
}

/// Applies `step` to both the model and the WAL.
fn write_step(writer: &mut Writer, model: &mut Model, step: &Step) -> Result<(), StoreError> {
    let changes = apply_to_model(model, step);
    writer.write(&changes)
}

/// Returns the total size of the segments in `dir`, in bytes.
fn disk_usage(dir: &Path) -> u64 {
    segment::list(dir)
        .unwrap()
        .into_iter()
        .map(|number| std::fs::metadata(segment::path(dir, number)).map_or(0, |metadata| metadata.len()))
        .sum()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..ProptestConfig::default() })]
    #[test]
    fn random_operations_match_the_model(steps in prop::collection::vec(any_step(), 1..150)) {
        let dir = tempfile::tempdir().unwrap();
        let mut model = Model::new();
        let mut log = open_log(dir.path()).unwrap();

        for step in steps {
            if let Step::Reopen = step {
                // Dropping the WAL writes no frame, so this is equivalent to killing the process.
                drop(log);
                log = open_log(dir.path()).unwrap();
            } else {
                write_step(&mut log.writer, &mut model, &step).unwrap();
                let is_idle = matches!(step, Step::Purge { .. });
                log.writer.compact(|| is_idle).unwrap();
            }

            let comparison = compare_with_model(&model, &log.reader);
            prop_assert!(comparison.is_ok(), "after {:?}: {:?}", step, comparison);
        }
    }
}

/// Writes a WAL of several segments for group 1, and returns its contents. The last frame has two entries.
fn write_sample_log(dir: &Path) -> Model {
    let mut model = Model::new();
    let mut writer = open_log(dir).unwrap().writer;
    for round in 0..12 {
        let set_metadata = Step::GroupMetadata {
            group: 1,
            kind: 0,
            length: 9 + round,
        };
        write_step(&mut writer, &mut model, &set_metadata).unwrap();
        write_step(&mut writer, &mut model, &Step::append(1, &[300 + round, 500])).unwrap();
    }
    model
}

/// A segment as it was read from disk.
struct SegmentFile {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The offset of each frame, followed by the offset at which another frame would start.
    frame_offsets: Vec<usize>,
}

fn read_newest_segment(dir: &Path) -> SegmentFile {
    let number = *segment::list(dir).unwrap().last().unwrap();
    let path = segment::path(dir, number);
    let bytes = std::fs::read(&path).unwrap();

    let header = SegmentHeader::decode(&path, &bytes).unwrap();
    let mut frames = FrameReader::new(&bytes, SEGMENT_HEADER_BYTES, header.salt, header.first_frame, None);
    let mut frame_offsets = vec![frames.offset];
    while frames.next().is_some() {
        frame_offsets.push(frames.offset);
    }

    SegmentFile {
        path,
        bytes,
        frame_offsets,
    }
}

#[test]
fn torn_last_write_is_discarded_entirely() {
    let dir = tempfile::tempdir().unwrap();
    let mut model_before_last_write = write_sample_log(dir.path());
    let group = model_before_last_write.get_mut(&1).unwrap();
    group.entries.pop_last();
    group.entries.pop_last();
    group.next_index -= 2;

    let newest = read_newest_segment(dir.path());
    let [.., last_frame_start, last_frame_end] = newest.frame_offsets[..] else {
        panic!("no frame among the offsets {:?}", newest.frame_offsets)
    };

    // Sample the cuts, because the frame tests already try every byte. Stop before the padding that follows the frame.
    for cut in (last_frame_start..last_frame_end - 64).step_by(37) {
        let copy = tempfile::tempdir().unwrap();
        for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        let mut torn = newest.bytes.clone();
        torn[cut..].fill(0);
        std::fs::write(copy.path().join(newest.path.file_name().unwrap()), torn).unwrap();

        let mut model = model_before_last_write.clone();
        let mut log = open_log(copy.path()).unwrap();
        assert_eq!(compare_with_model(&model, &log.reader), Ok(()), "cut at {cut}");

        // The remains of the torn write must not corrupt a later, shorter write.
        write_step(&mut log.writer, &mut model, &Step::append(1, &[10])).unwrap();
        drop(log);
        assert_eq!(reopen_and_compare(&model, copy.path()), Ok(()), "cut at {cut}");
    }
}

#[test]
fn flipped_bit_is_detected_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let model = write_sample_log(dir.path());
    let expected_entries = &model[&1].entries;

    let mut damaged_segments = 0;
    let mut damaged_entries = 0;
    let mut harmless_flips = 0;
    for number in segment::list(dir.path()).unwrap() {
        let path = segment::path(dir.path(), number);
        let bytes = std::fs::read(&path).unwrap();

        for offset in (0..bytes.len()).step_by(23) {
            let mut flipped = bytes.clone();
            flipped[offset] ^= 1 << (offset % 8);
            std::fs::write(&path, flipped).unwrap();

            let context = format!("segment {number}, offset {offset}");
            match open_log(dir.path()) {
                Err(StoreError::Damaged { path: reported, .. }) => {
                    assert_eq!(reported, path);
                    damaged_segments += 1;
                }
                Err(other) => panic!("{context}: {other}"),
                Ok(log) if log.suspect_entries.is_empty() => {
                    assert_eq!(compare_with_model(&model, &log.reader), Ok(()), "{context}");
                    harmless_flips += 1;
                }
                Ok(log) => {
                    let changed_suspects = log.suspect_entries.iter().filter(|(_, index)| {
                        log.reader.read_entry(1, *index).unwrap().as_ref() != expected_entries.get(index)
                    });
                    assert_eq!(changed_suspects.count(), 1, "{context}");
                    damaged_entries += 1;
                }
            }
        }

        std::fs::write(&path, &bytes).unwrap();
    }

    assert!(damaged_segments > 0);
    assert!(damaged_entries > 0);
    assert!(harmless_flips > 0);
}

#[test]
fn missing_or_truncated_segment_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let model = write_sample_log(dir.path());
    let numbers = segment::list(dir.path()).unwrap();
    assert!(numbers.len() > 2);

    let sealed_segments = &numbers[..numbers.len() - 1];
    for number in sealed_segments {
        let path = segment::path(dir.path(), *number);
        let bytes = std::fs::read(&path).unwrap();

        std::fs::remove_file(&path).unwrap();
        assert!(
            matches!(open_log(dir.path()), Err(StoreError::Damaged { .. })),
            "segment {number} is missing"
        );

        std::fs::write(&path, &bytes[..bytes.len() / 2]).unwrap();
        let detected = match open_log(dir.path()) {
            // If only the payloads of entries were cut off, the WAL opens, and reading those entries fails.
            Ok(log) => log
                .suspect_entries
                .iter()
                .any(|(group, index)| log.reader.read_entry(*group, *index).is_err()),
            Err(error) => matches!(error, StoreError::Damaged { .. }),
        };
        assert!(detected, "segment {number} is truncated");

        std::fs::write(&path, &bytes).unwrap();
    }

    reopen_and_compare(&model, dir.path()).unwrap();
}

#[test]
fn group_that_never_purges_does_not_pin_old_segments() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    // A segment is sealed early when a preallocated one becomes ready, so preallocation would make the number of
    // segments depend on timing.
    let no_room_to_preallocate = || DiskSpace::with_free(1 << 30, 0);

    let mut max_live_bytes = 0;
    for restart in 0..5 {
        let mut log = super::open(dir.path(), TEST_SEGMENT_BYTES, no_room_to_preallocate()).unwrap();
        let segment_numbers = |log: &OpenedLog| Vec::from_iter(log.reader.0.contents.lock().segments.keys().copied());
        for round in 0..200 {
            let mut steps = vec![Step::append(1, &[200, 150]), Step::purge(1, 0.3)];
            // Group 2 appends occasionally, and never purges.
            if round % 20 == 0 {
                steps.push(Step::append(2, &[100]));
            }
            for step in steps {
                write_step(&mut log.writer, &mut model, &step).unwrap();
                log.writer.compact(|| false).unwrap();

                let entries = model.values().flat_map(|group| group.entries.values());
                max_live_bytes = max_live_bytes.max(entries.map(Vec::len).sum());
                let segments_within_budget = 2 * max_live_bytes / TEST_SEGMENT_BYTES + 4;
                // A rewrite begins with the segment that exceeds the budget. Add that one, the active one, and the two
                // that can fill up during the rewrite.
                let count = segment_numbers(&log).len();
                assert!(
                    count <= segments_within_budget + 4,
                    "restart {restart}, round {round}: {count} segments for {max_live_bytes} live bytes"
                );
            }
        }

        let needed_segments = segment_numbers(&log);
        // Dropping the WAL waits for pending deletions.
        drop(log);
        assert_eq!(segment::list(dir.path()).unwrap(), needed_segments);
    }

    reopen_and_compare(&model, dir.path()).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, ..ProptestConfig::default() })]
    #[test]
    fn replaced_segments_hold_only_live_entries(steps in prop::collection::vec(any_step(), 1..100)) {
        const SECRET: &[u8] = b"a secret that was purged or truncated";
        let secret_entry = |group, index| Change::Entry { group, index, value: SECRET.to_vec() };

        let dir = tempfile::tempdir().unwrap();
        let mut model = Model::new();
        let mut log = open_log(dir.path()).unwrap();
        for (index, step) in (0..).zip(&steps) {
            log.writer.write(&[secret_entry(8, index), secret_entry(9, index)]).unwrap();
            if !matches!(step, Step::Reopen) {
                write_step(&mut log.writer, &mut model, step).unwrap();
            }
            log.writer.compact(|| false).unwrap();
        }
        let end = steps.len() as u64;
        log.writer.write(&[Change::Purge { group: 8, to: end }, Change::Truncate { group: 9, from: 0 }]).unwrap();

        let old_paths = log.writer.replace_all_segments().unwrap();
        compare_with_model(&model, &log.reader).unwrap();
        drop(log);

        prop_assert!(!old_paths.is_empty() && old_paths.iter().all(|path| !path.exists()));
        prop_assert_eq!(omma_test_support::files_containing(dir.path(), &[SECRET]), Vec::<PathBuf>::new());
        reopen_and_compare(&model, dir.path()).unwrap();
    }
}

#[test]
fn the_loss_of_any_number_of_the_newest_segments_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    let mut model = Model::new();
    for _ in 0..10 {
        write_step(&mut log.writer, &mut model, &Step::append(1, &[1_500])).unwrap();
    }
    drop(log);

    let numbers = segment::list(dir.path()).unwrap();
    assert!(numbers.len() > 3);
    for number in numbers.into_iter().rev() {
        std::fs::remove_file(segment::path(dir.path(), number)).unwrap();
        let result = open_log(dir.path());
        assert!(matches!(result, Err(StoreError::Damaged { .. })), "segment {number}");
    }
}

/// When the disk is full, the node rejects the writes that would otherwise drive compaction.
#[test]
fn purge_reclaims_space_without_further_writes() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut log = open_log(dir.path()).unwrap();

    // Every segment gets a few small entries of group 2, which never purges.
    for (group, length) in [(2, 10), (1, 1_500)].repeat(40) {
        write_step(&mut log.writer, &mut model, &Step::append(group, &[length])).unwrap();
        log.writer.compact(|| true).unwrap();
    }
    assert!(disk_usage(dir.path()) > 15 * TEST_SEGMENT_BYTES as u64);

    write_step(&mut log.writer, &mut model, &Step::purge(1, 0.99)).unwrap();
    log.writer.compact(|| true).unwrap();
    drop(log);

    let used_bytes = disk_usage(dir.path());
    assert!(used_bytes <= 6 * TEST_SEGMENT_BYTES as u64, "{used_bytes} bytes");
    reopen_and_compare(&model, dir.path()).unwrap();
}

#[test]
fn open_is_exclusive_and_waits_for_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_log(dir.path()).unwrap();

    let error = open_log(dir.path()).err().unwrap();
    assert!(
        matches!(error, StoreError::Open { .. }) && error.to_string().contains("another process"),
        "{error}"
    );

    std::thread::scope(|scope| {
        let second_open = scope.spawn(|| open_log(dir.path()).is_ok());
        drop(log);
        assert!(second_open.join().unwrap());
    });
}

#[test]
fn write_can_be_larger_than_a_segment() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut writer = open_log(dir.path()).unwrap().writer;

    for lengths in [vec![100], vec![3 * TEST_SEGMENT_BYTES; 2], vec![100]] {
        write_step(&mut writer, &mut model, &Step::append(1, &lengths)).unwrap();
        writer.compact(|| false).unwrap();
    }
    drop(writer);

    reopen_and_compare(&model, dir.path()).unwrap();
}

#[test]
fn low_disk_space_stops_preallocation_but_not_writes() {
    let dir = tempfile::tempdir().unwrap();
    let disk_space = DiskSpace::with_free(1 << 20, 1 << 19);
    let mut model = Model::new();
    let mut log = super::open(dir.path(), TEST_SEGMENT_BYTES, disk_space).unwrap();

    for _ in 0..30 {
        write_step(&mut log.writer, &mut model, &Step::append(1, &[700])).unwrap();
    }
    let used_bytes = disk_usage(dir.path());
    assert!(used_bytes < 30 * 1000, "{used_bytes} bytes");
    drop(log);

    reopen_and_compare(&model, dir.path()).unwrap();
}

#[test]
fn segments_are_preallocated_for_small_writes_but_not_during_a_bulk_load() {
    const SEGMENT_BYTES: usize = 1 << 20;

    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut log = super::open(dir.path(), SEGMENT_BYTES, DiskSpace::unchecked()).unwrap();
    let mut append = |length| {
        write_step(&mut log.writer, &mut model, &Step::append(1, &[length])).unwrap();
        log.writer.is_active_segment_preallocated()
    };

    until("the first preallocated segment is in use", || append(10));
    let was_preallocated = [SEGMENT_BYTES / 5; 20].map(&mut append);
    assert_eq!(was_preallocated[5..], [false; 15]);
    until("small writes get a preallocated segment again", || append(10));

    drop(log);
    reopen_and_compare(&model, dir.path()).unwrap();
}

#[test]
fn all_writes_are_rejected_after_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let mut model = Model::new();
    let mut log = open_log(dir.path()).unwrap();
    write_step(&mut log.writer, &mut model, &Step::append(1, &[700])).unwrap();
    let model_before_failure = model.clone();

    // Move the directory away, so that the next segment cannot be created.
    let moved_dir = dir.path().with_extension("moved");
    std::fs::rename(dir.path(), &moved_dir).unwrap();
    assert!(write_step(&mut log.writer, &mut model, &Step::append(1, &[TEST_SEGMENT_BYTES])).is_err());
    std::fs::rename(&moved_dir, dir.path()).unwrap();

    assert!(log.writer.write(&[Change::Truncate { group: 1, from: 0 }]).is_err());
    assert!(log.reader.fatal_error().is_some());
    drop(log);

    reopen_and_compare(&model_before_failure, dir.path()).unwrap();
}
