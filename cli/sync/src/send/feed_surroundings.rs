//! What the surroundings of a file know about it: its name, its folder, its sidecars, and the file system.

use omma_client::attributes::{boolean, integer, string};
use omma_client::proto::Image;
use omma_common::file_attributes::{FROM_INDEXER, IDENTITY, LINK, MISSING, retain_kept};

use super::feed::{Feed, HashedFile};
use crate::attributes::Attributes;
use crate::kind::is_archive;
use crate::sources::origin::Origin;
use crate::sources::{name_date, sidecars};

/// Takes back the flags of a `stored` image that no longer hold.
pub(super) fn lower_flags(hashed: &mut HashedFile, stored: Option<&Image>) {
    for flag in [MISSING, LINK]
        .into_iter()
        .filter(|flag| stored.is_some_and(|image| image.file_attributes.contains_key(*flag)))
    {
        hashed.of_file.entry(flag.to_owned()).or_insert(boolean(false));
    }
}

/// Marks file attributes as read by the indexer, so that the server drops them when the image is re-encoded or renamed.
pub(super) fn mark_as_indexed(mut file_attributes: Attributes) -> Attributes {
    file_attributes.insert(FROM_INDEXER.to_owned(), boolean(true));
    file_attributes
}

impl Feed<'_> {
    /// Adds them to what is known of the file.
    pub(super) async fn with_surroundings(&self, hashed: HashedFile) -> HashedFile {
        let file = &hashed.file;
        let paths = hashed.file.sidecars.clone();
        let beside = match paths.is_empty() {
            true => Attributes::new(),
            false => tokio::task::spawn_blocking(move || sidecars::read(&paths))
                .await
                .unwrap_or_default(),
        };
        let is_member = is_archive(&file.name);
        let path = Some(file.id.as_str()).filter(|_| !matches!(self.settings.origin, Origin::Web(_)));
        let name = path.and_then(|path| path.rsplit(if is_member { &['/', '#'][..] } else { &['/'] }).next());
        let mut of_file = sidecars::merged([hashed.of_file, name_date::guess(name.unwrap_or_default()), beside]);
        let known = [
            (
                "folder",
                path.and_then(|path| path.rsplit_once('/'))
                    .map(|(folder, _)| string(folder)),
            ),
            (
                IDENTITY,
                file.identity
                    .filter(|_| !is_member)
                    .map(|identity| integer(identity as i64)),
            ),
            (LINK, file.is_link.then(|| boolean(true))),
        ];
        of_file.extend(
            known
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?))),
        );
        HashedFile {
            of_file: self.kept(of_file),
            ..hashed
        }
    }

    /// Without the place, unless the collection keeps places.
    pub(super) fn kept(&self, mut of_file: Attributes) -> Attributes {
        retain_kept(&mut of_file, self.settings.collection.keep_gps);
        of_file
    }
}
