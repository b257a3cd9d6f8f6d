//! Tests `omma duplicates clean` and its `--undo` on hand-written cases. The `random` module adds random folders and
//! faults.

mod random;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use omma_client::attributes::string;
use omma_client::proto::{Field, NewImage, VectorSpace};
use omma_client::{embedding_update, image_from_content};
use omma_integration_tests::images::{jpeg, scene};

use crate::home::Home;

const XMP_WITH_KEYWORD: &str =
    "<rdf:RDF><rdf:Description><dc:subject><rdf:li>holiday</rdf:li></dc:subject></rdf:Description></rdf:RDF>";

/// The hash and modification time of each file. For a symbolic link, the hash of its target path.
type FolderSnapshot = BTreeMap<PathBuf, (blake3::Hash, Option<std::time::SystemTime>)>;

fn snapshot(folder: &Path) -> Result<FolderSnapshot> {
    let mut files = FolderSnapshot::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten() {
        let path = entry?.path();
        if path.is_symlink() {
            files.insert(
                path.clone(),
                (blake3::hash(path.read_link()?.as_os_str().as_encoded_bytes()), None),
            );
        } else if path.is_dir() {
            files.extend(snapshot(&path)?);
        } else {
            files.insert(
                path.clone(),
                (blake3::hash(&std::fs::read(&path)?), Some(path.metadata()?.modified()?)),
            );
        }
    }
    Ok(files)
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    std::fs::create_dir_all(path.parent().unwrap_or(path))?;
    Ok(std::fs::write(path, bytes)?)
}

fn image_count(home: &Home) -> Result<usize> {
    Ok(home.json("list -n 0")?["images"].as_array().map_or(0, Vec::len))
}

#[tokio::test(flavor = "multi_thread")]
async fn redundant_files_move_with_their_sidecars_and_are_restored_with_their_attributes() -> Result<()> {
    let home = Home::start("clean").await?;
    let folder = home.folder.join("photos");
    let large_file = jpeg(&scene(10), 92)?;
    let with_comment = super::with_segment(&large_file, 0xFE, "A comment");

    for (name, bytes) in [
        ("a.jpg", jpeg(&scene(1), 92)?),
        ("a.xmp", XMP_WITH_KEYWORD.into()),
        ("old/a,1.jpg", jpeg(&scene(1), 92)?),
        ("old/a,1.jpg.xmp", XMP_WITH_KEYWORD.into()),
        ("old/c.jpg", jpeg(&scene(1), 92)?),
        ("old/c.aae", "what Apple Photos has done to it".into()),
        ("b.jpg", with_comment),
        ("old/a.jpg", large_file),
        ("old/d.jpg", jpeg(&scene(10), 80)?),
    ] {
        write(&folder.join(name), bytes)?;
    }

    let before = snapshot(&folder)?;
    home.expect_success("index photos", "")?;
    home.expect_success("update a.jpg old/a,1.jpg --set price=5", "")?;
    home.expect_success("duplicates", "3 copies are redundant")?;
    let output = home.expect_failure("duplicates clean", "--yes")?;
    ensure!(
        output.contains("2 files (") && output.contains("lacks: c.aae"),
        "{output}"
    );
    ensure!(snapshot(&folder)? == before);

    let conflicting_file = home.folder.join("shared/Trash/files/a.jpg");
    write(&conflicting_file, "older")?;
    home.expect_success("duplicates clean --yes", "Moved 2 files")?;
    ensure!((snapshot(&folder)?.len(), image_count(&home)?) == (6, 4) && std::fs::read(&conflicting_file)? == b"older");
    let trash_info = std::fs::read_to_string(home.folder.join("shared/Trash/info/2-a.jpg.trashinfo"))?;
    ensure!(trash_info.contains("photos/old/a.jpg\nDeletionDate=2"), "{trash_info}");
    ensure!(!home.expect_success("index photos", "4 unchanged")?.contains("missing"));

    write(&folder.join("old/a.jpg"), "newer")?;
    home.expect_failure("duplicates clean --undo", "another file has its name")?;
    std::fs::remove_file(folder.join("old/a.jpg"))?;
    home.expect_success("duplicates clean --undo", "Brought back 1 file")?;
    ensure!(snapshot(&folder)? == before && snapshot(&home.folder.join("shared"))?.len() == 1);
    ensure!(
        home.json("list --where price=5")?["images"].as_array().map(Vec::len) == Some(2) && image_count(&home)? == 6
    );
    home.expect_success("duplicates clean --undo", "nothing to undo")?;

    home.expect_success("duplicates hide old/d.jpg", "")?;
    home.expect_success("duplicates clean --hidden --yes", "No file can be moved")?;
    home.expect_success(
        "duplicates clean --hidden --even-if-different --to moved --yes",
        "Moved 1 file",
    )?;
    ensure!(home.folder.join("moved/old/d.jpg").exists());

    std::fs::rename(home.folder.join("moved"), home.folder.join("renamed"))?;
    home.expect_failure("duplicates clean --undo", "is missing")?;
    std::fs::rename(home.folder.join("renamed"), home.folder.join("moved"))?;
    home.expect_success("duplicates clean --undo", "Brought back 1 file")?;
    home.expect_success("duplicates clean --undo", "nothing to undo")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copy_of_a_file_is_never_redundant() -> Result<()> {
    let home = Home::start("only-file").await?;
    let path = |name: &str| home.folder.join(name);
    write(&path("library/new/1.jpg"), jpeg(&scene(1), 90)?)?;
    write(&path("library/2.jpg"), jpeg(&scene(2), 90)?)?;
    home.expect_success("index library/new", "")?;
    home.expect_success("index library", "")?;
    ensure!(home.json("duplicates")?["redundant_files"] == 0, "one file has two ids");

    home.expect_success("delete -c photos 1.jpg", "")?;
    std::fs::rename(path("library/new"), path("library/renamed"))?;
    home.expect_success("index library", "missing")?;
    home.expect_success("duplicates --csv", "new/1.jpg,false,not_missing")?;
    std::fs::rename(path("library/renamed"), path("library/new"))?;
    home.expect_success("index library", "missing")?;
    home.expect_success("duplicates --csv", "renamed/1.jpg,false,not_missing")?;

    write(&path("backup/2.jpg"), jpeg(&scene(2), 90)?)?;
    home.expect_success("index backup", "--prefix backup/")?;
    home.expect_success("index backup --prefix backup/", "")?;
    let summary = home.expect_success("duplicates", "1 copy is redundant")?;
    ensure!(summary.contains("move it to the trash"), "{summary}");
    home.expect_success("duplicates hide --all", "2 images")?;
    home.expect_success("search --id new/1.jpg --where folder='backup'", "backup/2.jpg")?;
    ensure!(
        !home
            .expect_success("search --id new/1.jpg", "2.jpg")?
            .contains("backup/")
    );

    home.expect_success("duplicates clean --yes", "Moved 1 file")?;
    ensure!(path("library/2.jpg").exists() && !path("backup/2.jpg").exists());
    home.expect_success("duplicates clean --undo", "1 file")?;
    home.expect_success("duplicates clean library --yes", "Moved 1 file")?;
    ensure!(
        !path("library/2.jpg").exists() && path("backup/2.jpg").exists(),
        "of two identical files, the one in the given folder must be moved"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cleaning_a_backup_folder_keeps_library_images_and_is_reversible() -> Result<()> {
    let home = Home::start("clean-backup").await?;
    for name in ["library/a.jpg", "library/a(1).jpg", "backup/a.jpg", "backup/a(1).jpg"] {
        write(&home.folder.join(name), jpeg(&scene(1), 90)?)?;
    }
    write(&home.folder.join("backup/b.jpg"), jpeg(&scene(2), 90)?)?;
    for command in [
        "index library",
        "index backup",
        "delete -c photos b.jpg",
        "index backup --prefix backup/",
        "duplicates",
    ] {
        home.expect_success(command, "")?;
    }

    home.expect_failure("duplicates clean --to library/moved --yes", "inside an indexed folder")?;
    home.expect_success("duplicates clean backup --yes", "Moved 2 files")?;
    ensure!(super::commands::pluck(&home.json("list")?["images"], "/id") == ["a(1).jpg", "a.jpg", "backup/b.jpg"]);
    home.expect_success("index backup --prefix backup/", "1 unchanged")?;
    home.expect_success("duplicates clean --undo", "2 files")?;
    write(&home.folder.join("backup/a.jpg"), jpeg(&scene(3), 90)?)?;
    home.expect_success("index backup --prefix backup/", "1 replaced")
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn hiding_does_not_bypass_checks_and_undo_preserves_updates() -> Result<()> {
    let home = Home::start("clean-hidden").await?;
    let path = |name: &str| home.folder.join("photos").join(name);
    let copies = [
        "more/plain.jpg",
        "more/sold.jpg",
        "more/listed.jpg",
        "more/My.photoslibrary/managed.jpg",
    ];

    for (seed, copy) in (1..).zip(copies) {
        let content = jpeg(&scene(seed), 90)?;
        let name = copy.rsplit('/').next().unwrap_or(copy);
        write(&path(name), &content)?;
        write(&path(copy), &content)?;
    }

    write(&path("more/.picasa.ini"), "[listed.jpg]\nstar=yes")?;
    home.expect_success("index photos", "")?;
    home.expect_success("update plain.jpg more/plain.jpg --set price=5", "")?;
    home.expect_success("duplicates", "")?;
    home.expect_success(&format!("duplicates hide {}", copies.join(" ")), "")?;
    home.expect_success("update more/sold.jpg --set license=4711", "")?;

    let output = home.expect_success("duplicates clean --hidden --to out --yes", "Moved 1 file")?;
    for reason in [
        "the attribute license",
        ".picasa.ini refers to it",
        "another application",
    ] {
        ensure!(output.contains(reason), "{output}");
    }

    // The user copies the file back by hand, and gives its new image another price.
    std::fs::copy(home.folder.join("out/more/plain.jpg"), path("more/plain.jpg"))?;
    home.expect_success("index photos", "")?;
    home.expect_success("update more/plain.jpg --set price=9", "")?;
    home.expect_success("duplicates clean --undo", "")?;
    ensure!(super::commands::pluck(&home.json("list --where price=9")?["images"], "/id") == ["more/plain.jpg"]);

    home.expect_success("duplicates clean --hidden --even-if-different --to out --yes", "Moved")?;
    ensure!(!path("more/sold.jpg").exists() && !path("more/listed.jpg").exists());
    ensure!(path("more/My.photoslibrary/managed.jpg").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_stays_if_its_image_has_supplied_values_that_the_kept_image_lacks() -> Result<()> {
    let home = Home::start("clean-supplied").await?;
    let path = |id: &str| home.folder.join("photos").join(id);
    let names = ["plain.jpg", "shared.jpg", "embedded.jpg", "described.jpg"];
    for (seed, name) in (1..).zip(names) {
        let content = jpeg(&scene(seed), 90)?;
        write(&path(name), &content)?;
        write(&path(&format!("more/{name}")), &content)?;
    }
    home.expect_success("index photos", "")?;
    home.expect_success("duplicates", "4 copies are redundant")?;
    home.expect_success("duplicates hide --all", "")?;

    let omma = home.client().await?;
    let collection = omma.list_collections().await?.remove(0).name;
    let field = Field {
        name: "mine".to_owned(),
        vector_space: Some(VectorSpace {
            id: "mine".to_owned(),
            dimension: 2,
        }),
        ..Field::default()
    };
    omma.add_field(&collection, field).await?;

    let mut updates: Vec<NewImage> = ["shared.jpg", "more/shared.jpg", "more/embedded.jpg"]
        .into_iter()
        .map(|id| embedding_update(id, "mine", vec![0.6, 0.8]))
        .collect();
    let mut described = image_from_content("more/described.jpg", jpeg(&scene(4), 90)?);
    described
        .file_attributes
        .insert("software".to_owned(), string("a detector"));
    updates.push(described);
    omma.upsert_images(&collection, updates).await?;

    let output = home.expect_success("duplicates clean --hidden --to out --yes", "Moved 2 files")?;
    for reason in ["supplied embeddings", "the file attribute software"] {
        ensure!(output.contains(reason), "{output}");
    }
    ensure!(path("more/embedded.jpg").exists() && path("more/described.jpg").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_restores_the_frames_of_a_video_with_custom_sampling() -> Result<()> {
    let home = Home::start("clean-video").await?;
    let folder = home.folder.join("videos");
    std::fs::create_dir(&folder)?;
    // The default sampling would keep only the first frame of this still scene.
    let arguments = "-v error -f lavfi -i smptebars=s=128x128:d=1.4 -c:v mpeg4 a.mp4".split(' ');
    let Ok(status) = Command::new("ffmpeg").args(arguments).current_dir(&folder).status() else {
        omma_test_support::skip("ffmpeg");
        return Ok(());
    };
    ensure!(status.success());
    std::fs::copy(folder.join("a.mp4"), folder.join("b.mp4"))?;

    let list_ids = || anyhow::Ok(super::commands::pluck(&home.json("list")?["images"], "/id"));
    home.expect_success("index videos --min-change 0", "")?;
    let indexed_ids = list_ids()?;
    ensure!(indexed_ids.len() > 2, "{indexed_ids:?}");

    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates clean --yes", "Moved 1 file")?;
    assert_eq!(list_ids()?.len(), indexed_ids.len() / 2);
    home.expect_success("duplicates clean --undo", "Brought back 1 file")?;
    assert_eq!(list_ids()?, indexed_ids);
    Ok(())
}
