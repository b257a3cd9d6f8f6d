//! Manifests, which say what belongs to a backup.
//!
//! A collection's manifest is written after its packs, and the backup's manifest is written last. If a backup's
//! manifest exists, everything that it lists is therefore complete. No manifest refers to another backup's manifest.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use omma_cli_common::store::Store;
use omma_client::proto::{BackupMetadata, Collection};
use omma_terminal::exit::CliError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::layout::PackName;
use super::selection::Selection;

/// The version of the backup format. Version 6 adds collection settings, and the tombstones of absent images.
pub(super) const FORMAT_VERSION: u32 = 6;
/// The oldest version that can be read. Locks have not changed since, so they are still written in it.
pub(super) const OLDEST_FORMAT_VERSION: u32 = 5;

/// The maximum size of a manifest, which is enough for several million packs.
const MAX_MANIFEST_BYTES: u64 = 1 << 30;

/// What was backed up. Retention counts the backups of each origin separately.
///
/// A cluster or collection that is recreated after data loss has a new origin. Backups of the new, empty collection
/// therefore never displace the old backups, which are needed for recovery.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) cluster_id: String,
    /// `None` for a backup of all collections.
    pub(super) collection_uid: Option<u64>,
}

/// A finished backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackupManifest {
    pub(super) format: u32,
    pub(super) origin: Origin,
    /// The collections, by name.
    pub(super) collections: BTreeMap<String, Contents>,
    /// Maps each alias to its collection's name.
    pub(super) aliases: BTreeMap<String, String>,
}

impl BackupManifest {
    pub(super) fn image_count(&self) -> u64 {
        self.collections.values().map(|contents| contents.images).sum()
    }
}

/// The number of a collection's images, and their hex-encoded `ImageSetDigest`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Contents {
    pub(super) images: u64,
    pub(super) digest: String,
}

/// One collection of a backup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct CollectionManifest {
    pub(super) format: u32,
    pub(super) cluster_id: String,
    /// The collection's settings and subscriptions (saved queries), including any learned projection matrices.
    pub(super) metadata: BackupMetadata,
    /// The number of images, excluding tombstones.
    pub(super) images: u64,
    /// The digest of all images, which does not depend on how they are divided into groups or packs.
    pub(super) digest: String,
    pub(super) groups: Vec<GroupSnapshot>,
    pub(super) packs: Vec<PackRef>,
}

impl CollectionManifest {
    pub(super) fn collection(&self) -> &Collection {
        collection_or_empty(Some(&self.metadata))
    }

    pub(super) fn contents(&self) -> Contents {
        Contents {
            images: self.images,
            digest: self.digest.clone(),
        }
    }

    pub(super) fn pack_paths(&self) -> impl Iterator<Item = String> {
        self.packs.iter().map(|pack| pack.name.path(&self.collection().name))
    }
}

/// The Raft log index at which a shard group was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupSnapshot {
    pub(super) group_id: u32,
    pub(super) applied_index: u64,
}

/// A pack, and which of its images belong to a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PackRef {
    pub(super) name: PackName,
    pub(super) selection: Selection,
}

/// Reads the manifest `name`. Returns `None` if it does not exist.
pub(crate) async fn read<T: DeserializeOwned>(store: &Store, name: &str) -> Result<Option<T>, CliError> {
    let Some(bytes) = store.read(name, MAX_MANIFEST_BYTES).await? else {
        return Ok(None);
    };
    decode(&bytes)
        .map(Some)
        .map_err(|problem| CliError::Failed(format!("{} {problem}", store.location.display_path(name))))
}

/// Writes a manifest atomically. It is durable when this returns.
pub(crate) async fn write(store: &Store, name: &str, manifest: &impl Serialize) -> Result<(), CliError> {
    Ok(store.write(name, encode(manifest).map_err(CliError::Failed)?).await?)
}

/// Encodes a manifest as JSON, after a line with its checksum.
fn encode(manifest: &impl Serialize) -> Result<Vec<u8>, String> {
    let json = serde_json::to_string(manifest).map_err(|error| error.to_string())?;
    Ok(format!("blake3 {}\n{json}", blake3::hash(json.as_bytes()).to_hex()).into_bytes())
}

/// Verifies and parses a manifest. The caller prefixes the error message with the file name.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    #[derive(Deserialize)]
    struct FormatHeader {
        format: u32,
    }

    let text = std::str::from_utf8(bytes).map_err(|_| "is damaged: it is not text")?;
    let (checksum, json) = text.split_once('\n').ok_or("is damaged: it has no checksum")?;
    if checksum.trim_start_matches("blake3 ") != blake3::hash(json.as_bytes()).to_hex().as_str() {
        return Err("is damaged: its checksum is wrong".into());
    }

    let describe_error = |error| format!("is damaged: {error}");
    match serde_json::from_str::<FormatHeader>(json)
        .map_err(describe_error)?
        .format
    {
        OLDEST_FORMAT_VERSION..=FORMAT_VERSION => serde_json::from_str(json).map_err(describe_error),
        other => Err(format!(
            "has format {other}, and this version reads only {OLDEST_FORMAT_VERSION} to {FORMAT_VERSION}: use the version \
             of Omma that made it"
        )),
    }
}

/// Returns the collection in `metadata`, or `Collection::default()` if there is none. Valid metadata always has a
/// collection. Callers need not handle the empty default, because the cluster rejects requests that use it.
pub(super) fn collection_or_empty(metadata: Option<&BackupMetadata>) -> &Collection {
    static EMPTY: LazyLock<Collection> = LazyLock::new(Collection::default);
    metadata
        .and_then(|metadata| metadata.collection.as_ref())
        .unwrap_or(&EMPTY)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn corrupt_and_truncated_manifests_are_rejected() {
        let manifest = BackupManifest {
            format: FORMAT_VERSION,
            ..BackupManifest::default()
        };
        let encoded = encode(&manifest).unwrap();
        assert_eq!(decode(&encoded), Ok(manifest));
        for offset in "blake3 ".len()..encoded.len() {
            let mut flipped = encoded.clone();
            flipped[offset] ^= 1;
            assert!(decode::<BackupManifest>(&flipped).is_err(), "byte {offset}");
        }
        for length in 0..encoded.len() {
            assert!(decode::<BackupManifest>(&encoded[..length]).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn other_formats_are_rejected() {
        for format in [OLDEST_FORMAT_VERSION - 1, FORMAT_VERSION + 1] {
            let problem = decode::<BackupManifest>(&encode(&json!({ "format": format, "collection": "a" })).unwrap())
                .unwrap_err();
            assert!(problem.contains(&format!("has format {format}")), "{problem}");
        }
    }
}
