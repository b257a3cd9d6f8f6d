use super::*;
use crate::sources::failure::Failure;
use crate::tally::ContainerOutcome;

fn source_file(id: &str, bytes: u64, modified: u64) -> SourceFile {
    SourceFile {
        id: id.into(),
        stamp: Stamp { bytes, modified },
        ..SourceFile::default()
    }
}

fn indexed(id: &str, modified: u64) -> (String, IndexedFile) {
    (
        id.to_owned(),
        IndexedFile::new(Stamp { bytes: 5, modified }, blake3::hash(b"1")),
    )
}

#[test]
fn digest_is_reused_only_for_an_unchanged_stamp() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("sub/record");
    let mut record = IndexRecord {
        file: Some(file.clone()),
        journal: Journal::open(Some(&file)),
        ..Default::default()
    };
    let digest = blake3::hash(b"1");
    let future = u64::MAX / 2;
    record.apply_results(&mut Tally {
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
        ..Tally::default()
    });
    record.forget(&["gone".to_owned()]);
    record.write(vec![1, 255]).unwrap();
    assert_eq!(Journal::open(Some(&file)).unacknowledged, [indexed("sent", 7)]);

    let text = std::fs::read_to_string(file).unwrap();
    let record = parse(&text).unwrap();
    assert!(record.is_current(&[1, 255]) && !record.is_current(&[]) && !record.is_current(&[2]));
    assert_eq!(record.digest(&source_file("a b.jpg", 5, 7)), Some(digest));
    let others = [
        ("a b.jpg", 6, 7),
        ("a b.jpg", 5, 8),
        ("b", 5, 7),
        ("new", 5, future),
        ("failed", 5, 7),
    ];
    for (id, bytes, modified) in others {
        assert_eq!(record.digest(&source_file(id, bytes, modified)), None, "{id}");
    }
    assert_eq!(
        ["new", "gone", "sent"].map(|id| record.has_digest(id, digest.as_bytes())),
        [true, false, false]
    );
    assert!(!record.has_digest("new", b"2"));
    // Damaged lines and records of other versions are ignored.
    assert_eq!(parse(&text.replace("5 7 ", "5 x ")).unwrap().indexed.len(), 2);
    assert!(parse(&text.replace(HEADER, "omma indexed 1")).is_none());
}

#[test]
fn concurrent_runs_merge_their_changes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("record");
    let open = || {
        let mut record = IndexRecord {
            file: Some(file.clone()),
            journal: Journal::open(Some(&file)),
            ..Default::default()
        };
        record.reload();
        record
    };
    let mut first = open();
    first.set(["edited", "gone", "ours"].map(|id| indexed(id, 7)));
    first.write(vec![1]).unwrap();
    let mut second = open();
    second.set([indexed("edited", 8), indexed("theirs", 8)]);
    second.forget(&["gone".to_owned()]);
    second.write(vec![2]).unwrap();
    first.set([indexed("ours", 9)]);
    first.write(vec![3]).unwrap();
    assert_eq!(
        open().indexed,
        [indexed("edited", 8), indexed("theirs", 8), indexed("ours", 9)].into()
    );
    assert!(
        !first.is_current(&[3]),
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
                parts: frames,
                decoded: Some(video.stamp),
            },
        )]
        .into()
    };
    let mut record = IndexRecord::default();
    let frames = vec![indexed("a.mp4#t=0.0", 7), indexed("a.mp4#t=2.0", 7)];
    record.apply_results(&mut Tally {
        indexed: frames,
        containers: videos(2),
        ..Tally::default()
    });
    let mut record = parse(&record.serialize()).unwrap();
    assert!(record.has_container(&video) && record.parts()["a.mp4"].len() == 2);
    assert!(!record.has_container(&source_file("a.mp4", 6, 7)));
    record.apply_results(&mut Tally {
        containers: videos(3),
        ..Tally::default()
    });
    assert!(record.parts().is_empty(), "the third frame was never sent");
    record.forget(["a.mp4#t=2.0".to_owned()].iter());
    assert!(!record.has_container(&video));
}
