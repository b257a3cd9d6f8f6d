//! Backup manifests, which list a backup's data files ("parts").
//!
//! A shard group's manifest is written after all its parts, and the top-level manifest is written last. If a manifest
//! exists, everything that it lists is therefore complete.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use omma_client::proto::{BackupMetadata, Collection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::part::Part;
use crate::exit::CliError;
use crate::store::Store;
use crate::store::layout::MANIFEST;

/// The version of the backup format. Manifests with any other version are rejected.
pub(crate) const FORMAT_VERSION: u32 = 4;

/// The maximum size of a manifest. The limit is generous: even a backup of a billion images lists only about 4,000
/// parts.
const MAX_MANIFEST_BYTES: u64 = 64 << 20;

/// The backup of one collection's images in one shard group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupManifest {
    pub(crate) format: u32,
    pub(crate) cluster_id: String,
    /// The collection's unique ID, which its cluster never reuses.
    pub(crate) collection_uid: u64,
    /// The IDs of the collection's fields (its per-image values, such as embeddings). A resumed backup compares them to
    /// detect schema changes.
    pub(crate) field_ids: Vec<u32>,
    /// The version of the cluster map, which decides which images belong to which shard group.
    pub(crate) map_epoch: u64,
    pub(crate) group_id: u32,
    /// The Raft log index of the snapshot from which the images were read.
    pub(crate) applied_index: u64,
    /// The number of images.
    pub(crate) images: u64,
    /// A hex-encoded, order-independent checksum of the group's images (see `ImageSetDigest`).
    pub(crate) digest: String,
    pub(crate) parts: Vec<Part>,
}

impl GroupManifest {
    /// Returns whether this is a backup of the given collection in the given cluster.
    pub(crate) fn belongs_to(&self, cluster_id: &str, collection_uid: u64) -> bool {
        self.cluster_id == cluster_id && self.collection_uid == collection_uid
    }
}

/// A backup of one collection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) format: u32,
    /// The collection's settings and subscriptions (saved queries), including any learned projection matrices.
    pub(crate) metadata: BackupMetadata,
    /// The number of images.
    pub(crate) images: u64,
    /// The digest of all images, which does not depend on how they are divided into groups.
    pub(crate) digest: String,
    pub(crate) groups: Vec<GroupManifest>,
}

impl Manifest {
    pub(crate) fn collection(&self) -> &Collection {
        collection_or_empty(Some(&self.metadata))
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Part> {
        self.groups.iter().flat_map(|group| &group.parts)
    }
}

/// A backup of all collections and aliases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterManifest {
    pub(crate) format: u32,
    /// Maps each collection name to the digest of its images.
    pub(crate) collections: BTreeMap<String, String>,
    /// Maps each alias to its collection's name.
    pub(crate) aliases: BTreeMap<String, String>,
}

/// The manifest of a finished backup.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged, expecting = "it is not the manifest of a backup")]
pub(crate) enum RootManifest {
    Collection(Box<Manifest>),
    Cluster(ClusterManifest),
}

/// Reads the top-level manifest. Returns `None` if `store` holds no finished backup.
pub(crate) async fn read_root(store: &Store) -> Result<Option<RootManifest>, CliError> {
    read(store, MANIFEST).await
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

/// Completes a backup by creating its top-level manifest. If two runs share a destination, only the first succeeds.
pub(crate) async fn finish_backup(store: &Store, manifest: &impl Serialize) -> Result<(), CliError> {
    if store
        .create_if_absent(MANIFEST, encode(manifest).map_err(CliError::Failed)?)
        .await?
    {
        return Ok(());
    }
    let location = &store.location;
    Err(CliError::Failed(format!(
        "another backup has finished in {location} in the meantime: choose another destination"
    )))
}

/// Encodes a manifest as JSON, after a line with its checksum.
fn encode(manifest: &impl Serialize) -> Result<Vec<u8>, String> {
    let json = serde_json::to_string_pretty(manifest).map_err(|error| error.to_string())?;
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
        FORMAT_VERSION => serde_json::from_str(json).map_err(describe_error),
        other => Err(format!(
            "has format {other}, and this version reads only {FORMAT_VERSION}: use the version of Omma that made it"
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
    use serde_json::{Value, json};

    use super::*;
    use crate::store::{AccessMode, StoreLocation};

    fn example() -> Value {
        let part = json!({ "file": "group-1-00000.part", "images": 7, "bytes": 99, "blake3": "00" });
        let group = json!({
            "format": 4, "cluster_id": "c", "field_ids": [16], "collection_uid": 1, "map_epoch": 2, "group_id": 1,
            "applied_index": 9, "images": 7, "digest": "00", "parts": [part],
        });
        json!({
            "format": 4, "metadata": { "collection": { "name": "a" } }, "images": 7, "digest": "00",
            "groups": [group],
        })
    }

    #[test]
    fn corrupt_and_truncated_manifests_are_rejected() {
        let manifest: Manifest = serde_json::from_value(example()).unwrap();
        let encoded = encode(&manifest).unwrap();
        assert_eq!(decode(&encoded), Ok(RootManifest::Collection(manifest.into())));
        for offset in "blake3 ".len()..encoded.len() {
            let mut flipped = encoded.clone();
            flipped[offset] ^= 1;
            assert!(decode::<RootManifest>(&flipped).is_err(), "byte {offset}");
        }
        for length in 0..encoded.len() {
            assert!(decode::<RootManifest>(&encoded[..length]).is_err(), "{length} bytes");
        }
    }

    #[tokio::test]
    async fn only_the_first_of_two_runs_finishes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(StoreLocation::Folder(dir.path().to_owned()), AccessMode::Writing)
            .await
            .unwrap();
        let template: Manifest = serde_json::from_value(example()).unwrap();
        let runs = [1, 2].map(|images| Manifest {
            images,
            ..template.clone()
        });
        let results = tokio::join!(finish_backup(&store, &runs[0]), finish_backup(&store, &runs[1]));
        let (winner, loser_error) = match results {
            (Ok(()), Err(error)) => (&runs[0], error),
            (Err(error), Ok(())) => (&runs[1], error),
            results => panic!("exactly one run must succeed: {results:?}"),
        };
        assert!(loser_error.to_string().contains("another backup"));
        assert_eq!(
            read_root(&store).await.unwrap(),
            Some(RootManifest::Collection(winner.clone().into()))
        );

        finish_backup(&store, winner)
            .await
            .expect("retrying after a lost response must succeed");
    }

    #[test]
    fn other_formats_are_rejected() {
        for format in [FORMAT_VERSION - 1, FORMAT_VERSION + 1] {
            let problem =
                decode::<RootManifest>(&encode(&json!({ "format": format, "collection": "a" })).unwrap()).unwrap_err();
            assert!(problem.contains(&format!("has format {format}")), "{problem}");
        }
    }
}
