//! The rows of a segment. They are appended and never move, so that searches read them without locks.

mod find;
pub(crate) mod memory;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use self::memory::WriteOnce;
use crate::codec::int8::prefetch;
use crate::codec::{Codec, Row};

/// Rows of the first chunk. Each next chunk is twice as large: small collections take little memory, and most rows of large ones are
/// in huge pages.
const FIRST_CHUNK_ROWS: usize = 4;
/// So many chunks hold more rows than 32 bits can number.
const CHUNKS: usize = 31;
/// The scales, two f32, follow the high bytes of each row.
const SCALES_BYTES: usize = 2 * size_of::<f32>();

struct Chunk {
    keys: WriteOnce<u64>,
    high: WriteOnce<i8>,
    low: WriteOnce<i8>,
    removed: Vec<AtomicU64>,
}

/// The number of a row's chunk, and the row's position in it.
#[inline]
fn locate(row: usize) -> (usize, usize) {
    let chunk = (row / FIRST_CHUNK_ROWS + 1).ilog2() as usize;
    (chunk, row - ((1 << chunk) - 1) * FIRST_CHUNK_ROWS)
}

/// Bytes of a row, including its key.
pub(crate) fn row_bytes((high, low): (usize, usize)) -> usize {
    high + low + SCALES_BYTES + size_of::<u64>()
}

/// Rows, numbered in the order of insertion. Their keys ascend; several rows in succession may have the same one.
pub(crate) struct Rows {
    pub(crate) codec: Codec,
    /// See [`Codec::widths`].
    widths: (usize, usize),
    chunks: [OnceLock<Box<Chunk>>; CHUNKS],
    len: AtomicUsize,
    /// Number of different keys.
    keys: AtomicUsize,
    writer: Mutex<()>,
    /// The removed rows, in the order of their removal.
    removals: Mutex<Vec<u32>>,
}

impl Rows {
    pub(crate) fn new(codec: Codec) -> Self {
        let (chunks, len, keys, writer, removals) = Default::default();
        Self {
            widths: codec.widths(),
            codec,
            chunks,
            len,
            keys,
            writer,
            removals,
        }
    }

    /// Appends an embedding of the right dimension. Returns `false` if its key is less than the last one.
    pub(crate) fn push(&self, key: u64, embedding: &[f32]) -> bool {
        self.codec.encode(embedding, |row| self.append(key, row))
    }

    /// Appends a row of this codec; otherwise like [`Rows::push`].
    pub(crate) fn append(&self, key: u64, row: &Row) -> bool {
        let _writer = self.writer.lock();
        let (high, low) = self.widths;
        let len = self.len();
        let last = self.keys().map(|keys| *keys.end());
        assert_eq!((row.high.len(), row.low.len()), self.widths, "a row of another codec");
        if last > Some(key) {
            return false;
        }
        let (number, at) = locate(len);
        let stride = high + SCALES_BYTES;
        let rows = FIRST_CHUNK_ROWS << number;
        let chunk = self.chunks[number].get_or_init(|| {
            Box::new(Chunk {
                keys: WriteOnce::new(rows),
                high: WriteOnce::new(rows * stride),
                low: WriteOnce::new(rows * low),
                removed: (0..rows.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            })
        });
        // SAFETY: nobody reads rows from `len` on, and this thread holds the writer's lock.
        unsafe {
            chunk.keys.write(at, &[key]);
            chunk.high.write(at * stride, row.high);
            chunk.high.write(
                at * stride + high,
                memory::signed(row.scales.map(f32::to_le_bytes).as_flattened()),
            );
            chunk.low.write(at * low, row.low);
        }
        self.keys.fetch_add(usize::from(last != Some(key)), Ordering::Relaxed);
        self.len.store(len + 1, Ordering::Release);
        true
    }

    /// Marks the rows of `key` as removed. Unknown keys are ignored.
    pub(crate) fn remove(&self, key: u64) {
        for row in self.find(key) {
            let (chunk, at) = self.locate(row);
            if chunk.removed[at / 64].fetch_or(1 << (at % 64), Ordering::AcqRel) & (1 << (at % 64)) == 0 {
                self.removals.lock().push(row as u32);
            }
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Number of different keys.
    pub(crate) fn key_count(&self) -> usize {
        self.keys.load(Ordering::Relaxed)
    }

    /// Whether a key has several rows.
    pub(crate) fn has_shared_keys(&self) -> bool {
        self.len() > self.key_count()
    }

    /// Number of removed rows.
    pub(crate) fn removed(&self) -> usize {
        self.removals.lock().len()
    }

    /// The keys that were removed since [`Rows::removed`] was `count`.
    pub(crate) fn removed_since(&self, count: usize) -> Vec<u64> {
        self.removals.lock()[count..]
            .iter()
            .map(|row| self.key(*row as usize))
            .collect()
    }

    /// Approximate memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.len() * row_bytes(self.widths) + self.removed() * size_of::<u32>()
    }

    /// Panics from [`Rows::len`] on, and so do all functions that take a row's number.
    #[inline(always)]
    fn locate(&self, row: usize) -> (&Chunk, usize) {
        let (chunk, at) = locate(row);
        let is_written = row < self.len();
        let Some(chunk) = self.chunks[chunk].get().filter(|_| is_written) else {
            panic!("row {row} does not exist")
        };
        (chunk, at)
    }

    /// A row's high bytes with its scales, and its low bytes.
    #[inline(always)]
    fn bytes(&self, row: usize) -> (&[i8], &[i8]) {
        let (chunk, at) = self.locate(row);
        let high = self.widths.0 + SCALES_BYTES;
        let low = self.widths.1;
        // SAFETY: rows before `len` are written, and never again.
        unsafe {
            (
                chunk.high.read(at * high..(at + 1) * high),
                chunk.low.read(at * low..(at + 1) * low),
            )
        }
    }

    #[inline(always)]
    pub(crate) fn row(&self, row: usize) -> Row<'_> {
        let (high, low) = self.bytes(row);
        let (high, scales) = high
            .split_last_chunk::<SCALES_BYTES>()
            .unwrap_or((&[], &[0; SCALES_BYTES]));
        let scales = u64::from_le_bytes(scales.map(i8::cast_unsigned));
        Row {
            high,
            low,
            scales: [scales as u32, (scales >> 32) as u32].map(f32::from_bits),
        }
    }

    /// Prefetches what [`Query::rough`](crate::codec::Query::rough) reads of a row.
    #[inline(always)]
    pub(crate) fn prefetch(&self, row: usize) {
        prefetch(self.bytes(row).0);
    }

    /// Prefetches the rest of a row.
    pub(crate) fn prefetch_low(&self, row: usize) {
        prefetch(self.bytes(row).1);
    }

    /// The row's embedding, as far as the codec keeps it.
    pub(crate) fn embedding(&self, row: usize) -> Vec<f32> {
        self.codec.decode(&self.row(row))
    }

    #[inline]
    pub(crate) fn key(&self, row: usize) -> u64 {
        let (chunk, at) = self.locate(row);
        // SAFETY: rows before `len` are written, and never again.
        let keys = unsafe { chunk.keys.read(at..at + 1) };
        keys[0]
    }

    #[inline]
    pub(crate) fn is_removed(&self, row: usize) -> bool {
        let (chunk, at) = self.locate(row);
        chunk.removed[at / 64].load(Ordering::Acquire) & (1 << (at % 64)) != 0
    }
}

#[cfg(test)]
mod tests;
