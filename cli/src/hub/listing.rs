//! Lists the files of a repository, with their digests.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::request::{no_hub, read};
use crate::exit::CliError;
use crate::http_client::HttpClient;
use crate::text::hex;

/// A revision such as `refs/pr/3` is one segment of a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Debug, Clone)]
pub(super) struct HubFile {
    pub(super) path: String,
    pub(super) size: u64,
    /// Lower-case hexadecimal. Of a large file, it is the SHA-256 that Git LFS knows. Of a small one, it is git's
    /// object id: SHA-1 over "blob", the size and the bytes.
    pub(super) digest: String,
}

impl HubFile {
    /// `None` if `digest` is not valid.
    pub(super) fn new(path: &str, size: u64, digest: &str) -> Option<Self> {
        is_digest(digest).then(|| Self {
            path: path.to_owned(),
            size,
            digest: digest.to_owned(),
        })
    }

    fn is_large(&self) -> bool {
        self.digest.len() == 2 * SHA256.output_len()
    }

    pub(super) fn hasher(&self) -> Context {
        if self.is_large() {
            return Context::new(&SHA256);
        }
        let mut hasher = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
        hasher.update(format!("blob {}\0", self.size).as_bytes());
        hasher
    }

    /// Whether `hasher` has seen the bytes of the file.
    pub(super) fn is(&self, hasher: Context) -> bool {
        hex(hasher.finish().as_ref()) == self.digest
    }

    pub(super) fn has_content(&self, bytes: &[u8]) -> bool {
        let mut hasher = self.hasher();
        hasher.update(bytes);
        self.is(hasher)
    }

    /// The first digits of the digest, for the names of unfinished files.
    pub(super) fn short_digest(&self) -> &str {
        self.digest.get(..16).unwrap_or(&self.digest)
    }

    pub(super) fn whole_digest(&self) -> String {
        format!("{}:{}", if self.is_large() { "sha256" } else { "git" }, self.digest)
    }
}

#[derive(Deserialize)]
struct Revision {
    sha: String,
}

#[derive(Deserialize)]
struct Entry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    #[serde(flatten)]
    small: Blob,
    lfs: Option<Blob>,
}

#[derive(Deserialize)]
struct Blob {
    oid: String,
    #[serde(default)]
    size: u64,
}

/// The commit of `repository` at `revision`, a branch or tag.
pub(super) async fn commit(
    client: &HttpClient,
    hub: &str,
    repository: &str,
    revision: &str,
) -> Result<String, CliError> {
    let url = format!(
        "{hub}/api/models/{repository}/revision/{}",
        utf8_percent_encode(revision, ESCAPED)
    );
    let Revision { sha } = json(client, &url).await?;
    if !is_digest(&sha) {
        return Err(no_hub(
            &url,
            "its listing is not valid, since the commit is not a hexadecimal digest",
        ));
    }
    Ok(sha)
}

/// The files at the top of `repository`.
pub(super) async fn files(
    client: &HttpClient,
    hub: &str,
    repository: &str,
    commit: &str,
) -> Result<Vec<HubFile>, CliError> {
    let url = format!("{hub}/api/models/{repository}/tree/{commit}");
    let tree: Vec<Entry> = json(client, &url).await?;
    let file = |Entry { path, small, lfs, .. }: Entry| {
        let Blob { oid, size } = lfs.unwrap_or(small);
        let invalid = || {
            no_hub(
                &url,
                format!("its listing is not valid, since {path:?} has no hexadecimal digest"),
            )
        };
        HubFile::new(&path, size, &oid).ok_or_else(invalid)
    };
    tree.into_iter()
        .filter(|entry| entry.kind == "file")
        .map(file)
        .collect()
}

/// Whether a text of the hub is a SHA-1 or SHA-256. It becomes a part of URLs and file names.
pub(super) fn is_digest(text: &str) -> bool {
    [40, 64].contains(&text.len()) && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

async fn json<T: DeserializeOwned>(client: &HttpClient, url: &str) -> Result<T, CliError> {
    serde_json::from_slice(&read(client, url).await?).map_err(|e| no_hub(url, e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_those_of_git_and_sha256sum() {
        // `printf 'hello\n' | git hash-object --stdin`, and `| sha256sum`.
        let git = "ce013625030ba8dba906f756967f9e9ca394464a";
        let sha256 = "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03";
        for digest in [git, sha256] {
            let file = HubFile::new("", 6, digest).unwrap();
            assert!(
                file.has_content(b"hello\n") && !file.has_content(b"hallo\n"),
                "{digest}"
            );
        }
    }
}
