//! Locates the files of an OCR model in a folder.
//!
//! An OCR model consists of two ONNX models: the detector (`det`) finds lines of text, and the recognizer (`rec`) reads
//! them.

use std::path::{Path, PathBuf};

/// The repository from which one of the two ONNX models is downloaded.
#[derive(Debug, Clone, Copy)]
pub struct DownloadSource {
    /// The name of the subfolder in which the model is stored.
    pub subfolder: &'static str,
    /// The name of the repository on the model hub.
    pub repository: &'static str,
    /// The commit to which the download is pinned.
    pub commit: &'static str,
}

/// The sources of the default detection and recognition models. Both are licensed under Apache-2.0.
pub const DEFAULT_MODEL_SOURCES: [DownloadSource; 2] = [
    DownloadSource {
        subfolder: "det",
        repository: "PaddlePaddle/PP-OCRv6_small_det_onnx",
        commit: "28fe5895c24fd108c19eb3e8479f4ab385fbfc62",
    },
    DownloadSource {
        subfolder: "rec",
        repository: "PaddlePaddle/PP-OCRv6_small_rec_onnx",
        commit: "b8f84f0b80c529de40b4fbb3544b84fa7233a513",
    },
];

/// The paths of the files that make up an OCR model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModelFiles {
    pub(crate) detector: PathBuf,
    pub(crate) recognizer: PathBuf,
    /// The recognizer's YAML configuration, which contains the alphabet. If it is missing, the alphabet is read from
    /// the recognizer's ONNX metadata.
    pub(crate) recognizer_config: Option<PathBuf>,
}

impl ModelFiles {
    /// Searches `folder` and its direct subfolders for an OCR model. This call blocks.
    ///
    /// Returns `None` unless exactly one ONNX file has the word `det` in its relative path, and exactly one has the
    /// word `rec`.
    pub fn find(folder: &Path) -> Option<Self> {
        let onnx_files: Vec<PathBuf> = list_folder(folder)
            .into_iter()
            .flat_map(|path| if path.is_dir() { list_folder(&path) } else { vec![path] })
            .filter(|path| path.extension().is_some_and(|extension| extension == "onnx"))
            .collect();

        let find_unique = |word: &str| {
            let mut matches = onnx_files
                .iter()
                .filter(|path| contains_word(path.strip_prefix(folder).unwrap_or(path), word));
            match (matches.next(), matches.next()) {
                (Some(path), None) => Some(path.clone()),
                _ => None,
            }
        };
        let detector = find_unique("det")?;
        let recognizer = find_unique("rec")?;

        let config = recognizer.with_extension("yml");
        Some(Self {
            detector,
            recognizer,
            recognizer_config: config.is_file().then_some(config),
        })
    }

    /// Returns the paths of all files that the model needs. Each starts with the folder that was passed to
    /// [`ModelFiles::find`].
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        [&self.detector, &self.recognizer]
            .into_iter()
            .chain(&self.recognizer_config)
            .map(PathBuf::as_path)
    }

    /// Returns the BLAKE3 hash of the concatenated contents of the files, in hexadecimal.
    pub(crate) fn digest(&self) -> std::io::Result<String> {
        let mut hasher = blake3::Hasher::new();
        for path in self.paths() {
            hasher.update_reader(std::fs::File::open(path)?)?;
        }
        Ok(hasher.finalize().to_string())
    }
}

/// Returns the paths of the entries of a folder, ignoring any that cannot be read.
fn list_folder(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = folder.read_dir() else {
        return Vec::new();
    };
    entries.flatten().map(|entry| entry.path()).collect()
}

/// Returns whether `word` occurs in `path` with no letter directly before or after it.
fn contains_word(path: &Path, word: &str) -> bool {
    path.to_string_lossy()
        .split(|c: char| !c.is_alphabetic())
        .any(|part| part == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates empty files in a temporary folder, and returns the relative paths of the model that is found there.
    fn find_among(relative_paths: &[&str]) -> Option<Vec<String>> {
        let temp_dir = tempfile::tempdir().unwrap();
        // The name of the folder itself must not count as a match.
        let folder = temp_dir.path().join("det rec");
        for relative_path in relative_paths {
            let path = folder.join(relative_path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }

        let files = ModelFiles::find(&folder)?;
        let to_relative = |path: &Path| path.strip_prefix(&folder).unwrap().display().to_string();
        Some(files.paths().map(to_relative).collect())
    }

    #[test]
    fn models_are_identified_by_their_folder_names() {
        let model_files = [
            "v6_det_onnx/inference.onnx",
            "v6_rec_onnx/inference.onnx",
            "v6_rec_onnx/inference.yml",
        ];
        let all_files = [&model_files[..], &["v6_det_onnx/inference.yml"]].concat();
        assert_eq!(find_among(&all_files).unwrap(), model_files);
    }

    #[test]
    fn models_are_identified_by_their_file_names() {
        let found = find_among(&["cls.onnx", "a_rec.onnx", "a_det.onnx"]).unwrap();
        assert_eq!(found, ["a_det.onnx", "a_rec.onnx"]);
    }

    #[test]
    fn missing_or_ambiguous_models_are_not_found() {
        assert_eq!(find_among(&["detr.onnx", "record.onnx"]), None);
        assert_eq!(find_among(&["det.onnx"]), None);
        assert_eq!(find_among(&["det.onnx", "a_rec.onnx", "b_rec.onnx"]), None);
    }
}
