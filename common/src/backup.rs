//! What servers and clients must agree on for incremental backups.

/// The maximum number of keys in one `ReadBackup` request.
pub const MAX_KEYS_PER_READ: usize = 1_000;

/// Identifies an image by everything that a backup stores about it, regardless of its cluster and shard group.
pub type ImageDigest = [u8; 16];

/// Returns the digest of an encoded `BackupImage`: the first 128 bits of its BLAKE3 hash.
pub fn image_digest(encoded_image: &[u8]) -> ImageDigest {
    let hash = blake3::hash(encoded_image);
    std::array::from_fn(|i| hash.as_bytes()[i])
}
