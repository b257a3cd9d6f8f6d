use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::super::manifest::ClusterManifest;
use super::*;
use crate::store::BackupLocation;

/// A place with backups.
struct Place {
    dir: tempfile::TempDir,
    store: Store,
}

fn ours() -> Origin {
    Origin::cluster("ours".into())
}

impl Place {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(BackupLocation::Folder(dir.path().to_owned()), Purpose::Writing)
            .await
            .unwrap();
        Self { dir, store }
    }

    /// Writes an unfinished backup.
    async fn begin(&self, origin: &Origin, keep: usize) -> (Newest, PathBuf) {
        let newest = Newest::begin(&self.store, origin, keep.try_into().unwrap())
            .await
            .unwrap();
        let folder = self.dir.path().join(&newest.record.folder);
        fs::create_dir_all(folder.join("collections/a")).unwrap();
        for file in ["group-1-00000.part", "group-1-00001.part#1", "group-1.json"] {
            fs::write(folder.join("collections/a").join(file), "x").unwrap();
        }
        (newest, folder)
    }

    /// Writes a finished backup, and deletes older ones.
    async fn back_up(&self, origin: &Origin, keep: usize) -> PathBuf {
        let (newest, folder) = self.begin(origin, keep).await;
        let whole = ClusterManifest {
            format: FORMAT,
            collections: BTreeMap::new(),
            aliases: BTreeMap::new(),
        };
        manifest::write(&newest.store, MANIFEST, &whole).await.unwrap();
        newest.delete_older(&self.store).await.unwrap();
        folder
    }
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = walkdir::WalkDir::new(folder)
        .sort_by_file_name()
        .into_iter()
        .map(Result::unwrap);
    entries
        .filter(|entry| entry.file_type().is_file())
        .map(walkdir::DirEntry::into_path)
        .collect()
}

fn abandon(folder: &Path) {
    for file in files(folder) {
        File::open(file)
            .unwrap()
            .set_modified(SystemTime::now() - 2 * ABANDONED_AFTER)
            .unwrap();
    }
}

#[tokio::test]
async fn only_finished_backups_count_and_running_ones_stay() {
    let place = Place::new().await;
    let oldest = place.back_up(&ours(), 9).await;
    let older = place.back_up(&ours(), 9).await;
    let (_, abandoned) = place.begin(&ours(), 9).await;
    let (_, running) = place.begin(&ours(), 9).await;
    let damaged = place.back_up(&ours(), 9).await;
    [&older, &abandoned, &running]
        .into_iter()
        .for_each(|folder| abandon(folder));
    fs::write(running.join("collections/a/group-1-00001.part#1"), "more").unwrap();
    fs::write(damaged.join(MANIFEST), "x").unwrap();
    let newest = place.back_up(&ours(), 2).await;
    let left = [oldest, older, abandoned, running, damaged, newest].map(|folder| folder.exists());
    assert_eq!(left, [false, true, false, true, true, true]);
}

#[tokio::test]
async fn what_is_not_an_older_backup_of_the_series_stays() {
    let place = Place::new().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let root = place.dir.path();
    place.back_up(&Origin::cluster("theirs".into()), 9).await;
    place
        .back_up(
            &Origin {
                collection_uid: Some(1),
                ..ours()
            },
            9,
        )
        .await;
    fs::remove_file(place.back_up(&ours(), 9).await.join(ORIGIN)).unwrap();
    for name in ["before-the-upgrade", "2001-01-01T000000.000000Z"] {
        fs::rename(place.back_up(&ours(), 9).await, root.join(name)).unwrap();
    }
    let linked = place.back_up(&ours(), 9).await;
    fs::rename(&linked, elsewhere.path().join("moved")).unwrap();
    std::os::unix::fs::symlink(elsewhere.path().join("moved"), linked).unwrap();
    let future = root.join("2999-01-01T000000.000000Z");
    fs::rename(place.back_up(&ours(), 9).await, &future).unwrap();
    let record = Record {
        format: FORMAT,
        folder: "2999-01-01T000000.000000Z".into(),
        origin: ours(),
    };
    manifest::write(&place.store, &format!("{}/{ORIGIN}", record.folder), &record)
        .await
        .unwrap();
    abandon(root);
    let mut expected = [files(root), files(elsewhere.path())].concat();

    let old = place.back_up(&ours(), 9).await;
    std::os::unix::fs::symlink(elsewhere.path().join("moved/collections/a"), old.join("collections/b")).unwrap();
    for foreign in ["notes.txt", "collections/a/group-photo.json"] {
        fs::write(old.join(foreign), "x").unwrap();
        expected.push(old.join(foreign));
    }
    expected.extend(files(&place.back_up(&ours(), 1).await));
    let mut left = [files(root), files(elsewhere.path())].concat();
    left.sort();
    expected.sort();
    assert_eq!(left, expected);
}

#[test]
fn a_half_deleted_backup_is_unfinished_and_still_known() {
    let mut paths = [
        ORIGIN,
        "collections/a/group-1-00000.part",
        "collections/a/manifest.json",
        MANIFEST,
    ];
    paths.sort_by_key(|path| deletion_rank(path));
    assert_eq!(
        paths,
        [
            MANIFEST,
            "collections/a/manifest.json",
            "collections/a/group-1-00000.part",
            ORIGIN
        ]
    );
}
