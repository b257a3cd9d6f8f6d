//! Limits the size of a queue, in entries or in bytes, and shares it among tenants.
//!
//! A tenant's queries are rejected once the tenant holds more capacity than remains free, so a single tenant can fill
//! about half of the queue. Its writes are rejected earlier, at about a third, which leaves room for its queries.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use parking_lot::Mutex;

use super::fair_queue::Flow;

/// The capacity of a queue.
pub(crate) struct QueueCapacity {
    total: usize,
    /// The unit for error messages, as a plural noun phrase.
    unit: &'static str,
    /// The command-line flag that determines the total, if it is configurable.
    flag: Option<&'static str>,
    /// The amount that each tenant holds. Tenants that hold nothing have no entry.
    usage_by_tenant: Mutex<HashMap<u64, usize>>,
}

/// Reserved capacity, which is released when dropped.
pub(crate) struct Reservation {
    capacity: Arc<QueueCapacity>,
    tenant: u64,
    size: usize,
}

impl QueueCapacity {
    pub(crate) fn new(total: usize, unit: &'static str, flag: Option<&'static str>) -> Arc<Self> {
        Arc::new(Self {
            total,
            unit,
            flag,
            usage_by_tenant: Mutex::default(),
        })
    }

    /// Returns the amount in use, and the limit.
    pub(crate) fn occupancy(&self) -> (usize, usize) {
        (self.usage_by_tenant.lock().values().sum(), self.total)
    }

    /// Reserves `size`, or fails with `OVERLOADED`. `flow` identifies the tenant, and says whether the entry is a query
    /// (`is_urgent`) or a write.
    pub(crate) fn try_reserve(self: &Arc<Self>, flow: Flow, size: usize) -> Result<Reservation, ApiError> {
        let Self { total, unit, flag, .. } = &**self;
        let mut usage_by_tenant = self.usage_by_tenant.lock();
        let free = total - usage_by_tenant.values().sum::<usize>();
        let usage = usage_by_tenant.get(&flow.tenant).copied().unwrap_or(0);
        let max_usage = if flow.is_urgent { free } else { free / 2 };
        if size <= free && usage <= max_usage {
            usage_by_tenant.insert(flow.tenant, usage + size);
            return Ok(Reservation {
                capacity: Arc::clone(self),
                tenant: flow.tenant,
                size,
            });
        }

        let limit = flag.map_or_else(|| "a fixed limit".to_owned(), |flag| format!("see --{flag}"));
        let message = format!(
            "a node has room for {total} {unit} ({limit}), and this tenant has used its share: send less at once"
        );
        Err(ApiError::new(Reason::Overloaded, message).with_limit(unit, total))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut usage_by_tenant = self.capacity.usage_by_tenant.lock();
        let usage = usage_by_tenant.remove(&self.tenant).unwrap_or(0);
        if usage > self.size {
            usage_by_tenant.insert(self.tenant, usage - self.size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_leave_room_for_queries_and_a_tenant_leaves_room_for_other_tenants() {
        let capacity = QueueCapacity::new(120, "bytes", None);
        let fill = |tenant, is_urgent| {
            std::iter::from_fn(|| capacity.try_reserve(Flow { tenant, is_urgent }, 2).ok()).collect::<Vec<_>>()
        };
        let reservations = [fill(1, false), fill(1, true), fill(2, true), fill(3, false)];
        assert_eq!(reservations.each_ref().map(Vec::len), [21, 10, 15, 5]);
        // These 51 reservations of 2 bytes leave 18 of the 120 bytes free.
        assert!(capacity.try_reserve(Flow::DEFAULT, 19).is_err() && capacity.try_reserve(Flow::DEFAULT, 18).is_ok());
        drop(reservations);
        assert!(capacity.usage_by_tenant.lock().is_empty());
    }
}
