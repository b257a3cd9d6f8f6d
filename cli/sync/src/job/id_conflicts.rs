//! Looks whether a new folder's ids belong to another folder already. Cameras number alike: each has its IMG_0001.JPG.
//!
//! This only takes a sample, so that the user can choose a prefix before anything is sent. The run itself checks each
//! image before it replaces it.

use std::path::Path;

use omma_client::proto::Collection;
use omma_client::{ClientError, Omma, ReadOptions};

use crate::error::{SyncError, blocking};
use crate::lookup::{LOOKUP_IMAGES, by_id, waits_for_first_picture};
use crate::observer::Observer;
use crate::record::record_folder::indexed_folders;
use crate::sources::origin::Origin;
use crate::sources::picture::Limits;
use crate::sources::picture_file::PictureFile;
use crate::sources::source::Source;
use crate::sources::stamp::identity;

/// Ids to look up, spread over the folder.
const SAMPLE: usize = 1000;
/// Most pictures to read and compare.
const READ: usize = 16;

/// The id of one of `files` under which the collection has another picture.
pub(crate) async fn find_conflict(
    omma: &Omma,
    collection: &str,
    files: &[PictureFile],
    origin: &Origin,
) -> Result<Option<String>, ClientError> {
    let sample: Vec<&PictureFile> = spread(files, SAMPLE).collect();
    let mut taken = Vec::new();
    for some in sample.chunks(LOOKUP_IMAGES) {
        let ids = some.iter().map(|file| file.id.clone()).collect();
        let mut stored = by_id(omma.batch_get_images(collection, ids, &ReadOptions::default()).await?);
        stored.retain(|_, image| !waits_for_first_picture(image));
        taken.extend(
            some.iter()
                .filter_map(|file| Some((*file, stored.remove(&file.id)?.content_digest))),
        );
    }
    for (file, digest) in spread(&taken, READ) {
        if let Ok(Some((picture, _))) = origin.read(file, Limits::default(), None).await
            && picture.digest.as_slice() != digest
        {
            return Ok(Some(file.id.clone()));
        }
    }
    Ok(None)
}

/// Says so if another indexed folder has files under these names, as a library and its backup do. The collection would have only one
/// of each two, and so no duplicates.
pub(crate) async fn tell_of_twin(
    collection: &Collection,
    prefix: &str,
    source: &Source,
    files: &[PictureFile],
    observer: &dyn Observer,
) -> Result<(), SyncError> {
    let Source::Folder(_) = source else { return Ok(()) };
    let made = collection.clone();
    let start = prefix.to_owned();
    let sample = Vec::from_iter(spread(files, SAMPLE).cloned());
    let look = move || {
        let has_copy = |folder: &Path, file: &PictureFile| {
            let other = folder.join(&file.name).metadata();
            other.is_ok_and(|other| other.len() == file.stamp.bytes && Some(identity(&other)) != file.identity)
        };
        let mut folders = indexed_folders(&made).into_iter();
        folders.find(|(prefix, folder)| *prefix == start && sample.iter().any(|file| has_copy(folder, file)))
    };
    if let Some((_, twin)) = blocking("looking for earlier runs", look).await? {
        let own = source.folder().unwrap_or_default();
        observer.note(&format!(
            "another folder, {}, has files with the same ids, so that both share one image. To find them as duplicates, index this \
             one with \"--prefix {}/\"",
            twin.display(),
            own.file_name().unwrap_or_default().display()
        ));
    }
    Ok(())
}

/// At most `most` items, at equal distances.
fn spread<T>(items: &[T], most: usize) -> impl Iterator<Item = &T> {
    items.iter().step_by(items.len().div_ceil(most).max(1))
}
