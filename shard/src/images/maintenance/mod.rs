//! A replica's background thread. It adds new embeddings to the graphs, writes checkpoints, rebuilds and tunes indexes, and removes
//! what is left of dropped collections, dropped fields and forgotten outcomes.

mod codes;
mod compaction;
mod graphs;
mod outcomes;

use std::collections::HashSet;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

use omma_common::ids::{FieldId, GroupId};
use omma_index::attributes;
use parking_lot::Mutex;

use self::compaction::IDLE_TIME;
use super::indexes::checkpoint;
use super::indexes::collection::Indexes;
use super::indexes::vector::VectorIndex;
use super::replica::Replica;
use super::replica::data::ReplicaData;
use super::store::keys;
use crate::group::state_machine::StateError;
use crate::metrics::REBUILDS;
use crate::store::Batch;

/// Images that are added to a graph before the thread turns to the next collection.
pub(super) const BATCH_SIZE: usize = 256;
/// Wait when there was nothing to do. It doubles each time, up to `MAX_IDLE_WAIT`. Meanwhile searches compare new images
/// exactly, so results do not suffer.
const MIN_IDLE_WAIT: Duration = Duration::from_millis(50);
const MAX_IDLE_WAIT: Duration = Duration::from_secs(1);
/// Wait after a failure, so that a full disk is not retried all the time.
const RETRY_WAIT: Duration = Duration::from_secs(5);
/// While memory is full, the store is asked so often to free what it can.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// Rebuilds that take more memory run one at a time in a process, and so do such checkpoints: all groups of a node gain and lose
/// their images at the same time.
const SMALL_WORK_BYTES: usize = 16 << 20;
static LARGE_REBUILD: Mutex<()> = Mutex::new(());
static LARGE_CHECKPOINT: Mutex<()> = Mutex::new(());

/// The maintenance thread, which ends when this is dropped.
pub(in crate::images) struct Maintenance {
    /// The thread ends once this is dropped.
    running: Option<mpsc::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Maintenance {
    pub(in crate::images) fn start(state: Arc<Replica>) -> Result<Self, StateError> {
        let (running, stopped) = mpsc::channel::<()>();
        let thread = std::thread::Builder::new()
            .name(format!("images-{}", state.group))
            .spawn(move || {
                let mut schedule = Schedule {
                    stopped,
                    upkeep: Instant::now(),
                    released: Instant::now(),
                    waiting: HashSet::new(),
                    removed_outcomes: 0,
                    codes_pause: codes::Pause::default(),
                    last_applied: (0, Instant::now()),
                };
                let mut wait = Duration::ZERO;
                while let Err(RecvTimeoutError::Timeout) = schedule.stopped.recv_timeout(wait) {
                    // A panic poisons no locks, and its unfinished work is discarded, so trying again is safe.
                    wait = match catch_unwind(AssertUnwindSafe(|| round(&state, &mut schedule))) {
                        Ok(Ok(true)) => Duration::ZERO,
                        Ok(Ok(false)) => (2 * wait).clamp(MIN_IDLE_WAIT, MAX_IDLE_WAIT),
                        Ok(Err(error)) => {
                            tracing::error!(group = state.group, %error, "maintenance failed; trying again");
                            RETRY_WAIT
                        }
                        Err(_) => {
                            tracing::error!(group = state.group, "maintenance panicked; trying again");
                            RETRY_WAIT
                        }
                    };
                }
            })?;
        Ok(Self {
            running: Some(running),
            thread: Some(thread),
        })
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        drop(self.running.take());
        let _ = self.thread.take().map(std::thread::JoinHandle::join);
    }
}

/// What the thread remembers between rounds.
struct Schedule {
    /// Disconnected once the thread must end.
    stopped: mpsc::Receiver<()>,
    /// The next check for rebuilds and checkpoints. It is delayed after one failed or the disk was full, because checking
    /// takes longer for a larger graph.
    upkeep: Instant,
    /// See [`release_memory_if_full`].
    released: Instant,
    /// The kinds of work that wait for disk space or memory.
    waiting: HashSet<&'static str>,
    /// No forgotten outcome is left up to this log index.
    removed_outcomes: u64,
    codes_pause: codes::Pause,
    /// The applied index, and the time of its last change.
    last_applied: (u64, Instant),
}

impl Schedule {
    /// Whether to go on with work on an index, which may take minutes. A stopped replica, an installed snapshot and what is dropped
    /// need none.
    fn is_needed(&self, state: &Replica, data: &Arc<ReplicaData>, uid: u64, vector: &Arc<VectorIndex>) -> bool {
        let has_vector = |live: Arc<Indexes>| live.all_vectors().iter().any(|own| Arc::ptr_eq(own, vector));
        self.stopped.try_recv() == Err(TryRecvError::Empty)
            && Arc::ptr_eq(data, &state.data())
            && data.collections.live(uid).is_some_and(has_vector)
    }

    /// Whether `work` must wait because there is no `room`. Warns when it begins to.
    fn waits(&mut self, work: &'static str, group: GroupId, room: Result<(), impl Display>) -> bool {
        let Err(why) = room else {
            self.waiting.remove(work);
            return false;
        };
        self.upkeep = Instant::now() + RETRY_WAIT;
        if self.waiting.insert(work) {
            tracing::warn!(group, %why, "no {work} until the node has room for them");
        }
        true
    }
}

/// One round over all collections. Returns whether more work can be done immediately.
fn round(state: &Replica, schedule: &mut Schedule) -> Result<bool, StateError> {
    state.backups.drop_idle();
    let data = state.data();
    data.remove_retired();
    let mut busy = graphs::in_turns(&data, |collection| maintain(state, &data, collection, schedule))?;
    for uid in data.collections.awaiting_cleanup() {
        for prefix in keys::contents(uid) {
            remove_prefix(&data, &prefix)?;
        }
        checkpoint::remove(&data.checkpoints, uid)?;
        // Otherwise each restart would look for the records of every collection that was ever dropped.
        data.table.insert(keys::cleared(uid), [])?;
        data.collections.cleared(uid);
    }
    clear_dropped_fields(&data)?;
    delete_old_changes(&data)?;
    busy |= outcomes::remove_forgotten(&data, &mut schedule.removed_outcomes)?;
    compaction::compact_if_worthwhile(&data, &mut schedule.last_applied);
    release_memory_if_full(&data, &mut schedule.released)?;
    Ok(busy)
}

/// Gives the graphs of a collection some new images, and does what else is due. Returns whether the graphs have more work.
fn maintain(
    state: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    schedule: &mut Schedule,
) -> Result<bool, StateError> {
    let mut is_busy = false;
    for vector in collection.all_vectors() {
        if vector.shorten_if_due(&data.config.memory) {
            schedule.codes_pause.begin(Instant::now());
            graphs::outdate_checkpoint(data, collection)?;
        }
        is_busy |= vector.index.link(BATCH_SIZE)?;
    }
    // The rest would wait for the same slow read.
    if !collection.try_catch_up(data.applied())? {
        return Ok(is_busy);
    }
    graphs::limit_changes(data, collection)?;
    attributes::compact(&collection.attributes);
    // New images are added to the graph even if this fails.
    if schedule.upkeep <= Instant::now()
        && let Err(error) = rebuild_and_checkpoint(state, data, collection, schedule, is_busy)
    {
        schedule.upkeep = Instant::now() + RETRY_WAIT;
        let (group, collection_uid) = (state.group, collection.uid);
        tracing::error!(group, collection_uid, %error, "cannot update a graph; trying again");
    }
    Ok(is_busy)
}

/// Removes what is left of something that was dropped. That may take minutes, so the graphs go on meanwhile.
fn remove_prefix(data: &ReplicaData, prefix: &[u8]) -> Result<(), StateError> {
    let mut link = graphs::amid_work(data, || true);
    Ok(data.table.remove_prefix(prefix, || _ = link()).map(drop)?)
}

/// Frees memory that would otherwise keep a full node full. The store holds what was written during a long read
/// until further writes come, and a full node refuses those. The allocator holds what deleted collections have freed.
fn release_memory_if_full(data: &ReplicaData, last: &mut Instant) -> Result<(), StateError> {
    let (memory, disk) = (&data.config.memory, &data.config.disk_space);
    if last.elapsed() >= RELEASE_INTERVAL && memory.check_for_images().is_err() && disk.check_for_log().is_ok() {
        *last = Instant::now();
        data.table.release_old_versions()?;
        omma_encoder::return_free_memory();
    }
    Ok(())
}

/// Gives the index of a field its embeddings back, rebuilds it and tunes it, as far as that is due. Returns `false` if the index is no
/// longer needed.
fn renew(
    state: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    (field, vector): (FieldId, &Arc<VectorIndex>),
    schedule: &mut Schedule,
    is_busy: bool,
) -> Result<bool, StateError> {
    let (uid, index, memory) = (collection.uid, &vector.index, &data.config.memory);
    let stored = graphs::stored(data, uid, (field, vector));
    if let Some(bytes) = index.bytes_without_needless_codes()
        && schedule.codes_pause.is_over(Instant::now())
        && memory.has_plenty_for(bytes)
        && let Some(_turn) = LARGE_REBUILD.try_lock()
    {
        let is_needed = || schedule.is_needed(state, data, uid, vector) && !memory.is_half_full();
        if index.lengthen(&stored, graphs::amid_work(data, is_needed))? {
            tracing::info!(
                collection_uid = uid,
                field,
                "an index keeps its embeddings in memory again"
            );
            graphs::outdate_checkpoint(data, collection)?;
        } else {
            schedule.codes_pause.begin(Instant::now());
        }
    }
    if let Some(bytes) = index.rebuild_bytes()
        && let Some(_turn) = if bytes > SMALL_WORK_BYTES {
            LARGE_REBUILD.try_lock().map(Some)
        } else {
            Some(None)
        }
        && !schedule.waits("rebuilds", state.group, memory.check_for_work(bytes))
    {
        tracing::info!(collection_uid = uid, "rebuilding the graph without removed images");
        if !index.rebuild(
            &stored,
            graphs::amid_work(data, || schedule.is_needed(state, data, uid, vector)),
        )? {
            return Ok(false);
        }
        REBUILDS.inc();
        graphs::outdate_checkpoint(data, collection)?;
    }
    let is_needed = || schedule.is_needed(state, data, uid, vector);
    let is_idle = !is_busy && index.rebuild_bytes().is_none();
    index.tune(
        data.config.goals.of(uid, state.group),
        is_idle,
        &stored,
        graphs::amid_work(data, is_needed),
    )?;
    Ok(is_needed())
}

/// Rebuilds graphs and writes a checkpoint, if they are due. Both wait while there is no room for them.
fn rebuild_and_checkpoint(
    state: &Replica,
    data: &Arc<ReplicaData>,
    collection: &Indexes,
    schedule: &mut Schedule,
    is_busy: bool,
) -> Result<(), StateError> {
    let vectors = collection.vectors.read().clone();
    for (field, vector) in &vectors {
        if !renew(state, data, collection, (*field, vector), schedule, is_busy)? {
            return Ok(());
        }
    }
    let stats = collection.stats();
    // Images that are not checked yet would all be checked again after a restart.
    let is_idle = !is_busy && stats.unindexed == 0 && schedule.last_applied.1.elapsed() >= IDLE_TIME;
    if !checkpoint::is_due(*collection.covered.lock(), stats.graph, is_idle) {
        return Ok(());
    }
    // A graph takes more memory than disk space.
    let disk_space = data
        .config
        .disk_space
        .check_for_file(collection.memory_bytes())
        .map_err(|why| why.to_string());
    let bytes = collection.checkpoint_bytes();
    let turn = (bytes > SMALL_WORK_BYTES).then(|| LARGE_CHECKPOINT.try_lock());
    let memory = data.config.memory.check_for_work(bytes).map_err(|why| why.to_string());
    if matches!(turn, Some(None)) || schedule.waits("checkpoints", state.group, disk_space.and(memory)) {
        return Ok(());
    }
    graphs::write_checkpoint(state, data, collection)
}

/// Removes the values of dropped fields, and the checkpoints that have their graphs.
fn clear_dropped_fields(data: &ReplicaData) -> Result<(), StateError> {
    for entry in data.table.prefix(keys::DROPPED_FIELDS) {
        let marker = entry?.0;
        let (uid, field) = keys::open_dropped_field(&marker)?;
        // Waits until the entries that dropped it are applied to the indexes, too.
        drop(data.apply_lock.lock());
        for prefix in keys::field_contents(uid, field) {
            remove_prefix(data, &prefix)?;
        }
        if let Some(collection) = data.collections.live(uid) {
            graphs::outdate_checkpoint(data, &collection)?;
        }
        data.table.remove(marker)?;
    }
    Ok(())
}

/// Removes the records of changes during slot moves that have ended. Move ids grow.
fn delete_old_changes(data: &ReplicaData) -> Result<(), StateError> {
    let slots = data.slots();
    let first_needed = slots
        .current_move
        .as_ref()
        .map_or(slots.last_move_id + 1, |m| m.move_id);
    let mut batch = Batch::default();
    for entry in data
        .table
        .range(keys::MOVING_CHANGES.to_vec()..keys::moving_changes(first_needed))
        .take(BATCH_SIZE)
    {
        batch.remove(entry?.0);
    }
    Ok(data.table.apply(batch)?)
}
