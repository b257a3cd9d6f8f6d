//! Stores the parts of a checkpoint in a sled store that is written once. This is the only file that names sled.
//!
//! sled hangs, or allocates memory without bound, on damaged files. So the digest of its large files is checked before
//! sled opens them. sled rewrites its few small files whenever it opens a store, so their contents are kept with the
//! digest and restored each time.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Error, ErrorKind, Read, Result, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use omma_proto::internal::v1::{CheckpointFiles, SmallFile};
use sled::InlineArray;
use xxhash_rust::xxh3::Xxh3;

type Db = sled::Db<LEAF_FANOUT>;

/// Entries per leaf. A change of one entry rewrites its leaf. Part of the format.
const LEAF_FANOUT: usize = 16;
/// Bytes of a part per entry. Smaller ones are slow to write.
const CHUNK: usize = 8 << 10;
/// sled keeps much of what it has written in memory until it is closed, flushed or not, however small its cache. So it is opened anew
/// after so many entries; in tests after few, so that all of them see that.
const CHUNKS_PER_OPENING: u32 = if cfg!(test) { 64 } else { 4096 };
/// A flush copies what it writes.
const CHUNKS_PER_FLUSH: u32 = CHUNKS_PER_OPENING / 4;
/// The most memory that writing takes, with what the allocator has not returned yet. Measured: 150 MiB.
const MAX_MEMORY_BYTES: usize = 160 << 20;
const CACHE_BYTES: usize = 8 << 20;
/// zstd's level. Embeddings hardly compress, and higher levels take longer.
const COMPRESSION_LEVEL: i32 = -7;
/// While a store is written, a flush compacts each file of which less than this share is used.
const MIN_FILL: f32 = 0.9;
/// sled's folder of large files, which opening a store does not change.
const LARGE: &str = "slabs";

/// The most memory that writing parts of so many `bytes` takes.
pub(in crate::images) fn memory_bytes(bytes: usize) -> usize {
    (2 * bytes).min(MAX_MEMORY_BYTES)
}

/// Writes so many `parts` into `folder`, which must not exist; they are on disk when this returns. `fill` writes one part, in
/// large pieces. It gets the last number first.
pub(in crate::images) fn write(
    folder: &Path,
    parts: u8,
    mut fill: impl FnMut(u8, &mut dyn Write) -> Result<()>,
) -> Result<CheckpointFiles> {
    let mut writer = PartWriter {
        folder,
        db: Some(open(folder, MIN_FILL)?),
        part: 0,
        chunks: 0,
        all_chunks: 0,
    };
    let written = (0..parts).rev().try_for_each(|part| {
        (writer.part, writer.chunks) = (part, 0);
        fill(part, &mut writer)
    });
    if let Err(error) = written.and_then(|()| writer.close()) {
        // Closing the store would flush it again, and sled aborts the process if that fails.
        std::mem::forget(writer.db);
        return Err(error);
    }
    let small = files(folder)?.into_iter().filter(|file| !is_large(folder, file));
    let small = small.map(|file| {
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
        parts: parts.into(),
        small: small.collect::<Result<_>>()?,
        digest: digest(folder)?.into(),
    })
}

struct PartWriter<'a> {
    folder: &'a Path,
    /// `None` while it is closed.
    db: Option<Db>,
    part: u8,
    /// Entries of this part, and of all parts.
    chunks: u32,
    all_chunks: u32,
}

impl PartWriter<'_> {
    fn close(&mut self) -> Result<()> {
        self.db.as_ref().map(|db| db.flush()).transpose()?;
        self.db = None;
        Ok(())
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let db = match &mut self.db {
            Some(db) => db,
            closed => closed.insert(open(self.folder, MIN_FILL)?),
        };
        let chunk = &bytes[..bytes.len().min(CHUNK)];
        db.insert(key(self.part, self.chunks), chunk)?;
        (self.chunks, self.all_chunks) = (self.chunks + 1, self.all_chunks + 1);
        if self.all_chunks.is_multiple_of(CHUNKS_PER_OPENING) {
            self.close()?;
        } else if self.all_chunks.is_multiple_of(CHUNKS_PER_FLUSH) {
            db.flush()?;
        }
        Ok(chunk.len())
    }

    /// The store is flushed once it has all parts.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Reads a part from its beginning to its end.
pub(in crate::images) struct PartReader {
    /// `None` only while this is dropped.
    chunks: Option<Receiver<Result<InlineArray>>>,
    /// Reads ahead: unpacking the chunks takes about as long as using them.
    thread: Option<JoinHandle<()>>,
    chunk: InlineArray,
    /// Number of bytes of `chunk` that were read.
    at: usize,
}

impl PartReader {
    fn new(db: &Db, part: u8) -> Result<Self> {
        /// Chunks to read ahead.
        const AHEAD: usize = 32;
        let (sender, chunks) = sync_channel(AHEAD);
        // Without an end, because sled reads all entries behind it, too.
        let entries = db.range(key(part, 0)..);
        let read = move || {
            let is_of_part = |entry: &Result<(InlineArray, _)>| entry.as_ref().map_or(true, |(key, _)| key[0] == part);
            for entry in entries.take_while(is_of_part) {
                // It fails if nobody reads any more.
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
            at: 0,
        })
    }
}

/// Waits for the thread: the store cannot be opened again before it has ended.
impl Drop for PartReader {
    fn drop(&mut self) {
        // Then the thread has nobody to send to.
        self.chunks = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Read for PartReader {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        while self.at == self.chunk.len() {
            let Some(Ok(chunk)) = self.chunks.as_ref().map(Receiver::recv) else {
                return Ok(0);
            };
            (self.chunk, self.at) = (chunk?, 0);
        }
        let count = (&self.chunk[self.at..]).read(buffer)?;
        self.at += count;
        Ok(count)
    }
}

/// Opens the parts that were written into `folder`. Fails with [`ErrorKind::InvalidData`] if the files have changed.
pub(in crate::images) fn read(folder: &Path, written: &CheckpointFiles) -> Result<Vec<PartReader>> {
    if digest(folder)? != written.digest {
        return Err(Error::new(
            ErrorKind::InvalidData,
            "its files have changed since they were written",
        ));
    }
    for file in files(folder)?.into_iter().filter(|file| !is_large(folder, file)) {
        fs::remove_file(file)?;
    }
    for SmallFile { name, content } in &written.small {
        fs::write(folder.join(name), content)?;
    }
    // Closing a store flushes it. If that compacted a file, the next start would take the checkpoint for damaged.
    let db = open(folder, 0.0)?;
    (0..written.parts as u8)
        .map(|part| PartReader::new(&db, part))
        .collect()
}

/// Waits a little for the store's lock: a child process that is just starting may still have a copy of one that was closed.
fn open(folder: &Path, min_fill: f32) -> Result<Db> {
    const PATIENCE: Duration = Duration::from_secs(2);
    let config = sled::Config {
        path: folder.to_owned(),
        cache_capacity_bytes: CACHE_BYTES,
        flush_every_ms: None,
        zstd_compression_level: COMPRESSION_LEVEL,
        target_heap_file_fill_ratio: min_fill,
        ..sled::Config::default()
    };
    let begun = Instant::now();
    loop {
        match config.open() {
            Err(error) if error.kind() == ErrorKind::WouldBlock && begun.elapsed() < PATIENCE => sleep(PATIENCE / 200),
            opened => return opened,
        }
    }
}

fn key(part: u8, chunk: u32) -> [u8; 5] {
    let [a, b, c, d] = chunk.to_be_bytes();
    [part, a, b, c, d]
}

fn is_large(folder: &Path, file: &Path) -> bool {
    file.starts_with(folder.join(LARGE))
}

/// Digest of the names and contents of all large files.
fn digest(folder: &Path) -> Result<Vec<u8>> {
    let mut hasher = Xxh3::new();
    for file in files(&folder.join(LARGE))? {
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
pub(super) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        match path.is_dir() {
            true => found.extend(files(&path)?),
            false => found.push(path),
        }
    }
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    /// Leaves that compress differently lie in different files, some of which then have holes.
    #[test]
    fn reading_a_store_never_spoils_it_for_the_next_start() {
        for chunks in [20, 70, 150, 200, 290, 420] {
            let byte = |i: usize| {
                if i % CHUNK < i / chunks {
                    xxh3_64(&i.to_le_bytes()) as u8
                } else {
                    0
                }
            };
            let (bytes, root) = (
                Vec::from_iter((0..chunks * CHUNK).map(byte)),
                tempfile::tempdir().unwrap(),
            );
            let folder = root.path().join("store");
            let written = write(&folder, 2, |_, out| out.write_all(&bytes)).unwrap();
            for start in 0..2 {
                for mut part in read(&folder, &written).unwrap() {
                    let mut found = Vec::new();
                    part.read_to_end(&mut found).unwrap();
                    assert!(found == bytes, "{chunks} chunks, start {start}");
                }
            }
        }
    }
}
