//! Tracks the service time that each tenant has received, as in start-time fair queuing.

use std::collections::HashMap;
use std::time::Duration;

/// The maximum number of tenants to track. When it is reached, all virtual times are reset to zero.
const MAX_TENANTS: usize = 4096;

/// Maps each tenant ID to its *virtual time*: how much more service time the tenant has received than the tenant whose
/// work started most recently. A tenant without an entry has a virtual time of zero.
///
/// Virtual time is never negative, so a tenant earns no credit while it is idle. It is also relative, so a tenant is
/// not penalized later for using time that nobody else needed.
#[derive(Debug, Default)]
pub struct VirtualTime(HashMap<u64, Duration>);

impl VirtualTime {
    /// Returns the virtual time of `tenant`. The tenant with the lowest value is served next.
    pub fn get(&self, tenant: u64) -> Duration {
        self.0.get(&tenant).copied().unwrap_or_default()
    }

    /// Records that work of `tenant` starts. Subtracts this tenant's virtual time from the virtual times of all
    /// tenants, and removes the entries that reach zero.
    pub fn advance_to(&mut self, tenant: u64) {
        let baseline = self.get(tenant);
        self.0.retain(|_, virtual_time| {
            *virtual_time = virtual_time.saturating_sub(baseline);
            !virtual_time.is_zero()
        });
    }

    /// Charges `tenant` for finished work.
    pub fn charge(&mut self, tenant: u64, cost: Duration) {
        if self.0.len() >= MAX_TENANTS {
            self.0.clear();
        }
        *self.0.entry(tenant).or_default() += cost;
    }
}
