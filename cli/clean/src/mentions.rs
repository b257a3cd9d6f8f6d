//! Searches documents for the names of files, so that a duplicate file that a document refers to can be kept. The
//! documents are not parsed. Reading them performs blocking I/O.
//!
//! Manifests, playlists, web pages and SQLite catalogs all store file names as plain bytes. One pass of the
//! Aho-Corasick algorithm over a document therefore finds every name, whatever the format is.

use std::collections::{BTreeSet, HashSet};
use std::fs::File;
use std::io::{Error, Read, Result};
use std::path::{Path, PathBuf};

use aho_corasick::AhoCorasick;
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::names::{self, normalized_name, normalized_stem};

/// The largest document that is searched, in bytes.
const MAX_DOCUMENT_BYTES: u64 = 16 << 30;
const CHUNK_BYTES: u64 = 1 << 20;
/// The number of bytes that are read to detect a file's [`Format`].
const SNIFFED_BYTES: u64 = 4096;

const URL_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// Field names that identify a saved report of `omma duplicates`. A report names every duplicate, but that is no reason
/// to keep the files.
const REPORT_MARKERS: [&str; 3] = ["preferred_id", "redundant_files", "\"sidecars\""];

/// A search term: one way in which a document may refer to the file `2024/a.jpg`. The strings are normalized to
/// lowercase and Unicode NFC.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Term {
    /// `a`, as in the ID column of a table.
    Stem(String),
    /// `a.jpg`.
    Name(String),
    /// `2024/a.jpg`.
    Path(String),
    /// `2024`. The databases of photo managers store a file's folder separately from its name.
    Folder(String),
}

impl Term {
    /// Returns the terms that name `file` itself: all but [`Term::Folder`].
    pub(crate) fn for_file(file: &Path) -> [Self; 3] {
        let name = normalized_name(file);
        let path = format!("{}/{name}", normalized_name(names::parent(file)));
        [Self::Path(path), Self::Name(name), Self::Stem(normalized_stem(file))]
    }

    pub(crate) fn for_folder_of(file: &Path) -> Self {
        Self::Folder(normalized_name(names::parent(file)))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// Names only match as whole words.
    Text,
    /// Names match anywhere, because databases store adjacent values without a separator.
    Binary,
    /// The saved output of `omma duplicates`.
    OmmaReport,
}

impl Format {
    pub(crate) fn sniff(document: &Path) -> Result<Self> {
        let mut header = Vec::new();
        File::open(document)?.take(SNIFFED_BYTES).read_to_end(&mut header)?;

        let is_utf16 = header.starts_with(b"\xFF\xFE") || header.starts_with(b"\xFE\xFF");
        if header.contains(&0) && !is_utf16 {
            return Ok(Self::Binary);
        }
        let text = String::from_utf8_lossy(&header);
        if REPORT_MARKERS.iter().any(|marker| text.contains(marker)) {
            return Ok(Self::OmmaReport);
        }
        Ok(Self::Text)
    }
}

/// Finds the terms for a fixed set of files in documents.
pub(crate) struct MentionScanner {
    automaton: AhoCorasick,
    /// The term of each pattern in the automaton.
    terms: Vec<Term>,
}

impl MentionScanner {
    pub(crate) fn new(files: &[PathBuf]) -> Result<Self> {
        let mut patterns = BTreeSet::new();
        for file in files {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            let stem = file.file_stem().unwrap_or_default().to_string_lossy();
            let folder = names::parent(file).file_name().unwrap_or_default().to_string_lossy();
            let path = format!("{folder}/{name}");

            let [path_term, name_term, stem_term] = Term::for_file(file);
            let spellings: [(Term, &str); 4] = [
                (path_term, path.as_str()),
                (name_term, name.as_ref()),
                (stem_term, stem.as_ref()),
                (Term::for_folder_of(file), folder.as_ref()),
            ];
            for (term, text) in spellings {
                patterns.extend(encodings(text).into_iter().map(|bytes| (bytes, term.clone())));
            }
        }

        let (patterns, terms): (Vec<_>, Vec<_>) = patterns.into_iter().unzip();
        let automaton = AhoCorasick::builder()
            .ascii_case_insensitive(true)
            .build(patterns)
            .map_err(Error::other)?;
        Ok(Self { automaton, terms })
    }

    /// Returns the terms that occur in a document. Reads it once, in chunks.
    pub(crate) fn scan(&self, document: &Path, format: Format) -> Result<HashSet<&Term>> {
        let mut file = File::open(document)?;
        if file.metadata()?.len() > MAX_DOCUMENT_BYTES {
            return Err(Error::other("the file is too large to be searched"));
        }

        let mut found_terms = HashSet::new();
        let mut window = Vec::new();
        let mut is_at_file_start = true;
        loop {
            let bytes_read = file.by_ref().take(CHUNK_BYTES).read_to_end(&mut window)?;
            let is_last_chunk = (bytes_read as u64) < CHUNK_BYTES;
            // Without its zero bytes, UTF-16 matches the same patterns as UTF-8, at least for ASCII.
            window.retain(|byte| *byte != 0);

            for hit in self.automaton.find_overlapping_iter(window.as_slice()) {
                // Skip a hit at the edge of the window, where a neighboring byte is unknown. Windows overlap, so the
                // adjacent window checks that hit.
                if (hit.start() == 0 && !is_at_file_start) || (hit.end() == window.len() && !is_last_chunk) {
                    continue;
                }
                let term = &self.terms[hit.pattern().as_usize()];
                let byte_before = window[..hit.start()].last().copied().unwrap_or(b'\n');
                let byte_after = window.get(hit.end()).copied().unwrap_or(b'\n');
                if is_mention(term, format, byte_before, byte_after) {
                    found_terms.insert(term);
                }
            }
            if is_last_chunk {
                return Ok(found_terms);
            }

            let overlap = self.automaton.max_pattern_len() + 1;
            let consumed_bytes = window.len().saturating_sub(overlap);
            window.drain(..consumed_bytes);
            // The window begins at the start of the file until bytes are drained from it.
            is_at_file_start &= consumed_bytes == 0;
        }
    }
}

/// Decides from the bytes around an occurrence of `term` whether it refers to the file.
fn is_mention(term: &Term, format: Format, byte_before: u8, byte_after: u8) -> bool {
    let continues_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    match (term, format) {
        (Term::Stem(_), Format::Binary) | (Term::Folder(_), Format::Text) => false,
        (_, Format::Binary) => true,
        // A stem such as "beach" is often an ordinary word. It only counts as a whole field of a table, or as the first
        // word of a line.
        (Term::Stem(_), _) => {
            let begins_field = b"\n\t,;\"'/\\>[".contains(&byte_before);
            let ends_field = b"\r\n\t,;\"'<]".contains(&byte_after) || (byte_before == b'\n' && byte_after == b' ');
            begins_field && ends_field
        }
        _ => !continues_name(byte_before) && !byte_after.is_ascii_alphanumeric(),
    }
}

/// Returns the byte sequences that stand for `text` in plain text, UTF-16, JSON, XML and URLs.
fn encodings(text: &str) -> BTreeSet<Vec<u8>> {
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize(text);
    let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(text);

    let mut encodings = BTreeSet::new();
    for form in [composed, decomposed] {
        let utf16 = form.encode_utf16().flat_map(u16::to_le_bytes);
        encodings.insert(utf16.filter(|byte| *byte != 0).collect::<Vec<u8>>());
        encodings.insert(escape_json(&form).into_bytes());
        encodings.insert(form.replace('&', "&amp;").into_bytes());
        encodings.insert(form.replace(' ', "%20").into_bytes());
        encodings.insert(utf8_percent_encode(&form, URL_ESCAPED).to_string().into_bytes());
        encodings.insert(form.as_bytes().to_vec());
    }
    encodings.retain(|bytes| !bytes.is_empty());
    encodings
}

/// Escapes all but ASCII as `\uXXXX`, which Python's `json` module does by default.
fn escape_json(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => escaped.push(char::from(byte)),
            _ => escaped.push_str(&format!("\\u{unit:04x}")),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn chunk_boundaries_neither_hide_nor_invent_a_name() {
        let fixture = Fixture::new(&[]);
        let scanner = MentionScanner::new(&[PathBuf::from("/a/1.jpg")]).unwrap();
        let name = Term::Name("1.jpg".to_owned());

        for offset in 0..12 {
            for (text, is_mentioned) in [(",1.jpg,", true), (",21.jpg,", false), (",1.jpgs,", false)] {
                let padding = " ".repeat(CHUNK_BYTES as usize - offset);
                fixture.write("list.csv", padding + text);

                let found_terms = scanner.scan(&fixture.path("list.csv"), Format::Text).unwrap();

                assert_eq!(found_terms.contains(&name), is_mentioned, "{text} at offset {offset}");
            }
        }
    }
}
