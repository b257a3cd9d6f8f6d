use std::os::unix::fs::symlink;

use super::*;
use crate::fixture::Fixture;
use crate::libraries::UserFolders;

const KEPT: &str = "kept/original.jpg";

/// Checks `image` against `kept`, with `root` as the indexed folder. The fixture is the user's home folder.
fn check_movable(
    fixture: &Fixture,
    root: &str,
    image: &str,
    kept: &str,
    strictness: Strictness,
) -> Result<CheckedAttachments, SkipReason> {
    let user_folders = UserFolders {
        home: Some(fixture.root.clone()),
        config: Some(fixture.path(".config")),
        data: Some(fixture.path(".local/share")),
    };
    let scope = ScanScope {
        roots: vec![fixture.path(root)],
        excluded: Vec::new(),
        user_folders: &user_folders,
    };
    let mut file_checker = FileSystemChecker::new(&scope, &[fixture.path(image)], strictness).unwrap();

    let image = file_checker.snapshot(&fixture.path(image)).unwrap();
    let kept = file_checker.snapshot(&fixture.path(kept)).unwrap();
    file_checker.check_movable(&image, &kept, &|path| path.ends_with("shoe_small.jpg"))
}

fn skip_reason(fixture: &Fixture, root: &str, image: &str) -> Option<SkipReason> {
    check_movable(fixture, root, image, KEPT, Strictness::Lossless).err()
}

#[test]
fn anything_named_after_an_image_in_its_folder_keeps_it_in_place() {
    for name in [
        "shoe.on1",
        "SHOE.XMP",
        "shoe.jpg.unheard-of",
        "shoe.jpg_original",
        "shoe.CR3",
        "shoe.mov",
        "shoe",
        "._shoe.jpg",
        ".shoe.jpg.comment",
        "shoe_01.jpg.xmp",
        "shoe-edited.jpg",
        "shoe notes.txt",
        "shoe.jpg.d/settings",
    ] {
        let fixture = Fixture::new(&[KEPT, "lib/shoe.jpg", &format!("lib/{name}")]);

        let reason = skip_reason(&fixture, "lib", "lib/shoe.jpg");

        assert!(
            matches!(reason, Some(SkipReason::HasExtraData(_))),
            "{name}: {reason:?}"
        );
    }
}

#[test]
fn a_sidecar_only_moves_if_the_kept_file_has_an_identical_one() {
    let fixture = Fixture::new(&[KEPT, "lib/shoe.jpg"]);
    let moving = |strictness| {
        let checked_attachments = check_movable(&fixture, "lib", "lib/shoe.jpg", KEPT, strictness).ok()?;
        Some(checked_attachments.sidecars.len())
    };
    fixture.write("lib/shoe.xmp", "English and German");

    fixture.write("kept/original.xmp", "English");
    assert_eq!(moving(Strictness::Lossless), None);
    assert_eq!(moving(Strictness::EvenIfDifferent), Some(0));

    fixture.write("kept/original.xmp", "English and German");
    assert_eq!(moving(Strictness::Lossless), Some(1));

    fixture.set_xattr("lib/shoe.xmp", "user.comment", "final");
    assert_eq!(moving(Strictness::Lossless), None);
}

#[test]
fn a_sidecar_that_a_raw_file_shares_stays_with_it() {
    let fixture = Fixture::new(&[KEPT, "lib/shoe.jpg"]);
    for stem in ["lib/shoe", "kept/original"] {
        fixture.write(&format!("{stem}.nef"), "raw");
        fixture.write(&format!("{stem}.xmp"), "edits");
    }

    let checked_attachments = check_movable(&fixture, "lib", "lib/shoe.jpg", KEPT, Strictness::Lossless).unwrap();

    assert!(checked_attachments.sidecars.is_empty());
}

#[test]
fn the_kept_file_must_have_every_extended_attribute() {
    let fixture = Fixture::new(&[KEPT, "lib/shoe.jpg"]);
    let lacks_tag = Some(SkipReason::HasExtraData(vec![
        "the extended attribute user.any".to_owned(),
    ]));

    fixture.set_xattr("lib/shoe.jpg", "user.any", "red");
    assert_eq!(skip_reason(&fixture, "lib", "lib/shoe.jpg"), lacks_tag);
    fixture.set_xattr(KEPT, "user.any", "blue");
    assert_eq!(skip_reason(&fixture, "lib", "lib/shoe.jpg"), lacks_tag);
    fixture.set_xattr(KEPT, "user.any", "red");
    assert_eq!(skip_reason(&fixture, "lib", "lib/shoe.jpg"), None);
}

#[test]
fn companions_in_other_folders_are_found_from_any_part_of_a_dataset() {
    let image = "set/images/train/IMG_0001.jpg";
    for companion in [
        "set/labels/train/IMG_0001.txt",
        "set/Annotations/img_0001.xml",
        "set/masks/train/IMG_0001.jpg",
        "set/gtFine/IMG_0001_color.png",
        "set/truth/gt_IMG_0001.txt",
        "set/unheard-of/train/IMG_0001.png",
        "set/unheard-of/IMG_0001_points.bin",
        "set/images/train/@eaDir/IMG_0001.jpg@SynoEAStream",
        "set/images/train/CaptureOne/Settings153/IMG_0001.jpg.cos",
        "set/images/train/.comments/IMG_0001.jpg.xml",
        "set/__MACOSX/images/train/._IMG_0001.jpg",
    ] {
        let fixture = Fixture::new(&[KEPT, image, companion]);
        for root in ["set", "set/images", "set/images/train"] {
            let expected = SkipReason::HasCompanion(fixture.path(companion));
            assert_eq!(skip_reason(&fixture, root, image), Some(expected), "{root}");
        }
    }
}

#[test]
fn a_mask_stays_although_another_mask_is_identical() {
    for mask in ["set/masks/1.png", "set/1_mask.png", "set/unheard-of/1.png"] {
        let fixture = Fixture::new(&[KEPT, "set/images/1.jpg", mask]);

        assert!(skip_reason(&fixture, "set", mask).is_some(), "{mask}");
    }
}

#[test]
fn a_document_that_names_an_image_keeps_it_in_place() {
    let image = "set/photos/Café 1.jpg";
    let utf16: Vec<u8> = "\u{feff}Café 1.jpg".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let documents: [(&str, &[u8]); 8] = [
        ("set/photos/.picasa.ini", "[Café 1.jpg]\nstar=yes".as_bytes()),
        ("set/photos/descript.ion", &utf16),
        ("set/photos/album.bin", "\0\u{1}xCafé 1.jpgx".as_bytes()),
        ("set/metadata.csv", "file_name\nphotos/Cafe\u{301} 1.JPG".as_bytes()),
        ("set/train.csv", "id,label\nCafé 1,cup".as_bytes()),
        ("set/annotations/all.json", br#"{"file_name": "Caf\u00e9 1.jpg"}"#),
        ("set/ImageSets/Main/cup.txt", "Café 1 -1".as_bytes()),
        ("set/photos/site/index.html", b"<img src=../Caf%C3%A9%201.jpg>"),
    ];
    for (document, content) in documents {
        let fixture = Fixture::new(&[KEPT, image]);
        fixture.write(document, content);

        for root in ["set", "set/photos"] {
            let expected = SkipReason::Referenced(fixture.path(document));
            assert_eq!(skip_reason(&fixture, root, image), Some(expected), "{root}");
        }
    }
}

#[test]
fn a_table_of_labels_that_cannot_be_searched_keeps_the_dataset_in_place() {
    let fixture = Fixture::new(&[KEPT, "lib/set/a.jpg", "lib/set/metadata.parquet", "lib/trip/a.jpg"]);
    let expected = SkipReason::PossiblyReferenced(fixture.path("lib/set/metadata.parquet"));

    assert_eq!(skip_reason(&fixture, "lib", "lib/set/a.jpg"), Some(expected));
    assert_eq!(skip_reason(&fixture, "lib", "lib/trip/a.jpg"), None);
}

#[test]
fn plain_copies_in_ordinary_folders_are_cleared() {
    let fixture = Fixture::new(&[
        KEPT,
        ".git/HEAD",
        "history.db",
        "lib/2019.07 St. Ives/IMG_0001.jpg",
        "lib/2019.07 St. Ives/IMG_0001 (1).jpg",
        "lib/2019.07 St. Ives/IMG_00012.xmp",
        "lib/2019.07 St. Ives/shoe.jpg",
        "lib/2019.07 St. Ives/shoe-2.jpg",
        "lib/2019.07 St. Ives/shoe_small.jpg",
        "lib/2020/IMG_0001.jpg",
        "lib/2020/IMG_0001.CR2",
        "lib/2020/@eaDir/IMG_0001.jpg@SynoEAStream",
        "lib/2021/IMG_0001.HEIC",
        "lib/2021/IMG_0001.MOV",
        "lib/2021/IMG_0001.AAE",
        "lib/Masks of Venice/IMG_0001.jpg",
        "lib/shoe/shoe.jpg",
        "lib/.Trash-1000/info/shoe.jpg.trashinfo",
    ]);
    for clutter in [".DS_Store", "Thumbs.db"] {
        fixture.write(&format!("lib/2019.07 St. Ives/{clutter}"), "IMG_0001.jpg shoe.jpg");
    }
    fixture.write("lib/2020/.picasa.ini", "[IMG_0001.jpg]");
    fixture.write("lib/2020/IMG_0001.xmp", "<name>IMG_0001.jpg</name>");
    fixture.write("lib/notes.txt", "I lost a shoe in the sea. See horseshoe.jpg.");
    fixture.write("lib/duplicates.csv", "id,preferred_id\nshoe.jpg,original.jpg");

    for name in ["IMG_0001.jpg", "IMG_0001 (1).jpg", "shoe.jpg"] {
        let image = format!("lib/2019.07 St. Ives/{name}");
        assert_eq!(skip_reason(&fixture, "lib", &image), None, "{name}");
    }
}

#[test]
fn a_stray_copy_of_a_labeled_image_is_cleared() {
    let labeled = "lib/set/images/shoe.jpg";
    let stray = "lib/Downloads/shoe.jpg";
    let fixture = Fixture::new(&[labeled, stray, "lib/set/labels/shoe.txt", "lib/set/other/shoe.png"]);

    assert!(check_movable(&fixture, "lib", stray, labeled, Strictness::Lossless).is_ok());
    assert!(check_movable(&fixture, "lib", labeled, stray, Strictness::Lossless).is_err());
}

#[test]
fn a_copy_next_to_the_album_of_the_kept_file_is_cleared() {
    let kept = "lib/wedding/1.jpg";
    let fixture = Fixture::new(&[kept, "lib/wedding.jpg"]);

    assert!(check_movable(&fixture, "lib", "lib/wedding.jpg", kept, Strictness::Lossless).is_ok());
}

/// Asserts that `image` stays because of `evidence`, whatever the strictness and the indexed folder are.
fn assert_in_library(fixture: &Fixture, image: &str, evidence: &str) {
    let folder = Path::new(image).parent().unwrap().to_str().unwrap();
    for root in ["lib", folder] {
        for strictness in [Strictness::Lossless, Strictness::EvenIfDifferent] {
            let reason = check_movable(fixture, root, image, KEPT, strictness).err();
            let evidence = fixture.path(evidence);
            assert_eq!(reason, Some(SkipReason::InLibrary { evidence }), "{root}");
        }
    }
}

#[test]
fn no_file_leaves_a_package() {
    for extension in [
        "photoslibrary",
        "photolibrary",
        "aplibrary",
        "cocatalog",
        "fcpbundle",
        "app",
        "key",
        "photoslibrary copy",
        "photoslibrary 2",
        "photoslibrary.bak",
        "aplibrary-old",
    ] {
        let package = format!("lib/My Things.{extension}");
        let image = format!("{package}/originals/4/a.jpg");

        assert_in_library(&Fixture::new(&[KEPT, &image]), &image, &package);
    }
}

#[test]
fn no_file_leaves_a_folder_with_a_database_or_a_marker() {
    let image = "lib/managed/a/b/c/d/a.jpg";
    for name in [
        "digikam4.db",
        "metadata.db",
        "Catalog.lrcat",
        "Managed Catalog.mcat",
        "Library6.iPhoto",
        ".mylio_root",
        "Shoot.cosessiondb",
        "zotero.sqlite",
        "database/Photos.sqlite",
        "Contents/Info.plist",
        ".git",
        ".dvc",
        ".immich",
    ] {
        let evidence = format!("lib/managed/{name}");

        assert_in_library(&Fixture::new(&[KEPT, image, &evidence]), image, &evidence);
    }

    let fixture = Fixture::new(&[KEPT, image]);
    fixture.write("lib/managed/index.unheard-of", "SQLite format 3\0");
    assert_in_library(&fixture, image, "lib/managed/index.unheard-of");
}

#[test]
fn no_file_leaves_a_catalog_that_is_stored_elsewhere() {
    for catalog in [
        "lib/Lightroom/Catalog.lrcat",
        ".config/darktable/library.db",
        ".local/share/shotwell/data/photo.db",
    ] {
        let fixture = Fixture::new(&[KEPT, "lib/Wedding/a.jpg", "lib/Downloads/a.jpg"]);
        fixture.write(catalog, "SQLite format 3\0lib/Wedding/\0\u{1}JPGa.jpg2024");

        assert_in_library(&fixture, "lib/Wedding/a.jpg", catalog);
        assert_eq!(skip_reason(&fixture, "lib", "lib/Downloads/a.jpg"), None);
    }
}

#[test]
fn links_and_their_targets_stay() {
    let fixture = Fixture::new(&[KEPT, "lib/a.jpg", "lib/b.jpg", "lib/.album/c.jpg"]);
    symlink("../a.jpg", fixture.path("lib/.album/best")).unwrap();
    symlink(".album/c.jpg", fixture.path("lib/d.jpg")).unwrap();
    std::fs::hard_link(fixture.path("lib/b.jpg"), fixture.path("outside.jpg")).unwrap();

    for image in ["lib/a.jpg", "lib/b.jpg", "lib/d.jpg"] {
        let reason = check_movable(&fixture, "lib", image, KEPT, Strictness::EvenIfDifferent).err();
        assert_eq!(reason, Some(SkipReason::Linked), "{image}");
    }
}

#[test]
fn no_file_leaves_a_library_without_an_extension() {
    for library in ["lib/iPhoto Library", "lib/iPhoto Library copy", "lib/app/node_modules"] {
        let image = format!("{library}/Originals/2009/a.jpg");

        assert_in_library(&Fixture::new(&[KEPT, &image]), &image, library);
    }
}

#[test]
fn a_file_in_a_trash_or_cache_folder_replaces_no_file_outside_of_it() {
    let image = "lib/album/a.jpg";
    for name in [
        "Trash",
        ".Trash-1000",
        "$RECYCLE.BIN",
        "#recycle",
        "Recently Deleted",
        ".cache",
        "ImageCache",
        "tmp",
        "build",
    ] {
        let folder = format!("lib/{name}");
        let kept = format!("{folder}/files/a.jpg");
        let neighbor = format!("{folder}/b.jpg");
        let fixture = Fixture::new(&[image, &kept, &neighbor, "lib/build/CACHEDIR.TAG"]);

        for strictness in [Strictness::Lossless, Strictness::EvenIfDifferent] {
            let reason = check_movable(&fixture, "lib", image, &kept, strictness).err();
            assert_eq!(reason, Some(SkipReason::KeptInTrashOrCache(fixture.path(&folder))));
        }
        assert!(
            check_movable(&fixture, "lib", &kept, image, Strictness::Lossless).is_ok(),
            "{name}"
        );
        assert!(
            check_movable(&fixture, "lib", &neighbor, &kept, Strictness::Lossless).is_ok(),
            "{name}"
        );
    }
}

#[test]
fn an_image_does_not_leave_its_class_in_a_dataset() {
    let kept = "lib/pets/train/cat/a.jpg";
    for (image, expected) in [
        ("lib/pets/train/dog/a.jpg", Some(SkipReason::InClassFolder)),
        ("lib/pets/val/dog/a.jpg", Some(SkipReason::InClassFolder)),
        ("lib/pets/train/cat/b.jpg", None),
        ("lib/test/dog/a.jpg", None),
    ] {
        let fixture = Fixture::new(&[kept, image]);

        let reason = check_movable(&fixture, "lib", image, kept, Strictness::Lossless).err();

        assert_eq!(reason, expected, "{image}");
    }
}

#[test]
fn a_title_is_not_taken_for_a_folder_of_annotations() {
    for (folder, expected) in [
        ("Visit Ann", None),
        ("Golf GT", None),
        ("gt", Some(SkipReason::IsAnnotation)),
        ("train gt", Some(SkipReason::IsAnnotation)),
        ("GT images", Some(SkipReason::IsAnnotation)),
        ("Ground Truth", Some(SkipReason::IsAnnotation)),
    ] {
        let image = format!("lib/{folder}/a.jpg");
        let fixture = Fixture::new(&[KEPT, &image]);

        assert_eq!(skip_reason(&fixture, "lib", &image), expected, "{folder}");
    }
}
