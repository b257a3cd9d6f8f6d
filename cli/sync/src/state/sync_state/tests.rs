use super::*;
use crate::pass_results::ContainerOutcome;
use crate::sources::failure::Failure;

fn source_file(id: &str, bytes: u64, mtime_nanos: u64) -> SourceFile {
    SourceFile {
        id: id.into(),
        stat: FileStat { bytes, mtime_nanos },
        ..SourceFile::default()
    }
}

fn indexed(id: &str, mtime_nanos: u64) -> (String, IndexedFile) {
    (
        id.to_owned(),
        IndexedFile::new(FileStat { bytes: 5, mtime_nanos }, blake3::hash(b"1")),
    )
}

#[test]
fn digest_is_reused_only_for_an_unchanged_stamp() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("sub/record");
    let mut sync_state = SyncState {
        file: Some(file.clone()),
        journal: Journal::open(Some(&file)),
        ..Default::default()
    };
    let digest = blake3::hash(b"1");
    let future = u64::MAX / 2;
    sync_state.apply_results(&mut PassResults {
        indexed: vec![
            indexed("a b.jpg", 7),
            indexed("new", future),
            indexed("gone", 7),
            indexed("failed", 7),
        ],
        unacknowledged: [indexed("sent", 7)].into(),
        failures: vec![Failure {
            id: "failed".into(),
            reason: String::new(),
        }],
        ..PassResults::default()
    });
    sync_state.forget(&["gone".to_owned()]);
    sync_state.save(vec![1, 255]).unwrap();
    assert_eq!(Journal::open(Some(&file)).unacknowledged, [indexed("sent", 7)]);

    let text = std::fs::read_to_string(file).unwrap();
    let sync_state = parse(&text).unwrap();
    assert!(
        sync_state.matches_collection_digest(&[1, 255])
            && !sync_state.matches_collection_digest(&[])
            && !sync_state.matches_collection_digest(&[2])
    );
    assert_eq!(
        sync_state.digest_if_unchanged(&source_file("a b.jpg", 5, 7)),
        Some(digest)
    );
    let others = [
        ("a b.jpg", 6, 7),
        ("a b.jpg", 5, 8),
        ("b", 5, 7),
        ("new", 5, future),
        ("failed", 5, 7),
    ];
    for (id, bytes, mtime_nanos) in others {
        assert_eq!(
            sync_state.digest_if_unchanged(&source_file(id, bytes, mtime_nanos)),
            None,
            "{id}"
        );
    }
    assert_eq!(
        ["new", "gone", "sent"].map(|id| sync_state.has_digest(id, digest.as_bytes())),
        [true, false, false]
    );
    assert!(!sync_state.has_digest("new", b"2"));
    // Damaged lines and records of other versions are ignored.
    assert_eq!(parse(&text.replace("5 7 ", "5 x ")).unwrap().indexed.len(), 2);
    assert!(parse(&text.replace(HEADER, "omma indexed 1")).is_none());
}

#[test]
fn concurrent_runs_merge_their_changes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("record");
    let open = || {
        let mut sync_state = SyncState {
            file: Some(file.clone()),
            journal: Journal::open(Some(&file)),
            ..Default::default()
        };
        sync_state.reload();
        sync_state
    };
    let mut first = open();
    first.insert_entries(["edited", "gone", "ours"].map(|id| indexed(id, 7)));
    first.save(vec![1]).unwrap();
    let mut second = open();
    second.insert_entries([indexed("edited", 8), indexed("theirs", 8)]);
    second.forget(&["gone".to_owned()]);
    second.save(vec![2]).unwrap();
    first.insert_entries([indexed("ours", 9)]);
    first.save(vec![3]).unwrap();
    assert_eq!(
        open().indexed,
        [indexed("edited", 8), indexed("theirs", 8), indexed("ours", 9)].into()
    );
    assert!(
        !first.matches_collection_digest(&[3]),
        "it has not looked up the files of the other run"
    );
}

#[test]
fn video_is_complete_only_with_all_its_frames() {
    let video = source_file("a.mp4", 5, 7);
    let videos = |frames| {
        [(
            "a.mp4".to_owned(),
            ContainerOutcome {
                kind: crate::ContainerKind::Video,
                part_count: frames,
                stat_when_decoded: Some(video.stat),
                sidecar_fingerprint: 0,
            },
        )]
        .into()
    };
    let mut sync_state = SyncState::default();
    let frames = vec![indexed("a.mp4#t=0.0", 7), indexed("a.mp4#t=2.0", 7)];
    sync_state.apply_results(&mut PassResults {
        indexed: frames,
        containers: videos(2),
        ..PassResults::default()
    });
    let mut sync_state = parse(&sync_state.serialize()).unwrap();
    assert!(sync_state.is_container_unchanged(&video) && sync_state.parts_by_container()["a.mp4"].len() == 2);
    assert!(!sync_state.is_container_unchanged(&source_file("a.mp4", 6, 7)));
    sync_state.apply_results(&mut PassResults {
        containers: videos(3),
        ..PassResults::default()
    });
    assert!(
        sync_state.parts_by_container().is_empty(),
        "the third frame was never sent"
    );
    sync_state.forget(["a.mp4#t=2.0".to_owned()].iter());
    assert!(!sync_state.is_container_unchanged(&video));
}

#[test]
fn version_3_opens_and_its_images_may_have_expired() {
    let digest = blake3::hash(b"1");
    let lines = format!(
        "omma indexed 3\n01ff\nprefix \nfolder /photos\nvideo 5 7 1 0 a.mp4\n5 7 {digest} a.mp4#t=0.0\n\
         5> 7~ {digest}! b c.jpg\n"
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("state");
    for can_expire in [false, true] {
        std::fs::write(&file, format!("{lines}checksum {}\n", blake3::hash(lines.as_bytes()))).unwrap();
        let mut sync_state = SyncState {
            file: Some(file.clone()),
            journal: Journal::open(Some(&file)),
            can_expire,
            ..Default::default()
        };
        assert_eq!(sync_state.reload(), Some(vec![1, 255]));
        assert!(sync_state.is_renamed("b c.jpg") && sync_state.parts_by_container()["a.mp4"].len() == 1);

        sync_state.insert_entries([indexed("b c.jpg", 8), indexed("new.jpg", 8)]);
        sync_state.save(Vec::new()).unwrap();
        let saved = parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
        assert_eq!(
            ["a.mp4#t=0.0", "b c.jpg", "new.jpg"].map(|id| saved.may_have_expired(id, &digest)),
            [can_expire, can_expire, false]
        );
    }
}

#[test]
fn version_4_opens() {
    let digest = blake3::hash(b"1");
    let lines = format!(
        "omma indexed 4\n01ff\nprefix \nfolder /photos\nvideo 5 7 1 0 a.mp4\n5 7 {digest} a.mp4#t=0.0\n\
         5> 7~ {digest}! b c.jpg\npruned 9 5 7 {digest} gone away.jpg\n"
    );
    let saved = parse(&format!("{lines}checksum {}\n", blake3::hash(lines.as_bytes()))).unwrap();

    assert_eq!((&saved.collection_digest[..], saved.indexed.len()), (&[1, 255][..], 2));
    assert!(saved.is_renamed("b c.jpg") && saved.may_have_expired("b c.jpg", &digest));
    assert_eq!(saved.parts_by_container()["a.mp4"].len(), 1);
    assert_eq!(saved.pruned["gone away.jpg"].file.digest, digest);
}

#[test]
fn pruned_files_are_kept_in_private_for_as_long_as_the_server_remembers_them() {
    use std::os::unix::fs::PermissionsExt;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("collection/state");
    let mut sync_state = SyncState {
        file: Some(file.clone()),
        journal: Journal::open(Some(&file)),
        ..Default::default()
    };
    sync_state.insert_entries(["away", "back"].map(|id| indexed(id, 7)));
    sync_state.mark_pruned(&["away".to_owned(), "back".to_owned()]);
    sync_state.insert_entries([indexed("back", 7)]);
    let (id, entry) = indexed("long gone", 7);
    let pruned_at = SystemTime::now() - omma_common::limits::MISSING_IMAGE_RETENTION * 2;
    sync_state.pruned.insert(id, PrunedFile::new(entry, pruned_at));
    sync_state.save(Vec::new()).unwrap();

    let saved = parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
    assert_eq!(saved.indexed, [indexed("back", 7)].into());
    assert_eq!(saved.pruned.keys().collect::<Vec<_>>(), ["away"]);
    for path in [&file, file.parent().unwrap()] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}
