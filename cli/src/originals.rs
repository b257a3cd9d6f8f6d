//! Locates the original files of indexed images, to display them in the web UI or to print their paths.
//!
//! The cluster only stores thumbnails. The original files stay in the folders from which they were indexed.

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use omma_client::proto::Image;
use omma_client::{Omma, ReadOptions};
use omma_common::ids::check_collection_name;
use omma_common::limits::MAX_IDS;
use omma_desktop_routes::{OriginalFile, OriginalVideo};
use omma_sync::originals::{self, VerifiedVideo, VideoVerifier};

use crate::exit::{CliError, run_blocking};
use crate::output::print_note;
use crate::text::format_count;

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

/// The byte that ends each path in the output of `--paths`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathSeparator {
    Newline,
    Null,
}

impl PathSeparator {
    pub(crate) fn from_null_flag(is_set: bool) -> Self {
        if is_set { Self::Null } else { Self::Newline }
    }

    /// Returns the output for `path`. A line cannot hold a control character, which a program could take for the end of
    /// the path, and a terminal for a command.
    fn format(self, path: &Path) -> Option<Vec<u8>> {
        let bytes = path.as_os_str().as_encoded_bytes();
        match self {
            Self::Null => Some([bytes, b"\0"].concat()),
            Self::Newline if path.to_string_lossy().contains(char::is_control) => None,
            Self::Newline => Some([bytes, b"\n"].concat()),
        }
    }
}

/// Prints the path of each image's original file, without repetitions. `suffixes` maps the IDs of some images to text
/// that is appended to their paths.
///
/// # Errors
/// With [`PathSeparator::Newline`], fails after printing the other paths if a path contains a control character.
pub(crate) async fn print_paths(
    omma: &Omma,
    collection: &str,
    ids: Vec<String>,
    suffixes: &HashMap<String, String>,
    separator: PathSeparator,
) -> Result<(), CliError> {
    let collection_info = omma.get_collection(collection).await?;
    let mut images = Vec::new();
    for batch in ids.chunks(MAX_IDS) {
        images.extend(
            omma.batch_get_images(collection, batch.to_vec(), &ReadOptions::default())
                .await?,
        );
    }

    let image_suffixes: Vec<_> = images.iter().map(|image| suffixes.get(&image.id)).collect();
    let mut paths = run_blocking("reading files", move || {
        originals::find_paths(&collection_info, &images)
    })
    .await??;
    for (path, suffix) in paths.iter_mut().zip(image_suffixes) {
        if let (Some(path), Some(suffix)) = (path, suffix) {
            path.as_mut_os_string().push(suffix);
        }
    }

    let paths: Vec<PathBuf> = paths.into_iter().flatten().collect();
    if paths.len() < ids.len() {
        print_note(format!(
            "omma: skipped {} whose file is missing or has changed",
            format_count((ids.len() - paths.len()) as u64, "image", "images")
        ));
    }

    let mut printed_paths = std::collections::HashSet::new();
    let mut out = std::io::stdout().lock();
    let mut unprintable_paths = Vec::new();
    for path in paths.iter().filter(|path| printed_paths.insert(*path)) {
        match separator.format(path) {
            Some(bytes) => out.write_all(&bytes).map_err(CliError::from_stdout_error)?,
            None => unprintable_paths.push(path),
        }
    }
    out.flush().map_err(CliError::from_stdout_error)?;

    match unprintable_paths.first() {
        None => Ok(()),
        Some(example) => Err(CliError::Failed(format!(
            "skipped {} with control characters, such as {example:?}: add --null to print all paths",
            format_count(unprintable_paths.len() as u64, "path", "paths")
        ))),
    }
}
