//! Records the number of the newest segment in a file of its own. Without it, a WAL that has lost its newest segments
//! would look complete, although acknowledged entries and votes are gone.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const FILE_NAME: &str = "newest";

/// Records that segment `number` exists. Call this only once the segment is durable.
///
/// An older or missing record is still true, so this write needs no fsync.
pub(super) fn write(dir: &Path, number: u32) -> io::Result<()> {
    let path = dir.join(FILE_NAME);
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    // The complement serves as a checksum.
    file.write_all_at([number.to_le_bytes(), (!number).to_le_bytes()].as_flattened(), 0)
}

/// Returns the recorded number, or `None` if the file is missing or invalid.
pub(super) fn read(dir: &Path) -> Option<u32> {
    let bytes = std::fs::read(dir.join(FILE_NAME)).ok()?;
    let (&[number, complement], []) = bytes.as_chunks() else {
        return None;
    };
    let number = u32::from_le_bytes(number);
    (number == !u32::from_le_bytes(complement)).then_some(number)
}
