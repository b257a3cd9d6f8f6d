//! Reads, writes and verifies part files, which hold the images of a backup.
//!
//! A part starts with an 8-byte magic number whose last byte is the format version. Each image follows as a 4-byte
//! little-endian length and an encoded `BackupImage`. The part's size and hash are stored in the manifest.

use bytes::{Buf, Bytes};
use omma_client::proto::BackupImage;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::exit::CliError;
use crate::store::{Store, Upload};

const MAGIC: &[u8; 8] = b"ommabak\x02";
/// Parts are loaded into memory, so larger ones are rejected. Valid parts are far below this limit, because a backup
/// starts a new part after 64 MiB.
const MAX_PART_BYTES: u64 = 256 << 20;

/// A part's entry in the manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// File name, in the same folder as the manifest.
    pub(crate) file: String,
    /// The number of images in the file, including the tombstones of deleted images.
    pub(crate) images: u64,
    /// The size of the file.
    pub(crate) bytes: u64,
    /// The hex-encoded BLAKE3-256 hash of the file.
    pub(crate) blake3: String,
}

/// An order-independent digest of a set of images: the wrapping sum of the first 128 bits of each image's hash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ImageSetDigest(u128);

impl ImageSetDigest {
    pub(crate) fn add(&mut self, encoded_image: &[u8]) {
        let hash = blake3::hash(encoded_image);
        let prefix = hash
            .as_bytes()
            .first_chunk()
            .map_or(0, |prefix| u128::from_le_bytes(*prefix));
        self.0 = self.0.wrapping_add(prefix);
    }

    /// Adds the hex-encoded digest of a disjoint set of images.
    pub(crate) fn merge(&mut self, other: &str) {
        self.0 = self.0.wrapping_add(u128::from_str_radix(other, 16).unwrap_or_default());
    }

    pub(crate) fn to_hex(self) -> String {
        format!("{:032x}", self.0)
    }
}

/// Writes one part file, and builds its manifest entry along the way.
pub(crate) struct PartWriter {
    upload: Upload,
    hash: blake3::Hasher,
    pub(super) part: Part,
}

impl PartWriter {
    pub(crate) async fn create(store: &Store, name: String) -> Result<Self, CliError> {
        let upload = store.start_upload(&name).await?;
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

    pub(crate) async fn add(&mut self, encoded_image: &[u8]) -> Result<(), CliError> {
        self.write(&(encoded_image.len() as u32).to_le_bytes()).await?;
        self.write(encoded_image).await?;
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
pub(crate) async fn load_and_verify(store: &Store, part: &Part) -> Result<Bytes, CliError> {
    let name = store.location.display_path(&part.file);
    let bytes = part.bytes;
    if bytes > MAX_PART_BYTES {
        let text = format!("{name} has {bytes} bytes according to its manifest, more than a part can have");
        return Err(CliError::Failed(text));
    }
    check_size(store, part).await?;
    let content = store.read_exact(&part.file, bytes).await?;
    if blake3::hash(&content).to_hex().as_str() != part.blake3 {
        return Err(corruption_error(store, part, "its checksum is wrong"));
    }
    Ok(content)
}

/// Checks that a part exists and has the size in its manifest.
pub(crate) async fn check_size(store: &Store, part: &Part) -> Result<(), CliError> {
    match store.size(&part.file).await? {
        Some(size) if size == part.bytes => Ok(()),
        Some(size) => Err(corruption_error(
            store,
            part,
            &format!("it has {size} bytes instead of {}", part.bytes),
        )),
        None => Err(corruption_error(store, part, "it is missing")),
    }
}

fn corruption_error(store: &Store, part: &Part, reason: &str) -> CliError {
    CliError::Failed(format!(
        "{} is damaged: {reason}",
        store.location.display_path(&part.file)
    ))
}

/// Decodes the images of a loaded part. `name` is for error messages.
pub(crate) fn decode_images(
    name: String,
    part: &Part,
    mut bytes: Bytes,
) -> Result<impl Iterator<Item = Result<BackupImage, CliError>>, CliError> {
    if bytes.len() < MAGIC.len() || bytes.split_to(MAGIC.len()) != MAGIC[..] {
        return Err(CliError::Failed(format!(
            "{name} is not a backup part, or has an unsupported version"
        )));
    }
    Ok((0..part.images).map(move |_| {
        let truncation_error = || CliError::Failed(format!("{name} has fewer images than its manifest says"));
        let length = bytes.try_get_u32_le().map_err(|_| truncation_error())? as usize;
        if length > bytes.len() {
            return Err(truncation_error());
        }
        BackupImage::decode(bytes.split_to(length)).map_err(|error| CliError::Failed(format!("{name}: {error}")))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{AccessMode, StoreLocation};

    fn image(n: u8) -> BackupImage {
        BackupImage {
            id: format!("i{n}"),
            content_digest: vec![n; 8],
            ..BackupImage::default()
        }
    }

    #[tokio::test]
    async fn parts_round_trip_and_corruption_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let location = StoreLocation::Folder(dir.path().to_owned());
        let store = Store::open(location, AccessMode::Writing).await.unwrap();
        let mut writer = PartWriter::create(&store, "p".to_owned()).await.unwrap();
        for n in 0..9 {
            writer.add(&image(n).encode_to_vec()).await.unwrap();
        }

        let part = writer.finish().await.unwrap();
        let content = load_and_verify(&store, &part).await.unwrap();
        let decoded: Vec<_> = decode_images("p".into(), &part, content.clone())
            .unwrap()
            .map(Result::unwrap)
            .collect();
        assert_eq!(decoded, (0..9).map(image).collect::<Vec<_>>());
        assert_eq!(content.len() as u64, part.bytes);
        for offset in 0..content.len() {
            let mut flipped = content.to_vec();
            flipped[offset] ^= 1;
            std::fs::write(dir.path().join("p"), flipped).unwrap();
            assert!(
                load_and_verify(&store, &part)
                    .await
                    .unwrap_err()
                    .to_string()
                    .contains("p is damaged"),
                "byte {offset}"
            );
        }

        std::fs::write(dir.path().join("p"), &content[..content.len() - 1]).unwrap();
        assert!(load_and_verify(&store, &part).await.is_err());
        let wrong_count = Part {
            images: 10,
            ..part.clone()
        };
        assert_eq!(
            decode_images("p".into(), &wrong_count, content.clone())
                .unwrap()
                .filter(Result::is_err)
                .count(),
            1
        );
        assert!(
            load_and_verify(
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
    fn digest_is_independent_of_order_and_partitioning() {
        let digest = |images: &[u8]| {
            let mut digest = ImageSetDigest::default();
            for n in images {
                digest.add(&image(*n).encode_to_vec());
            }
            digest
        };
        let mut halves = digest(&[1, 2]);
        halves.merge(&digest(&[4, 3]).to_hex());
        assert_eq!(halves, digest(&[4, 2, 3, 1]));
        assert_ne!(digest(&[1, 2]), digest(&[1, 3]));
    }
}
