//! The background maintenance thread of a replica.
//!
//! The thread works in rounds. Each round indexes new embeddings, merges segments, calibrates indexes, writes
//! checkpoints, and removes dropped collections, dropped fields and the saved results of requests that can no longer be
//! retried. Reads never depend on it for correctness: they search unindexed embeddings exactly.
//!
//! A *checkpoint* is a copy of a collection's indexes on disk. The saved result of a request is called its *outcome*.

mod checkpoints;
mod compaction;
pub(super) mod erasure;
mod indexing;
mod outcomes;

use std::collections::HashSet;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::GroupId;
use omma_index::{LiveIndex, MaintenanceContext, attributes};
use omma_raft::LogIndex;
use parking_lot::{Mutex, MutexGuard};

pub(super) use self::checkpoints::write_final_checkpoints;
pub use self::compaction::CompactionPermit;
use omma_raft::store::Batch;

use self::compaction::{IDLE_TIME, LastApplied};
use self::erasure::PreparationRequest;
use super::indexes::checkpoint;
use super::indexes::collection::Indexes;
use super::indexes::vector::VectorIndex;
use super::replica::Replica;
use super::replica::data::ReplicaData;
use super::store::keys;
use crate::error::StateError;
use crate::metrics::REBUILDS;

/// Number of images added to a graph before the thread moves on to the next collection.
pub(super) const BATCH_SIZE: usize = 256;
/// The wait after a round with no work. It doubles with each idle round, up to [`MAX_IDLE_WAIT`]. New images are
/// searched exactly until they are indexed, so waiting does not reduce recall.
const MIN_IDLE_WAIT: Duration = Duration::from_millis(50);
const MAX_IDLE_WAIT: Duration = Duration::from_secs(1);
/// The wait after a failure, which avoids retrying in a tight loop on a full disk.
const RETRY_WAIT: Duration = Duration::from_secs(5);
/// How long after a restart or a snapshot, merges and calibration wait for a field's query sample.
const QUERY_SAMPLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A merge may use the node's memory reserve only if the group has received no writes for this long, because the node
/// rejects new images until such a merge ends.
const IDLE_TIME_BEFORE_USING_RESERVE: Duration = Duration::from_secs(30);
/// Minimum interval between attempts to free memory while the node is at its memory limit.
const MEMORY_RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// A rebuild or checkpoint that needs more memory than this is *large*. A process runs at most one large rebuild and
/// one large checkpoint at a time. All groups of a node tend to grow together, so they would otherwise all start at
/// once.
const MAX_SMALL_WORK_BYTES: usize = 32 << 20;
static LARGE_REBUILD_LOCK: Mutex<()> = Mutex::new(());

/// A handle to the maintenance thread. Dropping it stops the thread, and waits for it.
pub(in crate::images) struct Maintenance {
    /// The thread, and a sender that tells it to stop when it is dropped. `None` once the thread has stopped.
    thread: Mutex<Option<(std::thread::JoinHandle<()>, mpsc::Sender<()>)>>,
    /// A request to prepare an erasure, which the thread takes at the start of its next round.
    erasure_request: Arc<Mutex<Option<PreparationRequest>>>,
}

impl Maintenance {
    /// Starts the maintenance thread of `replica`.
    pub(in crate::images) fn start(replica: Arc<Replica>) -> Result<Self, StateError> {
        let (stop_sender, stop_receiver) = mpsc::channel::<()>();
        let erasure_request = Arc::<Mutex<_>>::default();
        let thread_request = erasure_request.clone();
        let thread = std::thread::Builder::new()
            .name(format!("images-{}", replica.group))
            .spawn(move || run(&replica, stop_receiver, &thread_request))
            .map_err(StateError::Thread)?;
        Ok(Self {
            thread: Mutex::new(Some((thread, stop_sender))),
            erasure_request,
        })
    }

    /// Stops the thread, and waits for it.
    pub(in crate::images) fn stop(&self) {
        if let Some((thread, stop_sender)) = self.thread.lock().take() {
            drop(stop_sender);
            let _ = thread.join();
        }
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs maintenance rounds until the sender of `stop_receiver` is dropped.
fn run(replica: &Arc<Replica>, stop_receiver: mpsc::Receiver<()>, erasure_request: &Mutex<Option<PreparationRequest>>) {
    omma_server::os::lower_to_job_priority();

    let mut state = MaintenanceState {
        stop_receiver,
        next_optimization_check: Instant::now(),
        last_memory_release: Instant::now(),
        blocked_work: HashSet::new(),
        outcomes_removed_through: LogIndex::ZERO,
        next_optional_checkpoint: Instant::now(),
        last_applied: LastApplied {
            index: LogIndex::ZERO,
            time: Instant::now(),
        },
    };

    let mut wait = Duration::ZERO;
    while let Err(RecvTimeoutError::Timeout) = state.stop_receiver.recv_timeout(wait) {
        let request = erasure_request.lock().take();
        let round = || {
            if let Some(request) = request {
                // The sender may have stopped waiting for the result.
                drop(request.send(erasure::prepare(replica, &mut state)));
            }
            run_round(replica, &mut state)
        };
        // A panic poisons no locks, and its unfinished work is discarded, so trying again is safe.
        wait = match catch_unwind(AssertUnwindSafe(round)) {
            Ok(Ok(true)) => Duration::ZERO,
            Ok(Ok(false)) => (2 * wait).clamp(MIN_IDLE_WAIT, MAX_IDLE_WAIT),
            Ok(Err(error)) => {
                tracing::error!(group = replica.group, %error, "maintenance failed; trying again");
                RETRY_WAIT
            }
            Err(_) => {
                tracing::error!(group = replica.group, "maintenance panicked; trying again");
                RETRY_WAIT
            }
        };
    }
}

/// The state that the thread keeps between rounds.
struct MaintenanceState {
    /// Disconnects when the thread must stop.
    stop_receiver: mpsc::Receiver<()>,
    /// When to check again whether a rebuild or checkpoint is due. The check is expensive for a large graph, so it is
    /// postponed after a failure, or if the node has no room for the work.
    next_optimization_check: Instant,
    /// When [`release_memory_if_full`] last freed memory.
    last_memory_release: Instant,
    /// The kinds of work that are waiting for disk space or memory.
    blocked_work: HashSet<&'static str>,
    /// The log index up to which all expired request outcomes have been removed.
    outcomes_removed_through: LogIndex,
    /// The earliest time for the next checkpoint that is not due to growth.
    next_optional_checkpoint: Instant,
    last_applied: LastApplied,
}

impl MaintenanceState {
    /// How long the group has applied no Raft entry.
    fn idle_time(&self, data: &ReplicaData) -> Duration {
        if self.last_applied.index == data.applied_index() {
            self.last_applied.time.elapsed()
        } else {
            Duration::ZERO
        }
    }

    /// Whether long-running work on `vector_index` should continue.
    ///
    /// The work stops if the replica has stopped, a snapshot has replaced `data`, or the collection or field was
    /// dropped.
    fn should_continue(
        &self,
        replica: &Replica,
        data: &Arc<ReplicaData>,
        uid: CollectionUid,
        vector_index: &Arc<VectorIndex>,
    ) -> bool {
        let has_vector = |indexes: Arc<Indexes>| {
            indexes
                .vector_indexes()
                .iter()
                .any(|current| Arc::ptr_eq(current, vector_index))
        };
        self.is_current(replica, data) && data.collections.indexes(uid).is_some_and(has_vector)
    }

    /// Whether the replica is still running, and no snapshot has replaced `data`.
    fn is_current(&self, replica: &Replica, data: &Arc<ReplicaData>) -> bool {
        self.stop_receiver.try_recv() == Err(TryRecvError::Empty) && Arc::ptr_eq(data, &replica.data())
    }

    /// Whether `work` must wait because `resource_check` has failed. Logs a warning when the work starts to wait.
    fn must_wait(&mut self, work: &'static str, group: GroupId, resource_check: Result<(), impl Display>) -> bool {
        let Err(reason) = resource_check else {
            self.blocked_work.remove(work);
            return false;
        };
        self.next_optimization_check = Instant::now() + RETRY_WAIT;
        if self.blocked_work.insert(work) {
            tracing::warn!(group, %reason, "no {work} until the node has room for them");
        }
        true
    }
}

/// Runs one round over all collections. Returns whether more work can be done immediately.
fn run_round(replica: &Replica, state: &mut MaintenanceState) -> Result<bool, StateError> {
    replica.backups.drop_idle();
    let data = replica.data();
    // Remove the deleted embeddings that stayed in the indexes only for reads that have now finished.
    data.remove_retired();
    let mut has_more_work = indexing::for_each_collection_fairly(&data, |collection| {
        maintain_collection(replica, &data, collection, state)
    })?;

    has_more_work |= clear_obsolete_entries(&data, state)?;
    compaction::compact_if_worthwhile(&data, &mut state.last_applied);
    release_memory_if_full(&data, &mut state.last_memory_release)?;
    Ok(has_more_work)
}

/// Removes entries from the table that applied commands have made obsolete. Returns whether more may be left.
fn clear_obsolete_entries(data: &ReplicaData, state: &mut MaintenanceState) -> Result<bool, StateError> {
    clear_dropped_collections(data)?;
    clear_dropped_fields(data)?;
    let has_more_move_logs = clear_finished_move_logs(data)?;
    let has_more_outcomes = outcomes::remove_forgotten(data, &mut state.outcomes_removed_through)?;
    Ok(has_more_move_logs || has_more_outcomes)
}

/// Indexes a batch of a collection's new images, and does any other work on its indexes that is due.
///
/// Returns whether more work may be left.
fn maintain_collection(
    replica: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    state: &mut MaintenanceState,
) -> Result<bool, StateError> {
    let has_backlog = indexing::index_pending(data, collection)?;

    // Apply the queued updates to the attribute index. If a slow read holds the lock of that index, skip the remaining
    // steps, because they would block on the same lock.
    if !collection.try_apply_deferred_index_updates(data.applied_index())? {
        return Ok(has_backlog);
    }
    indexing::limit_change_lists(data, collection)?;
    attributes::compact(&collection.attributes);

    if Instant::now() < state.next_optimization_check {
        return Ok(has_backlog);
    }
    match optimize_and_checkpoint(replica, data, collection, state, has_backlog) {
        Ok(has_more_work) => Ok(has_more_work),
        // The failure is only logged, so that new images continue to be indexed.
        Err(error) => {
            state.next_optimization_check = Instant::now() + RETRY_WAIT;
            let collection_uid = collection.uid.0;
            tracing::error!(group = replica.group, collection_uid, %error, "cannot update an index; trying again");
            Ok(has_backlog)
        }
    }
}

/// Removes all entries with a key prefix. This can take minutes, so indexing is interleaved with it.
fn remove_prefix(data: &ReplicaData, prefix: &[u8]) -> Result<(), StateError> {
    data.announce_removals()?;
    let mut keep_indexing = indexing::interleave_indexing(data, || true);
    data.table.remove_prefix(prefix, || {
        keep_indexing();
    })?;
    Ok(())
}

/// Frees memory that would otherwise keep a node at its memory limit.
///
/// The store keeps old memtables for the sake of long reads, and normally frees them only during later writes. A node
/// at its memory limit rejects writes, so it must free them explicitly. The allocator is also asked to return its free
/// memory, such as that of deleted collections, to the operating system.
fn release_memory_if_full(data: &ReplicaData, last_release: &mut Instant) -> Result<(), StateError> {
    let memory = &data.config.memory;
    let disk = &data.config.disk_space;
    if last_release.elapsed() >= MEMORY_RELEASE_INTERVAL
        && memory.check_room_for_images().is_err()
        && disk.check_room_for_log().is_ok()
    {
        *last_release = Instant::now();
        data.table.release_old_versions()?;
        omma_server::os::return_free_memory();
    }
    Ok(())
}

/// Runs the next merge or rebuild of a vector index, and returns whether it did. If none can run, calibrates the index
/// if that is due.
fn optimize_index(
    replica: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    vector_index: &Arc<VectorIndex>,
    context: &MaintenanceContext<StateError>,
    state: &mut MaintenanceState,
) -> Result<bool, StateError> {
    let uid = collection.uid;
    let index = &vector_index.index;
    let memory = &data.config.memory;

    // The query sample loads in the background. Work that ran without it would have to be redone.
    if context.query_sample.is_none() && index.uses_query_sample() && data.opened_at.elapsed() < QUERY_SAMPLE_TIMEOUT {
        return Ok(false);
    }

    let idle_time = state.idle_time(data);
    let context = &MaintenanceContext {
        is_receiving_writes: idle_time < IDLE_TIME,
        ..*context
    };
    let may_use_reserve = idle_time >= IDLE_TIME_BEFORE_USING_RESERVE;
    let context = &limit_merge_size(index, context, |bytes| {
        if may_use_reserve {
            // The extra quarter covers freed memory that the allocator retains, and searches during the merge.
            memory.check_room_for_maintenance(bytes + bytes / 4).is_ok()
        } else {
            // Leave room for the merge, for about as many new vectors that a bulk load adds in the meantime, and for
            // the growth of the reserve, which is a fixed fraction of the memory in use.
            memory.check_room_for_job(3 * bytes).is_ok()
        }
    });
    if let Some(bytes) = index.rebuild_memory_bytes(context)
        && let Some(_permit) = try_acquire(&LARGE_REBUILD_LOCK, bytes)
        && !state.must_wait("rebuilds", replica.group, memory.check_room_for_maintenance(bytes))
    {
        tracing::debug!(collection_uid = uid.0, "rebuilding segments of a vector index");
        let removed_count = index.stats().removed;
        let should_continue = || state.should_continue(replica, data, uid, vector_index);
        if !index.rebuild(context, indexing::interleave_indexing(data, should_continue))? {
            return Ok(false);
        }
        REBUILDS.inc();

        if index.has_sealed_segments() {
            // A merge forces no checkpoint. But the vectors that it drops must not cancel out new ones, or a collection
            // that is being overwritten would never seem to need a checkpoint.
            let dropped_count = removed_count.saturating_sub(index.stats().removed);
            indexing::discount_checkpoint(data, collection, dropped_count)?;
        } else {
            indexing::invalidate_checkpoint(data, collection)?;
        }
        return Ok(true);
    }

    let target = data.config.recall_targets.get(uid);
    let should_continue = || state.should_continue(replica, data, uid, vector_index);
    // Another group's large rebuild may block this group's merges for minutes.
    indexing::merge_small_segments(data, vector_index, context, &should_continue)?;
    index.calibrate(context, target, indexing::interleave_indexing(data, should_continue))?;
    Ok(false)
}

/// Halves the maximum merge size until the next rebuild fits into memory, so that a merge that is too large does not
/// block smaller ones. If none fits, the size ends at 0, which still allows rebuilding single segments.
fn limit_merge_size<'a>(
    index: &LiveIndex,
    context: &MaintenanceContext<'a, StateError>,
    fits_into_memory: impl Fn(usize) -> bool,
) -> MaintenanceContext<'a, StateError> {
    let mut limited = MaintenanceContext {
        max_merge_size: index.config().max_segment_size,
        ..*context
    };
    while limited.max_merge_size > 0
        && let Some(bytes) = index.rebuild_memory_bytes(&limited)
        && !fits_into_memory(bytes)
    {
        limited.max_merge_size /= 2;
    }
    limited
}

/// Permission to run memory-intensive work, which lasts until it is dropped.
struct WorkPermit {
    /// `None` for small work, which is not limited.
    _guard: Option<MutexGuard<'static, ()>>,
}

/// Returns a permit for work that needs `bytes` of memory, or `None` if the work is large and `lock` is taken.
fn try_acquire(lock: &'static Mutex<()>, bytes: usize) -> Option<WorkPermit> {
    let guard = if bytes > MAX_SMALL_WORK_BYTES {
        Some(lock.try_lock()?)
    } else {
        None
    };
    Some(WorkPermit { _guard: guard })
}

/// Optimizes the vector indexes of a collection, and writes a checkpoint if one is due. Work is postponed if the node
/// lacks the memory or disk space for it. Returns whether more work may be left.
fn optimize_and_checkpoint(
    replica: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    state: &mut MaintenanceState,
    has_backlog: bool,
) -> Result<bool, StateError> {
    let vectors = collection.vectors.read().clone();
    let mut has_more_work = has_backlog;
    for (field, vector_index) in &vectors {
        // One merge often makes the next one due.
        has_more_work |= indexing::with_context(data, collection.uid, *field, vector_index, |context| {
            optimize_index(replica, data, collection, vector_index, context, state)
        })?;
        if !state.should_continue(replica, data, collection.uid, vector_index) {
            return Ok(has_more_work);
        }
    }

    checkpoints::write_if_due(replica, data, collection, state, has_more_work)?;
    Ok(has_more_work)
}

/// Removes the data and the checkpoints of dropped collections.
fn clear_dropped_collections(data: &ReplicaData) -> Result<(), StateError> {
    for uid in data.collections.awaiting_cleanup() {
        for prefix in keys::collection_data_prefixes(uid) {
            remove_prefix(data, &prefix)?;
        }
        checkpoint::remove(&data.checkpoint_dir, uid)?;
        // Without this marker, each restart would look for the records of every collection that was ever dropped.
        data.table.insert(keys::cleared_collection(uid), [])?;
        data.collections.mark_cleaned_up(uid);
    }
    Ok(())
}

/// Removes the values of dropped fields, and invalidates the checkpoints that contain their indexes.
fn clear_dropped_fields(data: &ReplicaData) -> Result<(), StateError> {
    for entry in data.table.scan_prefix(keys::DROPPED_FIELDS) {
        let marker = entry?.0;
        let (uid, field) = keys::decode_dropped_field(&marker)?;
        // Wait until the batch that dropped the field has also been applied to the indexes. That batch holds the apply
        // lock until then, so it is enough to acquire and release the lock.
        drop(data.apply_lock.lock());
        for prefix in keys::field_data_prefixes(uid, field) {
            remove_prefix(data, &prefix)?;
        }
        if let Some(collection) = data.collections.indexes(uid) {
            indexing::invalidate_checkpoint(data, &collection)?;
        }
        data.table.remove(marker)?;
    }
    Ok(())
}

/// Removes a batch of entries from the change logs of finished resharding moves. Returns whether more may be left.
///
/// While images are being moved to another shard group, changes to them are logged under the ID of the move. Move IDs
/// increase, so the entries of all finished moves form one key range.
fn clear_finished_move_logs(data: &ReplicaData) -> Result<bool, StateError> {
    let slots = data.slots();
    let first_unfinished_move_id = slots
        .current_move
        .as_ref()
        .map_or(slots.last_move_id + 1, |current| current.move_id);
    let mut batch = Batch::default();
    for entry in data
        .table
        .range(keys::MOVE_LOG_PREFIX.to_vec()..keys::move_log_prefix(first_unfinished_move_id))
        .take(BATCH_SIZE)
    {
        batch.remove(entry?.0);
    }
    if batch.is_empty() {
        return Ok(false);
    }

    let is_full = batch.len() == BATCH_SIZE;
    data.announce_removals()?;
    data.table.apply(batch)?;
    Ok(is_full)
}
