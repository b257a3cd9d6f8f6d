//! Remembers which hidden images have lost their stand-ins, so that a search need not ask the groups for that each time.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::duplicates::stand_ins::Vacancies;
use omma_common::limits::MAX_COLLECTIONS;
use parking_lot::Mutex;

/// The vacancies of one collection.
#[derive(Debug, Default)]
pub(crate) struct KnownVacancies {
    /// The sum of the groups' digests. While that stays the same, so do the vacancies.
    pub(crate) digest: u64,
    pub(crate) vacancies: Vacancies,
}

/// By the uids of their collections. An entry is only a guess, which each search checks by its digest.
#[derive(Debug, Default)]
pub(crate) struct VacancyCache(Mutex<HashMap<u64, Arc<KnownVacancies>>>);

impl VacancyCache {
    pub(crate) fn get(&self, uid: u64) -> Arc<KnownVacancies> {
        self.0.lock().get(&uid).cloned().unwrap_or_default()
    }

    pub(crate) fn set(&self, uid: u64, known: Arc<KnownVacancies>) {
        let mut all = self.0.lock();
        // Only deleted collections can make it so large.
        if all.len() > MAX_COLLECTIONS {
            all.clear();
        }
        all.insert(uid, known);
    }
}
