//! Looks whether a new folder's ids belong to another folder already. Cameras number alike: each has its IMG_0001.JPG.
//!
//! This only takes a sample, so that the user can choose a prefix before anything is sent. The run itself checks each
//! image before it replaces it.

use omma_client::{ClientError, Omma, ReadOptions};

use crate::lookup::{LOOKUP_IMAGES, by_id, waits_for_first_picture};
use crate::sources::origin::Origin;
use crate::sources::picture::Limits;
use crate::sources::picture_file::PictureFile;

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
        taken.extend(some.iter().filter_map(|file| Some((*file, stored.remove(&file.id)?.content_digest))));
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

/// At most `most` items, at equal distances.
fn spread<T>(items: &[T], most: usize) -> impl Iterator<Item = &T> {
    items.iter().step_by(items.len().div_ceil(most).max(1))
}
