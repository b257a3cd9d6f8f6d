//! The cache of the hub's own tools, such as `transformers`. Omma shares files with it by hard links, so a model is
//! fetched and stored once, and stays usable when either side deletes it.
//!
//! A repository's folder has the files in `blobs/DIGEST`, symbolic links to them in `snapshots/COMMIT/PATH`, and the
//! commit of each branch in `refs/BRANCH`.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use tokio::fs;

use super::listing::{HubFile, is_digest};

/// The cache's folder, by the variables that the hub's tools read. It may not exist.
pub(super) fn folder(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let places = [
        ("HF_HUB_CACHE", ""),
        ("HF_HOME", "hub"),
        ("XDG_CACHE_HOME", "huggingface/hub"),
        ("HOME", ".cache/huggingface/hub"),
    ];
    let below = |(name, path)| {
        variable(name)
            .filter(|value| !value.is_empty())
            .map(|v| Path::new(&v).join(path))
    };
    places.into_iter().find_map(below)
}

/// What the cache has of one repository.
#[derive(Debug)]
pub(super) struct CachedRepository {
    folder: PathBuf,
}

impl CachedRepository {
    /// `None` if there is no such cache: Omma does not create one.
    pub(super) fn open(cache: &Path, repository: &str) -> Option<Self> {
        cache.is_dir().then(|| Self {
            folder: cache.join(format!("models--{}", repository.replace('/', "--"))),
        })
    }

    /// The commit that a branch or tag had when it was last fetched.
    pub(super) fn commit(&self, revision: &str) -> Option<String> {
        std::fs::read_to_string(self.folder.join("refs").join(revision))
            .ok()
            .filter(|commit| is_digest(commit))
    }

    /// The files that it has of `commit`, which need not be all.
    pub(super) fn listing(&self, commit: &str) -> Vec<HubFile> {
        let file = |link: PathBuf| {
            let blob = link.read_link().ok()?;
            HubFile::new(
                link.file_name()?.to_str()?,
                link.metadata().ok()?.len(),
                blob.file_name()?.to_str()?,
            )
        };
        let entries = std::fs::read_dir(self.folder.join("snapshots").join(commit))
            .into_iter()
            .flatten()
            .flatten();
        entries.filter_map(|entry| file(entry.path())).collect()
    }

    /// The cache's copy of `file`, if it has one of the right size. Its content is not checked.
    pub(super) fn blob(&self, file: &HubFile) -> Option<PathBuf> {
        let blob = self.folder.join("blobs").join(&file.digest).canonicalize().ok()?;
        (blob.metadata().ok()?.len() == file.size).then_some(blob)
    }

    /// Adds the checked file at `from`, if that is on the same file system. What the cache has already is left alone.
    pub(super) async fn add(&self, commit: &str, file: &HubFile, from: &Path) -> io::Result<()> {
        let blobs = self.folder.join("blobs");
        let snapshot = self.folder.join("snapshots").join(commit);
        fs::create_dir_all(&blobs).await?;
        fs::create_dir_all(&snapshot).await?;
        if self.blob(file).is_none() {
            fs::hard_link(from, blobs.join(&file.digest)).await?;
        }
        fs::symlink(Path::new("../../blobs").join(&file.digest), snapshot.join(&file.path)).await
    }
}

/// Makes `to` a hard link to `from`, or a copy if they are on different file systems.
pub(super) async fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    // An earlier run may have left a link to `from`, which a copy would truncate.
    if fs::try_exists(to).await? {
        fs::remove_file(to).await?;
    }
    match fs::hard_link(from, to).await {
        Ok(()) => Ok(()),
        Err(_) => fs::copy(from, to).await.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_specific_variable_wins() {
        let set = [
            ("HF_HUB_CACHE", "/a"),
            ("HF_HOME", "/b"),
            ("XDG_CACHE_HOME", "/c"),
            ("HOME", "/d"),
        ];
        let expected = ["/a", "/b/hub", "/c/huggingface/hub", "/d/.cache/huggingface/hub"];
        for (first, expected) in expected.into_iter().enumerate() {
            let value = |name: &str| {
                set[first..]
                    .iter()
                    .find(|(set, _)| *set == name)
                    .map_or("", |(_, value)| value)
            };
            assert_eq!(folder(|name| Some(value(name).into())), Some(expected.into()));
        }
        assert_eq!(folder(|_| None), None);
    }
}
