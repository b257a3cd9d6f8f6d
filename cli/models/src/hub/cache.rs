//! The Hugging Face cache, which tools such as `transformers` use. Omma shares files with it through hard links, so a
//! model is downloaded and stored only once, and either side can delete its copy without affecting the other.
//!
//! A repository's folder has the files in `blobs/DIGEST`, symbolic links to them in `snapshots/COMMIT/PATH`, and the
//! commit of each branch in `refs/BRANCH`.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use tokio::fs;

use super::listing::{HubFile, is_digest};

/// Locates the cache from the same environment variables as the Hugging Face tools. The folder may not exist.
pub(super) fn folder(get_env: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    // Environment variables in order of precedence, each with the cache's path relative to the variable's value.
    let candidates = [
        ("HF_HUB_CACHE", ""),
        ("HF_HOME", "hub"),
        ("XDG_CACHE_HOME", "huggingface/hub"),
        ("HOME", ".cache/huggingface/hub"),
    ];
    let resolve = |(name, path)| {
        get_env(name)
            .filter(|value| !value.is_empty())
            .map(|value| Path::new(&value).join(path))
    };
    candidates.into_iter().find_map(resolve)
}

/// One repository's folder in the cache.
#[derive(Debug)]
pub(super) struct CachedRepository {
    folder: PathBuf,
}

impl CachedRepository {
    /// Returns `None` if the cache does not exist. Omma never creates it.
    pub(super) fn open(cache: &Path, repository: &str) -> Option<Self> {
        cache.is_dir().then(|| Self {
            folder: cache.join(format!("models--{}", repository.replace('/', "--"))),
        })
    }

    /// Returns the commit that a branch or tag pointed to when it was last fetched.
    pub(super) fn resolve_commit(&self, revision: &str) -> Option<String> {
        std::fs::read_to_string(self.folder.join("refs").join(revision))
            .ok()
            .filter(|commit| is_digest(commit))
    }

    /// Lists the cached files of `commit`. The list may be incomplete.
    pub(super) fn list_files(&self, commit: &str) -> Vec<HubFile> {
        let file_from_link = |link: PathBuf| {
            let blob = link.read_link().ok()?;
            let name = link.file_name()?.to_str()?;
            let size = link.metadata().ok()?.len();
            let digest = blob.file_name()?.to_str()?;
            HubFile::new(name, size, digest)
        };
        let Ok(entries) = std::fs::read_dir(self.folder.join("snapshots").join(commit)) else {
            return Vec::new();
        };
        entries.filter_map(|entry| file_from_link(entry.ok()?.path())).collect()
    }

    /// Returns the path of the cached copy of `file`, if there is one with the right size. Its content is not verified.
    pub(super) fn blob_path(&self, file: &HubFile) -> Option<PathBuf> {
        let blob = self.folder.join("blobs").join(&file.digest).canonicalize().ok()?;
        (blob.metadata().ok()?.len() == file.size).then_some(blob)
    }

    /// Links the verified file `from` into the cache. Fails across file systems, and never replaces an existing file.
    pub(super) async fn add(&self, commit: &str, file: &HubFile, from: &Path) -> io::Result<()> {
        let blobs = self.folder.join("blobs");
        let snapshot = self.folder.join("snapshots").join(commit);
        fs::create_dir_all(&blobs).await?;
        fs::create_dir_all(&snapshot).await?;
        if self.blob_path(file).is_none() {
            fs::hard_link(from, blobs.join(&file.digest)).await?;
        }
        fs::symlink(Path::new("../../blobs").join(&file.digest), snapshot.join(&file.path)).await
    }
}

/// Makes `to` a hard link to `from`, or a copy if they are on different file systems.
pub(super) async fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    // An earlier run may have left `to` as a hard link to `from`. Copying onto that link would truncate `from`, too.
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
        let variables = [
            ("HF_HUB_CACHE", "/a"),
            ("HF_HOME", "/b"),
            ("XDG_CACHE_HOME", "/c"),
            ("HOME", "/d"),
        ];
        let expected = ["/a", "/b/hub", "/c/huggingface/hub", "/d/.cache/huggingface/hub"];
        for (unset_count, expected) in expected.into_iter().enumerate() {
            let value = |name: &str| {
                variables[unset_count..]
                    .iter()
                    .find(|(variable, _)| *variable == name)
                    .map_or("", |(_, value)| value)
            };
            assert_eq!(folder(|name| Some(value(name).into())), Some(expected.into()));
        }
        assert_eq!(folder(|_| None), None);
    }
}
