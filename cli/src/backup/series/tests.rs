use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::super::manifest::ClusterManifest;
use super::*;
use crate::store::StoreLocation;

/// A temporary backup destination.
struct Destination {
    dir: tempfile::TempDir,
    store: Store,
}

fn our_origin() -> BackupOrigin {
    BackupOrigin::for_cluster("ours".into())
}

impl Destination {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreLocation::Folder(dir.path().to_owned()), AccessMode::Writing)
            .await
            .unwrap();
        Self { dir, store }
    }

    /// Writes an unfinished backup.
    async fn begin(&self, origin: &BackupOrigin, keep: usize) -> (NewBackup, PathBuf) {
        let backup = NewBackup::begin(&self.store, origin, keep.try_into().unwrap())
            .await
            .unwrap();
        let folder = self.dir.path().join(&backup.record.folder);
        fs::create_dir_all(folder.join("collections/a")).unwrap();
        for file in ["group-1-00000.part", "group-1-00001.part#1", "group-1.json"] {
            fs::write(folder.join("collections/a").join(file), "x").unwrap();
        }
        (backup, folder)
    }

    /// Writes a finished backup, and deletes older ones.
    async fn back_up(&self, origin: &BackupOrigin, keep: usize) -> PathBuf {
        let (backup, folder) = self.begin(origin, keep).await;
        let cluster_manifest = ClusterManifest {
            format: FORMAT_VERSION,
            collections: BTreeMap::new(),
            aliases: BTreeMap::new(),
        };
        manifest::write(&backup.store, MANIFEST, &cluster_manifest)
            .await
            .unwrap();
        backup.delete_older(&self.store).await.unwrap();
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
            .set_modified(SystemTime::now() - 2 * INACTIVITY_TIMEOUT)
            .unwrap();
    }
}

#[tokio::test]
async fn rotation_counts_finished_backups_and_keeps_running_ones() {
    let destination = Destination::new().await;
    let oldest = destination.back_up(&our_origin(), 9).await;
    let older = destination.back_up(&our_origin(), 9).await;
    let (_, abandoned) = destination.begin(&our_origin(), 9).await;
    let (_, running) = destination.begin(&our_origin(), 9).await;
    let damaged = destination.back_up(&our_origin(), 9).await;
    for folder in [&older, &abandoned, &running] {
        abandon(folder);
    }

    fs::write(running.join("collections/a/group-1-00001.part#1"), "more").unwrap();
    fs::write(damaged.join(MANIFEST), "x").unwrap();
    let newest = destination.back_up(&our_origin(), 2).await;
    let remaining = [oldest, older, abandoned, running, damaged, newest].map(|folder| folder.exists());
    assert_eq!(remaining, [false, true, false, true, true, true]);
}

#[tokio::test]
async fn rotation_keeps_unrelated_files_and_backups() {
    let destination = Destination::new().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let root = destination.dir.path();
    destination
        .back_up(&BackupOrigin::for_cluster("theirs".into()), 9)
        .await;
    destination
        .back_up(
            &BackupOrigin {
                collection_uid: Some(1),
                ..our_origin()
            },
            9,
        )
        .await;
    fs::remove_file(destination.back_up(&our_origin(), 9).await.join(ORIGIN)).unwrap();
    for name in ["before-the-upgrade", "2001-01-01T000000.000000Z"] {
        fs::rename(destination.back_up(&our_origin(), 9).await, root.join(name)).unwrap();
    }

    let linked = destination.back_up(&our_origin(), 9).await;
    fs::rename(&linked, elsewhere.path().join("moved")).unwrap();
    std::os::unix::fs::symlink(elsewhere.path().join("moved"), linked).unwrap();
    let future = root.join("2999-01-01T000000.000000Z");
    fs::rename(destination.back_up(&our_origin(), 9).await, &future).unwrap();

    let record = OriginRecord {
        format: FORMAT_VERSION,
        folder: "2999-01-01T000000.000000Z".into(),
        origin: our_origin(),
    };
    manifest::write(&destination.store, &format!("{}/{ORIGIN}", record.folder), &record)
        .await
        .unwrap();
    abandon(root);
    let mut expected = [files(root), files(elsewhere.path())].concat();

    let old = destination.back_up(&our_origin(), 9).await;
    std::os::unix::fs::symlink(elsewhere.path().join("moved/collections/a"), old.join("collections/b")).unwrap();
    for foreign in ["notes.txt", "collections/a/group-photo.json"] {
        fs::write(old.join(foreign), "x").unwrap();
        expected.push(old.join(foreign));
    }

    expected.extend(files(&destination.back_up(&our_origin(), 1).await));
    let mut remaining = [files(root), files(elsewhere.path())].concat();
    remaining.sort();
    expected.sort();
    assert_eq!(remaining, expected);
}

#[test]
fn manifests_are_deleted_first_and_the_origin_last() {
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
