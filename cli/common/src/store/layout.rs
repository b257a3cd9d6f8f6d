//! Names of the files and folders of backups, on a disk and in a bucket.
//!
//! The images of each shard group (a Raft group that holds one partition of the data) are split into numbered *part*
//! files. With `--keep`, successive backups form a *series*, with one timestamped folder for each backup. The three
//! layouts are:
//!
//! ```text
//! one collection        all collections            a series (--keep)
//! group-1-00000.part    collections/NAME/…         TIME/origin.json
//! group-1.json          manifest.json              TIME/…
//! manifest.json
//! ```

use std::hash::{BuildHasher, RandomState};
use std::time::SystemTime;

use omma_common::ids::check_collection_name;

use super::location::StoreLocation;

/// The manifest of a whole backup. It is written last and deleted first, so it only exists in a complete backup.
pub const MANIFEST: &str = "manifest.json";
/// The file that records from which cluster and collection a backup in a series was taken. It is written first and
/// deleted last, so that even an incomplete backup can be recognized as part of its series.
pub const ORIGIN: &str = "origin.json";
/// The folder that has one subfolder per collection, in a backup of all collections.
pub const COLLECTIONS: &str = "collections/";

/// Returns the name of the manifest of one shard group.
pub fn group_manifest(group: u32) -> String {
    format!("group-{group}.json")
}

/// Returns the name for a new part file.
///
/// In a bucket, the name gets a random suffix. Buckets cannot be locked, so two concurrent backups could otherwise
/// overwrite each other's parts.
pub fn new_part_name(location: &StoreLocation, group: u32, number: usize) -> String {
    match location {
        StoreLocation::Folder(_) => format!("group-{group}-{number:05}.part"),
        StoreLocation::Bucket { .. } => {
            let random_suffix = RandomState::new().hash_one(());
            format!("group-{group}-{number:05}-{random_suffix}.part")
        }
    }
}

/// Returns the folder of one collection in a backup of all collections, or `None` if `name` is not a valid collection
/// name.
pub fn collection_folder(name: &str) -> Option<String> {
    check_collection_name(name)
        .ok()
        .map(|()| format!("{COLLECTIONS}{name}"))
}

/// Returns the folder name for a backup in a series, such as `2026-11-25T030000.123456Z`.
///
/// Names sort chronologically. Microseconds distinguish commands that a scheduler starts at the same time. Colons are
/// omitted because some file systems reject them.
pub fn timestamped_folder(time: SystemTime) -> String {
    humantime::format_rfc3339_micros(time).to_string().replace(':', "")
}

/// Returns whether `name` has the format of [`timestamped_folder`].
pub fn is_timestamped_folder(name: &str) -> bool {
    // Replace every digit with 0, and compare the result with a template.
    name.replace(|c: char| c.is_ascii_digit(), "0") == "0000-00-00T000000.000000Z"
}

/// Returns whether `path`, relative to the backup's folder, is a name that backups use, including temporary files.
pub fn is_backup_path(path: &str) -> bool {
    let file = match path.strip_prefix(COLLECTIONS).and_then(|rest| rest.split_once('/')) {
        Some((collection, file)) if check_collection_name(collection).is_ok() => file,
        _ => path,
    };
    is_backup_file(file) || is_temporary(file)
}

/// Returns whether `name` is a backup file that is still being written to disk: its final name, `#` and a number.
pub fn is_temporary(name: &str) -> bool {
    name.rsplit_once('#')
        .is_some_and(|(name, number)| is_backup_file(name) && is_number(number))
}

fn is_backup_file(name: &str) -> bool {
    match name.strip_prefix("group-").and_then(|rest| rest.split_once('.')) {
        Some((group, "json")) => is_number(group),
        // `numbers` is GROUP-PART on a disk, and GROUP-PART-RANDOM in a bucket.
        Some((numbers, "part")) => numbers.contains('-') && numbers.splitn(3, '-').all(is_number),
        _ => [MANIFEST, ORIGIN].contains(&name),
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn only_backup_files_are_recognized() {
        let folder = collection_folder("photos-1").unwrap();
        let [disk, bucket] = ["a", "s3://abc"].map(|location| StoreLocation::parse(location.as_ref()).unwrap());
        assert_ne!(new_part_name(&bucket, 3, 0), new_part_name(&bucket, 3, 0));
        for file in [
            MANIFEST.into(),
            ORIGIN.into(),
            group_manifest(12),
            new_part_name(&disk, 3, 123_456),
            new_part_name(&bucket, 3, 0),
        ] {
            for path in [
                file.clone(),
                format!("{file}#1"),
                format!("{folder}/{file}"),
                format!("{folder}/{file}#2"),
            ] {
                assert!(is_backup_path(&path), "{path}");
            }
            for path in [
                format!("{file}.old"),
                format!("{file}#"),
                format!("a/{file}"),
                format!("{folder}/a/{file}"),
            ] {
                assert!(!is_backup_path(&path), "{path}");
            }
        }
        for path in [
            "",
            "group-photo.json",
            "group-1.jpg",
            "group-1.part",
            "group-1-.part",
            "group-of-friends#1",
        ] {
            assert!(!is_backup_path(path), "{path}");
        }
        assert_eq!(["..", "a/b", ""].map(collection_folder), [None, None, None]);
    }

    #[test]
    fn folders_of_a_series_are_named_after_their_time() {
        let name = timestamped_folder(UNIX_EPOCH + Duration::from_millis(1_795_575_600_007));
        assert_eq!(name, "2026-11-25T030000.007000Z");
        assert!(
            is_timestamped_folder(&name)
                && !is_timestamped_folder(&format!("{name}-mine"))
                && !is_timestamped_folder("2026-11-25")
        );
    }
}
