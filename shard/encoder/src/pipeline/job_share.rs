//! Limits the CPU share of background jobs.
//!
//! All jobs together compute on at most one thread per core, and these threads have a lower scheduling priority. Jobs
//! can therefore use all of an idle machine, but only a fraction of a busy one.

use std::sync::LazyLock;

use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;

use super::budget::{Budget, BudgetPermit};
use crate::error::deadline_exceeded;

/// The niceness added to job threads. Such a thread gets a quarter of a core when it competes with one normal thread,
/// and a seventh when it competes with two.
pub(crate) const NICENESS: i32 = 5;

/// The cores for background jobs, shared by all decoding, inference and thumbnail comparison in this process.
static CORES: LazyLock<Budget> = LazyLock::new(|| Budget::single_pool(core_count() as u64));

/// Lowers the scheduling priority of the calling thread, and of the threads that it starts, to that of background jobs.
pub fn lower_to_job_priority() {
    crate::os::lower_priority(NICENESS);
}

/// Blocks until a job of `tenant` may use `threads` cores.
pub(crate) fn acquire_cores(
    tenant: u64,
    threads: usize,
    deadline: Deadline,
) -> Result<BudgetPermit<'static>, ApiError> {
    CORES
        .acquire(tenant, threads as u64, deadline)
        .ok_or_else(deadline_exceeded)
}
