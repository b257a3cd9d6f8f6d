//! The embeddings of an index. Rows are appended and never move, so that searches read them without locks.

mod find;
mod links;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};

use super::codes::Quantiser;
use super::int8::prefetch;
use super::lists::ROWS_PER_NODE;
use super::memory::{WriteOnce, atomics};
use super::quantize::{Scales, decode, encode};

/// Rows of the first segment. Each next segment is twice as large: small collections take little memory, and most rows of large ones are
/// in huge pages.
const FIRST_SEGMENT_ROWS: usize = ROWS_PER_NODE;
/// In a segment, the high bytes of at most so many rows alternate with their low bytes.
const BLOCK_ROWS: usize = 1024;
/// The scales, two f32, follow the high bytes of each row.
const SCALES_BYTES: usize = 2 * size_of::<f32>();

/// A stored embedding: its high bytes and perhaps its low ones, or in place of the high bytes its code.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Row<'a> {
    pub(super) high: &'a [i8],
    /// `None` if the index stores one byte per number.
    pub(super) low: Option<&'a [i8]>,
    pub(super) scales: Scales,
}

/// Layout of rows in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    /// High bytes of a row.
    pub(super) dimension: usize,
    /// Whether rows have low bytes.
    pub(super) low: bool,
    /// Maximum number of links of a row on the ground level.
    pub(super) links: usize,
}

impl Layout {
    #[inline]
    fn stride(self) -> usize {
        self.dimension + SCALES_BYTES
    }

    /// The same with codes of so many `bytes` in place of the numbers.
    pub(super) fn of_codes(self, bytes: usize) -> Self {
        Self { dimension: bytes, low: false, ..self }
    }

    /// Bytes of a row, including its key and links.
    pub(super) fn row_bytes(self) -> usize {
        self.stride() * (1 + usize::from(self.low)) + size_of::<u64>() + self.links * size_of::<u32>()
    }

    /// Position of a row's high bytes in its segment, in rows.
    #[inline]
    fn high(self, at: usize) -> usize {
        at + if self.low { at / BLOCK_ROWS * BLOCK_ROWS } else { 0 }
    }
}

#[inline(always)]
fn row<'a>(high: &'a [i8], low: Option<&'a [i8]>) -> Row<'a> {
    let (high, scales) = high.split_at(high.len() - SCALES_BYTES);
    let scales = u64::from_le_bytes(std::array::from_fn(|i| scales[i].cast_unsigned()));
    Row {
        high,
        low,
        scales: Scales { whole: f32::from_bits(scales as u32), high: f32::from_bits((scales >> 32) as u32) },
    }
}

fn bytes_of(scales: Scales) -> [i8; SCALES_BYTES] {
    let ([a, b, c, d], [e, f, g, h]) = (scales.whole.to_le_bytes(), scales.high.to_le_bytes());
    [a, b, c, d, e, f, g, h].map(u8::cast_signed)
}

struct Segment {
    keys: WriteOnce<u64>,
    /// See [`Layout::high`].
    bytes: WriteOnce<i8>,
    /// Rows in a block: the distance of a row's low bytes from its high ones.
    block: usize,
    removed: Vec<AtomicU64>,
    /// See [`links`].
    links: Box<[AtomicU32]>,
}

impl Segment {
    /// An empty segment.
    fn new(number: usize, layout: Layout) -> Self {
        let rows = FIRST_SEGMENT_ROWS << number;
        Self {
            keys: WriteOnce::new(rows),
            bytes: WriteOnce::new(rows * layout.stride() * (1 + usize::from(layout.low))),
            block: rows.min(BLOCK_ROWS),
            removed: (0..rows.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            links: atomics(rows * layout.links),
        }
    }
}

/// The number of a row's segment, and the row's position in it.
#[inline]
fn locate(row: usize) -> (usize, usize) {
    let segment = (row / FIRST_SEGMENT_ROWS + 1).ilog2() as usize;
    (segment, row - ((1 << segment) - 1) * FIRST_SEGMENT_ROWS)
}

/// All rows, numbered in the order of insertion. Their keys ascend; several rows in succession may have the same one.
pub(super) struct Rows {
    pub(super) layout: Layout,
    quantiser: Option<Arc<Quantiser>>,
    segments: RwLock<Arc<Vec<Arc<Segment>>>>,
    /// Number of written rows.
    len: AtomicUsize,
    removed: AtomicUsize,
    /// Number of different keys, and the most rows of one.
    keys: AtomicUsize,
    most_per_key: AtomicUsize,
    writer: Mutex<()>,
}

impl Rows {
    pub(super) fn new(layout: Layout) -> Self {
        let [len, removed, keys, most_per_key] = [0, 0, 0, 1].map(AtomicUsize::new);
        Self {
            layout,
            quantiser: None,
            segments: RwLock::default(),
            len,
            removed,
            keys,
            most_per_key,
            writer: Mutex::new(()),
        }
    }

    /// Rows that have codes, and otherwise this `layout`.
    pub(super) fn of_codes(layout: Layout, quantiser: Arc<Quantiser>) -> Self {
        let layout = layout.of_codes(quantiser.bytes());
        Self { quantiser: Some(quantiser), ..Self::new(layout) }
    }

    /// Bytes for each row in the graph engine, which has a second copy of the links of nodes, and two tables of them.
    pub(super) fn engine_bytes(&self) -> usize {
        (self.layout.links * size_of::<u32>() + 70) / self.quantiser.as_ref().map_or(1, |_| ROWS_PER_NODE)
    }

    /// No rows yet, in the form of these.
    pub(super) fn emptied(&self) -> Self {
        Self { quantiser: self.quantiser.clone(), ..Self::new(self.layout) }
    }

    /// Appends an embedding of the right dimension. Returns `false` if its key is less than the last one.
    pub(super) fn push(&self, key: u64, embedding: &[f32]) -> bool {
        if let Some((code, scales)) = self.quantiser.as_ref().map(|quantiser| quantiser.encode(embedding)) {
            return self.append(key, &Row { high: &code, low: None, scales });
        }
        let (mut high, mut low) = (vec![0; self.layout.dimension], vec![0; self.layout.dimension]);
        let scales = encode(embedding, &mut high, &mut low);
        self.append(key, &Row { high: &high, low: self.layout.low.then_some(&low[..]), scales })
    }

    /// Appends a quantised row of this layout; otherwise like [`Rows::push`].
    pub(super) fn append(&self, key: u64, row: &Row<'_>) -> bool {
        let _writer = self.writer.lock();
        let (view, Layout { dimension, .. }) = (self.view(), self.layout);
        let lengths = (row.high.len(), row.low.map(<[i8]>::len));
        assert_eq!(lengths, (dimension, self.layout.low.then_some(dimension)), "a row of another layout");
        if view.keys().is_some_and(|keys| *keys.end() > key) {
            return false;
        }
        match (0..view.len).rev().take_while(|row| view.key(*row) == key).count() {
            0 => self.keys.fetch_add(1, Ordering::Relaxed),
            earlier => self.most_per_key.fetch_max(earlier + 1, Ordering::Relaxed),
        };
        let (number, at) = locate(view.len);
        if at == 0 {
            // Allocated before the lock, as it may take long and searches wait for the lock.
            let segment = Arc::new(Segment::new(number, self.layout));
            Arc::make_mut(&mut *self.segments.write()).push(segment);
        }
        let segments = self.segments.read();
        let segment = &segments[number];
        let high = self.layout.high(at) * self.layout.stride();
        // SAFETY: nobody reads rows from `len` on, and this thread holds the writer's lock.
        unsafe {
            segment.keys.write(at, &[key]);
            segment.bytes.write(high, row.high);
            segment.bytes.write(high + dimension, &bytes_of(row.scales));
            if let Some(low) = row.low {
                segment.bytes.write(high + segment.block * self.layout.stride(), low);
            }
        }
        self.len.store(view.len + 1, Ordering::Release);
        true
    }

    /// Marks the rows of `key` as removed. Unknown keys are ignored.
    pub(super) fn remove(&self, key: u64) {
        let view = self.view();
        for (segment, at) in view.find(key).map(|row| view.locate(row)) {
            if segment.removed[at / 64].fetch_or(1 << (at % 64), Ordering::AcqRel) & (1 << (at % 64)) == 0 {
                self.removed.fetch_add(1, Ordering::AcqRel);
            }
        }
    }

    /// Number of different keys.
    pub(super) fn key_count(&self) -> usize {
        self.keys.load(Ordering::Relaxed)
    }

    /// The number of rows that so many keys have on average.
    pub(super) fn rows_of_keys(&self, keys: usize) -> usize {
        keys.saturating_mul(self.len()) / self.key_count().max(1)
    }

    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Number of removed rows.
    pub(super) fn removed(&self) -> usize {
        self.removed.load(Ordering::Acquire)
    }

    /// A view of all rows that are written now.
    pub(super) fn view(&self) -> View {
        // Read the length first: its segments exist by then.
        let len = self.len.load(Ordering::Acquire);
        let most_per_key = self.most_per_key.load(Ordering::Relaxed);
        View {
            layout: self.layout,
            quantiser: self.quantiser.clone(),
            segments: self.segments.read().clone(),
            len,
            most_per_key,
        }
    }
}

/// The rows that existed when the view was made. Their removal marks and links are live.
#[derive(Clone)]
pub(super) struct View {
    pub(super) layout: Layout,
    quantiser: Option<Arc<Quantiser>>,
    segments: Arc<Vec<Arc<Segment>>>,
    len: usize,
    /// No key has more rows.
    pub(super) most_per_key: usize,
}

impl View {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    fn locate(&self, row: usize) -> (&Segment, usize) {
        assert!(row < self.len, "row {row} of {}", self.len);
        let (segment, at) = locate(row);
        (&self.segments[segment], at)
    }

    /// The row of this number. Panics from [`View::len`] on, as all functions here do.
    #[inline(always)]
    pub(super) fn row(&self, number: usize) -> Row<'_> {
        let ((segment, at), stride) = (self.locate(number), self.layout.stride());
        // SAFETY: rows before `len` are written, and never again.
        let read = |at: usize| unsafe { segment.bytes.read(at * stride..(at + 1) * stride) };
        let high = self.layout.high(at);
        row(read(high), self.layout.low.then(|| &read(segment.block + high)[..self.layout.dimension]))
    }

    /// Prefetches what [`Query::rough`](super::query::Query::rough) reads of a row. [`View::row`] would read the
    /// scales, and wait.
    #[inline]
    pub(super) fn prefetch(&self, number: usize) {
        let ((segment, at), stride) = (self.locate(number), self.layout.stride());
        let at = self.layout.high(at);
        // SAFETY: rows before `len` are written, and never again.
        prefetch(unsafe { segment.bytes.read(at * stride..(at + 1) * stride) });
    }

    /// The rows of a range, in contiguous runs. Faster than [`View::row`] for each.
    pub(super) fn runs(&self, range: Range<usize>) -> impl Iterator<Item = impl Iterator<Item = (usize, Row<'_>)>> {
        const PREFETCH_DISTANCE: usize = 8;
        let (mut next, end, stride) = (range.start, range.end.min(self.len), self.layout.stride());
        std::iter::from_fn(move || {
            if next >= end {
                return None;
            }
            let (from, (segment, at)) = (next, self.locate(next));
            let count = (end - from).min(segment.block - at % segment.block);
            next += count;
            // SAFETY: rows before `len` are written, and never again.
            let read = |at: usize| unsafe { segment.bytes.read(at * stride..(at + count) * stride) };
            let high = self.layout.high(at);
            let low = if self.layout.low { read(segment.block + high) } else { &[] };
            let rows = read(high);
            Some(rows.chunks_exact(stride).enumerate().map(move |(i, high)| {
                // The hardware prefetcher stops at the end of a page.
                prefetch(
                    rows.get((i + PREFETCH_DISTANCE) * stride..(i + PREFETCH_DISTANCE + 1) * stride)
                        .unwrap_or_default(),
                );
                let low = self.layout.low.then(|| &low[i * stride..][..self.layout.dimension]);
                (from + i, row(high, low))
            }))
        })
    }

    /// The row's embedding, with the stored precision. It must not be a code.
    pub(super) fn embedding(&self, number: usize) -> Vec<f32> {
        let row = self.row(number);
        let number = |i: usize| decode(row.high[i], row.low.map_or(0, |low| low[i])) as f32 * row.scales.whole;
        (0..self.layout.dimension).map(number).collect()
    }

    /// What has made the rows' codes; `None` if they have whole numbers.
    #[inline]
    pub(super) fn quantiser(&self) -> Option<&Quantiser> {
        self.quantiser.as_deref()
    }

    #[inline]
    pub(super) fn key(&self, row: usize) -> u64 {
        let (segment, at) = self.locate(row);
        // SAFETY: rows before `len` are written, and never again.
        let keys = unsafe { segment.keys.read(at..at + 1) };
        keys[0]
    }

    #[inline]
    pub(super) fn is_removed(&self, row: usize) -> bool {
        let (segment, at) = self.locate(row);
        segment.removed[at / 64].load(Ordering::Acquire) & (1 << (at % 64)) != 0
    }
}

#[cfg(test)]
mod tests;
