//! Monitors free disk space, and decides which writes are still allowed.
//!
//! `--min-free-disk` sets a reserve with three thresholds:
//!
//! - Below the full reserve, the node rejects new images. The Raft log and the key-value store may still grow.
//! - Below half of the reserve, the node stops writing checkpoints, the copies of its indexes that speed up a restart.
//! - Below a quarter, the node also rejects log entries from other replicas.
//!
//! This leaves room to apply acknowledged writes and to delete images. The store must never run out of space, because
//! it accepts no further writes after one has failed.

use std::path::{Path, PathBuf};

use omma_proto_internal::v1::DiskSpaceLevel;
use rustix::fs::{StatVfs, statvfs};

/// Too little disk space is free.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the disk of {} is nearly full: {} MiB are free, and {} must stay free (--min-free-disk). Free some \
     space, enlarge the disk, or move replicas to other nodes",
    path.display(), free_bytes >> 20, required_bytes >> 20
)]
pub struct DiskFull {
    /// The node's data folder.
    pub path: PathBuf,
    /// Free bytes.
    pub free_bytes: u64,
    /// Bytes that must be free.
    pub required_bytes: u64,
}

/// Measures the free space of one disk.
#[derive(Debug, Clone)]
pub struct DiskSpace {
    folder: PathBuf,
    /// Bytes that must stay free.
    pub reserve_bytes: u64,
    /// Overrides the measured free space in tests.
    free_bytes_override: Option<u64>,
}

impl DiskSpace {
    /// Monitors the disk that contains `folder`, on which `reserve` bytes must stay free. A reserve of 0 disables the
    /// checks.
    pub fn new(folder: &Path, reserve: u64) -> Self {
        Self {
            folder: folder.to_owned(),
            reserve_bytes: reserve,
            free_bytes_override: None,
        }
    }

    /// Returns a monitor whose checks always pass.
    pub fn unchecked() -> Self {
        Self::new(Path::new("."), 0)
    }

    /// Returns a monitor for tests, which always measures `free_bytes`.
    pub fn with_free(reserve: u64, free_bytes: u64) -> Self {
        Self {
            folder: "disk".into(),
            reserve_bytes: reserve,
            free_bytes_override: Some(free_bytes),
        }
    }

    /// Returns the free bytes available to this process, or `None` if they cannot be measured.
    pub fn free_bytes(&self) -> Option<u64> {
        let bytes = |disk: StatVfs| disk.f_bavail.saturating_mul(disk.f_frsize);
        self.free_bytes_override
            .or_else(|| statvfs(&self.folder).ok().map(bytes))
    }

    /// Classifies the space that is left for new images. `Ample` means at least 125% of the reserve.
    pub fn level(&self) -> DiskSpaceLevel {
        match self.free_bytes() {
            Some(free_bytes) if free_bytes < self.reserve_bytes => DiskSpaceLevel::Exhausted,
            Some(free_bytes) if free_bytes < self.reserve_bytes.saturating_add(self.reserve_bytes / 4) => {
                DiskSpaceLevel::Low
            }
            _ => DiskSpaceLevel::Ample,
        }
    }

    /// Checks whether new images may be written.
    ///
    /// # Errors
    /// Fails if less than the reserve is free.
    pub fn check_room_for_images(&self) -> Result<(), DiskFull> {
        self.check_free(self.reserve_bytes)
    }

    /// Checks whether an optional file of `bytes` may be written, such as a checkpoint.
    ///
    /// # Errors
    /// Fails if less than half of the reserve would remain free.
    pub fn check_room_for_optional_file(&self, bytes: u64) -> Result<(), DiskFull> {
        if self.reserve_bytes == 0 {
            Ok(())
        } else {
            self.check_free(self.reserve_bytes / 2 + bytes)
        }
    }

    /// Checks whether model files with a size of `bytes` may be written. The full reserve must remain free afterward,
    /// so that the node still accepts new images.
    ///
    /// # Errors
    /// Fails if less than the reserve would remain free.
    pub fn check_room_for_model(&self, bytes: u64) -> Result<(), DiskFull> {
        if self.reserve_bytes == 0 {
            Ok(())
        } else {
            self.check_free(self.reserve_bytes.saturating_add(bytes))
        }
    }

    /// Checks whether the log may grow.
    ///
    /// # Errors
    /// Fails if less than a quarter of the reserve is free.
    pub fn check_room_for_log(&self) -> Result<(), DiskFull> {
        self.check_free(self.reserve_bytes / 4)
    }

    /// Checks that `required_bytes` are free. Also succeeds if the free space cannot be measured, because the write
    /// itself will then report any problem.
    fn check_free(&self, required_bytes: u64) -> Result<(), DiskFull> {
        match self.free_bytes() {
            Some(free_bytes) if free_bytes < required_bytes => Err(DiskFull {
                path: self.folder.clone(),
                free_bytes,
                required_bytes,
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_free_space_allows_fewer_writes() {
        let allowed_writes = |free_bytes: u64| {
            let disk = DiskSpace::with_free(400, free_bytes);
            [
                disk.check_room_for_images().is_ok(),
                disk.check_room_for_optional_file(50).is_ok(),
                disk.check_room_for_log().is_ok(),
            ]
        };
        // The order is: images, an optional file, the Raft log.
        assert_eq!(allowed_writes(400), [true, true, true]);
        assert_eq!(allowed_writes(399), [false, true, true]);
        assert_eq!(allowed_writes(249), [false, false, true]);
        assert_eq!(allowed_writes(99), [false, false, false]);

        let levels = [399, 400, 499, 500].map(|free_bytes| DiskSpace::with_free(400, free_bytes).level());
        assert_eq!(
            levels,
            [
                DiskSpaceLevel::Exhausted,
                DiskSpaceLevel::Low,
                DiskSpaceLevel::Low,
                DiskSpaceLevel::Ample
            ]
        );

        let error = DiskSpace::with_free(400, 99).check_room_for_images().unwrap_err();
        assert_eq!((error.free_bytes, error.required_bytes), (99, 400));
    }

    #[test]
    fn a_disk_that_cannot_be_measured_is_not_full() {
        let disk_space = DiskSpace::new(Path::new("/no/such/folder"), 400);
        assert!(disk_space.check_room_for_images().is_ok() && disk_space.free_bytes().is_none());
        let unchecked = DiskSpace::with_free(0, 0);
        assert!(
            unchecked.check_room_for_optional_file(50).is_ok() && unchecked.level() == DiskSpaceLevel::Ample,
            "a reserve of 0 disables the checks"
        );
        assert!(
            DiskSpace::new(Path::new("/"), 1)
                .free_bytes()
                .is_some_and(|bytes| bytes > 0)
        );
    }
}
