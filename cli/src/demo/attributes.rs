//! The attributes that the demo gives its pictures.

use omma_client::attributes::{integer, string};
use omma_sync::{Attributes, PictureFile};

/// Something to filter by: the picture's folder, and its size.
pub(super) fn attributes(file: &PictureFile) -> Attributes {
    let size = i64::try_from(file.stamp.bytes / 1000).unwrap_or_default();
    let mut attributes = Attributes::from([("kilobytes".to_owned(), integer(size))]);
    if let Some((folders, _)) = file.id.rsplit_once('/') {
        let folder = folders.rsplit('/').next().unwrap_or(folders);
        attributes.insert("folder".to_owned(), string(folder));
    }
    attributes
}
