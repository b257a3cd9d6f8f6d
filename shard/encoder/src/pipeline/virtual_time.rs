//! What each tenant's work has cost, as in start-time fair queueing. Pure.

use std::collections::HashMap;
use std::time::Duration;

/// Most tenants that are remembered.
const MAX_TENANTS: usize = 4096;

/// How far each tenant is ahead of the one that was served last. So a tenant saves nothing up while it is idle, and does not pay
/// later for time that nobody else wanted.
#[derive(Debug, Default)]
pub(super) struct VirtualTime(HashMap<u64, Duration>);

impl VirtualTime {
    /// The tenant with the least is served next.
    pub(super) fn of(&self, tenant: u64) -> Duration {
        self.0.get(&tenant).copied().unwrap_or_default()
    }

    /// Work of `tenant` begins.
    pub(super) fn start(&mut self, tenant: u64) {
        let now = self.of(tenant);
        self.0.retain(|_, ahead| {
            *ahead = ahead.saturating_sub(now);
            !ahead.is_zero()
        });
    }

    /// Work of `tenant` has ended.
    pub(super) fn charge(&mut self, tenant: u64, cost: Duration) {
        if self.0.len() >= MAX_TENANTS {
            self.0.clear();
        }
        *self.0.entry(tenant).or_default() += cost;
    }
}
