//! What the surroundings of a file know about it: its folder and its sidecars.

use omma_client::attributes::string;
use omma_common::file_attributes::retain_kept;

use super::feed::{Feed, HashedFile};
use crate::attributes::Attributes;
use crate::sources::origin::Origin;
use crate::sources::sidecars;

impl Feed<'_> {
    /// Adds them to what is known of the file.
    pub(super) async fn with_surroundings(&self, mut hashed: HashedFile) -> HashedFile {
        let paths = hashed.file.sidecars.clone();
        if !paths.is_empty() {
            hashed
                .of_file
                .extend(tokio::task::spawn_blocking(move || sidecars::read(&paths)).await.unwrap_or_default());
        }
        let folder = hashed.file.id.rsplit_once('/').filter(|_| !matches!(self.settings.origin, Origin::Web(_)));
        hashed.of_file.extend(folder.map(|(folder, _)| ("folder".to_owned(), string(folder))));
        HashedFile { of_file: self.kept(hashed.of_file), ..hashed }
    }

    /// Without the place, unless the collection keeps places.
    pub(super) fn kept(&self, mut of_file: Attributes) -> Attributes {
        retain_kept(&mut of_file, self.settings.collection.keep_gps);
        of_file
    }
}
