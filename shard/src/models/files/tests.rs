use super::*;

fn open(directory: &TempDir) -> ModelFiles {
    ModelFiles::open(&directory.path().join("models"), DiskSpace::unchecked())
}

fn digest(content: &[u8]) -> Digest {
    blake3::hash(content).into()
}

fn part(content: &[u8], range: std::ops::Range<usize>) -> UploadModelFileRequest {
    UploadModelFileRequest {
        digest: digest(content).to_vec(),
        size_bytes: content.len() as u64,
        offset: range.start as u64,
        data: content[range].to_vec(),
    }
}

fn registered(metadata_version: u64, digests: &[Digest]) -> RegisteredFiles {
    RegisteredFiles {
        metadata_version,
        digests: digests.iter().copied().collect(),
    }
}

fn file_count(directory: &TempDir, name: &str) -> usize {
    fs::read_dir(directory.path().join("models").join(name)).map_or(0, Iterator::count)
}

#[test]
fn out_of_order_parts_are_ignored_and_only_complete_files_are_served() {
    let directory = TempDir::new().unwrap();
    let content = b"0123456789";
    let files = open(&directory);
    let stored_bytes = [0..0, 4..8, 0..4, 0..4, 6..10, 0..0].map(|range| files.store(&part(content, range)).unwrap());
    assert_eq!(stored_bytes, [0, 0, 4, 4, 4, 4]);
    assert_eq!(
        files.read(digest(content), 0).unwrap_err().reason,
        Reason::ModelNotFound
    );

    assert_eq!(files.store(&part(content, 4..10)).unwrap(), 10);
    assert_eq!(files.store(&part(b"", 0..0)).unwrap(), 0);
    assert!(files.verify(digest(b"")).unwrap());
    files.store(&part(b"unfinished", 0..3)).unwrap();

    // Simulate a crash, which leaves the partial file behind.
    std::mem::forget(files);
    let files = open(&directory);
    assert_eq!(
        (
            files.store(&part(content, 0..0)).unwrap(),
            file_count(&directory, "partial")
        ),
        (10, 0)
    );
    assert_eq!(
        [7, 10, u64::MAX >> 1].map(|offset| files.read(digest(content), offset).unwrap()),
        ["789", "", ""]
    );
}

#[test]
fn a_file_that_does_not_match_its_digest_is_deleted() {
    let directory = TempDir::new().unwrap();
    let content = b"weights";
    let files = open(&directory);
    let wrong_content = UploadModelFileRequest {
        data: b"WEIGHTS".to_vec(),
        ..part(content, 0..7)
    };
    assert_eq!(files.store(&wrong_content).unwrap_err().fields[0].0, "digest");
    assert_eq!(
        (file_count(&directory, "partial"), file_count(&directory, "files")),
        (0, 0)
    );
    files.store(&part(content, 0..7)).unwrap();

    // An upload with the wrong size does not replace the file.
    assert!(
        files
            .store(&UploadModelFileRequest {
                size_bytes: 3,
                ..part(content, 0..3)
            })
            .is_err()
    );
    assert!(files.verify(digest(content)).unwrap());

    fs::write(files.path(digest(content)), b"weighty").unwrap();
    assert!(!files.verify(digest(content)).unwrap());
    assert_eq!(files.store(&part(content, 0..0)).unwrap(), 0);
}

#[test]
fn partial_files_are_bounded_and_leave_the_disk_reserve_free() {
    let directory = TempDir::new().unwrap();
    let files = open(&directory);
    let begin = |n: usize, size_bytes| {
        files.store(&UploadModelFileRequest {
            size_bytes,
            ..part(&n.to_le_bytes(), 0..1)
        })
    };
    assert!(begin(100, MAX_MODEL_FILE_BYTES).is_ok() && begin(101, MAX_MODEL_FILE_BYTES - 1000).is_ok());
    assert_eq!(begin(102, 1001).unwrap_err().reason, Reason::Overloaded);
    assert_eq!((0..20).filter(|n| begin(*n, 8).is_ok()).count(), MAX_PARTIAL_FILES - 2);
    assert!(
        files
            .state
            .lock()
            .make_room(8, Instant::now() + ABANDONED_AFTER)
            .is_ok()
    );
    assert_eq!(file_count(&directory, "partial"), 0);

    let nearly_full = ModelFiles::open(directory.path(), DiskSpace::with_free(100, 105));
    assert_eq!(
        nearly_full.store(&part(b"123456", 0..1)).unwrap_err().reason,
        Reason::DiskFull
    );
    assert_eq!(nearly_full.store(&part(b"12345", 0..5)).unwrap(), 5);
}

#[test]
fn files_of_deleted_models_are_removed_at_once_and_unused_files_after_an_hour() {
    let directory = TempDir::new().unwrap();
    let files = open(&directory);
    let contents = [b"stay", b"drop", b"prep", b"none"];
    for content in contents {
        assert_eq!(files.store(&part(content, 0..4)).unwrap(), 4);
    }
    files.store(&part(b"unfinished", 0..3)).unwrap();

    let [stay, dropped, prepared, _] = contents.map(|content| digest(content));
    let now = Instant::now();
    let remaining = || contents.map(|content| files.contains(digest(content), 4));
    files.sweep(registered(1, &[stay, dropped]), &[prepared].into(), now);
    assert_eq!(remaining(), [true; 4]);
    files.sweep(registered(1, &[stay]), &[prepared].into(), now);
    assert_eq!(remaining(), [true, false, true, true]);
    assert_eq!(file_count(&directory, "partial"), 1);

    files.sweep(registered(1, &[stay]), &[prepared].into(), now + UNUSED_TTL);
    assert_eq!(remaining(), [true, false, true, false]);
    assert_eq!(file_count(&directory, "partial"), 0);
}

#[test]
fn a_file_that_arrives_just_before_its_model_is_deleted_is_removed_at_once() {
    let directory = TempDir::new().unwrap();
    let files = open(&directory);
    let none = HashSet::new();
    let now = Instant::now();

    files.sweep(registered(1, &[digest(b"late")]), &none, now);
    files.store(&part(b"late", 0..4)).unwrap();
    files.sweep(registered(1, &[]), &none, now);
    assert!(!files.contains(digest(b"late"), 4));
}

#[test]
fn a_client_that_leaves_projections_behind_only_locks_itself_out() {
    let directory = tempfile::tempdir().unwrap();
    let files = ModelFiles::open(directory.path(), DiskSpace::unchecked());
    let send = |client: u8, n: u8, bytes| files.store_for_client(Some(client.into()), &part(&[client, n], 0..bytes));
    let accepted_count = |client, bytes| (0..99).take_while(|n| send(client, *n, bytes).is_ok()).count();
    assert_eq!(accepted_count(1, 2), MAX_FILES_PER_CLIENT);
    assert_eq!(accepted_count(2, 1), MAX_PARTIAL_FILES_PER_CLIENT);
    send(3, 0, 2).unwrap();
    files.sweep(
        registered(1, &[blake3::hash(&[1, 0]).into()]),
        &HashSet::new(),
        Instant::now(),
    );
    assert!(
        send(1, 100, 2).is_ok() && send(1, 101, 2).is_err(),
        "a field has taken over one of its files"
    );
}

#[test]
fn a_file_that_was_unregistered_while_the_node_was_down_is_deleted_once_the_metadata_is_current() {
    let directory = TempDir::new().unwrap();
    let files = open(&directory);
    for content in [b"old", b"new"] {
        files.store(&part(content, 0..3)).unwrap();
    }
    files.sweep(registered(5, &[digest(b"old")]), &HashSet::new(), Instant::now());

    let files = open(&directory);
    for (metadata_version, expected) in [(4, [true, true]), (6, [false, true])] {
        files.sweep(registered(metadata_version, &[]), &HashSet::new(), Instant::now());
        assert_eq!(
            [b"old", b"new"].map(|content| files.contains(digest(content), 3)),
            expected
        );
    }
}
