//! A sealed segment: an immutable inverted file (IVF) of RaBitQ codes.
//!
//! The vectors are clustered with k-means, and each cluster is stored as a posting list. A search scores all centroids,
//! and scans the lists that may contain a hit.
//!
//! A vector has two numbers within a segment. Its *row* is its rank in key order. Its *position* is its index in the
//! concatenated posting lists.
//!
//! | Stage | Modules |
//! |---|---|
//! | Building | `build`, which reads a `source` and runs `kmeans` on a `projection` of the vectors |
//! | Encoding | `transform` with its `rotation`, then `centroids`, `signatures`, and `rabitq` into `bit_planes` |
//! | Searching | `search`, which scans the lists that `routing` selects by `centroids` and `signatures` |
//! | Skipping vectors | `filter` for selective filters, and `tombstones` for removed vectors |
//! | Persistence | `format`, and `redaction` for copies on other replicas |

mod bit_planes;
mod build;
mod centroids;
mod filter;
mod format;
mod kmeans;
mod projection;
mod rabitq;
mod redaction;
mod rotation;
mod routing;
pub(crate) mod search;
mod signatures;
pub(crate) mod source;
mod tombstones;
mod transform;

use std::ops::Range;

use self::centroids::Centroids;
use self::rabitq::Codes;
use self::signatures::Signatures;
use self::tombstones::Tombstones;
use self::transform::Transform;
use crate::segment::Segment;

/// The number of a posting list within its segment.
type ListId = u16;

pub(crate) struct IvfSegment {
    /// A hash of the segment's content.
    pub(crate) id: u64,
    /// Identifies the query sample that the segment was optimized for.
    pub(crate) sample_digest: Option<u64>,
    transform: Transform,
    centroids: Centroids,
    /// For each list, the typical distance of its outer vectors from the centroid.
    radii: Vec<f32>,
    lists: PostingLists,
    /// The code at each position.
    codes: Codes,
    signatures: Signatures,
    /// The key of each row.
    keys: Vec<u64>,
    distinct_key_count: usize,
    tombstones: Tombstones,
}

impl IvfSegment {
    /// The approximate memory usage, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let dimension = self.transform.dimension();
        self.len() * Self::bytes_per_vector(dimension) + self.centroids.memory_bytes() + self.tombstones.memory_bytes()
    }

    fn bytes_per_vector(dimension: usize) -> usize {
        let key_row_and_position = size_of::<u64>() + 2 * size_of::<u32>();
        Codes::bytes_per_vector(dimension) + Signatures::BYTES_PER_VECTOR + key_row_and_position
    }
}

impl Segment for IvfSegment {
    fn len(&self) -> usize {
        self.keys.len()
    }

    fn key_count(&self) -> usize {
        self.distinct_key_count
    }

    fn key(&self, row: usize) -> u64 {
        self.keys[row]
    }

    fn decode(&self, row: usize) -> Vec<f32> {
        let position = self.lists.position_of_row[row];
        let centroid = self.centroids.get(self.lists.list_at(position));
        self.transform.invert(self.codes.decode(position, centroid))
    }

    fn is_removed(&self, row: usize) -> bool {
        self.tombstones.contains(row)
    }

    fn remove_row(&self, row: usize) {
        self.tombstones.insert(row);
    }

    fn removed_count(&self) -> usize {
        self.tombstones.len()
    }

    fn rows_removed_since(&self, removed_count: usize) -> Vec<u32> {
        self.tombstones.inserted_since(removed_count)
    }
}

/// Maps between lists, positions and rows.
struct PostingLists {
    /// The first position of each list, followed by the number of vectors.
    starts: Vec<u32>,
    row_at_position: Vec<u32>,
    position_of_row: Vec<u32>,
}

impl PostingLists {
    /// Sorts the rows by list with a counting sort. `assignments` has the list of each row.
    fn new(assignments: &[ListId], list_count: usize) -> Self {
        let mut starts = vec![0; list_count + 1];
        for list in assignments {
            starts[usize::from(*list) + 1] += 1;
        }
        for list in 0..list_count {
            starts[list + 1] += starts[list];
        }

        let mut next_positions = starts.clone();
        let mut row_at_position = vec![0; assignments.len()];
        let mut position_of_row = Vec::with_capacity(assignments.len());
        for (row, list) in (0..).zip(assignments) {
            let position = &mut next_positions[usize::from(*list)];
            row_at_position[*position as usize] = row;
            position_of_row.push(*position);
            *position += 1;
        }
        Self {
            starts,
            row_at_position,
            position_of_row,
        }
    }

    /// Returns the list of each row.
    fn assignments(&self) -> Vec<ListId> {
        let lists = self.position_of_row.iter().map(|position| self.list_at(*position));
        lists.map(|list| list as ListId).collect()
    }

    fn positions(&self, list: usize) -> Range<u32> {
        self.starts[list]..self.starts[list + 1]
    }

    fn list_at(&self, position: u32) -> usize {
        self.starts.partition_point(|start| *start <= position) - 1
    }
}
