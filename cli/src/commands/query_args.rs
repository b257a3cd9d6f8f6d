//! Decides which positional arguments of `omma search` are image files, and which are the words of a text query.

use std::path::{Component, Path, PathBuf};

use omma_sync::kind::has_media_extension;

/// What a path refers to in the file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PathKind {
    /// Anything other than a folder, including pipes such as /dev/stdin.
    File,
    Folder,
    Missing,
}

impl PathKind {
    pub(super) fn from_path(path: &Path) -> Self {
        match path.metadata() {
            Ok(metadata) if metadata.is_dir() => Self::Folder,
            Ok(_) => Self::File,
            Err(_) => Self::Missing,
        }
    }
}

/// The image files and the text that the arguments specify.
#[derive(Debug)]
pub(super) struct QueryArgs {
    pub(super) files: Vec<PathBuf>,
    pub(super) text: Option<String>,
}

/// Splits `arguments` into image files and one text. `kind_of` looks up a path in the file system.
///
/// # Errors
/// Fails if an argument looks like a path, but is not a file. Searching for it as text would hide a typo.
pub(super) fn classify(arguments: Vec<PathBuf>, kind_of: fn(&Path) -> PathKind) -> Result<QueryArgs, String> {
    let (mut files, words): (Vec<PathBuf>, Vec<PathBuf>) = arguments
        .into_iter()
        .partition(|argument| looks_like_path(argument, kind_of));
    for file in &files {
        check_file(file, kind_of(file))?;
    }

    // Some image files have no extension. However, a sentence remains text if only some of its words name files.
    if words.iter().all(|word| kind_of(word) == PathKind::File) {
        files.extend(words);
        return Ok(QueryArgs { files, text: None });
    }

    let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
    let text = Some(words.join(" "));
    Ok(QueryArgs { files, text })
}

fn looks_like_path(argument: &Path, kind_of: fn(&Path) -> PathKind) -> bool {
    if has_media_extension(argument) || is_url(argument) {
        return true;
    }
    match argument.components().next() {
        // A slash alone does not make a path: "AC/DC" and "open 24/7" are text.
        Some(Component::Normal(first)) => {
            let has_separator = first != argument.as_os_str();
            has_separator && (first == "~" || kind_of(Path::new(first)) == PathKind::Folder)
        }
        // The argument starts with "/", "." or "..".
        Some(_) => true,
        None => false,
    }
}

fn is_url(argument: &Path) -> bool {
    argument.to_string_lossy().contains("://")
}

fn check_file(path: &Path, kind: PathKind) -> Result<(), String> {
    let name = path.display();
    match kind {
        PathKind::File => Ok(()),
        PathKind::Folder => Err(format!(
            "{name} is a folder: search with an image file or text, or add the folder with `omma index`"
        )),
        PathKind::Missing if is_url(path) => Err(format!(
            "{} is a URL: download the image first, or use --id if it is already indexed",
            omma_cli_common::http_client::without_password(&path.to_string_lossy())
        )),
        PathKind::Missing => Err(format!(
            "cannot find the file {name}: check the path, use --id for a stored image, or --text to search for the name"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind_of(path: &Path) -> PathKind {
        match path.to_str().unwrap() {
            "cat.jpg" | "scan" | "dog/1" => PathKind::File,
            "dog" | "dog/" | "./dog" => PathKind::Folder,
            _ => PathKind::Missing,
        }
    }

    fn classify_line(line: &str) -> Result<QueryArgs, String> {
        classify(line.split_whitespace().map(PathBuf::from).collect(), kind_of)
    }

    #[test]
    fn words_form_one_text_even_if_some_name_files_or_folders() {
        for line in [
            "dog",
            "a dog on a beach",
            "a scan",
            "AC/DC",
            "St. Paul",
            "47.11",
            "node.js",
        ] {
            let query = classify_line(line).unwrap();
            assert_eq!((query.files.len(), query.text.as_deref()), (0, Some(line)));
        }
    }

    #[test]
    fn existing_files_are_images() {
        for (line, file_count, text) in [
            ("", 0, None),
            ("scan", 1, None),
            ("cat.jpg dog/1 scan", 3, None),
            ("cat.jpg in snow", 1, Some("in snow")),
        ] {
            let query = classify_line(line).unwrap();
            assert_eq!((query.files.len(), query.text.as_deref()), (file_count, text), "{line}");
        }
    }

    #[test]
    fn paths_that_are_not_files_are_rejected_with_advice() {
        for line in ["dog.jpg", "DOG.HEIC", "a dog.mp4", "./x", "../x", "/x", "~/x", "dog/2"] {
            assert!(classify_line(line).unwrap_err().contains("--text"), "{line}");
        }
        for line in ["./dog", "dog/"] {
            assert!(classify_line(line).unwrap_err().contains("omma index"), "{line}");
        }
        assert!(classify_line("https://example.org/1").unwrap_err().contains("download"));
    }
}
