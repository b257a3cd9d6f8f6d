use super::*;

fn open(folder: &TempDir) -> ModelFiles {
    ModelFiles::open(&folder.path().join("models"), DiskSpace::unchecked())
}

fn digest(content: &[u8]) -> Digest {
    blake3::hash(content).into()
}

fn part(content: &[u8], range: std::ops::Range<usize>) -> UploadModelFileRequest {
    let (size_bytes, offset, data) = (content.len() as u64, range.start as u64, content[range].to_vec());
    UploadModelFileRequest {
        digest: digest(content).to_vec(),
        size_bytes,
        offset,
        data,
    }
}

fn count(folder: &TempDir, name: &str) -> usize {
    fs::read_dir(folder.path().join("models").join(name)).map_or(0, Iterator::count)
}

#[test]
fn only_the_next_part_counts_and_only_a_whole_file_is_served() {
    let (folder, content) = (TempDir::new().unwrap(), b"0123456789");
    let files = open(&folder);
    let answers = [0..0, 4..8, 0..4, 0..4, 6..10, 0..0].map(|range| files.store(&part(content, range)).unwrap());
    assert_eq!(answers, [0, 0, 4, 4, 4, 4]);
    assert_eq!(
        files.read(digest(content), 0).unwrap_err().reason,
        Reason::ModelNotFound
    );
    assert_eq!(files.store(&part(content, 4..10)).unwrap(), 10);
    assert_eq!(files.store(&part(b"", 0..0)).unwrap(), 0);
    assert!(files.verify(digest(b"")).unwrap());
    files.store(&part(b"unfinished", 0..3)).unwrap();
    std::mem::forget(files);
    let files = open(&folder);
    assert_eq!(
        (files.store(&part(content, 0..0)).unwrap(), count(&folder, "partial")),
        (10, 0)
    );
    assert_eq!(
        [7, 10, u64::MAX >> 1].map(|offset| files.read(digest(content), offset).unwrap()),
        ["789", "", ""]
    );
}

#[test]
fn a_file_without_its_digest_is_deleted() {
    let (folder, content) = (TempDir::new().unwrap(), b"weights");
    let files = open(&folder);
    let lie = UploadModelFileRequest {
        data: b"WEIGHTS".to_vec(),
        ..part(content, 0..7)
    };
    assert_eq!(files.store(&lie).unwrap_err().fields[0].0, "digest");
    assert_eq!((count(&folder, "partial"), count(&folder, "files")), (0, 0));
    files.store(&part(content, 0..7)).unwrap();
    // A lie about the size does not replace it.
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
fn unfinished_files_are_bounded_and_leave_the_reserve_free() {
    let folder = TempDir::new().unwrap();
    let files = open(&folder);
    let begin = |n: usize, size_bytes| {
        files.store(&UploadModelFileRequest {
            size_bytes,
            ..part(&n.to_le_bytes(), 0..1)
        })
    };
    assert!(begin(100, MAX_MODEL_FILE_BYTES).is_ok() && begin(101, MAX_MODEL_FILE_BYTES - 1000).is_ok());
    assert_eq!(begin(102, 1001).unwrap_err().reason, Reason::Overloaded);
    assert_eq!((0..20).filter(|n| begin(*n, 8).is_ok()).count(), MAX_PARTIAL.0 - 2);
    assert!(
        files
            .state
            .lock()
            .make_room(8, Instant::now() + ABANDONED_AFTER)
            .is_ok()
    );
    assert_eq!(count(&folder, "partial"), 0);
    let tight = ModelFiles::open(folder.path(), DiskSpace::with_free(100, 105));
    assert_eq!(
        tight.store(&part(b"123456", 0..1)).unwrap_err().reason,
        Reason::DiskFull
    );
    assert_eq!(tight.store(&part(b"12345", 0..5)).unwrap(), 5);
}

#[test]
fn files_of_dropped_models_go_at_once_and_unused_ones_after_an_hour() {
    let folder = TempDir::new().unwrap();
    let (files, contents) = (open(&folder), [b"stay", b"drop", b"prep", b"none"]);
    contents
        .iter()
        .for_each(|content| assert_eq!(files.store(&part(*content, 0..4)).unwrap(), 4));
    files.store(&part(b"unfinished", 0..3)).unwrap();
    let ([stay, dropped, prepared, _], now) = (contents.map(|content| digest(content)), Instant::now());
    let left = || contents.map(|content| files.has(digest(content), 4));
    files.sweep(&[stay, dropped].into(), &[prepared].into(), now);
    assert_eq!(left(), [true; 4]);
    files.sweep(&[stay].into(), &[prepared].into(), now);
    assert_eq!((left(), count(&folder, "partial")), ([true, false, true, true], 1));
    files.sweep(&[stay].into(), &[prepared].into(), now + KEEP_UNUSED);
    assert_eq!((left(), count(&folder, "partial")), ([true, false, true, false], 0));
}

#[test]
fn a_file_that_arrives_just_before_its_model_is_dropped_goes_at_once() {
    let folder = TempDir::new().unwrap();
    let (files, none, now) = (open(&folder), HashSet::new(), Instant::now());
    files.sweep(&[digest(b"late")].into(), &none, now);
    files.store(&part(b"late", 0..4)).unwrap();
    files.sweep(&none, &none, now);
    assert!(!files.has(digest(b"late"), 4));
}

#[test]
fn a_client_that_leaves_projections_behind_only_locks_itself_out() {
    let folder = tempfile::tempdir().unwrap();
    let files = ModelFiles::open(folder.path(), DiskSpace::unchecked());
    let send = |client: u8, n: u8, bytes| files.store_for(Some(client.into()), &part(&[client, n], 0..bytes));
    let until_refused = |client, bytes| (0..99).take_while(|n| send(client, *n, bytes).is_ok()).count();
    assert_eq!((until_refused(1, 2), until_refused(2, 1)), MAX_OF_CLIENT);
    send(3, 0, 2).unwrap();
    files.sweep(&[blake3::hash(&[1, 0]).into()].into(), &HashSet::new(), Instant::now());
    assert!(
        send(1, 100, 2).is_ok() && send(1, 101, 2).is_err(),
        "a field has taken over one of its files"
    );
}
