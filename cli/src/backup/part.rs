//! Parts of a backup: files with many images each, and their checks.
//!
//! A part begins with eight bytes, the last of which is the version. Each image follows as its length (4 bytes, little
//! endian) and a `BackupImage`. The manifest has the part's size and hash.

use bytes::{Buf, Bytes};
use omma_client::proto::BackupImage;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::exit::CliError;
use crate::store::{Store, Upload};

const MAGIC: &[u8; 8] = b"ommabak\x02";
/// Largest accepted part. A part is closed as soon as it has 64 MiB.
const LARGEST_PART: u64 = 256 << 20;

/// Description of a part in its manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// File name, in the same folder as the manifest.
    pub(crate) file: String,
    pub(crate) images: u64,
    pub(crate) bytes: u64,
    /// BLAKE3-256 hash, hexadecimal.
    pub(crate) blake3: String,
}

/// Digest of a set of images: the sum of their hashes. It depends neither on their order nor on their groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SetDigest(u128);

impl SetDigest {
    pub(crate) fn add(&mut self, encoded: &[u8]) {
        let hash = blake3::hash(encoded);
        let half = hash
            .as_bytes()
            .first_chunk()
            .map_or(0, |half| u128::from_le_bytes(*half));
        self.0 = self.0.wrapping_add(half);
    }

    pub(crate) fn join(&mut self, other: &str) {
        self.0 = self.0.wrapping_add(u128::from_str_radix(other, 16).unwrap_or_default());
    }

    pub(crate) fn to_hex(self) -> String {
        format!("{:032x}", self.0)
    }
}

pub(crate) struct PartWriter {
    upload: Upload,
    hash: blake3::Hasher,
    pub(super) part: Part,
}

impl PartWriter {
    pub(crate) async fn create(store: &Store, name: String) -> Result<Self, CliError> {
        let upload = store.upload(&name).await?;
        let part = Part {
            file: name,
            images: 0,
            bytes: 0,
            blake3: String::new(),
        };
        let mut writer = Self {
            upload,
            hash: blake3::Hasher::new(),
            part,
        };
        writer.write(MAGIC).await?;
        Ok(writer)
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        self.upload.write(bytes).await?;
        self.hash.update(bytes);
        self.part.bytes += bytes.len() as u64;
        Ok(())
    }

    pub(crate) async fn add(&mut self, encoded: &[u8]) -> Result<(), CliError> {
        self.write(&(encoded.len() as u32).to_le_bytes()).await?;
        self.write(encoded).await?;
        self.part.images += 1;
        Ok(())
    }

    /// Finishes the part. It is durable when this returns.
    pub(crate) async fn finish(mut self) -> Result<Part, CliError> {
        self.upload.finish().await?;
        self.part.blake3 = self.hash.finalize().to_hex().to_string();
        Ok(self.part)
    }

    pub(crate) async fn abort(self) {
        self.upload.abort().await;
    }
}

/// Reads a whole part and checks it against its manifest.
pub(crate) async fn load(store: &Store, part: &Part) -> Result<Bytes, CliError> {
    let name = store.location.of(&part.file);
    let bytes = part.bytes;
    if bytes > LARGEST_PART {
        let text = format!("{name} has {bytes} bytes according to its manifest, more than a part can have");
        return Err(CliError::Failed(text));
    }
    check_size(store, part).await?;
    let all = store.read_first(&part.file, bytes).await?;
    match blake3::hash(&all).to_hex().as_str() == part.blake3 {
        true => Ok(all),
        false => Err(damaged(store, part, "its checksum is wrong")),
    }
}

/// Checks that a part exists and has the size in its manifest.
pub(crate) async fn check_size(store: &Store, part: &Part) -> Result<(), CliError> {
    match store.size(&part.file).await? {
        Some(size) if size == part.bytes => Ok(()),
        Some(size) => Err(damaged(store, part, &format!("it has {size} bytes of {}", part.bytes))),
        None => Err(damaged(store, part, "it is missing")),
    }
}

fn damaged(store: &Store, part: &Part, how: &str) -> CliError {
    CliError::Failed(format!("{} is damaged: {how}", store.location.of(&part.file)))
}

/// Decodes the images of a loaded part. `name` is for error messages.
pub(crate) fn images(
    name: String,
    part: &Part,
    mut bytes: Bytes,
) -> Result<impl Iterator<Item = Result<BackupImage, CliError>>, CliError> {
    if bytes.len() < MAGIC.len() || bytes.split_to(MAGIC.len()) != MAGIC[..] {
        return Err(CliError::Failed(format!(
            "{name} is not a part of a backup of this version"
        )));
    }
    Ok((0..part.images).map(move |_| {
        let short = || CliError::Failed(format!("{name} has fewer images than its manifest says"));
        let length = bytes.try_get_u32_le().map_err(|_| short())? as usize;
        if length > bytes.len() {
            return Err(short());
        }
        BackupImage::decode(bytes.split_to(length)).map_err(|e| CliError::Failed(format!("{name}: {e}")))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{BackupLocation, Purpose};

    fn image(n: u8) -> BackupImage {
        BackupImage {
            id: format!("i{n}"),
            content_digest: vec![n; 8],
            ..BackupImage::default()
        }
    }

    #[tokio::test]
    async fn parts_are_read_back_and_any_damage_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let location = BackupLocation::Folder(dir.path().to_owned());
        let store = Store::open(location, Purpose::Writing).await.unwrap();
        let mut writer = PartWriter::create(&store, "p".to_owned()).await.unwrap();
        for n in 0..9 {
            writer.add(&image(n).encode_to_vec()).await.unwrap();
        }
        let part = writer.finish().await.unwrap();
        let whole = load(&store, &part).await.unwrap();
        let read: Vec<_> = images("p".into(), &part, whole.clone())
            .unwrap()
            .map(Result::unwrap)
            .collect();
        assert_eq!(read, (0..9).map(image).collect::<Vec<_>>());
        assert_eq!(whole.len() as u64, part.bytes);
        for at in 0..whole.len() {
            let mut flipped = whole.to_vec();
            flipped[at] ^= 1;
            std::fs::write(dir.path().join("p"), flipped).unwrap();
            assert!(
                load(&store, &part)
                    .await
                    .unwrap_err()
                    .to_string()
                    .contains("p is damaged"),
                "byte {at}"
            );
        }
        std::fs::write(dir.path().join("p"), &whole[..whole.len() - 1]).unwrap();
        assert!(load(&store, &part).await.is_err());
        let short = Part {
            images: 10,
            ..part.clone()
        };
        assert_eq!(
            images("p".into(), &short, whole.clone())
                .unwrap()
                .filter(Result::is_err)
                .count(),
            1
        );
        assert!(
            load(
                &store,
                &Part {
                    bytes: u64::MAX,
                    ..part
                }
            )
            .await
            .is_err()
        );
    }

    #[test]
    fn a_set_has_one_digest_however_it_is_divided() {
        let digest = |images: &[u8]| {
            let mut digest = SetDigest::default();
            images.iter().for_each(|n| digest.add(&image(*n).encode_to_vec()));
            digest
        };
        let mut halves = digest(&[1, 2]);
        halves.join(&digest(&[4, 3]).to_hex());
        assert_eq!(halves, digest(&[4, 2, 3, 1]));
        assert_ne!(digest(&[1, 2]), digest(&[1, 3]));
    }
}
