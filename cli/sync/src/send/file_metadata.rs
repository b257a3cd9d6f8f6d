//! Collects file metadata from outside a file's content: its name, its folder, its sidecars and the file system.

use omma_client::attributes::{boolean, integer, string};
use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;
use omma_common::file_attributes::{
    Attributes, FILE_SYSTEM_ID, FROM_INDEXER, MISSING_FLAG, SYMLINK_FLAG, TAKEN_ATTRIBUTE, apply_gps_setting,
};
use omma_common::frames::SUBTITLES;

use super::uploader::{HashedFile, Uploader};
use crate::ids::parse_frame_id;
use crate::kind::is_archive;
use crate::sources::reader::SourceReader;
use crate::sources::{name_date, sidecars};

/// Clears the flags of `stored_image` that no longer apply: `missing` (an earlier run did not find the file) and `link`
/// (the file was a symbolic link). The server removes a flag if the uploaded metadata sets it to `false`.
/// Also empties the subtitles of a frame that no longer has any.
pub(super) fn clear_stale_metadata(hashed_file: &mut HashedFile, stored_image: Option<&Image>) {
    let Some(image) = stored_image else { return };
    if image.file_attributes.contains_key(SUBTITLES) && parse_frame_id(&image.id).is_some() {
        hashed_file
            .file_metadata
            .entry(SUBTITLES.to_owned())
            .or_insert(string(""));
    }
    for flag in [MISSING_FLAG, SYMLINK_FLAG] {
        if image.file_attributes.contains_key(flag) {
            hashed_file
                .file_metadata
                .entry(flag.to_owned())
                .or_insert(boolean(false));
        }
    }
}

/// Adds the marker that tells the server that `omma index` read these attributes from the file.
///
/// The server preserves user-supplied file attributes when an image is re-encoded or renamed. It need not preserve
/// attributes that have this marker, because `omma index` sends them again with each upload.
pub(super) fn with_indexer_marker(mut file_attributes: Attributes) -> Attributes {
    file_attributes.insert(FROM_INDEXER.to_owned(), boolean(true));
    file_attributes
}

/// Moves the capture time from the start of a video to its frame at `second`.
fn advance_capture_time(file_metadata: &mut Attributes, second: f64) {
    let taken = file_metadata
        .get_mut(TAKEN_ATTRIBUTE)
        .and_then(|value| value.kind.as_mut());
    if let Some(Kind::TimestampValue(time)) = taken {
        let millis = (second * 1000.0).round() as i64;
        time.seconds += millis / 1000;
        time.nanos += (millis % 1000) as i32 * 1_000_000;
        time.normalize();
    }
}

impl Uploader<'_> {
    /// Adds the metadata from the file's name, folder, sidecars and inode.
    pub(super) async fn add_external_metadata(&self, hashed_file: HashedFile) -> HashedFile {
        let file = &hashed_file.file;
        let paths = hashed_file.file.sidecars.clone();
        let sidecar_metadata = if paths.is_empty() {
            Attributes::new()
        } else {
            tokio::task::spawn_blocking(move || sidecars::read(&paths))
                .await
                .unwrap_or_default()
        };

        // For an image inside an archive, `name` is the archive's name, and the ID looks like `photos.zip#cat.jpg`.
        let is_archive_member = is_archive(&file.name);
        let path = match self.settings.reader {
            SourceReader::Disk | SourceReader::Bucket(_) => Some(file.id.as_str()),
            SourceReader::Web(_) => None,
        };
        let separators: &[char] = if is_archive_member { &['/', '#'] } else { &['/'] };
        let name = path.and_then(|path| path.rsplit(separators).next());
        let mut file_metadata = sidecars::merge_all([
            hashed_file.file_metadata,
            name_date::infer_capture_time(name.unwrap_or_default()),
            sidecar_metadata,
        ]);

        if !is_archive_member && let Some((_, second)) = parse_frame_id(&file.id) {
            advance_capture_time(&mut file_metadata, second);
        }
        if let Some((folder, _)) = path.and_then(|path| path.rsplit_once('/')) {
            file_metadata.insert("folder".to_owned(), string(folder));
        }
        if !is_archive_member && let Some(inode_id) = file.inode_id {
            file_metadata.insert(FILE_SYSTEM_ID.to_owned(), integer(inode_id as i64));
        }
        if file.is_link {
            file_metadata.insert(SYMLINK_FLAG.to_owned(), boolean(true));
        }

        HashedFile {
            file_metadata: self.apply_gps_policy(file_metadata),
            ..hashed_file
        }
    }

    /// Removes the GPS location, unless the collection has `keep_gps` set.
    pub(super) fn apply_gps_policy(&self, mut file_metadata: Attributes) -> Attributes {
        apply_gps_setting(&mut file_metadata, self.settings.collection.keep_gps);
        file_metadata
    }
}
