//! Finds the original file of an image, to display or download it. All functions block.
//!
//! Image IDs are untrusted, because any writer can choose them. A file is therefore only served if its canonical path
//! is inside the folder, and its digest matches the indexed one.
//!
//! If only a downscaled copy or one page of a file was uploaded, the server has never seen the original, and the writer
//! could have claimed any digest for it. In that case the copy is rendered again from the file, and must match the
//! stored content. A video would take too long to decode again, so each of its frames carries a message authentication
//! code instead, which only someone who has the video can compute: see `FrameMacKey`.

mod verified_file;
mod video;

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use omma_client::proto::{Collection, Image};
use omma_cluster::duplicates::FileAttributesView;
use omma_common::file_attributes::FILE_DIGEST;
use omma_media::render::Renderer;

pub use self::verified_file::VerifiedFile;
pub use self::video::{VerifiedVideo, VideoVerifier};
use crate::error::SyncError;
use crate::ids::{page_index, shortened_id_prefix, source_file_id};
use crate::indexed_folders::{IndexedFolders, is_safe_relative_path};
use crate::sources::listing::{FileSelection, list_folder};
use crate::sources::prepare::ImageSizeLimits;
use crate::state::state_files::indexed_folders;

/// The maximum size of an original file.
const MAX_FILE_BYTES: u64 = 512 << 20;
const NOT_FOUND_MESSAGE: &str = "its file has changed, or is not in any folder of `omma serve --originals`";

/// The file from which an image was indexed.
struct Original {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The zero-based page that the image shows.
    page: u32,
}

/// Renders the original of `image` as a JPEG whose longer side is at most `size` pixels. The file must be in one of
/// `folders`, which must be canonical paths.
///
/// # Errors
/// Fails if no matching file is found or it cannot be decoded. The message is meant for users, and contains no path.
pub fn render<'a>(folders: impl Iterator<Item = &'a Path>, image: &Image, size: u32) -> Result<Vec<u8>, String> {
    let mut renderer = Renderer::default();
    let original = find_and_verify(folders, image, &mut renderer)?;
    renderer
        .render_preview(&original.bytes, original.page, size)
        .map_err(|reason| format!("its file cannot be shown: {reason}"))
}

/// Opens the original of `image` for a download. For a page, this is the whole document. The file must be in one of
/// `folders`, which must be canonical paths.
///
/// # Errors
/// Fails if no matching file is found. The message is meant for users, and contains no path.
pub fn open<'a>(folders: impl Iterator<Item = &'a Path>, image: &Image) -> Result<VerifiedFile, String> {
    let original = find_and_verify(folders, image, &mut Renderer::default())?;
    VerifiedFile::open(&original.path, &original.bytes).map_err(|error| format!("its file cannot be read: {error}"))
}

fn find_and_verify<'a>(
    mut folders: impl Iterator<Item = &'a Path>,
    image: &Image,
    renderer: &mut Renderer,
) -> Result<Original, String> {
    let page = page_index(&image.id).ok_or("it is a part of a video or an archive")?;
    let (path, bytes) = folders
        .find_map(|folder| read_original(folder, image))
        .ok_or(NOT_FOUND_MESSAGE)?;

    // `content_digest` is the hash of the bytes that the server received.
    let was_uploaded_unchanged = original_digest(image).is_some_and(|digest| digest == image.content_digest[..]);
    if page > 0 || !was_uploaded_unchanged {
        let is_file_cached = false;
        let rendition = renderer.render(&bytes, is_file_cached, page, ImageSizeLimits::default().into());
        if !rendition.is_ok_and(|rendition| blake3::hash(&rendition.jpeg) == image.content_digest[..]) {
            return Err(
                "the stored copy differs from what this version of `omma index` renders from the file".to_owned(),
            );
        }
    }

    Ok(Original { path, bytes, page })
}

/// Returns the path and content of the original of `image` in `folder`, if it is unchanged since it was indexed.
fn read_original(folder: &Path, image: &Image) -> Option<(PathBuf, Vec<u8>)> {
    let digest = original_digest(image)?;
    candidate_paths(folder, source_file_id(&image.id))
        .filter_map(|path| read_file_within_limit(&path).map(|bytes| (path, bytes)))
        .find(|(_, bytes)| blake3::hash(bytes) == digest)
}

/// Returns the canonical paths inside `folder` that `file_id` may refer to.
///
/// An ID is a user-chosen prefix followed by the file's relative path. The prefix is unknown here, so every suffix of
/// the ID is tried as the path. The caller's digest check rejects wrong guesses.
fn candidate_paths(folder: &Path, file_id: &str) -> impl Iterator<Item = PathBuf> {
    file_id
        .char_indices()
        .map(move |(index, _)| Path::new(&file_id[index..]))
        .filter(|name| is_safe_relative_path(name))
        .filter_map(move |name| folder.join(name).canonicalize().ok())
        .filter(move |path| path.starts_with(folder))
}

fn read_file_within_limit(path: &Path) -> Option<Vec<u8>> {
    let size = path
        .metadata()
        .ok()
        .filter(|metadata| metadata.is_file() && metadata.len() <= MAX_FILE_BYTES)?
        .len();
    let mut bytes = Vec::with_capacity(size as usize);
    let file = std::fs::File::open(path).ok()?;
    file.take(size).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Returns the digest of the original file, even if only a downscaled copy or a part of it was uploaded.
pub fn original_digest(image: &Image) -> Option<blake3::Hash> {
    let original_digest = FileAttributesView(&image.file_attributes)
        .string(FILE_DIGEST)
        .and_then(|hex| blake3::Hash::from_hex(hex).ok());
    original_digest.or_else(|| blake3::Hash::from_slice(&image.content_digest).ok())
}

/// Looks for each image's file in the folders that this machine has indexed into the collection. An entry is `None` if
/// no file has the indexed content.
///
/// # Errors
/// Fails if this machine has not finished indexing any folder into the collection, or if none of them still exists.
pub fn find_paths(collection: &Collection, images: &[Image]) -> Result<Vec<Option<PathBuf>>, SyncError> {
    let no_folders_error = |_| {
        SyncError::Usage(format!(
            "the paths of the files in {} are unknown: this machine has not finished indexing a folder into it, or the \
             folder has moved",
            collection.name
        ))
    };
    let folders = IndexedFolders::load(collection, &[]).map_err(no_folders_error)?;

    let hash = |path: &Path| {
        Some(
            blake3::Hasher::new()
                .update_reader(std::fs::File::open(path).ok()?)
                .ok()?
                .finalize(),
        )
    };

    let shortened_paths = paths_of_shortened_ids(collection, images);

    // Cache the digests, because all frames of a video share one file.
    let mut digests = HashMap::new();
    let find_path = |image: &Image| {
        let digest = Some(original_digest(image)?);
        let file_id = source_file_id(&image.id);
        folders
            .paths_for_id(file_id)
            .into_iter()
            .chain(shortened_paths.get(file_id).into_iter().flatten().cloned())
            .find(|path| *digests.entry(path.clone()).or_insert_with(|| hash(path)) == digest)
    };
    Ok(images.iter().map(find_path).collect())
}

/// Returns the possible paths of files by ID. A path that is too long or has invalid characters gets a shortened ID,
/// which does not reveal it, so this lists each folder from which one of `images` may have got such an ID.
fn paths_of_shortened_ids(collection: &Collection, images: &[Image]) -> HashMap<String, Vec<PathBuf>> {
    let mut paths = HashMap::<_, Vec<_>>::new();
    for (prefix, folder) in indexed_folders(collection) {
        let id_prefix = shortened_id_prefix(&prefix);
        if !images.iter().any(|image| image.id.starts_with(&id_prefix)) {
            continue;
        }

        let selection = FileSelection {
            prefix,
            ..FileSelection::default()
        };
        for file in list_folder(&folder, &selection).all_files() {
            if file.id.starts_with(&id_prefix) {
                paths.entry(file.id).or_default().push(folder.join(file.name));
            }
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn reads_only_unchanged_files_inside_the_folder() {
        let root = tempfile::tempdir().unwrap();
        let outside = root.path().canonicalize().unwrap();
        let folder = root.path().canonicalize().unwrap().join("photos");
        std::fs::create_dir_all(folder.join("2024")).unwrap();
        std::fs::write(folder.join("2024/cat.jpg"), "cat").unwrap();
        std::fs::write(outside.join("secret"), "secret").unwrap();
        symlink(outside.join("secret"), folder.join("link")).unwrap();
        symlink(&outside, folder.join("up")).unwrap();
        symlink(folder.join("2024/cat.jpg"), folder.join("inner")).unwrap();
        let is_found = |id: &str, bytes: &str| {
            let content_digest = blake3::hash(bytes.as_bytes()).as_bytes().to_vec();
            read_original(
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
                .all(|id| is_found(id, "cat") && !is_found(id, "dog"))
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
            assert!(!is_found(id, "secret"), "{id}");
        }
        assert_eq!(
            read_original(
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
