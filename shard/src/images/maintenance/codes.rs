//! Gives an index its embeddings back if it only has codes because memory was short for a while, or because it once was large.
//!
//! Codes cannot be turned back, so a second index is built from the store, as at a restart. Reads that have begun keep the old one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::ids::FieldId;
use omma_index::LiveIndex;

use super::{BATCH_SIZE, graphs};
use crate::group::state_machine::StateError;
use crate::images::indexes::collection::Indexes;
use crate::images::indexes::vector::VectorIndex;
use crate::images::replica::data::ReplicaData;
use crate::images::store::documents::Images;
use crate::images::store::keys;

/// The new index takes over once its graphs lack no more embeddings than this, and no more than a part. Searches scan these in
/// milliseconds.
const MAX_UNLINKED: usize = 16_384;
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// The wait after a changeover to codes. It doubles if they keep coming, so that memory which comes and goes does not have
/// graphs built all the time.
#[derive(Default)]
pub(super) struct Pause(Option<(Instant, Duration)>);

impl Pause {
    pub(super) fn begin(&mut self, now: Instant) {
        let length = match self.0 {
            Some((end, length)) if now < end => length,
            Some((end, length)) if now < end + MAX_PAUSE => MAX_PAUSE.min(2 * length),
            _ => MIN_PAUSE,
        };
        self.0 = Some((now + length, length));
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.0.is_none_or(|(end, _)| end <= now)
    }
}

/// Replaces the index `old` of a `field`. Gives up, and returns `false`, once `is_needed` does or memory is short again.
pub(super) fn replace(
    data: &ReplicaData,
    collection: &Indexes,
    (field, old): (FieldId, &VectorIndex),
    is_needed: impl Fn() -> bool,
) -> Result<bool, StateError> {
    let new = VectorIndex::new(LiveIndex::new(old.index.config().clone())?);
    let may_continue = || is_needed() && !new.index.has_codes() && !data.config.memory.is_half_full();
    let mut unread = 0;
    // No tombstone is missed: only this thread deletes them.
    let mut catch_up = || match data.moment(collection.uid) {
        Ok(now) if may_continue() => {
            let images = Images { table: &now.table, collection: &now.collection };
            let from = std::mem::replace(&mut unread, keys::version(now.applied + 1, 0));
            data.catch_up_vector(&images, field, &new, from, || ()).map(|()| may_continue())
        }
        _ => Ok(false),
    };
    while catch_up()? {
        if new.index.unindexed() <= MAX_UNLINKED.min(data.config.part_rows) {
            // Writes wait while the last ones are read.
            let apply_lock = data.apply_lock.lock();
            if !catch_up()? {
                break;
            }
            collection.vectors.write().insert(field, Arc::new(new));
            drop(apply_lock);
            tracing::info!(collection_uid = collection.uid, field, "an index keeps its embeddings in memory again");
            return graphs::outdate_checkpoint(data, collection).map(|()| true);
        }
        // More than the old index gets, which is what writes wait for. So the new one catches up.
        while may_continue() && new.index.link(4 * BATCH_SIZE)? > 0 {
            graphs::link_all(data);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_only_while_changeovers_keep_coming() {
        let (mut pause, start) = (Pause::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(pause.is_over(start));
        for (begin, end) in [(0, 5), (1, 6), (10, 20), (30, 50), (5_000, 5_005)] {
            pause.begin(at(begin));
            assert!(!pause.is_over(at(end - 1)) && pause.is_over(at(end)), "from {begin}");
        }
    }
}
