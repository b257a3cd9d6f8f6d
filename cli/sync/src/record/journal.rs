//! What a run notes before it sends something, so that it may be killed at any moment.

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use omma_client::proto::Image;
use parking_lot::Mutex;
use prost::Message;

use super::indexed_file::IndexedFile;
use crate::sources::stamp::Stamp;

/// Beginning of the line of a replaced image.
const REPLACED: &str = "replaced ";

/// An image as it was before it got another picture, and the stamp that its file had.
type Replaced = (Stamp, Image);

/// A file beside the record, to which a run only adds.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) file: Option<PathBuf>,
    /// Images that were sent without an answer. Only the collection knows whether they are stored.
    pub(crate) unanswered: Vec<(String, IndexedFile)>,
    /// By their digests. A file that was renamed still needs their attributes.
    replaced: Mutex<HashMap<Vec<u8>, Vec<Replaced>>>,
}

impl Journal {
    /// Reads the journal of a record. Blocks.
    pub(crate) fn open(record: Option<&Path>) -> Self {
        let file = record.map(|record| record.with_extension("sent"));
        // A run that was killed may have left half a character.
        let bytes = file
            .as_ref()
            .and_then(|file| std::fs::read(file).ok())
            .unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let journal = Self {
            file,
            unanswered: text.lines().filter_map(IndexedFile::parse).collect(),
            ..Self::default()
        };
        text.lines()
            .filter_map(parse_replaced)
            .for_each(|replaced| journal.remember(replaced));
        journal
    }

    /// Notes images that are about to be sent, and those that they replace.
    pub(crate) async fn note(&self, sent: &[(String, IndexedFile)], replaced: Vec<Replaced>) {
        // The first line break ends a line that a killed run has left.
        let text = format!("\n{}", print(sent, replaced.iter()));
        replaced.into_iter().for_each(|replaced| self.remember(replaced));
        let Some(file) = self.file.clone() else { return };
        let append = move || {
            std::fs::create_dir_all(file.parent().unwrap_or(Path::new(".")))?;
            let mut options = std::fs::File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            options.create(true).append(true).open(file)?.write_all(text.as_bytes())
        };
        // If this fails, so will the writing of the record, which is reported.
        let _ = tokio::task::spawn_blocking(append).await;
    }

    fn remember(&self, replaced: Replaced) {
        self.replaced
            .lock()
            .entry(replaced.1.content_digest.clone())
            .or_default()
            .push(replaced);
    }

    /// The replaced images that had this picture, the latest last.
    pub(crate) fn replaced(&self, digest: &blake3::Hash) -> Vec<Replaced> {
        self.replaced.lock().get(digest.as_slice()).cloned().unwrap_or_default()
    }

    /// Forgets replaced images, except those for whose stamps `is_needed` holds.
    pub(crate) fn retain_replaced(&mut self, is_needed: impl Fn(Stamp) -> bool) {
        self.replaced
            .get_mut()
            .retain(|_, images| images.iter().any(|(stamp, _)| is_needed(*stamp)));
    }

    /// What the next run must know; empty if there is nothing.
    pub(crate) fn print(&self) -> String {
        print(&self.unanswered, self.replaced.lock().values().flatten())
    }
}

fn print<'a>(sent: &[(String, IndexedFile)], replaced: impl Iterator<Item = &'a Replaced>) -> String {
    let line = |(Stamp { bytes, modified }, image): &Replaced| {
        format!(
            "{REPLACED}{bytes} {modified} {}\n",
            STANDARD.encode(image.encode_to_vec())
        )
    };
    replaced
        .map(line)
        .chain(sent.iter().map(|(id, indexed)| indexed.print(id)))
        .collect()
}

fn parse_replaced(line: &str) -> Option<Replaced> {
    let mut words = line.strip_prefix(REPLACED)?.split(' ');
    let stamp = Stamp {
        bytes: words.next()?.parse().ok()?,
        modified: words.next()?.parse().ok()?,
    };
    Some((
        stamp,
        Image::decode(STANDARD.decode(words.next()?).ok()?.as_slice()).ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::integer;

    use super::*;
    use crate::attributes::Attributes;

    #[tokio::test]
    async fn the_next_run_knows_what_a_killed_one_has_noted() {
        let folder = tempfile::tempdir().unwrap();
        let record = folder.path().join("record");
        std::fs::write(record.with_extension("sent"), b"5 7 half a line \xC3").unwrap();
        let stamp = Stamp { bytes: 5, modified: 7 };
        let [old, new] = [b"1", b"2"].map(|bytes| blake3::hash(bytes));
        let number = |n| Attributes::from([("n".to_owned(), integer(n))]);
        let image = |id: &str, n| {
            let content_digest = old.as_bytes().to_vec();
            (
                stamp,
                Image {
                    id: id.into(),
                    content_digest,
                    attributes: number(n),
                    ..Image::default()
                },
            )
        };
        let sent = [("a b.jpg".to_owned(), IndexedFile::new(stamp, new))];
        Journal::open(Some(&record))
            .note(&sent, vec![image("a b.jpg", 1), image("copy.jpg", 2)])
            .await;

        let mut journal = Journal::open(Some(&record));
        assert_eq!(journal.unanswered, sent);
        assert_eq!(journal.replaced(&old), [image("a b.jpg", 1), image("copy.jpg", 2)]);
        assert_eq!(journal.replaced(&new), []);
        journal.unanswered.clear();
        journal.retain_replaced(|_| false);
        assert_eq!(journal.print(), "");
    }
}
