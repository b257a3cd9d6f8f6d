//! Verifies a downloaded model against the digests that the Hugging Face Hub publishes. Corrupt weights usually load
//! and run without an error, and all embeddings computed with them would have to be recomputed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use omma_common::error::ApiError;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use serde::Deserialize;

use crate::error::{no_encoder, read_error};

/// The file in which `omma model get` lists the downloaded files and their digests.
pub const MODEL_MANIFEST_FILE: &str = "omma-model.json";

/// The length in hex digits of a SHA-256 digest, which the Hub publishes for large files.
const SHA256_DIGITS: usize = 64;
/// The length in hex digits of a Git object ID, which the Hub publishes for small files.
const GIT_DIGITS: usize = 40;

#[derive(Deserialize)]
struct Manifest {
    /// The digest of each file, as `sha256:HEX` or `git:HEX`.
    #[serde(default)]
    files: BTreeMap<PathBuf, String>,
}

/// Verifies all files that are listed in the [`MODEL_MANIFEST_FILE`] of `folder`, if it has one. Blocks, for several
/// seconds if the model is large.
///
/// # Errors
/// Fails if a file is missing, or has changed since it was downloaded.
pub fn check_fetched_model(folder: &Path) -> Result<(), ApiError> {
    let path = folder.join(MODEL_MANIFEST_FILE);
    if !path.is_file() {
        return Ok(());
    }
    let manifest: Manifest =
        serde_json::from_slice(&fs::read(&path).map_err(read_error(&path))?).map_err(|_| corrupt_file_error(&path))?;
    for (name, prefixed_digest) in &manifest.files {
        let hex_digest = prefixed_digest.rsplit(':').next().unwrap_or_default();
        verify_digest(&folder.join(name), hex_digest)?;
    }
    Ok(())
}

/// Verifies a file if it is a symbolic link into the Hub's local cache, where each blob is named after its digest.
/// Blocks.
pub(super) fn check_hub_cache_link(link: &Path) -> Result<(), ApiError> {
    let blob = link
        .read_link()
        .ok()
        .filter(|blob| blob.parent().is_some_and(|store| store.ends_with("blobs")));
    let is_digest = |name: &&str| {
        matches!(name.len(), SHA256_DIGITS | GIT_DIGITS) && name.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    blob.as_ref()
        .and_then(|blob| blob.file_name()?.to_str())
        .filter(is_digest)
        .map_or(Ok(()), |digest| verify_digest(link, digest))
}

/// Checks a file against a hexadecimal `digest`, whose length tells whether it is a SHA-256 digest or a Git object ID.
fn verify_digest(path: &Path, digest: &str) -> Result<(), ApiError> {
    let size = path
        .metadata()
        .ok()
        .filter(fs::Metadata::is_file)
        .ok_or_else(|| corrupt_file_error(path))?
        .len();
    let mut hasher = Context::new(&SHA256);
    if digest.len() == GIT_DIGITS {
        // A Git object ID is the SHA-1 digest of this header, followed by the content.
        hasher = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
        hasher.update(format!("blob {size}\0").as_bytes());
    }

    let mut reader = BufReader::with_capacity(1 << 20, File::open(path).map_err(read_error(path))?.take(size));
    while let bytes @ [_, ..] = reader.fill_buf().map_err(read_error(path))? {
        hasher.update(bytes);
        let length = bytes.len();
        reader.consume(length);
    }

    let actual_digest = hasher
        .finish()
        .as_ref()
        .iter()
        .fold(String::new(), |digits, byte| format!("{digits}{byte:02x}"));
    if actual_digest == digest {
        Ok(())
    } else {
        Err(corrupt_file_error(path))
    }
}

fn corrupt_file_error(path: &Path) -> ApiError {
    no_encoder(format!(
        "{} is missing or damaged: delete the model's folder, and fetch the model again",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Model, ModelSource};

    /// The digests of the content `hello\n`.
    const HELLO_DIGESTS: [&str; 2] = [
        "git:ce013625030ba8dba906f756967f9e9ca394464a",
        "sha256:5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03",
    ];

    /// A model whose `config.json` is missing.
    fn model() -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        fs::write(
            folder.path().join("model.onnx"),
            include_bytes!("../../models/fixtures/batch1.onnx"),
        )
        .unwrap();
        fs::write(
            folder.path().join("preprocessor_config.json"),
            crate::model::BUILT_IN_CONFIG,
        )
        .unwrap();
        folder
    }

    fn assert_only_hello_is_accepted(folder: &Path) {
        for content in ["hello\n", "hallo\n", "hello"] {
            fs::write(folder.join("config.json"), content).unwrap();
            for error in [
                crate::model_files(folder).err(),
                Model::read(&ModelSource::Directory(folder.into())).err(),
            ] {
                let error_names_file = error.map(|error| error.message.contains("config.json is missing or damaged"));
                assert_eq!(error_names_file, (content != "hello\n").then_some(true), "{content:?}");
            }
        }
    }

    #[test]
    fn a_fetched_model_with_a_changed_or_missing_file_is_rejected() {
        for digest in HELLO_DIGESTS {
            let folder = model();
            fs::write(
                folder.path().join(MODEL_MANIFEST_FILE),
                format!(r#"{{"files": {{"config.json": "{digest}"}}}}"#),
            )
            .unwrap();
            assert!(check_fetched_model(folder.path()).is_err());
            assert_only_hello_is_accepted(folder.path());
        }
    }

    #[test]
    fn a_model_with_a_changed_blob_in_the_hub_cache_is_rejected() {
        for digest in HELLO_DIGESTS {
            let folder = model();
            let blob = Path::new("blobs").join(digest.split_once(':').unwrap().1);
            fs::create_dir(folder.path().join("blobs")).unwrap();
            std::os::unix::fs::symlink(blob, folder.path().join("config.json")).unwrap();
            assert_only_hello_is_accepted(folder.path());
        }
    }
}
