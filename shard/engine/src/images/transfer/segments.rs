//! The derived data of a Raft snapshot: the sealed segments of all vector indexes, with their calibrations. They save
//! the receiver nearly all the work of building its indexes.
//!
//! The segments are those of the snapshot's log index. The receiver uses them only if they hold exactly the embeddings
//! of the snapshot's records. Otherwise, or if they are missing or damaged, it builds that index from the records.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Write};
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::{Buf, Bytes};
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::{IncomingSegments, IndexError, MaintenanceContext, OutgoingSegments};
use omma_proto_internal::v1::{SnapshotIndexChunk, StoredCollection, StoredValue};
use omma_raft::state_machine::DerivedChunks;
use omma_raft::store::TableView;
use prost::Message;

use crate::error::StateError;
use crate::images::IndexingConfig;
use crate::images::indexes::vector::{VectorIndex, read_vectors};
use crate::images::replica::data::ReplicaData;
use crate::images::store::documents::decode_embeddings;
use crate::images::store::keys::{self, DocId, Version};
use crate::metrics::RECEIVED_VECTORS;

/// Maximum size of a chunk. Tests use a small size to get many chunks from little data.
const CHUNK_BYTES: usize = if cfg!(test) { 2 << 10 } else { 512 << 10 };

/// Identifies a vector index.
type IndexId = (CollectionUid, FieldId);

/// Takes a snapshot of the sealed segments, and returns it as lazily encoded chunks.
///
/// No entries may be applied during this call. They may be applied while the chunks are read.
pub(in crate::images) fn create(data: &ReplicaData) -> DerivedChunks {
    let mut indexes = Vec::new();
    for collection in data.collections.all_indexes() {
        for (field, vector_index) in collection.vectors.read().iter() {
            indexes.extend(
                vector_index
                    .outgoing_segments()
                    .map(|segments| ((collection.uid, *field), segments)),
            );
        }
    }

    // Segments can only be written to a stream, so a thread turns that stream into an iterator.
    let start_encoding = move || {
        let (sender, chunks) = sync_channel(1);
        let thread = std::thread::Builder::new().name("segments".to_owned());
        if let Err(error) = thread.spawn(move || encode(indexes, &sender)) {
            tracing::warn!(%error, "sending a snapshot without its indexes");
        }
        chunks
    };
    Box::new(std::iter::once_with(start_encoding).flatten())
}

/// Sends the chunks of all `indexes`, until `sender` is closed.
fn encode(indexes: Vec<(IndexId, OutgoingSegments)>, sender: &SyncSender<Bytes>) -> io::Result<()> {
    for (id, segments) in indexes {
        segments.write(&mut ChunkWriter { id, sender })?;
    }
    Ok(())
}

/// Splits the stream of one index into chunks.
struct ChunkWriter<'a> {
    id: IndexId,
    sender: &'a SyncSender<Bytes>,
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (uid, field_id) = self.id;
        let count = bytes.len().min(CHUNK_BYTES);
        let chunk = SnapshotIndexChunk {
            collection_uid: uid.0,
            field_id,
            bytes: Bytes::copy_from_slice(&bytes[..count]),
        };
        self.sender
            .send(chunk.encode_to_vec().into())
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Joins the chunks of one index into a stream.
struct ChunkReader<I> {
    chunks: I,
    unread: Bytes,
}

impl<I: Iterator<Item = SnapshotIndexChunk>> Read for ChunkReader<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty()
            && let Some(chunk) = self.chunks.next()
        {
            self.unread = chunk.bytes;
        }
        (&mut self.unread).reader().read(buffer)
    }
}

/// The segments that have arrived with a snapshot.
#[derive(Default)]
pub(super) struct ReceivedSegments(BTreeMap<IndexId, ReceivedIndex>);

/// The segments of one index, and their comparison with the records so far.
struct ReceivedIndex {
    segments: IncomingSegments,
    /// The number of vectors in `segments` that belong to a record.
    matched_count: usize,
    /// Whether a record has embeddings that `segments` should have, but lack.
    is_incomplete: bool,
    /// The documents of the values that were written after their document was created.
    later_versions: HashMap<Version, DocId>,
}

impl ReceivedSegments {
    /// Reads the output of [`create`] into memory, and skips the indexes that are unusable.
    pub(super) fn read(
        chunks: DerivedChunks,
        collections: &HashMap<CollectionUid, StoredCollection>,
        config: &IndexingConfig,
    ) -> Self {
        let id_of = |chunk: &SnapshotIndexChunk| (CollectionUid(chunk.collection_uid), chunk.field_id);
        let mut chunks = chunks
            .filter_map(|chunk| SnapshotIndexChunk::decode(chunk).ok())
            .peekable();

        let mut received = Self::default();
        while let Some(id @ (uid, field)) = chunks.peek().map(id_of) {
            let mut reader = ChunkReader {
                chunks: std::iter::from_fn(|| chunks.next_if(|chunk| id_of(chunk) == id)),
                unread: Bytes::new(),
            };
            let index_config = collections
                .get(&uid)
                .and_then(|collection| config.index_config(collection, field));
            let result = index_config
                .ok_or(IndexError::Config("the field has no embeddings"))
                .and_then(|index_config| IncomingSegments::read(index_config, &mut reader));
            match result {
                Ok(segments) => drop(received.0.insert(id, ReceivedIndex::new(segments))),
                Err(error) => log_unusable(id, &error.into()),
            }
            reader.chunks.for_each(drop);
        }
        received
    }

    /// Compares a value of the snapshot with the segments. Must be called once for each value.
    pub(super) fn compare(&mut self, id: IndexId, doc: DocId, value: &StoredValue) {
        let Some(index) = self
            .0
            .get_mut(&id)
            .filter(|index| value.version <= index.segments.watermark())
        else {
            return;
        };

        let count = index.segments.count_vectors(value.version);
        index.matched_count += count;
        if count == 0 {
            // A regions field can have a value without embeddings.
            let is_empty = decode_embeddings(&value.bytes).is_ok_and(|embeddings| embeddings.iter().next().is_none());
            index.is_incomplete |= !is_empty;
        }
        if value.version != doc {
            index.later_versions.insert(value.version, doc);
        }
    }

    /// The table keys of the tombstones for the segments' removed embeddings, which a restart needs.
    pub(super) fn tombstone_keys(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.iter().flat_map(|(&(uid, field), index)| {
            let versions = index.segments.removed_keys();
            versions.map(move |version| keys::tombstone(uid, field, version))
        })
    }

    /// Creates the vector indexes that are usable. `table` holds the snapshot's records.
    pub(super) fn into_indexes(self, table: &TableView, config: &IndexingConfig) -> Vec<(IndexId, VectorIndex)> {
        let create = |(id, index): (IndexId, ReceivedIndex)| {
            let result = index.into_vector_index(id, table, config);
            Some((id, result.inspect_err(|error| log_unusable(id, error)).ok()?))
        };
        self.0.into_iter().filter_map(create).collect()
    }
}

impl ReceivedIndex {
    fn new(segments: IncomingSegments) -> Self {
        Self {
            segments,
            matched_count: 0,
            is_incomplete: false,
            later_versions: HashMap::new(),
        }
    }

    fn into_vector_index(
        self,
        (uid, field): IndexId,
        table: &TableView,
        config: &IndexingConfig,
    ) -> Result<VectorIndex, StateError> {
        let live_count = self.segments.live_count();
        if self.is_incomplete || self.matched_count != live_count {
            return Err(IndexError::Checkpoint("its vectors differ from the records".to_owned()).into());
        }

        let read_vectors = |version| {
            let doc = self.later_versions.get(&version).copied().unwrap_or(version);
            read_vectors(table, uid, field, doc, version)
        };
        let index = self.segments.into_index(&MaintenanceContext {
            budget: &config.background,
            ..MaintenanceContext::new(&read_vectors)
        })?;
        RECEIVED_VECTORS.add(live_count as u64);
        Ok(VectorIndex::new(index))
    }
}

fn log_unusable((uid, field): IndexId, error: &StateError) {
    tracing::warn!(collection_uid = uid.0, field, %error, "received segments unusable: rebuilding from records");
}
