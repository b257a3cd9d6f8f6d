use std::os::unix::fs::symlink;

use super::*;
use crate::fixture::Fixture;

const CONTENT: &str = "image";

/// Creates `lib/a.jpg` with an extended attribute, and returns its move to `destination`.
fn plan_move(fixture: &Fixture, destination: PathBuf) -> Move {
    fixture.write("lib/a.jpg", CONTENT);
    fixture.set_xattr("lib/a.jpg", "user.xdg.tags", "wedding");
    let digest = blake3::hash(CONTENT.as_bytes());
    Move::new(&fixture.path("lib/a.jpg"), destination, None, digest)
}

/// Returns a fixture in which `lib/a.jpg` was moved to `out/a.jpg`.
fn moved() -> (Fixture, Move) {
    let fixture = Fixture::new(&[]);
    let planned = plan_move(&fixture, fixture.path("out/a.jpg"));
    planned.apply().unwrap();
    (fixture, planned)
}

#[test]
#[cfg(target_os = "linux")]
fn a_move_between_file_systems_preserves_all_metadata_or_fails() {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;
    use std::time::{Duration, UNIX_EPOCH};

    let fixture = Fixture::new(&[]);
    let other_disk = Fixture::in_folder(Path::new("/dev/shm"));
    let planned = plan_move(&fixture, other_disk.path("a.jpg"));
    let modified = UNIX_EPOCH + Duration::new(1_000_000_000, 123_456_789);
    let file = File::open(planned.source()).unwrap();
    file.set_modified(modified).unwrap();
    file.set_permissions(Permissions::from_mode(0o440)).unwrap();
    let xattrs = Xattrs::read(planned.source()).unwrap();
    let assert_intact = |path: &Path| {
        let metadata = path.metadata().unwrap();
        assert_eq!(metadata.mode() & 0o7777, 0o440);
        assert_eq!(metadata.modified().unwrap(), modified);
        assert!(xattrs.missing_from(&Xattrs::read(path).unwrap()).is_empty());
    };

    match planned.apply() {
        Ok(()) => {
            assert_intact(planned.destination());
            assert_eq!(planned.revert().unwrap(), RevertOutcome::Restored);
        }
        // Before Linux 6.6, tmpfs has no extended attributes for users.
        Err(error) => assert!(error.to_string().contains("user.xdg.tags"), "{error}"),
    }

    assert_intact(planned.source());
    assert_eq!(std::fs::read_dir(&other_disk.root).unwrap().count(), 0);
}

#[test]
fn reverting_never_removes_the_only_complete_copy() {
    let obstacles: [fn(&Fixture); 5] = [
        |fixture| {
            std::fs::remove_dir(fixture.path("lib")).unwrap();
            symlink(fixture.path("out"), fixture.path("lib")).unwrap();
        },
        |fixture| symlink(fixture.path("out/a.jpg"), fixture.path("lib/a.jpg")).unwrap(),
        |fixture| std::fs::hard_link(fixture.path("out/a.jpg"), fixture.path("lib/a.jpg")).unwrap(),
        |fixture| fixture.write("lib/a.jpg", "another image"),
        |fixture| fixture.write("lib/a.jpg", CONTENT),
    ];
    for (index, obstruct) in obstacles.into_iter().enumerate() {
        let (fixture, applied) = moved();
        obstruct(&fixture);

        assert!(applied.revert().is_err(), "obstacle {index}");
        assert!(applied.is_at_destination(), "obstacle {index}");
    }
}

#[test]
fn reverting_removes_the_second_copy_of_an_interrupted_move() {
    let (_fixture, applied) = moved();
    applied.copy(applied.destination(), applied.source()).unwrap();

    assert_eq!(applied.revert().unwrap(), RevertOutcome::InPlace);
    assert!(applied.is_at_source());
    assert!(!exists(applied.destination()));
}

#[test]
fn a_file_in_a_renamed_destination_is_missing_until_the_folder_is_back() {
    let (fixture, applied) = moved();
    std::fs::rename(fixture.path("out"), fixture.path("renamed")).unwrap();
    assert_eq!(applied.revert().unwrap(), RevertOutcome::Missing);

    fixture.write("lib/a.jpg", "another image");
    assert_eq!(applied.revert().unwrap(), RevertOutcome::Missing);

    std::fs::remove_file(fixture.path("lib/a.jpg")).unwrap();
    std::fs::rename(fixture.path("renamed"), fixture.path("out")).unwrap();
    assert_eq!(applied.revert().unwrap(), RevertOutcome::Restored);
}
