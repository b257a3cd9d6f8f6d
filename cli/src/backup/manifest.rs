//! Manifests of a backup. A group's manifest is written after all its parts, the manifest of the whole backup last.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use omma_client::proto::{BackupMetadata, Collection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::part::Part;
use crate::exit::CliError;
use crate::store::Store;
use crate::store::layout::MANIFEST;

/// Manifests of other formats are refused.
pub(crate) const FORMAT: u32 = 3;

/// Largest accepted manifest. A backup of a billion images has about 4,000 parts.
const LARGEST: u64 = 64 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupManifest {
    pub(crate) format: u32,
    pub(crate) cluster_id: String,
    /// Id of the collection. Its cluster never reuses it.
    pub(crate) collection_uid: u64,
    /// Ids of the collection's fields.
    pub(crate) field_ids: Vec<u32>,
    /// Epoch of the cluster map that assigned the slots to the groups.
    pub(crate) map_epoch: u64,
    pub(crate) group_id: u32,
    /// Log index at which the images were read.
    pub(crate) applied_index: u64,
    pub(crate) images: u64,
    /// Digest of these images, hexadecimal.
    pub(crate) digest: String,
    pub(crate) parts: Vec<Part>,
}

impl GroupManifest {
    /// Whether the images are known to be of this collection of this cluster.
    pub(crate) fn is_of(&self, cluster_id: &str, collection_uid: u64) -> bool {
        self.cluster_id == cluster_id && self.collection_uid == collection_uid
    }
}

/// A backup of one collection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) format: u32,
    /// With the weights of its projections.
    pub(crate) metadata: BackupMetadata,
    pub(crate) images: u64,
    /// Digest of all images, whatever group they are in.
    pub(crate) digest: String,
    pub(crate) groups: Vec<GroupManifest>,
}

impl Manifest {
    pub(crate) fn collection(&self) -> &Collection {
        collection_of(Some(&self.metadata))
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Part> {
        self.groups.iter().flat_map(|group| &group.parts)
    }
}

/// A backup of all collections and aliases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterManifest {
    pub(crate) format: u32,
    /// The digest of each collection, by its name.
    pub(crate) collections: BTreeMap<String, String>,
    /// The collection of each alias.
    pub(crate) aliases: BTreeMap<String, String>,
}

/// The manifest of a finished backup.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged, expecting = "it is not the manifest of a backup")]
pub(crate) enum Finished {
    Collection(Box<Manifest>),
    Cluster(ClusterManifest),
}

/// Reads the manifest of a whole backup; `None` if there is no finished backup.
pub(crate) async fn finished(store: &Store) -> Result<Option<Finished>, CliError> {
    read(store, MANIFEST).await
}

/// Reads a manifest; `None` if there is none.
pub(crate) async fn read<T: DeserializeOwned>(store: &Store, name: &str) -> Result<Option<T>, CliError> {
    let Some(bytes) = store.read(name, LARGEST).await? else {
        return Ok(None);
    };
    decode(&bytes)
        .map(Some)
        .map_err(|problem| CliError::Failed(format!("{} {problem}", store.location.of(name))))
}

/// Writes a manifest atomically. It is durable when this returns.
pub(crate) async fn write(store: &Store, name: &str, manifest: &impl Serialize) -> Result<(), CliError> {
    Ok(store.write(name, encode(manifest).map_err(CliError::Failed)?).await?)
}

/// Writes the manifest of a whole backup. Of two runs in one place, only the first to get here succeeds.
pub(crate) async fn finish(store: &Store, manifest: &impl Serialize) -> Result<(), CliError> {
    if store
        .create(MANIFEST, encode(manifest).map_err(CliError::Failed)?)
        .await?
    {
        return Ok(());
    }
    let place = &store.location;
    Err(CliError::Failed(format!(
        "another backup was finished in {place} meanwhile: choose another destination"
    )))
}

/// Encodes a manifest as JSON, after a line with its checksum.
fn encode(manifest: &impl Serialize) -> Result<Vec<u8>, String> {
    let json = serde_json::to_string_pretty(manifest).map_err(|e| e.to_string())?;
    Ok(format!("blake3 {}\n{json}", blake3::hash(json.as_bytes()).to_hex()).into_bytes())
}

/// The error continues the sentence "the file …".
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let text = std::str::from_utf8(bytes).map_err(|_| "is damaged: it is not text")?;
    let (sum, json) = text.split_once('\n').ok_or("is damaged: it has no checksum")?;
    if sum.trim_start_matches("blake3 ") != blake3::hash(json.as_bytes()).to_hex().as_str() {
        return Err("is damaged: its checksum is wrong".into());
    }
    let damaged = |error| format!("is damaged: {error}");
    match serde_json::from_str::<Versioned>(json).map_err(damaged)?.format {
        FORMAT => serde_json::from_str(json).map_err(damaged),
        other => Err(format!(
            "has format {other}, and this version reads only {FORMAT}: use the version of Omma that made it"
        )),
    }
}

/// An empty one if the metadata lack it, which the cluster then refuses.
pub(super) fn collection_of(metadata: Option<&BackupMetadata>) -> &Collection {
    static NONE: LazyLock<Collection> = LazyLock::new(Collection::default);
    metadata
        .and_then(|metadata| metadata.collection.as_ref())
        .unwrap_or(&NONE)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::store::{BackupLocation, Purpose};

    fn example() -> Value {
        let part = json!({ "file": "group-1-00000.part", "images": 7, "bytes": 99, "blake3": "00" });
        let group = json!({
            "format": 3, "cluster_id": "c", "field_ids": [16], "collection_uid": 1, "map_epoch": 2, "group_id": 1, "applied_index": 9, "images": 7,
            "digest": "00", "parts": [part],
        });
        json!({
            "format": 3, "metadata": { "collection": { "name": "a" } }, "images": 7, "digest": "00",
            "groups": [group],
        })
    }

    #[test]
    fn a_manifest_is_whole_or_refused() {
        let manifest: Manifest = serde_json::from_value(example()).unwrap();
        let whole = encode(&manifest).unwrap();
        assert_eq!(decode(&whole), Ok(Finished::Collection(manifest.into())));
        for at in 7..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            assert!(decode::<Finished>(&flipped).is_err(), "byte {at}");
        }
        (0..whole.len()).for_each(|length| assert!(decode::<Finished>(&whole[..length]).is_err(), "{length} bytes"));
    }

    #[tokio::test]
    async fn only_the_first_of_two_runs_finishes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(BackupLocation::Folder(dir.path().to_owned()), Purpose::Writing)
            .await
            .unwrap();
        let first: Manifest = serde_json::from_value(example()).unwrap();
        let runs = [1, 2].map(|images| Manifest {
            images,
            ..first.clone()
        });
        let (a, b) = tokio::join!(finish(&store, &runs[0]), finish(&store, &runs[1]));
        let winner = &runs[usize::from(b.is_ok())];
        assert!(a.and(b).unwrap_err().to_string().contains("another backup"));
        assert_eq!(
            finished(&store).await.unwrap(),
            Some(Finished::Collection(winner.clone().into()))
        );
        finish(&store, winner)
            .await
            .expect("a request whose answer was lost is repeated");
    }

    #[test]
    fn other_formats_are_refused() {
        for format in [FORMAT - 1, FORMAT + 1] {
            let problem =
                decode::<Finished>(&encode(&json!({ "format": format, "collection": "a" })).unwrap()).unwrap_err();
            assert!(problem.contains(&format!("has format {format}")), "{problem}");
        }
    }
}
