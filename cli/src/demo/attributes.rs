//! The example attributes that the demo stores with its images.

use omma_client::attributes::{integer, string};
use omma_sync::{Attributes, SourceFile};

/// Returns attributes for trying out filters: the name of the file's folder, and its size.
pub(super) fn attributes(file: &SourceFile) -> Attributes {
    let size = i64::try_from(file.stat.bytes / 1000).unwrap_or_default();
    let mut attributes = Attributes::from([("kilobytes".to_owned(), integer(size))]);
    if let Some((folders, _)) = file.id.rsplit_once('/') {
        let folder = folders.rsplit('/').next().unwrap_or(folders);
        attributes.insert("folder".to_owned(), string(folder));
    }
    attributes
}
