//! Remembers across restarts which files were registered.
//!
//! A file that is no longer registered is deleted at once, because a field's weights may be made from images. A file
//! that was never registered may be about to be, and is kept for a while. A node that was down in between needs this
//! record to tell the two apart.

use std::collections::HashSet;
use std::io::{self, Write};
use std::path::Path;

use omma_cluster::model_files::Digest;

const FILE_NAME: &str = "registered";

/// The files that were registered at one version of the cluster metadata.
#[derive(Debug, Default)]
pub(in crate::models) struct RegisteredFiles {
    pub(in crate::models) metadata_version: u64,
    pub(in crate::models) digests: HashSet<Digest>,
}

impl RegisteredFiles {
    /// Reads the record in `directory`. A missing or corrupt record is `None`, which only delays deletions.
    pub(super) fn read(directory: &Path) -> Option<Self> {
        let content = std::fs::read(directory.join(FILE_NAME)).ok()?;
        let (checksum, record) = content.split_first_chunk::<{ blake3::OUT_LEN }>()?;
        let (version, digests) = record.split_first_chunk()?;
        (blake3::hash(record) == *checksum).then(|| Self {
            metadata_version: u64::from_le_bytes(*version),
            digests: digests.as_chunks().0.iter().copied().collect(),
        })
    }

    /// Replaces the record in `directory`: a checksum, the version, and the digests.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let mut record = self.metadata_version.to_le_bytes().to_vec();
        record.extend(self.digests.iter().flatten());

        let mut file = std::fs::File::create(directory.join(FILE_NAME))?;
        file.write_all(blake3::hash(&record).as_bytes())?;
        file.write_all(&record)?;
        file.sync_data()
    }
}
