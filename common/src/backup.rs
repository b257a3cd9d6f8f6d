//! What servers and clients must agree on for backups and restores.

use omma_proto::v1::Collection;

use crate::error::{ApiError, Reason};

/// The maximum number of keys in one `ReadBackup` request.
pub const MAX_KEYS_PER_READ: usize = 1_000;

/// Identifies an image by everything that a backup stores about it, regardless of its cluster and shard group.
pub type ImageDigest = [u8; 16];

/// Returns the digest of an encoded `BackupImage`: the first 128 bits of its BLAKE3 hash.
pub fn image_digest(encoded_image: &[u8]) -> ImageDigest {
    let hash = blake3::hash(encoded_image);
    std::array::from_fn(|i| hash.as_bytes()[i])
}

/// Returns the ID of the backup that is being restored into `collection`, or `None` if no restore is unfinished.
pub fn unfinished_restore(collection: &Collection) -> Option<&str> {
    let restore = collection.restore.as_ref()?;
    (!restore.is_finished).then_some(&restore.backup_id)
}

/// Checks that `collection` may be written and backed up.
///
/// # Errors
/// `RESTORE_UNFINISHED` if a restore into it is running or was interrupted.
pub fn check_not_restoring(collection: &Collection) -> Result<(), ApiError> {
    match unfinished_restore(collection) {
        Some(_) => Err(restore_unfinished_error(&collection.name)),
        None => Ok(()),
    }
}

/// Returns the error for a request that must wait for the end of the restore into `collection`.
pub fn restore_unfinished_error(collection: &str) -> ApiError {
    let message = format!(
        "the restore into collection {collection:?} is unfinished: wait for it, continue it with \
         `omma restore --resume`, or delete the collection"
    );
    ApiError::new(Reason::RestoreUnfinished, message).with_metadata("collection", collection)
}

/// Returns the error for a request of a restore that `collection` is not undergoing.
pub fn not_restoring_error(collection: &str) -> ApiError {
    let message = format!("collection {collection:?} has no unfinished restore of this backup");
    ApiError::new(Reason::NotRestoring, message).with_metadata("collection", collection)
}
