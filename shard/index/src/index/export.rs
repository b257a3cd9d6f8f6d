//! Serializes an index for checkpoints.
//!
//! An export consists of one byte stream for each IVF segment, and a *root* stream for everything else: a header, the
//! IDs of the IVF segments, the calibration, and the growing segment. IVF segments never change, so the caller needs to
//! store each of them only once. Removals are not exported; the caller replays them after a restore.

use std::io::{self, Read, Write};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::LiveIndex;
use super::calibration::{Calibration, MAX_MARGIN};
use super::segments::Segments;
use crate::binary::{Reader, Writer, corrupt};
use crate::hnsw::HnswSegment;
use crate::ivf::IvfSegment;
use crate::segment::Segment;
use crate::{IndexConfig, IndexError};

/// The format version of all streams. The caller rebuilds an index with another version from its store.
pub(super) const FORMAT_VERSION: u32 = 13;

/// A snapshot of an index's segments that can be serialized while searches and writes continue.
pub struct Export<'a> {
    /// The export contains every key up to this one that has not been removed. It may contain later keys too.
    pub watermark: u64,
    /// See [`crate::IndexStats::indexed`].
    pub indexed_count: usize,
    index: &'a LiveIndex,
    segments: Arc<Segments>,
}

/// An IVF segment of an [`Export`].
pub struct SealedSegment<'a>(&'a IvfSegment);

impl SealedSegment<'_> {
    /// A hash of the segment's content. A segment whose ID is already stored need not be written again.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The approximate size of the serialized segment, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    /// Serializes the segment. The caller should add a checksum.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut writer = Writer::new(out);
        self.0.write(&mut writer)?;
        writer.finish()
    }
}

impl Export<'_> {
    /// The IVF segments that the root stream refers to.
    pub fn sealed_segments(&self) -> impl Iterator<Item = SealedSegment<'_>> {
        self.segments.sealed.iter().map(|segment| SealedSegment(segment))
    }

    /// Serializes everything except the IVF segments. The caller should add a checksum.
    ///
    /// # Errors
    /// Fails if the graph cannot be serialized, or if writing to `out` fails.
    pub fn write_root(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut writer = Writer::new(out);
        writer.write_raw(header(&self.index.config).as_flattened())?;
        writer.write_list(&segment_ids(&self.segments), u64::to_le_bytes)?;
        let calibration = self.index.calibration.read().clone();
        write_calibration(calibration.as_ref(), &mut writer)?;

        // Under the write lock, the row count cannot fall between two vectors of the same key.
        let growing = &self.segments.growing;
        let row_count = || {
            let _write_guard = self.index.write_lock.lock();
            growing.len()
        };
        growing.write(&mut writer, &row_count)?;
        writer.finish()
    }
}

impl LiveIndex {
    /// Takes a snapshot for a checkpoint.
    pub fn export(&self) -> Export<'_> {
        let segments = self.segments();
        Export {
            watermark: segments.watermark(),
            indexed_count: segments.len().saturating_sub(self.unindexed_count(&segments)),
            index: self,
            segments,
        }
    }

    /// The approximate additional memory that writing an export needs, in bytes.
    pub fn export_memory_bytes(&self) -> usize {
        self.segments().growing.write_memory_bytes(&self.config)
    }

    /// A hash of the IVF segments' IDs, the size of the HNSW graph, and the calibration. If it has changed since the
    /// last export, a restart would have to repeat background work, and could return different search results.
    pub fn layout_digest(&self) -> u64 {
        let segments = self.segments();
        let mut hasher = Xxh3::new();
        for id in segment_ids(&segments) {
            hasher.update(&id.to_le_bytes());
        }
        hasher.update(&segments.growing.graph_len().to_le_bytes());
        hasher.update(format!("{:?}", *self.calibration.read()).as_bytes());
        hasher.digest()
    }

    /// Restores an index from the root stream of an export. `open_segment` returns the stream of the IVF segment with
    /// the given ID.
    ///
    /// The caller must then remove all keys that it has removed before, and insert the keys above the watermark.
    ///
    /// # Errors
    /// Fails if `config` is invalid, or if the export is unreadable, corrupt or from a different configuration.
    pub fn restore<R: Read>(
        config: IndexConfig,
        mut root: impl Read,
        mut open_segment: impl FnMut(u64) -> io::Result<R>,
    ) -> Result<Self, IndexError> {
        config.validate()?;
        let mut reader = Reader::new(&mut root);
        if reader.read_array::<20>()? != header(&config).as_flattened() {
            return Err(corrupt("the version, dimension, index type or quantization differs"));
        }

        let mut sealed = Vec::new();
        for id in reader.read_list(u64::from_le_bytes)? {
            let mut stream = open_segment(id).map_err(corrupt)?;
            let segment = IvfSegment::read(&mut Reader::new(&mut stream), id, config.dimension)?;
            sealed.push(Arc::new(segment));
        }
        let calibration = read_calibration(&mut reader)?;
        let growing = Arc::new(HnswSegment::read(&mut reader, &config)?);

        let segments = Segments { sealed, growing };
        segments.check_key_ranges()?;
        Ok(Self::from_parts(config, segments, calibration))
    }
}

fn header(config: &IndexConfig) -> [[u8; 4]; 5] {
    [
        *b"OMIX",
        FORMAT_VERSION.to_le_bytes(),
        (config.dimension as u32).to_le_bytes(),
        (config.kind as u32).to_le_bytes(),
        (config.quantization as u32).to_le_bytes(),
    ]
}

fn segment_ids(segments: &Segments) -> Vec<u64> {
    segments.sealed.iter().map(|segment| segment.id).collect()
}

pub(super) fn write_calibration(calibration: Option<&Calibration>, writer: &mut Writer) -> io::Result<()> {
    writer.write_u64(u64::from(calibration.is_some()))?;
    let Some(calibration) = calibration else {
        return Ok(());
    };
    for value in [calibration.search_margin, calibration.recall, calibration.target_recall] {
        writer.write_raw(&value.to_le_bytes())?;
    }
    writer.write_list(calibration.sample_digest.as_slice(), u64::to_le_bytes)?;
    writer.write_list(&calibration.segment_ids, u64::to_le_bytes)?;
    writer.write_u64(calibration.watermark)?;
    writer.write_u64(calibration.live_count as u64)
}

pub(super) fn read_calibration(reader: &mut Reader) -> Result<Option<Calibration>, IndexError> {
    let is_calibrated = reader.read_u64()? != 0;
    if !is_calibrated {
        return Ok(None);
    }
    let calibration = Calibration {
        search_margin: f32::from_le_bytes(reader.read_array()?),
        recall: f32::from_le_bytes(reader.read_array()?),
        target_recall: f32::from_le_bytes(reader.read_array()?),
        sample_digest: reader.read_list(u64::from_le_bytes)?.pop(),
        segment_ids: reader.read_list(u64::from_le_bytes)?,
        watermark: reader.read_u64()?,
        live_count: reader.read_u64()? as usize,
    };
    if !(0.0..=MAX_MARGIN).contains(&calibration.search_margin) {
        return Err(corrupt("the search margin is out of range"));
    }
    Ok(Some(calibration))
}
