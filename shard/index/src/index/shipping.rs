//! Ships the IVF segments and the calibration of an index to another replica, which then need not compute them.
//!
//! The stream has a header, each segment with its ID and its removed rows, the calibration, and the XXH3-128 digest of
//! all that. Segments and calibration are encoded as in an [export](super::export), except that removed vectors are
//! redacted. Their keys remain, so the receiver's next erasure rebuilds their segments, as the sender's does.
//!
//! The growing segment is not shipped, because it changes while it is read.

use std::io::{self, Read, Write};
use std::sync::Arc;

use super::calibration::Calibration;
use super::export::{FORMAT_VERSION, read_calibration, write_calibration};
use super::segments::Segments;
use super::{LiveIndex, MaintenanceContext};
use crate::binary::{Hashing, Reader, Writer, corrupt};
use crate::hnsw::HnswSegment;
use crate::ivf::IvfSegment;
use crate::segment::Segment;
use crate::{IndexConfig, IndexError};

/// The IVF segments of an index at one point in time. They stay in memory while this value exists.
pub struct OutgoingSegments {
    dimension: usize,
    /// Each segment with the number of its removed rows at that time.
    segments: Vec<(Arc<IvfSegment>, usize)>,
    /// Further keys that count as removed.
    hidden_keys: Vec<u64>,
    calibration: Option<Calibration>,
}

impl LiveIndex {
    /// Takes a snapshot of the IVF segments for another replica, or returns `None` if there are none. This is cheap.
    /// `hidden_keys` are shipped as removed, although this index may still return them.
    pub fn outgoing_segments(&self, hidden_keys: Vec<u64>) -> Option<OutgoingSegments> {
        let segments = self.segments();
        let with_removed_count = |segment: &Arc<IvfSegment>| (segment.clone(), segment.removed_count());
        (!segments.sealed.is_empty()).then(|| OutgoingSegments {
            dimension: self.config.dimension,
            segments: segments.sealed.iter().map(with_removed_count).collect(),
            hidden_keys,
            calibration: self.calibration.read().clone(),
        })
    }
}

impl OutgoingSegments {
    /// Writes the stream for [`IncomingSegments::read`].
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = Hashing::new(out);
        let mut writer = Writer::new(&mut out);
        writer.write_raw(header(self.dimension).as_flattened())?;
        writer.write_u64(self.segments.len() as u64)?;
        for (segment, removed_count) in &self.segments {
            let mut removed_rows = segment.rows_removed_since(0);
            removed_rows.truncate(*removed_count);
            let hidden_rows = self.hidden_keys.iter().flat_map(|key| segment.find(*key));
            removed_rows.extend(hidden_rows.map(|row| row as u32));

            writer.write_u64(segment.id)?;
            writer.write_list(&removed_rows, u32::to_le_bytes)?;
            segment.write_redacted(&mut writer, &removed_rows)?;
        }
        write_calibration(self.calibration.as_ref(), &mut writer)?;
        writer.finish()?;

        out.stream.write_all(&out.hasher.digest128().to_le_bytes())
    }
}

/// IVF segments from another replica, which cannot be searched yet.
pub struct IncomingSegments {
    config: IndexConfig,
    segments: Vec<IvfSegment>,
    calibration: Option<Calibration>,
}

impl IncomingSegments {
    /// Reads and verifies the output of [`OutgoingSegments::write`].
    ///
    /// # Errors
    /// Fails if `config` is invalid, or if the stream is truncated, corrupt, or has another version or dimension.
    pub fn read(config: IndexConfig, input: impl Read) -> Result<Self, IndexError> {
        config.validate()?;
        let mut input = Hashing::new(input);
        let mut reader = Reader::new(&mut input);
        if reader.read_array::<12>()? != header(config.dimension).as_flattened() {
            return Err(corrupt("the version or the dimension differs"));
        }

        let mut segments = Vec::new();
        for _ in 0..reader.read_u64()? {
            let id = reader.read_u64()?;
            let removed_rows = reader.read_list(u32::from_le_bytes)?;
            let segment = IvfSegment::read(&mut reader, id, config.dimension)?;
            for row in removed_rows {
                if row as usize >= segment.len() {
                    return Err(corrupt("a removed row does not exist"));
                }
                segment.remove_row(row as usize);
            }
            segments.push(segment);
        }
        let calibration = read_calibration(&mut reader)?;

        let digest = Reader::new(&mut input.stream).read_array()?;
        if u128::from_le_bytes(digest) != input.hasher.digest128() {
            return Err(corrupt("the digest differs"));
        }
        Ok(Self {
            config,
            segments,
            calibration,
        })
    }

    /// The greatest key, including removed ones. The caller must insert all later keys.
    pub fn watermark(&self) -> u64 {
        let last_range = self.segments.last().and_then(Segment::key_range);
        last_range.map_or(0, |keys| *keys.end())
    }

    /// The number of vectors that are not removed.
    pub fn live_count(&self) -> usize {
        self.segments.iter().map(Segment::live_count).sum()
    }

    /// The number of vectors of `key`, or 0 if it is removed.
    pub fn count_vectors(&self, key: u64) -> usize {
        let has_key = |segment: &&IvfSegment| segment.key_range().is_some_and(|keys| keys.contains(&key));
        let count = |segment: &IvfSegment| segment.find(key).filter(|row| !segment.is_removed(*row)).count();
        self.segments.iter().find(has_key).map_or(0, count)
    }

    /// The keys that are removed. A key may occur several times.
    pub fn removed_keys(&self) -> impl Iterator<Item = u64> {
        self.segments.iter().flat_map(|segment| {
            let rows = segment.rows_removed_since(0).into_iter();
            rows.map(|row| segment.key(row as usize))
        })
    }

    /// Creates the index. This reads the exact vectors that share a posting list with a removed one.
    ///
    /// # Errors
    /// Fails if one of those vectors is missing or cannot be read, or if the segments overlap.
    pub fn into_index<E: From<IndexError>>(self, context: &MaintenanceContext<E>) -> Result<LiveIndex, E> {
        let Self {
            config,
            segments,
            mut calibration,
        } = self;

        let mut sealed = Vec::new();
        for mut segment in segments {
            let sent_id = segment.id;
            if !context.run_task(config.dimension, &mut || true, |task| {
                segment.encode_redacted_lists(task)
            })? {
                return Err(corrupt("the store lacks a vector of a segment").into());
            }
            // The lists have the same members as before, so the calibration still applies.
            let calibrated_ids = calibration
                .iter_mut()
                .flat_map(|calibration| &mut calibration.segment_ids);
            for id in calibrated_ids.filter(|id| **id == sent_id) {
                *id = segment.id;
            }
            sealed.push(Arc::new(segment));
        }

        let growing = Arc::new(HnswSegment::new(&config));
        let segments = Segments { sealed, growing };
        segments.check_key_ranges()?;
        Ok(LiveIndex::from_parts(config, segments, calibration))
    }
}

/// Unlike that of an export, this header omits the quantization, which IVF segments do not depend on.
fn header(dimension: usize) -> [[u8; 4]; 3] {
    [*b"OMIS", FORMAT_VERSION.to_le_bytes(), (dimension as u32).to_le_bytes()]
}
