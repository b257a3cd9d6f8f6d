//! An entry of the index record, and its text format.

use crate::sources::stamp::Stamp;

/// The coarsest resolution of modification times. A file that is younger may change again without getting a new time.
const MTIME_RESOLUTION_NANOS: u64 = 2_000_000_000;
/// Follows the modification time of a file that must be read again.
const REREAD_FLAG: &str = "~";
/// Follows the digest of an expired image.
const EXPIRED_FLAG: &str = "!";
/// Follows the size of a file that has been renamed.
const RENAMED_FLAG: &str = ">";

/// A file that was uploaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IndexedFile {
    pub(crate) stamp: Stamp,
    /// The digest of the uploaded bytes.
    pub(crate) digest: blake3::Hash,
    /// Whether the next run must read the file even if its stamp is unchanged.
    pub(crate) must_reread: bool,
    /// Whether the image has disappeared from a collection with an expiry attribute.
    pub(crate) is_expired: bool,
    /// Whether the file has been renamed. Its attributes were copied to the new ID, so those under this ID may be
    /// stale.
    pub(crate) is_renamed: bool,
}

impl IndexedFile {
    pub(crate) fn new(stamp: Stamp, digest: blake3::Hash) -> Self {
        Self {
            stamp,
            digest,
            must_reread: false,
            is_expired: false,
            is_renamed: false,
        }
    }

    /// Returns whether an unchanged stamp proves that the entry is up to date.
    pub(crate) fn is_reliable(&self) -> bool {
        !self.must_reread && !self.is_renamed
    }

    /// Sets `must_reread` if the file was modified shortly before `now`, in nanoseconds since the Unix epoch.
    pub(crate) fn flag_if_recent(mut self, now: u64) -> Self {
        self.must_reread |= self.stamp.modified.saturating_add(MTIME_RESOLUTION_NANOS) > now;
        self
    }

    /// Formats the entry as `SIZE TIME DIGEST ID`. Each of the first three may be followed by a flag.
    pub(crate) fn serialize(&self, id: &str) -> String {
        let Self {
            stamp,
            digest,
            must_reread,
            is_expired,
            is_renamed,
        } = self;
        let renamed = if *is_renamed { RENAMED_FLAG } else { "" };
        let reread = if *must_reread { REREAD_FLAG } else { "" };
        let expired = if *is_expired { EXPIRED_FLAG } else { "" };
        format!(
            "{}{renamed} {}{reread} {}{expired} {id}\n",
            stamp.bytes,
            stamp.modified,
            digest.to_hex()
        )
    }

    /// Parses a line into an ID and its entry. Returns `None` for other kinds of lines.
    pub(crate) fn parse(line: &str) -> Option<(String, Self)> {
        let mut words = line.splitn(4, ' ');
        let bytes = words.next()?;
        let modified = words.next()?;
        let digest = words.next()?;

        let must_reread = modified.ends_with(REREAD_FLAG);
        let is_expired = digest.ends_with(EXPIRED_FLAG);
        let is_renamed = bytes.ends_with(RENAMED_FLAG);

        let bytes = bytes.trim_end_matches(RENAMED_FLAG).parse().ok()?;
        let stamp = Stamp {
            bytes,
            modified: modified.trim_end_matches(REREAD_FLAG).parse().ok()?,
        };
        let digest = blake3::Hash::from_hex(digest.trim_end_matches(EXPIRED_FLAG)).ok()?;
        Some((
            words.next()?.to_owned(),
            Self {
                stamp,
                digest,
                must_reread,
                is_expired,
                is_renamed,
            },
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip() {
        let stamp = Stamp { bytes: 5, modified: 7 };
        let digest = blake3::hash(b"1");
        let plain = IndexedFile::new(stamp, digest);
        let marked = IndexedFile {
            must_reread: true,
            is_expired: true,
            is_renamed: true,
            ..plain.clone()
        };
        for file in [plain, marked] {
            let line = file.serialize("a b.jpg");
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
