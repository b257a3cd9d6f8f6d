//! Tracks the service time that each tenant has received, as in start-time fair queuing.

use std::collections::HashMap;
use std::time::Duration;

/// The maximum number of tenants to track.
const MAX_TENANTS: usize = 4096;

/// Each tenant's service time, relative to the most recently served tenant. A tenant therefore earns no credit while it
/// is idle, and is not penalized later for using time that nobody else needed.
#[derive(Debug, Default)]
pub(super) struct VirtualTime(HashMap<u64, Duration>);

impl VirtualTime {
    /// Returns the virtual time of `tenant`. The tenant with the lowest value is served next.
    pub(super) fn get(&self, tenant: u64) -> Duration {
        self.0.get(&tenant).copied().unwrap_or_default()
    }

    /// Records that work of `tenant` starts, which makes its virtual time the new zero.
    pub(super) fn advance_to(&mut self, tenant: u64) {
        let now = self.get(tenant);
        self.0.retain(|_, virtual_time| {
            *virtual_time = virtual_time.saturating_sub(now);
            !virtual_time.is_zero()
        });
    }

    /// Charges `tenant` for finished work.
    pub(super) fn charge(&mut self, tenant: u64, cost: Duration) {
        if self.0.len() >= MAX_TENANTS {
            self.0.clear();
        }
        *self.0.entry(tenant).or_default() += cost;
    }
}
