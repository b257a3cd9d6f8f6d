//! Locates the original files of indexed images, to display them in the web UI.
//!
//! The cluster only stores thumbnails. The original files stay in the folders from which they were indexed.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use omma_client::proto::Image;
use omma_common::ids::check_collection_name;
use omma_desktop_routes::{OriginalFile, OriginalVideo};
use omma_sync::originals::{self, VerifiedVideo, VideoVerifier};

/// The folders that hold original files, as pairs of a collection name and a canonical path.
#[derive(Debug)]
pub(crate) struct OriginalsFolders {
    configured: Vec<(String, PathBuf)>,
    /// The entry for `omma serve FOLDER -c ALIAS`. It is set later, because only a running server can resolve aliases.
    alias_target: OnceLock<(String, PathBuf)>,
    videos: VideoVerifier,
}

impl OriginalsFolders {
    pub(crate) fn new(configured: Vec<(String, PathBuf)>) -> Self {
        Self {
            configured,
            alias_target: OnceLock::new(),
            videos: VideoVerifier::default(),
        }
    }

    /// Serves the originals of `collection` from `folder`. Only the first call has an effect.
    pub(crate) fn set_alias_target(&self, collection: &str, folder: &Path) {
        let _ = self.alias_target.set((collection.to_owned(), folder.to_owned()));
    }

    fn folders<'a>(&'a self, collection: &'a str) -> impl Iterator<Item = &'a Path> {
        let entries = self.configured.iter().chain(self.alias_target.get());
        let matching_entries = entries.filter(move |(name, _)| name == collection);
        matching_entries.map(|(_, folder)| folder.as_path())
    }
}

impl omma_desktop_routes::Originals for OriginalsFolders {
    fn render(&self, collection: &str, image: &Image, size: u32) -> Result<Vec<u8>, String> {
        originals::render(self.folders(collection), image, size)
    }

    fn open(&self, collection: &str, image: &Image) -> Result<OriginalFile, String> {
        let file = originals::open(self.folders(collection), image)?;
        Ok(OriginalFile {
            name: file.name.clone(),
            size: file.size,
            chunks: Box::new(file),
        })
    }

    fn open_video(&self, collection: &str, image: &Image) -> Result<Box<dyn OriginalVideo>, String> {
        let video = self.videos.open(self.folders(collection), image)?;
        Ok(Box::new(OpenVideo(video)))
    }
}

struct OpenVideo(VerifiedVideo);

impl OriginalVideo for OpenVideo {
    fn size(&self) -> u64 {
        self.0.size()
    }

    fn read_at(&self, offset: u64, len: usize) -> std::io::Result<Vec<u8>> {
        self.0.read_at(offset, len)
    }
}

/// Parses a `COLLECTION=FOLDER` argument.
pub(crate) fn parse_originals_folder(text: &str) -> Result<(String, PathBuf), String> {
    let (name, folder) = text
        .split_once('=')
        .ok_or("expected COLLECTION=FOLDER, such as photos=~/Pictures")?;
    check_collection_name(name).map_err(|problem| format!("the collection's name {problem}"))?;
    Ok((name.to_owned(), parse_folder(folder)?))
}

/// Returns the canonical path of an existing folder.
pub(crate) fn parse_folder(folder: &str) -> Result<PathBuf, String> {
    // Shells do not expand a tilde in the middle of an argument.
    let expanded_path = folder
        .strip_prefix("~/")
        .and_then(|rest| Some(std::env::home_dir()?.join(rest)));
    match expanded_path.unwrap_or_else(|| folder.into()).canonicalize() {
        Ok(path) if path.is_dir() => Ok(path),
        Ok(_) => Err(format!("{folder} is not a folder")),
        Err(_) if folder.contains("://") => Err(format!("{folder} is not a folder: add a URL with `omma index`")),
        Err(error) => Err(format!("{folder} cannot be read: {error}")),
    }
}
