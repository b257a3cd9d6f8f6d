//! The file in a fetched model's folder that says where the model is from.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::listing::HubFile;
use crate::exit::CliError;

const NAME: &str = "omma-model.json";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) repository: String,
    /// The commit.
    pub(crate) revision: String,
    /// The digest of each file.
    pub(crate) files: BTreeMap<String, String>,
}

impl Record {
    /// `None` if Omma has fetched no model into `folder`.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(NAME)).ok()?).ok()
    }

    /// The first file that is missing in `folder`, or is not as it was fetched. Reads all of them; blocks.
    pub(crate) fn damaged_file(&self, folder: &Path) -> Option<&str> {
        let is_intact = |name: &str, digest: &str| {
            let mut reader = BufReader::with_capacity(1 << 20, File::open(folder.join(name)).ok()?);
            let file = HubFile::new(name, reader.get_ref().metadata().ok()?.len(), digest.split_once(':')?.1)?;
            let mut hasher = file.hasher();
            while let bytes @ [_, ..] = reader.fill_buf().ok()? {
                hasher.update(bytes);
                let length = bytes.len();
                reader.consume(length);
            }
            Some(file.is(hasher))
        };
        self.files.iter().find(|(name, digest)| is_intact(name, digest) != Some(true)).map(|(name, _)| name.as_str())
    }

    pub(super) fn write(&self, folder: &Path) -> Result<(), CliError> {
        let path = folder.join(NAME);
        std::fs::write(&path, format!("{:#}\n", serde_json::json!(self))).map_err(CliError::writing(&path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_missing_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let files = [("a".to_owned(), "git:ce013625030ba8dba906f756967f9e9ca394464a".to_owned())].into();
        let record = Record { repository: String::new(), revision: String::new(), files };
        assert_eq!(record.damaged_file(folder.path()), Some("a"));
        for (content, damaged) in [("hello\n", None), ("hallo\n", Some("a")), ("hello", Some("a"))] {
            std::fs::write(folder.path().join("a"), content).unwrap();
            assert_eq!(record.damaged_file(folder.path()), damaged);
        }
    }
}
