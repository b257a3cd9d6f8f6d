//! Checks whether the image IDs of a new folder are already used by another folder. Such conflicts are common, because
//! an ID is the file's path within its folder, and every camera produces an IMG_0001.JPG.
//!
//! Only a sample is checked, so that the user can choose a prefix before anything is uploaded. The upload itself checks
//! every image before replacing it.

use std::path::Path;

use omma_client::proto::Collection;
use omma_client::{ClientError, Omma, ReadOptions};

use crate::error::{SyncError, run_blocking};
use crate::lookup::{MAX_LOOKUP_IMAGES, images_by_id, needs_first_upload};
use crate::observer::Observer;
use crate::sources::file_stat::inode_id;
use crate::sources::listing::SourceFile;
use crate::sources::prepare::ImageSizeLimits;
use crate::sources::reader::SourceReader;
use crate::sources::source::Source;
use crate::state::state_files::indexed_folders;

/// The maximum number of IDs to look up.
const MAX_SAMPLED_IDS: usize = 1000;
/// The maximum number of files to read and compare.
const MAX_COMPARED_FILES: usize = 16;

/// Returns the ID of a file in `files` that is already stored with different content.
pub(crate) async fn find_conflict(
    omma: &Omma,
    collection: &str,
    files: &[SourceFile],
    reader: &SourceReader,
) -> Result<Option<String>, ClientError> {
    let sample: Vec<&SourceFile> = sample_evenly(files, MAX_SAMPLED_IDS).collect();
    let mut files_with_stored_digests = Vec::new();
    for batch in sample.chunks(MAX_LOOKUP_IMAGES) {
        let ids = batch.iter().map(|file| file.id.clone()).collect();
        let mut stored_images = images_by_id(omma.batch_get_images(collection, ids, &ReadOptions::default()).await?);
        // An image that was stored as an embedding only and is waiting for its file is not a conflict.
        stored_images.retain(|_, image| !needs_first_upload(image));
        files_with_stored_digests.extend(
            batch
                .iter()
                .filter_map(|file| Some((*file, stored_images.remove(&file.id)?.content_digest))),
        );
    }

    for (file, digest) in sample_evenly(&files_with_stored_digests, MAX_COMPARED_FILES) {
        if let Ok(Some((image, _))) = reader.read(file, ImageSizeLimits::default(), None).await
            && image.digest.as_slice() != digest
        {
            return Ok(Some(file.id.clone()));
        }
    }
    Ok(None)
}

/// Warns if another indexed folder has the same files under the same IDs, as a photo library and its backup would. A
/// file and its copy would then be stored as a single image, so duplicate detection could not report them.
pub(crate) async fn warn_about_mirror(
    collection: &Collection,
    prefix: &str,
    source: &Source,
    files: &[SourceFile],
    observer: &dyn Observer,
) -> Result<(), SyncError> {
    let Source::Folder(_) = source else { return Ok(()) };
    let collection = collection.clone();
    let prefix = prefix.to_owned();
    let sample: Vec<_> = sample_evenly(files, MAX_SAMPLED_IDS).cloned().collect();
    let find_mirror = move || {
        // A copy has the same relative path and size, but a different inode.
        let has_copy = |folder: &Path, file: &SourceFile| {
            let other = folder.join(&file.name).metadata();
            other.is_ok_and(|other| other.len() == file.stat.bytes && Some(inode_id(&other)) != file.inode_id)
        };
        let mut folders = indexed_folders(&collection).into_iter();
        folders
            .find(|(other_prefix, folder)| *other_prefix == prefix && sample.iter().any(|file| has_copy(folder, file)))
    };

    if let Some((_, mirror)) = run_blocking("looking for earlier runs", find_mirror).await? {
        let folder = source.location().unwrap_or_default();
        observer.note(&format!(
            "another folder, {}, has files with the same IDs, so each pair of files is stored as one image. To find \
             them as duplicates, index this folder with \"--prefix {}/\"",
            mirror.display(),
            folder.file_name().unwrap_or_default().display()
        ));
    }
    Ok(())
}

/// Returns up to `max_count` evenly spaced items.
fn sample_evenly<T>(items: &[T], max_count: usize) -> impl Iterator<Item = &T> {
    items.iter().step_by(items.len().div_ceil(max_count).max(1))
}
