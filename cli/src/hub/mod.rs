//! Fetches models from a hub with Hugging Face's API, or takes them from the cache of its tools. Each file is checked
//! against the hub's digest, and interrupted downloads are continued.
//!
//! The hub's own crate is not used: it builds a second HTTP client, without our rules for TLS, proxies and redirects.

mod cache;
mod download;
mod listing;
pub(crate) mod ocr;
mod record;
mod request;
mod resized;
mod selection;

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use crate::exit::CliError;
use crate::http_client::{HttpClient, Settings, without_password};
use crate::output::note;
use crate::progress;
use crate::text::thousands;
use cache::CachedRepository;
use listing::HubFile;
pub(crate) use record::Record;
pub(crate) use resized::resized;

/// The hub that is asked unless the user names a mirror.
pub(crate) const DEFAULT_URL: &str = "https://huggingface.co";
/// The variable that names a mirror.
pub(crate) const URL_VARIABLE: &str = "HF_ENDPOINT";

/// The cache of the hub's tools on this machine. It may not exist.
pub(crate) fn cache_folder() -> Option<PathBuf> {
    cache::folder(|name| std::env::var_os(name))
}

/// A model's repository, on the hub and in the cache of its tools.
#[derive(Debug)]
pub(crate) struct Repository<'a> {
    client: HttpClient,
    hub: &'a str,
    name: &'a str,
    cached: Option<CachedRepository>,
    /// Its files, unless they follow from its configuration.
    paths: &'a [&'a str],
}

impl<'a> Repository<'a> {
    /// `hub` is a URL such as [`DEFAULT_URL`], and `name` has the form `OWNER/NAME`.
    pub(crate) fn new(hub: &'a str, name: &'a str, cache: Option<&Path>) -> Result<Self, CliError> {
        let client = HttpClient::new(Settings::default()).map_err(|error| CliError::Failed(error.to_string()))?;
        let cached = cache.and_then(|cache| CachedRepository::open(cache, name));
        Ok(Self {
            client,
            hub: hub.trim_end_matches('/'),
            name,
            cached,
            paths: &[],
        })
    }

    /// The same, for just these files.
    pub(crate) fn with_files(self, paths: &'a [&'a str]) -> Self {
        Self { paths, ..self }
    }

    /// Fetches the model into `folder`, which appears when all files are there. `revision` is a branch, tag or commit.
    /// A model that Omma cannot use is refused before anything is written.
    pub(crate) async fn fetch(&self, revision: &str, folder: &Path) -> Result<Record, CliError> {
        // The commit is resolved first, so that all files are of the same one.
        let commit = self.commit(revision).await?;
        let files = self.files(&commit).await?;
        let unfinished = folder.with_added_extension("unfinished");
        let _lock = lock(&unfinished)?;
        self.fill(&unfinished, &commit, &files).await?;
        let files = files
            .iter()
            .map(|file| (file.path.clone(), file.whole_digest()))
            .collect();
        let record = Record {
            repository: self.name.to_owned(),
            revision: commit,
            files,
        };
        remove_others(&unfinished, &record).map_err(CliError::writing(&unfinished))?;
        record.write(&unfinished)?;
        std::fs::rename(&unfinished, folder).map_err(CliError::writing(folder))?;
        Ok(record)
    }

    /// The commit of `revision`; if the hub does not tell it, the one that the cache knows.
    pub(crate) async fn commit(&self, revision: &str) -> Result<String, CliError> {
        if listing::is_digest(revision) {
            return Ok(revision.to_owned());
        }
        let answer = listing::commit(&self.client, self.hub, self.name, revision).await;
        answer.or_else(|error| {
            self.cached
                .as_ref()
                .and_then(|cached| cached.commit(revision))
                .ok_or(error)
        })
    }

    /// The model's files. The hub is asked first, since only it knows the size of a file that the cache has truncated.
    async fn files(&self, commit: &str) -> Result<Vec<HubFile>, CliError> {
        match listing::files(&self.client, self.hub, self.name, commit).await {
            Ok(listing) => self.select(commit, &listing).await,
            Err(error) => {
                let cached = self
                    .cached
                    .as_ref()
                    .map(|cached| cached.listing(commit))
                    .unwrap_or_default();
                self.select(commit, &cached).await.map_err(|_| error)
            }
        }
    }

    /// The model's files among those of `listing`.
    async fn select(&self, commit: &str, listing: &[HubFile]) -> Result<Vec<HubFile>, CliError> {
        let unusable = |why| CliError::Failed(format!("{} cannot be used: {why}", self.name));
        if !self.paths.is_empty() {
            return self
                .paths
                .iter()
                .map(|path| selection::find(listing, path).cloned().map_err(unusable))
                .collect();
        }
        let config = self
            .read(commit, selection::find(listing, selection::CONFIG).map_err(unusable)?)
            .await?;
        let index = match selection::index(listing) {
            Some(index) => Some(self.read(commit, index).await?),
            None => None,
        };
        selection::select(listing, &config, index.as_deref()).map_err(unusable)
    }

    /// The content of a small text file.
    async fn read(&self, commit: &str, file: &HubFile) -> Result<String, CliError> {
        let blob = self.blob(file).filter(|_| file.size <= request::MOST_BYTES as u64);
        let bytes = match blob
            .and_then(|blob| std::fs::read(blob).ok())
            .filter(|bytes| file.has_content(bytes))
        {
            Some(bytes) => bytes.into(),
            None => request::read(&self.client, &self.url(commit, file)).await?,
        };
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Puts checked copies of `files` into `folder`.
    async fn fill(&self, folder: &Path, commit: &str, files: &[HubFile]) -> Result<(), CliError> {
        let name = self.name;
        let hub = without_password(self.hub);
        match total_size(files.iter().filter(|file| self.blob(file).is_none())) {
            0 => note(format!(
                "{name} is in the hub's cache on this machine; checking its files …"
            )),
            bytes => note(format!(
                "Fetching {} MB from {hub}/{name} …",
                thousands((bytes / 1_000_000).max(1))
            )),
        }
        let progress = progress::bytes(total_size(files.iter()));
        for file in files {
            let to = folder.join(&file.path);
            progress.set_message(file.path.clone());
            if let Some(blob) = self.blob(file) {
                cache::link_or_copy(&blob, &to).await.map_err(CliError::writing(&to))?;
            }
            download::download(&self.client, &self.url(commit, file), file, &to, &progress).await?;
            if let Some(cached) = &self.cached {
                // The cache may be read-only, or have the file already. Omma does not depend on it.
                let _ = cached.add(commit, file, &to).await;
            }
        }
        progress.finish_and_clear();
        Ok(())
    }

    fn blob(&self, file: &HubFile) -> Option<PathBuf> {
        self.cached.as_ref()?.blob(file)
    }

    fn url(&self, commit: &str, file: &HubFile) -> String {
        format!("{}/{}/resolve/{commit}/{}", self.hub, self.name, file.path)
    }
}

fn total_size<'a>(files: impl Iterator<Item = &'a HubFile>) -> u64 {
    files.map(|file| file.size).fold(0, u64::saturating_add)
}

/// Creates `folder`, and keeps other processes from fetching into it while the result lives.
fn lock(folder: &Path) -> Result<File, CliError> {
    let file = std::fs::create_dir_all(folder)
        .and_then(|()| File::open(folder))
        .map_err(CliError::writing(folder))?;
    // Some network file systems cannot lock folders. The digests still keep damaged files out.
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        let folder = folder.display();
        return Err(CliError::Failed(format!(
            "another process is fetching into {folder}; wait until it has ended"
        )));
    }
    Ok(file)
}

/// Removes what an interrupted download of another commit has left.
fn remove_others(folder: &Path, record: &Record) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_file() && !record.files.contains_key(&*entry.file_name().to_string_lossy()) {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod fake_hub;
#[cfg(test)]
mod tests;
