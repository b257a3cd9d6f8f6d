//! Unpacks archives, with limits on paths and size.

use std::fs;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use super::FetchError;

/// Maximum total size of the files extracted from one archive.
const MAX_BYTES: u64 = 1 << 30;
/// Maximum number of entries in one archive.
const MAX_FILES: usize = 50_000;

/// Extracts the files that pass `should_extract` from a zip archive, such as a wheel, into `folder`, and returns their
/// paths. Never creates links.
///
/// # Errors
/// Fails if the archive is corrupt, a path escapes `folder`, or [`MAX_BYTES`] or [`MAX_FILES`] is exceeded.
pub(super) fn unpack_zip(
    archive: &Path,
    folder: &Path,
    should_extract: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, FetchError> {
    let archive_error = |problem: String| FetchError::archive(archive, problem);
    let file = fs::File::open(archive).map_err(FetchError::io(archive))?;
    let mut zip = zip::ZipArchive::new(file).map_err(|e| archive_error(e.to_string()))?;
    if zip.len() > MAX_FILES {
        return Err(archive_error(format!(
            "it holds {} files; at most {MAX_FILES} are accepted",
            zip.len()
        )));
    }

    let mut extractor = Extractor {
        archive,
        folder,
        remaining_bytes: MAX_BYTES,
        files: Vec::new(),
    };
    for index in 0..zip.len() {
        let mut entry = zip.by_index(index).map_err(|e| archive_error(e.to_string()))?;
        let name = entry.name().map_err(|e| archive_error(e.to_string()))?.into_owned();
        if entry.is_file() && should_extract(&name) {
            extractor.write(&name, &mut entry)?;
        }
    }
    Ok(extractor.files)
}

/// Extracts a gzipped tar archive, such as an npm package, by the same rules as [`unpack_zip`].
pub(super) fn unpack_tgz(
    archive: &Path,
    folder: &Path,
    should_extract: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, FetchError> {
    let archive_error = |problem: String| FetchError::archive(archive, problem);
    let file = fs::File::open(archive).map_err(FetchError::io(archive))?;

    // `Extractor` only counts the bytes of the files that it writes. Limit the decompressed stream as well, so that tar
    // headers and skipped files cannot be arbitrarily large.
    let stream = flate2::read::GzDecoder::new(std::io::BufReader::new(file)).take(2 * MAX_BYTES);
    let mut tar = tar::Archive::new(stream);

    let mut extractor = Extractor {
        archive,
        folder,
        remaining_bytes: MAX_BYTES,
        files: Vec::new(),
    };
    for (index, entry) in tar.entries().map_err(|e| archive_error(e.to_string()))?.enumerate() {
        let mut entry = entry.map_err(|e| archive_error(e.to_string()))?;
        if index >= MAX_FILES {
            return Err(archive_error(format!("it holds more than {MAX_FILES} files")));
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        if entry.header().entry_type().is_file() && should_extract(&name) {
            extractor.write(&name, &mut entry)?;
        }
    }
    Ok(extractor.files)
}

/// Writes extracted files into `folder`, and enforces the limits on paths and total size.
struct Extractor<'a> {
    archive: &'a Path,
    folder: &'a Path,
    remaining_bytes: u64,
    files: Vec<PathBuf>,
}

impl Extractor<'_> {
    fn write(&mut self, name: &str, content: &mut impl Read) -> Result<(), FetchError> {
        let archive_error = |problem: String| FetchError::archive(self.archive, problem);
        let relative_path =
            safe_relative_path(name).ok_or_else(|| archive_error(format!("{name:?} leads out of the folder")))?;
        let path = self.folder.join(relative_path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(FetchError::io(parent))?;
        }

        let mut file = fs::File::create_new(&path).map_err(FetchError::io(&path))?;

        // Sizes in headers may be wrong. Reading one byte more than allowed shows whether the file is too large.
        let written_bytes = std::io::copy(&mut content.take(self.remaining_bytes + 1), &mut file)
            .map_err(|e| archive_error(format!("{name:?}: {e}")))?;
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(written_bytes)
            .ok_or_else(|| archive_error(format!("it unpacks to more than {MAX_BYTES} bytes")))?;
        self.files.push(path);
        Ok(())
    }
}

/// Returns `name` as a relative path, if all its components are plain names.
fn safe_relative_path(name: &str) -> Option<PathBuf> {
    let path = Path::new(name);
    let is_plain = path.components().all(|c| matches!(c, Component::Normal(_)));
    (is_plain && !name.is_empty() && !name.contains(['\0', '\\', ':'])).then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tempfile::{TempDir, tempdir};

    use super::*;

    fn tgz(entries: &[(&str, &[u8])]) -> (TempDir, PathBuf) {
        let scratch = tempdir().unwrap();
        let path = scratch.path().join("a.tgz");
        let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(
            fs::File::create(&path).unwrap(),
            Default::default(),
        ));
        for (name, content) in entries {
            let mut header = tar::Header::new_gnu();
            // Bypasses tar's own checks, as an attacker would.
            header.as_gnu_mut().unwrap().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_size(content.len() as u64);
            header.set_cksum();
            tar.append(&header, *content).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap().flush().unwrap();
        (scratch, path)
    }

    #[test]
    fn unpacks_the_selected_files() {
        let (scratch, archive) = tgz(&[("package/a.webp", b"A"), ("package/b.js", b"B")]);
        let folder = scratch.path().join("out");
        let files = unpack_tgz(&archive, &folder, |name| name.ends_with(".webp")).unwrap();
        assert_eq!(files, [folder.join("package/a.webp")]);
        assert_eq!(fs::read(&files[0]).unwrap(), b"A");
    }

    #[test]
    fn rejects_paths_outside_the_folder() {
        for name in ["../evil", "/evil", "a/../../evil", "a\\..\\evil", "C:evil"] {
            let (scratch, archive) = tgz(&[(name, b"x")]);
            let error = unpack_tgz(&archive, &scratch.path().join("out"), |_| true).unwrap_err();
            assert!(error.to_string().contains("leads out"), "{name}: {error}");
        }
    }

    #[test]
    fn rejects_content_above_the_size_limit() {
        let scratch = tempdir().unwrap();
        let mut extractor = Extractor {
            archive: Path::new("a"),
            folder: scratch.path(),
            remaining_bytes: 10,
            files: Vec::new(),
        };
        extractor.write("fits", &mut [0u8; 10].as_slice()).unwrap();
        assert!(extractor.write("more", &mut [0u8; 1].as_slice()).is_err());
    }

    #[test]
    fn rejects_corrupt_archives() {
        let scratch = tempdir().unwrap();
        let path = scratch.path().join("a.whl");
        fs::write(&path, "not a zip").unwrap();
        let error = unpack_zip(&path, scratch.path(), |_| true).unwrap_err();
        assert!(error.to_string().starts_with("cannot unpack"), "{error}");
    }
}
