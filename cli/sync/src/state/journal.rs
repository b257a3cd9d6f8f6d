//! A write-ahead journal of uploads, which makes it safe to kill a run at any time.
//!
//! The *sync state* is the local list of the files that earlier runs of `omma index` have indexed. It is only
//! saved after the uploads, so each upload is first appended to this journal. After a crash, the next run asks the
//! server which of the journaled uploads were stored.
//!
//! The journal also keeps a copy of the record of each *replaced image*: a stored image that an upload overwrites.

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use omma_client::proto::Image;
use parking_lot::Mutex;
use prost::Message;

use super::state_files::create_state_folder;
use crate::indexed_file::IndexedFile;
use crate::sources::file_stat::FileStat;

/// Starts each line that describes a replaced image.
const REPLACED_TAG: &str = "replaced ";

/// An image as it was before its content was replaced, with the size and modification time of its old file.
type ReplacedImage = (FileStat, Image);

/// An append-only file next to the sync state.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// The journal's path, or `None` if the sync state is not saved to disk.
    pub(crate) file: Option<PathBuf>,
    /// Uploads that got no response, and may or may not have been stored, with their image IDs.
    pub(crate) unacknowledged: Vec<(String, IndexedFile)>,
    /// Replaced images, by content digest. If their content turns up under a new ID, the file was renamed, and the new
    /// image inherits the attributes that are saved here.
    replaced: Mutex<HashMap<Vec<u8>, Vec<ReplacedImage>>>,
}

impl Journal {
    /// Reads the journal that belongs to the sync state at `state_path`. Performs blocking I/O.
    pub(crate) fn open(state_path: Option<&Path>) -> Self {
        let file = state_path.map(|state_path| state_path.with_extension("sent"));
        // A killed run may have left an incomplete UTF-8 sequence, so read bytes and convert them lossily.
        let bytes = file
            .as_ref()
            .and_then(|file| std::fs::read(file).ok())
            .unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let journal = Self {
            file,
            unacknowledged: text.lines().filter_map(IndexedFile::parse).collect(),
            ..Self::default()
        };
        for image in text.lines().filter_map(parse_replaced) {
            journal.insert_replaced(image);
        }
        journal
    }

    /// Appends the images that are about to be uploaded, and the images that they replace.
    pub(crate) async fn append(&self, uploads: &[(String, IndexedFile)], replaced: Vec<ReplacedImage>) {
        // The leading line break terminates any incomplete line from a killed run.
        let text = format!("\n{}", serialize(uploads, replaced.iter()));
        for image in replaced {
            self.insert_replaced(image);
        }

        let Some(file) = self.file.clone() else { return };
        let append = move || {
            create_state_folder(&file)?;
            let mut options = std::fs::File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            options.create(true).append(true).open(file)?.write_all(text.as_bytes())
        };
        // Ignore errors: saving the sync state will fail for the same reason, and report it.
        let _ = tokio::task::spawn_blocking(append).await;
    }

    fn insert_replaced(&self, (stat, image): ReplacedImage) {
        self.replaced
            .lock()
            .entry(image.content_digest.clone())
            .or_default()
            .push((stat, image));
    }

    /// Returns the replaced images with this content digest, oldest first.
    pub(crate) fn replaced_images(&self, digest: &blake3::Hash) -> Vec<ReplacedImage> {
        self.replaced.lock().get(digest.as_slice()).cloned().unwrap_or_default()
    }

    /// Returns the image with this ID and content digest as it was when it was last replaced.
    pub(crate) fn last_replaced_image(&self, id: &str, digest: &[u8]) -> Option<Image> {
        let replaced = self.replaced.lock();
        let (_, image) = replaced.get(digest)?.iter().rfind(|(_, image)| image.id == id)?;
        Some(image.clone())
    }

    /// Keeps only the replaced images for which `is_needed` returns `true`, given the old file's size and modification
    /// time. Images with the same digest are kept or dropped together.
    pub(crate) fn retain_replaced_images(&mut self, is_needed: impl Fn(FileStat) -> bool) {
        self.replaced
            .get_mut()
            .retain(|_, images| images.iter().any(|(stat, _)| is_needed(*stat)));
    }

    /// Formats the entries that the next run needs. The result is empty if there are none.
    pub(crate) fn serialize(&self) -> String {
        serialize(&self.unacknowledged, self.replaced.lock().values().flatten())
    }
}

/// Formats a line `replaced SIZE TIME BASE64_PROTOBUF` for each replaced image, and then a line for each upload.
fn serialize<'a>(uploads: &[(String, IndexedFile)], replaced: impl Iterator<Item = &'a ReplacedImage>) -> String {
    let line = |(FileStat { bytes, mtime_nanos }, image): &ReplacedImage| {
        format!(
            "{REPLACED_TAG}{bytes} {mtime_nanos} {}\n",
            STANDARD.encode(image.encode_to_vec())
        )
    };
    replaced
        .map(line)
        .chain(uploads.iter().map(|(id, indexed)| indexed.serialize(id)))
        .collect()
}

fn parse_replaced(line: &str) -> Option<ReplacedImage> {
    let mut words = line.strip_prefix(REPLACED_TAG)?.split(' ');
    let stat = FileStat {
        bytes: words.next()?.parse().ok()?,
        mtime_nanos: words.next()?.parse().ok()?,
    };
    Some((
        stat,
        Image::decode(STANDARD.decode(words.next()?).ok()?.as_slice()).ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::integer;
    use omma_common::file_attributes::Attributes;

    use super::*;

    #[tokio::test]
    async fn journal_survives_a_killed_run() {
        let folder = tempfile::tempdir().unwrap();
        let state_path = folder.path().join("record");
        std::fs::write(state_path.with_extension("sent"), b"5 7 half a line \xC3").unwrap();
        let stat = FileStat {
            bytes: 5,
            mtime_nanos: 7,
        };
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let number = |n| Attributes::from([("n".to_owned(), integer(n))]);
        let image = |id: &str, n| {
            let content_digest = old.as_bytes().to_vec();
            (
                stat,
                Image {
                    id: id.into(),
                    content_digest,
                    attributes: number(n),
                    ..Image::default()
                },
            )
        };
        let uploads = [("a b.jpg".to_owned(), IndexedFile::new(stat, new))];
        Journal::open(Some(&state_path))
            .append(&uploads, vec![image("a b.jpg", 1), image("copy.jpg", 2)])
            .await;

        let mut journal = Journal::open(Some(&state_path));
        assert_eq!(journal.unacknowledged, uploads);
        assert_eq!(
            journal.replaced_images(&old),
            [image("a b.jpg", 1), image("copy.jpg", 2)]
        );
        assert_eq!(journal.replaced_images(&new), []);
        journal.unacknowledged.clear();
        journal.retain_replaced_images(|_| false);
        assert_eq!(journal.serialize(), "");
    }
}
