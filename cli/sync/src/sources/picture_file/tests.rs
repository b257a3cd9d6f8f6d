use super::*;
use crate::sources::left_out::parse_pattern;

fn write(folder: &Path, name: &str, bytes: &[u8]) {
    let path = folder.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, bytes).unwrap();
}

fn list(folder: &Path) -> Listing {
    list_selected(folder, &FileSelection::default())
}

fn ids(listing: &Listing) -> Vec<&str> {
    listing.files.iter().map(|f| f.id.as_str()).collect()
}

#[test]
fn pictures_are_found_by_name_or_content() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name, bytes| write(folder.path(), name, bytes);
    write("b.JPG", b"damaged, but it says that it is one");
    write("sub/a", b"\x89PNG\r\n\x1a\n0123");
    write("sub/notes.txt", b"text");
    write("sub/IMG_1.PSD", b"8BPS");
    write(".hidden/c.jpg", b"");
    write("@eaDir/b.JPG/SYNOPHOTO_THUMB_M.jpg", b"");
    write("old/d.jpg", b"");
    write("empty", b"");
    let exclude = Exclude::new(vec![parse_pattern("old").unwrap()], Path::new(""));
    let selection = FileSelection {
        prefix: "p/".into(),
        exclude,
        ..FileSelection::default()
    };
    let listing = list_selected(folder.path(), &selection);
    assert_eq!(ids(&listing), ["p/b.JPG", "p/sub/a"]);
    assert_eq!(listing.files[1].name, Path::new("sub/a"));
    assert_eq!(
        (listing.files[1].stamp.bytes, listing.files[1].stamp.modified > 0),
        (12, true)
    );
    assert_eq!(
        listing.unreadable,
        [Unreadable {
            id: "p/sub/IMG_1.PSD".into(),
            format: "Photoshop"
        }]
    );
    let counts = [
        LeftOutReason::NoPicture,
        LeftOutReason::Hidden,
        LeftOutReason::ServiceFolder,
        LeftOutReason::Excluded,
    ]
    .map(|why| listing.left_out.count(why));
    assert_eq!(
        (counts, listing.failures.len(), listing.unsure.len()),
        ([2, 1, 1, 1], 0, 0)
    );
}

#[test]
fn a_folder_that_is_not_there_is_a_failure_and_nothing_is_known_of_it() {
    let listing = list(Path::new("/no/such/folder"));
    assert_eq!(
        (listing.files.len(), listing.failures.len(), listing.unsure),
        (0, 1, vec![String::new()])
    );
}

#[cfg(unix)]
#[test]
fn linked_folders_are_followed_once_and_loops_end() {
    use std::os::unix::fs::symlink;
    let disk = tempfile::tempdir().unwrap();
    let pictures = disk.path().join("pictures");
    let other = disk.path().join("other");
    write(&pictures, "z/a.jpg", b"x");
    write(&other, "sub/b.jpg", b"x");
    write(&other, "single.jpg", b"x");
    let link = |to: &Path, at: &str| symlink(to, pictures.join(at)).unwrap();
    link(&other, "m");
    link(&other.join("sub"), "n");
    link(&other.join("single.jpg"), "one.jpg");
    // Into itself, around itself, in a circle, and nowhere.
    link(&pictures.join("z"), "a");
    link(disk.path(), "up");
    symlink(&pictures, other.join("back")).unwrap();
    link(Path::new("/no/such/disk"), "gone");
    let listing = list(&pictures);
    assert_eq!(ids(&listing), ["m/single.jpg", "m/sub/b.jpg", "one.jpg", "z/a.jpg"]);
    assert_eq!(
        (
            listing.left_out.count(LeftOutReason::LinkedFolder),
            listing.left_out.count(LeftOutReason::BrokenLink)
        ),
        (4, 1)
    );
    assert_eq!(listing.unsure, ["gone"]);

    // As if the disk were not there.
    std::fs::remove_dir_all(other.join("sub")).unwrap();
    std::fs::create_dir_all(pictures.join("y/usb")).unwrap();
    std::fs::create_dir(other.join("sub")).unwrap();
    std::fs::remove_file(pictures.join("m")).unwrap();
    for litter in [".DS_Store", "not mounted.txt", "@eaDir/a.jpg"] {
        write(&pictures.join("y/usb"), litter, b"");
    }
    assert_eq!(list(&pictures).empty_folders, ["y/", "y/usb/", "n/"]);
}

#[test]
fn ids_may_be_those_of_a_folder_around() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), "2024/may/a.jpg", b"");
    let selection = FileSelection {
        base: folder.path().canonicalize().ok(),
        ..FileSelection::default()
    };
    let listing = list_selected(&folder.path().join("2024"), &selection);
    assert_eq!(
        (ids(&listing), listing.scope.as_str()),
        (vec!["2024/may/a.jpg"], "2024/")
    );
    assert_eq!(listing.files[0].name, Path::new("may/a.jpg"));
    let files = [folder.path().join("2024/may/a.jpg")];
    assert_eq!(ids(&list_files(&files, &selection)), ["2024/may/a.jpg"]);
}

#[test]
fn files_may_be_named_one_by_one() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), "sub/a.jpg", b"");
    write(folder.path(), "notes.txt", b"text");
    let files = ["sub/a.jpg", "notes.txt", "none.jpg"].map(|name| folder.path().join(name));
    let listing = list_files(&files, &FileSelection::default());
    assert_eq!((ids(&listing), listing.failures.len()), (vec!["a.jpg"], 2));
}
