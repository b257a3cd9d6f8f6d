//! The share of the processors that jobs get.
//!
//! However many jobs run, they compute on one thread for each core, and these weigh less with the operating system's scheduler
//! than others. So jobs have all of an idle machine, and a part of a busy one, whatever it is busy with.

use std::sync::LazyLock;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;

use super::budget::{Budget, Share};
use crate::error::late;

/// Added to the niceness of their threads. Such a thread gets a third of a core beside one busy thread, and a fifth beside two.
pub(crate) const NICENESS: i32 = 3;

/// The decoders, the models and the comparer of a process have the same cores.
static CORES: LazyLock<Budget> = LazyLock::new(|| Budget::without_reserve(crate::cores() as u64));

/// Waits until a job of `tenant` may compute on this many threads. Blocks.
pub(crate) fn take_cores(tenant: u64, threads: usize, deadline: Deadline) -> Result<Share<'static>, ApiError> {
    CORES.take(tenant, threads as u64, deadline).ok_or_else(late)
}
