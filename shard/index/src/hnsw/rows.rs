//! Append-only storage for quantized vectors. Rows never move, so searches read them without locks.

pub(super) mod memory;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use self::memory::{WriteOnce, as_signed};
use super::scalar::Row;
use crate::simd::int8::prefetch;
use crate::{IndexConfig, Quantization};

/// The capacity of the first chunk. Each further chunk is twice as large, so small segments use little memory, and most
/// rows of large segments are in huge pages.
const FIRST_CHUNK_ROWS: usize = 4;
/// Enough chunks for all 32-bit row numbers.
const MAX_CHUNKS: usize = 31;
/// The size of [`Row::scale`] and [`Row::high_scale`] together.
const SCALES_BYTES: usize = 2 * size_of::<f32>();

/// The lengths of [`Row::high`] and [`Row::low`].
#[derive(Clone, Copy)]
pub(super) struct RowLayout {
    pub(super) high_len: usize,
    pub(super) low_len: usize,
}

impl RowLayout {
    pub(super) fn new(config: &IndexConfig) -> Self {
        Self {
            high_len: config.dimension,
            low_len: match config.quantization {
                Quantization::I16 => config.dimension,
                Quantization::I8 => 0,
            },
        }
    }

    /// The size of a row, including its scales and its key.
    pub(super) fn total_bytes(self) -> usize {
        self.high_len + self.low_len + SCALES_BYTES + size_of::<u64>()
    }
}

struct Chunk {
    keys: WriteOnce<u64>,
    /// The high bytes of each row, followed by its scales.
    high: WriteOnce<i8>,
    low: WriteOnce<i8>,
    /// One bit per row.
    removed: Vec<AtomicU64>,
}

/// Returns the index of a row's chunk, and the row's offset within that chunk.
#[inline]
fn chunk_position(row: usize) -> (usize, usize) {
    let chunk_index = (row / FIRST_CHUNK_ROWS + 1).ilog2() as usize;
    (chunk_index, row - ((1 << chunk_index) - 1) * FIRST_CHUNK_ROWS)
}

/// The keys and quantized vectors of a segment, in key order. Methods that take a row panic if it does not exist.
pub(super) struct Rows {
    layout: RowLayout,
    chunks: [OnceLock<Box<Chunk>>; MAX_CHUNKS],
    len: AtomicUsize,
    key_count: AtomicUsize,
    /// The key of the last row. Its lock also serializes appends.
    last_key: Mutex<Option<u64>>,
    /// The removed rows, in order of removal.
    removal_log: Mutex<Vec<u32>>,
}

impl Rows {
    pub(super) fn new(config: &IndexConfig) -> Self {
        Self {
            layout: RowLayout::new(config),
            chunks: Default::default(),
            len: AtomicUsize::new(0),
            key_count: AtomicUsize::new(0),
            last_key: Mutex::default(),
            removal_log: Mutex::default(),
        }
    }

    /// Appends a row. With [`Quantization::I8`], its low bytes are dropped.
    ///
    /// Panics if the row has the wrong dimension, or if `key` is less than the last key.
    pub(super) fn push(&self, key: u64, row: Row) {
        let RowLayout { high_len, low_len } = self.layout;
        let mut last_key = self.last_key.lock();
        assert!(*last_key <= Some(key), "key {key} is out of order");
        assert_eq!(row.high.len(), high_len, "the row has the wrong dimension");

        let len = self.len();
        let (chunk_index, offset) = chunk_position(len);
        let stride = high_len + SCALES_BYTES;
        let chunk = self.chunks[chunk_index].get_or_init(|| {
            let capacity = FIRST_CHUNK_ROWS << chunk_index;
            Box::new(Chunk {
                keys: WriteOnce::new(capacity),
                high: WriteOnce::new(capacity * stride),
                low: WriteOnce::new(capacity * low_len),
                removed: (0..capacity.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            })
        });
        let scales = [row.scale, row.high_scale].map(f32::to_le_bytes);
        // SAFETY: the row is not read until `len` is increased, and the lock on `last_key` excludes other writers.
        unsafe {
            chunk.keys.write(offset, &[key]);
            chunk.high.write(offset * stride, row.high);
            chunk
                .high
                .write(offset * stride + high_len, as_signed(scales.as_flattened()));
            chunk.low.write(offset * low_len, &row.low[..low_len]);
        }

        if *last_key != Some(key) {
            self.key_count.fetch_add(1, Ordering::Relaxed);
            *last_key = Some(key);
        }
        self.len.store(len + 1, Ordering::Release);
    }

    /// Marks a row as removed, unless it already is.
    pub(super) fn remove(&self, row: usize) {
        let (chunk, offset) = self.locate(row);
        let mask: u64 = 1 << (offset % 64);
        let previous_bits = chunk.removed[offset / 64].fetch_or(mask, Ordering::AcqRel);
        if previous_bits & mask == 0 {
            self.removal_log.lock().push(row as u32);
        }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// The number of distinct keys.
    pub(super) fn key_count(&self) -> usize {
        self.key_count.load(Ordering::Relaxed)
    }

    pub(super) fn removed_count(&self) -> usize {
        self.removal_log.lock().len()
    }

    /// The rows that have been removed since [`Rows::removed_count`] returned `removed_count`.
    pub(super) fn removed_since(&self, removed_count: usize) -> Vec<u32> {
        self.removal_log.lock()[removed_count..].to_vec()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.len() * self.layout.total_bytes() + self.removed_count() * size_of::<u32>()
    }

    /// Returns a row's chunk and its offset in it. The unsafe reads rely on the check that the row has been written.
    #[inline(always)]
    fn locate(&self, row: usize) -> (&Chunk, usize) {
        let (chunk_index, offset) = chunk_position(row);
        let is_written = row < self.len();
        match self.chunks[chunk_index].get() {
            Some(chunk) if is_written => (chunk, offset),
            _ => panic!("row {row} does not exist"),
        }
    }

    /// Returns a row's high bytes followed by its scales, and its low bytes.
    #[inline(always)]
    fn raw_bytes(&self, row: usize) -> (&[i8], &[i8]) {
        let (chunk, offset) = self.locate(row);
        let stride = self.layout.high_len + SCALES_BYTES;
        let low_len = self.layout.low_len;
        // SAFETY: `locate` has checked that the row is written, and rows are never modified.
        unsafe {
            (
                chunk.high.read(offset * stride..(offset + 1) * stride),
                chunk.low.read(offset * low_len..(offset + 1) * low_len),
            )
        }
    }

    #[inline(always)]
    pub(super) fn get(&self, row: usize) -> Row<'_> {
        let (high_and_scales, low) = self.raw_bytes(row);
        let Some((high, scales)) = high_and_scales.split_last_chunk::<SCALES_BYTES>() else {
            unreachable!("every row has scales")
        };
        let scale_bits = u64::from_le_bytes(scales.map(i8::cast_unsigned));
        Row {
            high,
            low,
            scale: f32::from_bits(scale_bits as u32),
            high_scale: f32::from_bits((scale_bits >> 32) as u32),
        }
    }

    /// Prefetches a row's high bytes and scales, which are all that a coarse score needs.
    #[inline(always)]
    pub(super) fn prefetch_high(&self, row: usize) {
        prefetch(self.raw_bytes(row).0);
    }

    pub(super) fn prefetch_low(&self, row: usize) {
        prefetch(self.raw_bytes(row).1);
    }

    #[inline]
    pub(super) fn key(&self, row: usize) -> u64 {
        let (chunk, offset) = self.locate(row);
        // SAFETY: `locate` has checked that the row is written, and rows are never modified.
        let keys = unsafe { chunk.keys.read(offset..offset + 1) };
        keys[0]
    }

    #[inline]
    pub(super) fn is_removed(&self, row: usize) -> bool {
        let (chunk, offset) = self.locate(row);
        chunk.removed[offset / 64].load(Ordering::Acquire) & (1 << (offset % 64)) != 0
    }
}
