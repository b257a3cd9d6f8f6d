//! Bounds a queue by its entries or by their bytes.
//!
//! A tenant gets no more once it holds more than is free, so one alone has about half. Its writes end at a third, which leaves
//! room for its own queries.

use std::collections::HashMap;
use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use parking_lot::Mutex;

use super::fair_queue::Flow;

/// The room in a queue.
pub(crate) struct Places {
    total: usize,
    /// What is counted, in the plural.
    what: &'static str,
    /// The flag from which the total follows, unless it is fixed.
    flag: Option<&'static str>,
    /// By tenant, without zeros.
    held: Mutex<HashMap<u64, usize>>,
}

/// Room that is returned when dropped.
pub(crate) struct Place {
    places: Arc<Places>,
    tenant: u64,
    size: usize,
}

impl Places {
    pub(crate) fn new(total: usize, what: &'static str, flag: Option<&'static str>) -> Arc<Self> {
        Arc::new(Self {
            total,
            what,
            flag,
            held: Mutex::default(),
        })
    }

    /// The amount in use, and its limit.
    pub(crate) fn occupancy(&self) -> (usize, usize) {
        (self.held.lock().values().sum(), self.total)
    }

    /// Takes `size`, or fails with `OVERLOADED`.
    pub(crate) fn take(self: &Arc<Self>, flow: Flow, size: usize) -> Result<Place, ApiError> {
        let (Self { total, what, flag, .. }, mut held) = (&**self, self.held.lock());
        let free = total - held.values().sum::<usize>();
        let own = held.get(&flow.client).copied().unwrap_or(0);
        if size <= free && own <= if flow.urgent { free } else { free / 2 } {
            held.insert(flow.client, own + size);
            return Ok(Place {
                places: Arc::clone(self),
                tenant: flow.client,
                size,
            });
        }
        let limit = flag.map_or_else(|| "a fixed limit".to_owned(), |flag| format!("see --{flag}"));
        let message =
            format!("a node has room for {total} {what} ({limit}), and this tenant has its share: send less at once");
        Err(ApiError::new(Reason::Overloaded, message).with_limit(what, total))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut held = self.places.held.lock();
        if let Some(own) = held.remove(&self.tenant).filter(|own| *own > self.size) {
            held.insert(self.tenant, own - self.size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_leave_room_for_queries_and_both_for_other_tenants() {
        let places = Places::new(120, "bytes", None);
        let all = |client, urgent| Vec::from_iter(std::iter::from_fn(|| places.take(Flow { client, urgent }, 2).ok()));
        let taken = [all(1, false), all(1, true), all(2, true), all(3, false)];
        assert_eq!(taken.each_ref().map(Vec::len), [21, 10, 15, 5]);
        assert!(places.take(Flow::COMMON, 19).is_err() && places.take(Flow::COMMON, 18).is_ok());
        drop(taken);
        assert!(places.held.lock().is_empty());
    }
}
