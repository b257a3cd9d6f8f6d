//! Finds the files of a model in a folder.

use std::path::{Path, PathBuf};

/// The publisher's model under the licence Apache-2.0: for each graph the name of its folder, its repository, and the commit.
pub const PUBLISHED: [(&str, &str, &str); 2] = [
    (
        "det",
        "PaddlePaddle/PP-OCRv6_small_det_onnx",
        "28fe5895c24fd108c19eb3e8479f4ab385fbfc62",
    ),
    (
        "rec",
        "PaddlePaddle/PP-OCRv6_small_rec_onnx",
        "b8f84f0b80c529de40b4fbb3544b84fa7233a513",
    ),
];

/// The files of a model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    pub(crate) detector: PathBuf,
    pub(crate) recogniser: PathBuf,
    /// Has the alphabet. Without it, the recogniser's metadata must.
    pub(crate) settings: Option<PathBuf>,
}

impl Files {
    /// `None` unless the folder has one graph with the word `det` in its path and one with `rec`, at most one folder deep. Blocks.
    pub fn find(folder: &Path) -> Option<Self> {
        let inside = |folder: &Path| {
            Vec::from_iter(
                folder
                    .read_dir()
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|entry| entry.path()),
            )
        };
        let all = inside(folder)
            .into_iter()
            .flat_map(|path| if path.is_dir() { inside(&path) } else { vec![path] });
        let graphs = Vec::from_iter(all.filter(|path| path.extension().is_some_and(|own| own == "onnx")));
        let only = |word: &str| {
            let has_word = |path: &&PathBuf| {
                let path = path.strip_prefix(folder).unwrap_or(path).to_string_lossy();
                path.split(|c: char| !c.is_alphabetic()).any(|part| part == word)
            };
            let mut named = graphs.iter().filter(has_word);
            named.next().filter(|_| named.next().is_none()).cloned()
        };
        let (detector, recogniser) = (only("det")?, only("rec")?);
        Some(Self {
            settings: Some(recogniser.with_extension("yml")).filter(|file| file.is_file()),
            detector,
            recogniser,
        })
    }

    /// Each begins with the folder. A copy of just these is the same model.
    pub fn all(&self) -> impl Iterator<Item = &Path> {
        [&self.detector, &self.recogniser]
            .into_iter()
            .chain(&self.settings)
            .map(PathBuf::as_path)
    }

    /// Of their contents, in hexadecimal.
    pub(crate) fn digest(&self) -> std::io::Result<String> {
        let mut hasher = blake3::Hasher::new();
        for file in self.all() {
            hasher.update_reader(std::fs::File::open(file)?)?;
        }
        Ok(hasher.finalize().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(paths: &[&str]) -> Option<Vec<String>> {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("det rec");
        for path in paths.iter().map(|path| folder.join(path)) {
            std::fs::create_dir_all(path.parent().unwrap())
                .and_then(|()| std::fs::write(path, ""))
                .unwrap();
        }
        Some(
            Files::find(&folder)?
                .all()
                .map(|file| file.strip_prefix(&folder).unwrap().display().to_string())
                .collect(),
        )
    }

    #[test]
    fn graphs_are_known_by_their_names_or_folders() {
        let published = [
            "v6_det_onnx/inference.onnx",
            "v6_rec_onnx/inference.onnx",
            "v6_rec_onnx/inference.yml",
        ];
        assert_eq!(
            found(&[&published[..], &["v6_det_onnx/inference.yml"]].concat()).unwrap(),
            published
        );
        assert_eq!(
            found(&["cls.onnx", "a_rec.onnx", "a_det.onnx"]).unwrap(),
            ["a_det.onnx", "a_rec.onnx"]
        );
        for other in [
            &["detr.onnx", "record.onnx"][..],
            &["det.onnx"],
            &["det.onnx", "a_rec.onnx", "b_rec.onnx"],
        ] {
            assert_eq!(found(other), None);
        }
    }
}
