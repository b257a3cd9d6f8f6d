//! Prints the paths of the original files of indexed images, for `--paths`.
//!
//! The cluster only stores thumbnails. The original files stay in the folders from which they were indexed.

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use omma_cli_common::text::format_count;
use omma_client::{Omma, ReadOptions};
use omma_common::limits::MAX_IDS;
use omma_sync::originals;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::print_note;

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
