//! Stores a checkpoint (the on-disk copy of a collection's indexes), or one of its sealed segments, in a write-once
//! sled database. Each index or segment is one numbered byte stream, called a *part*, which is split into *chunks* of
//! one database entry each. No other module uses sled.
//!
//! On corrupt files, sled can hang or allocate memory without bound. The digest of its large files is therefore
//! verified before sled opens them. sled rewrites its few small files on every open, so these cannot be checksummed.
//! Instead their contents are saved with the digest, and restored before each open.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Error, ErrorKind, Read, Result, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use omma_proto_internal::v1::{CheckpointFiles, SmallFile};
use sled::InlineArray;
use xxhash_rust::xxh3::Xxh3;

type Db = sled::Db<LEAF_FANOUT>;

/// Number of entries in a sled leaf. Changing one entry rewrites its whole leaf. This value is part of the on-disk
/// format.
const LEAF_FANOUT: usize = 16;
/// Number of bytes of a part stored in one entry. Smaller entries are slow to write.
const CHUNK_BYTES: usize = 8 << 10;
/// Number of entries after which the database is closed and reopened.
///
/// sled keeps much of what it has written in memory until it is closed, regardless of flushes and cache size. Tests use
/// a small value so that they all exercise reopening.
const CHUNKS_BEFORE_REOPEN: u32 = if cfg!(test) { 64 } else { 4096 };
/// Number of entries between flushes. A flush copies the data that it writes, so this bounds its memory.
const CHUNKS_PER_FLUSH: u32 = CHUNKS_BEFORE_REOPEN / 4;
/// Upper bound on the memory that writing uses, including freed memory that the allocator retains. Measured: 150 MiB.
const MAX_MEMORY_BYTES: usize = 160 << 20;
const CACHE_BYTES: usize = 8 << 20;
/// The zstd level. Embeddings barely compress, and higher levels are slower.
const COMPRESSION_LEVEL: i32 = -7;
/// While the database is written, a flush compacts each file in which less than this fraction is in use.
const MIN_FILL_RATIO: f32 = 0.9;
/// A minimum fill ratio that no file can fall below, which disables compaction.
const NO_COMPACTION: f32 = 0.0;
/// The directory of sled's large files, which opening the database does not modify.
const LARGE_FILES_DIR: &str = "slabs";

/// Upper bound on the memory needed to write parts with a total size of `bytes`.
pub(in crate::images) fn write_memory_bytes(bytes: usize) -> usize {
    (2 * bytes).min(MAX_MEMORY_BYTES)
}

/// Durably writes `part_count` parts into `folder`, which must not exist. Returns the digest and the small files, which
/// [`read`] needs to verify and open the database.
///
/// `write_part` is called with each part number in descending order. It should write in large pieces, since each write
/// becomes at least one entry.
pub(in crate::images) fn write(
    folder: &Path,
    part_count: u8,
    mut write_part: impl FnMut(u8, &mut dyn Write) -> Result<()>,
) -> Result<CheckpointFiles> {
    let mut writer = PartWriter {
        folder,
        db: Some(open(folder, MIN_FILL_RATIO)?),
        part: 0,
        part_chunk_count: 0,
        total_chunk_count: 0,
    };
    let written = (0..part_count).rev().try_for_each(|part| {
        writer.part = part;
        writer.part_chunk_count = 0;
        write_part(part, &mut writer)
    });
    if let Err(error) = written.and_then(|()| writer.close()) {
        // Closing the store would flush it again, and sled aborts the process if that fails.
        std::mem::forget(writer.db);
        return Err(error);
    }

    let small_files = list_files(folder)?
        .into_iter()
        .filter(|file| !is_large_file(folder, file));
    let small_file_contents = small_files.map(|file| {
        let name = file
            .strip_prefix(folder)
            .map_err(Error::other)?
            .to_string_lossy()
            .into_owned();
        Ok(SmallFile {
            name,
            content: fs::read(&file)?.into(),
        })
    });
    Ok(CheckpointFiles {
        part_count: part_count.into(),
        small_files: small_file_contents.collect::<Result<_>>()?,
        digest: digest(folder)?.into(),
    })
}

/// Splits the bytes of a part into database entries.
struct PartWriter<'a> {
    folder: &'a Path,
    /// `None` while the database is closed.
    db: Option<Db>,
    /// The number of the part that is being written.
    part: u8,
    /// Number of entries written for this part.
    part_chunk_count: u32,
    /// Number of entries written for all parts.
    total_chunk_count: u32,
}

impl PartWriter<'_> {
    fn close(&mut self) -> Result<()> {
        if let Some(db) = &self.db {
            db.flush()?;
        }
        self.db = None;
        Ok(())
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let db = match &mut self.db {
            Some(db) => db,
            closed => closed.insert(open(self.folder, MIN_FILL_RATIO)?),
        };
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        db.insert(key(self.part, self.part_chunk_count), chunk)?;
        self.part_chunk_count += 1;
        self.total_chunk_count += 1;

        if self.total_chunk_count.is_multiple_of(CHUNKS_BEFORE_REOPEN) {
            self.close()?;
        } else if self.total_chunk_count.is_multiple_of(CHUNKS_PER_FLUSH) {
            db.flush()?;
        }
        Ok(chunk.len())
    }

    /// Does nothing. The database is flushed after all parts are written.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Reads one part sequentially.
pub(in crate::images) struct PartReader {
    /// `None` only while the reader is being dropped.
    chunks: Option<Receiver<Result<InlineArray>>>,
    /// The read-ahead thread. Decompressing the chunks takes about as long as processing them.
    thread: Option<JoinHandle<()>>,
    chunk: InlineArray,
    /// Number of bytes of `chunk` that have been read.
    offset: usize,
}

impl PartReader {
    fn new(db: &Db, part: u8) -> Result<Self> {
        /// Chunks to read ahead.
        const READ_AHEAD_CHUNKS: usize = 32;
        let (sender, chunks) = sync_channel(READ_AHEAD_CHUNKS);
        // The range has no upper bound, because sled would read all entries beyond such a bound as well.
        let entries = db.range(key(part, 0)..);
        let read = move || {
            // The first byte of a key is its part number. Errors pass this test, so that they reach the reader.
            let belongs_to_part =
                |entry: &Result<(InlineArray, _)>| entry.as_ref().map_or(true, |(key, _)| key[0] == part);
            for entry in entries.take_while(belongs_to_part) {
                // Sending fails after the reader has been dropped.
                if sender.send(entry.map(|(_, chunk)| chunk)).is_err() {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("checkpoint".to_owned()).spawn(read)?;
        Ok(Self {
            chunks: Some(chunks),
            thread: Some(thread),
            chunk: InlineArray::default(),
            offset: 0,
        })
    }
}

/// Waits for the read-ahead thread, because the database cannot be reopened while the thread is running.
impl Drop for PartReader {
    fn drop(&mut self) {
        // Closing the channel makes the thread's next send fail.
        self.chunks = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Read for PartReader {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        while self.offset == self.chunk.len() {
            let Some(Ok(chunk)) = self.chunks.as_ref().map(Receiver::recv) else {
                return Ok(0);
            };
            self.chunk = chunk?;
            self.offset = 0;
        }
        let count = (&self.chunk[self.offset..]).read(buffer)?;
        self.offset += count;
        Ok(count)
    }
}

/// Opens the parts in `folder`, and returns a reader for each in ascending order.
///
/// # Errors
/// Fails with [`ErrorKind::InvalidData`] if the files have changed since they were written.
pub(in crate::images) fn read(folder: &Path, expected: &CheckpointFiles) -> Result<Vec<PartReader>> {
    if digest(folder)? != expected.digest {
        return Err(Error::new(
            ErrorKind::InvalidData,
            "its files have changed since they were written",
        ));
    }

    for file in list_files(folder)?
        .into_iter()
        .filter(|file| !is_large_file(folder, file))
    {
        fs::remove_file(file)?;
    }
    for SmallFile { name, content } in &expected.small_files {
        fs::write(folder.join(name), content)?;
    }

    // Disable compaction. Closing the database flushes it, and a compacted file would fail the next digest check.
    let db = open(folder, NO_COMPACTION)?;
    (0..expected.part_count as u8)
        .map(|part| PartReader::new(&db, part))
        .collect()
}

/// Opens the database, waiting briefly for its file lock. A child process that is just starting may still hold an
/// inherited descriptor of a database that was closed.
fn open(folder: &Path, min_fill_ratio: f32) -> Result<Db> {
    /// How long to wait for the lock of the database.
    const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
    const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

    let config = sled::Config {
        path: folder.to_owned(),
        cache_capacity_bytes: CACHE_BYTES,
        flush_every_ms: None,
        zstd_compression_level: COMPRESSION_LEVEL,
        target_heap_file_fill_ratio: min_fill_ratio,
        ..sled::Config::default()
    };
    let started = Instant::now();
    loop {
        match config.open() {
            Err(error) if error.kind() == ErrorKind::WouldBlock && started.elapsed() < LOCK_TIMEOUT => {
                sleep(LOCK_RETRY_INTERVAL)
            }
            opened => return opened,
        }
    }
}

/// The key of an entry: the part number, followed by the big-endian chunk number.
fn key(part: u8, chunk: u32) -> [u8; 5] {
    let mut key = [part; 5];
    key[1..].copy_from_slice(&chunk.to_be_bytes());
    key
}

fn is_large_file(folder: &Path, file: &Path) -> bool {
    file.starts_with(folder.join(LARGE_FILES_DIR))
}

/// Digest of the names and contents of all large files.
fn digest(folder: &Path) -> Result<Vec<u8>> {
    let mut hasher = Xxh3::new();
    for file in list_files(&folder.join(LARGE_FILES_DIR))? {
        hasher.update(file.file_name().unwrap_or_default().as_encoded_bytes());
        hasher.update(&file.metadata()?.len().to_le_bytes());
        let mut content = BufReader::with_capacity(256 << 10, File::open(&file)?);
        while let bytes @ [_, ..] = content.fill_buf()? {
            hasher.update(bytes);
            let count = bytes.len();
            content.consume(count);
        }
    }
    Ok(hasher.digest128().to_le_bytes().to_vec())
}

/// All files in a folder and its subfolders, sorted by name.
pub(super) fn list_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(list_files(&path)?);
        } else {
            found.push(path);
        }
    }
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    /// sled stores leaves of different compressed sizes in different files. Some of these files then have unused space,
    /// which could trigger a compaction.
    #[test]
    fn a_database_still_passes_its_digest_check_after_being_read() {
        for chunks in [20, 70, 150, 200, 290, 420] {
            // Each chunk is random bytes followed by zeros. The random prefix grows from chunk to chunk, so that the
            // chunks compress to different sizes.
            let byte = |i: usize| {
                if i % CHUNK_BYTES < i / chunks {
                    xxh3_64(&i.to_le_bytes()) as u8
                } else {
                    0
                }
            };
            let bytes: Vec<u8> = (0..chunks * CHUNK_BYTES).map(byte).collect();
            let root = tempfile::tempdir().unwrap();
            let folder = root.path().join("store");
            let written = write(&folder, 2, |_, out| out.write_all(&bytes)).unwrap();
            for attempt in 0..2 {
                for mut part in read(&folder, &written).unwrap() {
                    let mut found = Vec::new();
                    part.read_to_end(&mut found).unwrap();
                    assert!(found == bytes, "{chunks} chunks, attempt {attempt}");
                }
            }
        }
    }
}
