//! Lists the files of a repository, with their digests.

use std::time::Duration;

use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::request::{broken, get, no_hub};
use crate::exit::{CliError, innermost};
use crate::http_client::{HttpClient, read_at_most};
use crate::text::hex;

const MOST_BYTES: usize = 8 << 20;
/// Time limit for the body of an answer.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct HubFile {
    pub(super) path: String,
    pub(super) size: u64,
    /// Large files are in Git LFS, which knows their SHA-256.
    is_large: bool,
    /// Lower-case hexadecimal. Of a small file, it is git's object id: SHA-1 over "blob", the size and the bytes.
    digest: String,
}

impl HubFile {
    pub(super) fn hasher(&self) -> Context {
        if self.is_large {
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

    /// The first digits of the digest, for the names of unfinished files.
    pub(super) fn short_digest(&self) -> &str {
        self.digest.get(..16).unwrap_or(&self.digest)
    }

    pub(super) fn whole_digest(&self) -> String {
        format!("{}:{}", if self.is_large { "sha256" } else { "git" }, self.digest)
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

/// The commit of `repository` at `revision`, a branch, tag or commit, and those of its files that are `wanted`.
pub(super) async fn read(
    client: &HttpClient,
    hub: &str,
    repository: &str,
    revision: &str,
    wanted: &[&str],
) -> Result<(String, Vec<HubFile>), CliError> {
    // The commit is resolved first, so that all files are of the same one.
    let url = format!("{hub}/api/models/{repository}/revision/{revision}");
    let Revision { sha } = json(client, &url).await?;
    if !is_digest(&sha) {
        return Err(no_hub(&url, "its listing is not valid, since the commit is not a hexadecimal digest"));
    }
    let url = format!("{hub}/api/models/{repository}/tree/{sha}?recursive=true");
    let tree: Vec<Entry> = json(client, &url).await?;
    let file = |Entry { path, small, lfs, .. }: Entry| {
        let is_large = lfs.is_some();
        let Blob { oid: digest, size } = lfs.unwrap_or(small);
        if !is_digest(&digest) {
            return Err(no_hub(&url, format!("its listing is not valid, since {path:?} has no hexadecimal digest")));
        }
        Ok(HubFile { path, size, is_large, digest })
    };
    let files = tree.into_iter().filter(|entry| entry.kind == "file" && wanted.contains(&entry.path.as_str()));
    Ok((sha, files.map(file).collect::<Result<_, _>>()?))
}

/// Whether a text of the hub is a SHA-1 or SHA-256. It becomes a part of URLs and file names.
fn is_digest(text: &str) -> bool {
    [40, 64].contains(&text.len()) && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

async fn json<T: DeserializeOwned>(client: &HttpClient, url: &str) -> Result<T, CliError> {
    let mut answer = get(client, url, 0).await?;
    let body = tokio::time::timeout(TIMEOUT, read_at_most(&mut answer, MOST_BYTES)).await;
    let body = body.map_err(|late| broken(url, late))?.map_err(|error| broken(url, innermost(&error)))?;
    let body = body.ok_or_else(|| no_hub(url, format!("its answer is larger than {} MiB", MOST_BYTES >> 20)))?;
    serde_json::from_slice(&body).map_err(|e| no_hub(url, e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_those_of_git_and_sha256sum() {
        let is = |is_large, digest: &str, bytes: &[u8]| {
            let file = HubFile { path: String::new(), size: 6, is_large, digest: digest.into() };
            let mut hasher = file.hasher();
            hasher.update(bytes);
            file.is(hasher)
        };
        // `printf 'hello\n' | git hash-object --stdin`, and `| sha256sum`.
        let git = "ce013625030ba8dba906f756967f9e9ca394464a";
        let sha256 = "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03";
        assert!(is(false, git, b"hello\n") && is(true, sha256, b"hello\n"));
        assert!(!is(false, git, b"hallo\n") && !is(true, sha256, b"hallo\n"));
    }
}
