//! An indexed file, and its line in the record.

use crate::sources::stamp::Stamp;

/// Nanoseconds. A file that was changed this shortly before it was read may change again and keep its time.
const SETTLED: u64 = 2_000_000_000;
/// Stands behind the time of a file that must be read again.
const RECENT: &str = "~";
/// Stands behind the digest of an image that has expired.
const EXPIRED: &str = "!";
/// Stands behind the size of a file whose picture has got another id.
const LEFTOVER: &str = ">";

/// A file that was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexedFile {
    pub(crate) stamp: Stamp,
    /// Digest of the bytes that were sent.
    pub(crate) digest: blake3::Hash,
    /// The stamp may not show the next change of the file.
    pub(crate) is_recent: bool,
    /// Its image is gone from a collection whose images expire.
    pub(crate) is_expired: bool,
    /// Its picture has gone to another id, and has taken the attributes along. Those of its image may be out of date.
    pub(crate) is_leftover: bool,
}

impl IndexedFile {
    pub(crate) fn new(stamp: Stamp, digest: blake3::Hash) -> Self {
        Self {
            stamp,
            digest,
            is_recent: false,
            is_expired: false,
            is_leftover: false,
        }
    }

    /// Whether a file with the same stamp need not be read.
    pub(crate) fn is_reliable(&self) -> bool {
        !self.is_recent && !self.is_leftover
    }

    /// Marks it if it was changed shortly before `now`, in nanoseconds since 1970.
    pub(crate) fn seen(mut self, now: u64) -> Self {
        self.is_recent |= self.stamp.modified.saturating_add(SETTLED) > now;
        self
    }

    /// The line of an image: `SIZE TIME DIGEST ID`, with marks behind the size, the time and the digest.
    pub(crate) fn print(&self, id: &str) -> String {
        let Self {
            stamp,
            digest,
            is_recent,
            is_expired,
            is_leftover,
        } = self;
        let leftover = if *is_leftover { LEFTOVER } else { "" };
        let recent = if *is_recent { RECENT } else { "" };
        let expired = if *is_expired { EXPIRED } else { "" };
        format!(
            "{}{leftover} {}{recent} {}{expired} {id}\n",
            stamp.bytes,
            stamp.modified,
            digest.to_hex()
        )
    }

    /// The id of an image and what is known of its file; `None` if the line says something else.
    pub(crate) fn parse(line: &str) -> Option<(String, Self)> {
        let mut words = line.splitn(4, ' ');
        let bytes = words.next()?;
        let modified = words.next()?;
        let digest = words.next()?;
        let is_recent = modified.ends_with(RECENT);
        let is_expired = digest.ends_with(EXPIRED);
        let is_leftover = bytes.ends_with(LEFTOVER);
        let bytes = bytes.trim_end_matches(LEFTOVER).parse().ok()?;
        let stamp = Stamp {
            bytes,
            modified: modified.trim_end_matches(RECENT).parse().ok()?,
        };
        let digest = blake3::Hash::from_hex(digest.trim_end_matches(EXPIRED)).ok()?;
        Some((
            words.next()?.to_owned(),
            Self {
                stamp,
                digest,
                is_recent,
                is_expired,
                is_leftover,
            },
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_back() {
        let stamp = Stamp { bytes: 5, modified: 7 };
        let digest = blake3::hash(b"1");
        let plain = IndexedFile::new(stamp, digest);
        let marked = IndexedFile {
            is_recent: true,
            is_expired: true,
            is_leftover: true,
            ..plain.clone()
        };
        for file in [plain, marked] {
            let line = file.print("a b.jpg");
            assert_eq!(
                IndexedFile::parse(line.trim_end()),
                Some(("a b.jpg".into(), file)),
                "{line}"
            );
        }
        for damaged in [
            "5 x",
            "5 7 12 a",
            &format!("5 7 {digest}@1 a"),
            &format!("x 7 {digest} a"),
        ] {
            assert_eq!(IndexedFile::parse(damaged), None, "{damaged}");
        }
    }
}
