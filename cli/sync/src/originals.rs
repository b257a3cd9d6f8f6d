//! Finds the file of an image, and renders it for a screen. Blocks.
//!
//! Ids come from whoever may store an image. So a file is only shown if its real path is within the folder, and if it has the very
//! bytes that were indexed. Its sender only claims of which file a smaller copy or a page was made, so that is made again and compared.

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use omma_client::proto::{Collection, Image};
use omma_common::duplicates::File;
use omma_common::file_attributes::FILE_DIGEST;
use omma_decode::Renderer;

use crate::error::SyncError;
use crate::free::folders::{Folders, stays_inside};
use crate::ids::{file_of, page_of};
use crate::sources::picture::Limits;

/// Largest file that is shown, in bytes.
const MAX_BYTES: u64 = 512 << 20;

/// The picture of an image as a JPEG with at most `size` pixels on its longer side, from one of the `folders`, which are real paths.
///
/// # Errors
/// Why there is none, for people. That names no path.
pub fn render<'a>(folders: impl Iterator<Item = &'a Path>, image: &Image, size: u32) -> Result<Vec<u8>, String> {
    let page = page_of(&image.id).ok_or("it is a part of a video or an archive")?;
    let bytes = folders.filter_map(|folder| as_indexed(folder, image)).next();
    let bytes = bytes.ok_or("no folder of `omma serve --originals` has its file as it was indexed")?;
    let mut renderer = Renderer::default();
    if page > 0 || digest_of_file(image).is_none_or(|digest| digest != image.content_digest[..]) {
        let again = renderer.render(&bytes, false, page, Limits::default().into());
        if !again.is_ok_and(|again| blake3::hash(&again.jpeg) == image.content_digest[..]) {
            return Err("it was not made from its file by this version of `omma index`".to_owned());
        }
    }
    renderer
        .view(&bytes, page, size)
        .map_err(|why| format!("its file cannot be shown: {why}"))
}

/// The bytes of the image's file.
fn as_indexed(folder: &Path, image: &Image) -> Option<Vec<u8>> {
    let file = file_of(&image.id);
    let digest = digest_of_file(image)?;
    // The id may begin with any prefix. A wrong guess does no harm, since the digest decides.
    let names = file
        .char_indices()
        .map(|(at, _)| Path::new(&file[at..]))
        .filter(|name| stays_inside(name));
    let real = names.filter_map(|name| folder.join(name).canonicalize().ok());
    real.filter(|path| path.starts_with(folder))
        .filter_map(|path| read(&path))
        .find(|bytes| blake3::hash(bytes) == digest)
}

fn read(path: &Path) -> Option<Vec<u8>> {
    let size = path
        .metadata()
        .ok()
        .filter(|about| about.is_file() && about.len() <= MAX_BYTES)?
        .len();
    let mut bytes = Vec::with_capacity(size as usize);
    std::fs::File::open(path)
        .ok()?
        .take(size)
        .read_to_end(&mut bytes)
        .ok()
        .map(|_| bytes)
}

/// That of the whole file, of which a smaller copy or a part may have been sent.
pub(crate) fn digest_of_file(image: &Image) -> Option<blake3::Hash> {
    let of_whole = File(&image.file_attributes)
        .text(FILE_DIGEST)
        .and_then(|hex| blake3::Hash::from_hex(hex).ok());
    of_whole.or_else(|| blake3::Hash::from_slice(&image.content_digest).ok())
}

/// The path of the file of each image, in the folders that this machine has indexed into a collection; `None` where no file has the
/// bytes that were indexed.
///
/// # Errors
/// If it has indexed no folder.
pub fn paths(collection: &Collection, images: &[Image]) -> Result<Vec<Option<PathBuf>>, SyncError> {
    let unknown = |_| {
        SyncError::Usage(format!(
            "this machine has indexed no folder into {}, so it knows no paths",
            collection.name
        ))
    };
    let folders = Folders::load(collection, &[]).map_err(unknown)?;
    let hash = |path: &Path| {
        Some(
            blake3::Hasher::new()
                .update_reader(std::fs::File::open(path).ok()?)
                .ok()?
                .finalize(),
        )
    };
    // A video has many images.
    let mut digests = HashMap::new();
    let path = |image: &Image| {
        let digest = Some(digest_of_file(image)?);
        folders
            .files(file_of(&image.id))
            .into_iter()
            .find(|path| *digests.entry(path.clone()).or_insert_with(|| hash(path)) == digest)
    };
    Ok(images.iter().map(path).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_a_file_within_the_folder_that_has_the_indexed_bytes_is_read() {
        let root = tempfile::tempdir().unwrap();
        let outside = root.path().canonicalize().unwrap();
        let folder = root.path().canonicalize().unwrap().join("photos");
        std::fs::create_dir_all(folder.join("2024")).unwrap();
        std::fs::write(folder.join("2024/cat.jpg"), "cat").unwrap();
        std::fs::write(outside.join("secret"), "secret").unwrap();
        symlink(outside.join("secret"), folder.join("link")).unwrap();
        symlink(&outside, folder.join("up")).unwrap();
        symlink(folder.join("2024/cat.jpg"), folder.join("inner")).unwrap();
        let finds = |id: &str, bytes: &str| {
            let content_digest = blake3::hash(bytes.as_bytes()).as_bytes().to_vec();
            as_indexed(
                &folder,
                &Image {
                    id: id.to_owned(),
                    content_digest,
                    ..Image::default()
                },
            )
            .is_some()
        };
        assert!(
            ["2024/cat.jpg", "phone-2024/cat.jpg", "inner"]
                .iter()
                .all(|id| finds(id, "cat") && !finds(id, "dog"))
        );
        let absolute = outside.join("secret").display().to_string();
        for id in [
            "../secret",
            "2024/../../secret",
            "link",
            "up/secret",
            "2024",
            "secret\0",
            &absolute,
        ] {
            assert!(!finds(id, "secret"), "{id}");
        }
        assert_eq!(
            as_indexed(
                &folder,
                &Image {
                    id: "2024/cat.jpg".to_owned(),
                    ..Image::default()
                }
            ),
            None
        );
    }
}
