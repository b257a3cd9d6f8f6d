//! A blocking weighted semaphore that tenants share fairly. One instance limits the memory for decoding images, and
//! another limits the number of CPU cores that background jobs use.
//!
//! A claim is a request for some amount of the budget. The tenant with the lowest usage (amount times duration) is
//! served next. One tenant's claims are served in order of arrival, so that small claims cannot starve a large one.
//!
//! Memory is split into two pools. One is reserved for small claims, so that they need not wait for a large claim that
//! takes the whole general pool. A tenant must leave a quarter of each pool free, unless a single claim needs more.

use std::collections::{BTreeMap, HashSet};
use std::time::Instant;

use omma_common::deadline::Deadline;
use parking_lot::{Condvar, Mutex};

use super::virtual_time::VirtualTime;

/// The index of the pool that serves claims of any size.
const GENERAL_POOL: usize = 0;
/// The index of the pool that is reserved for small claims.
const SMALL_POOL: usize = 1;
/// The size of the small pool is the total divided by this.
const SMALL_POOL_DIVISOR: u64 = 8;
/// A claim is small if it needs at most the small pool's size divided by this. With a total of 512 MiB, that is 16 MiB:
/// enough to decode 2.8 megapixels, or 1.2 megapixels of a JPEG whose decoder must buffer all DCT coefficients.
const SMALL_CLAIM_DIVISOR: u64 = 4;

/// A budget of bytes or cores.
pub struct Budget {
    /// The sizes of the general and the small pool.
    pool_sizes: [u64; 2],
    /// The maximum that a tenant with more than one claim may hold of each pool.
    max_per_tenant: [u64; 2],
    claims: Mutex<Claims>,
    changed: Condvar,
}

/// The granted and the waiting claims, keyed by IDs that increase in order of arrival.
#[derive(Default)]
struct Claims {
    /// The granted claims of each pool.
    held: [BTreeMap<u64, Claim>; 2],
    waiting: BTreeMap<u64, Claim>,
    next_id: u64,
    /// The usage of each tenant, measured relative to the most recently served tenant, as in start-time fair queuing.
    usage: VirtualTime,
}

#[derive(Clone, Copy)]
struct Claim {
    tenant: u64,
    size: u64,
}

/// A reserved amount, released when dropped.
pub struct BudgetPermit<'a> {
    budget: &'a Budget,
    /// The reserved amount, which is less than the claim if that exceeded the budget.
    pub size: u64,
    pool: usize,
    id: u64,
    acquired_at: Instant,
}

impl Drop for BudgetPermit<'_> {
    fn drop(&mut self) {
        let mut claims = self.budget.claims.lock();
        if let Some(Claim { tenant, size }) = claims.held[self.pool].remove(&self.id) {
            let fraction = size as f64 / self.budget.pool_sizes[GENERAL_POOL].max(1) as f64;
            claims
                .usage
                .charge(tenant, self.acquired_at.elapsed().mul_f64(fraction));
        }
        self.budget.changed.notify_all();
    }
}

impl Budget {
    /// Returns the most that one claim can get of a budget that [`Budget::new`] creates with `memory` bytes.
    pub const fn max_claim(memory: u64) -> u64 {
        memory - memory / SMALL_POOL_DIVISOR
    }

    /// Creates a budget of `memory` bytes, with a pool for small claims.
    pub fn new(memory: u64) -> Self {
        let pool_sizes = [Self::max_claim(memory), memory - Self::max_claim(memory)];
        Self {
            pool_sizes,
            max_per_tenant: pool_sizes.map(|pool| pool - pool / 4),
            ..Self::single_pool(0)
        }
    }

    /// Creates a budget without a small pool. A single tenant may use the whole budget while no other tenant waits.
    pub(crate) fn single_pool(total: u64) -> Self {
        Self {
            pool_sizes: [total, 0],
            max_per_tenant: [total, 0],
            claims: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Blocks until `size` is available, and reserves it. `size` is capped at the size of the general pool. Returns
    /// `None` if `deadline` passes first.
    pub fn acquire(&self, tenant: u64, size: u64, deadline: Deadline) -> Option<BudgetPermit<'_>> {
        let claim = Claim {
            tenant,
            size: size.min(self.pool_sizes[GENERAL_POOL]),
        };
        let mut claims = self.claims.lock();
        let id = claims.next_id;
        claims.next_id += 1;
        claims.waiting.insert(id, claim);

        let permit = loop {
            if let Some(pool) = self.select_pool(&claims, id, claim) {
                claims.held[pool].insert(id, claim);
                // `advance_to` makes this tenant's usage the new zero, from which all usage is measured. That is only
                // fair if the tenant has the lowest usage of all waiting tenants. The small pool grants claims
                // regardless of usage, so it only advances the zero point if no other claim is waiting.
                if pool == GENERAL_POOL || claims.waiting.len() == 1 {
                    claims.usage.advance_to(tenant);
                }
                break Some(BudgetPermit {
                    budget: self,
                    size: claim.size,
                    pool,
                    id,
                    acquired_at: Instant::now(),
                });
            }
            if deadline.has_passed() {
                break None;
            }
            self.changed.wait_for(&mut claims, deadline.remaining());
        };

        claims.waiting.remove(&id);
        // The next waiting claim may fit as well.
        self.changed.notify_all();
        permit
    }

    /// Returns the pool that can serve a waiting claim now, if any.
    fn select_pool(&self, claims: &Claims, id: u64, claim: Claim) -> Option<usize> {
        let fits = |pool: usize| {
            claims.held[pool].values().map(|held| held.size).sum::<u64>() + claim.size <= self.pool_sizes[pool]
        };
        let is_within_share = |pool: usize, Claim { tenant, size }: Claim| {
            let tenant_total: u64 = claims.held[pool]
                .values()
                .filter(|held| held.tenant == tenant)
                .map(|held| held.size)
                .sum();
            tenant_total == 0 || tenant_total + size <= self.max_per_tenant[pool]
        };

        if claim.size <= self.pool_sizes[SMALL_POOL] / SMALL_CLAIM_DIVISOR
            && fits(SMALL_POOL)
            && is_within_share(SMALL_POOL, claim)
        {
            return Some(SMALL_POOL);
        }

        // The general pool considers only the oldest waiting claim of each tenant. Among those that keep their tenant
        // within its share, it serves the claim whose tenant has the lowest usage.
        let mut seen_tenants = HashSet::new();
        let oldest_per_tenant = claims
            .waiting
            .iter()
            .filter(|(_, other)| seen_tenants.insert(other.tenant) && is_within_share(GENERAL_POOL, **other));
        let (next_id, _) = oldest_per_tenant.min_by_key(|(_, other)| claims.usage.get(other.tenant))?;
        (*next_id == id && fits(GENERAL_POOL)).then_some(GENERAL_POOL)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn reserved_memory_is_unavailable_until_released() {
        // The general pool has 56 bytes, and the small pool has 7.
        let budget = Budget::new(63);
        let short_deadline = || Deadline::after(Duration::from_millis(10));
        let long_deadline = Deadline::after(Duration::from_secs(20));
        let first = budget.acquire(1, 34, long_deadline).unwrap();
        assert!(budget.acquire(1, 34, short_deadline()).is_none());
        let second = budget.acquire(2, 22, short_deadline()).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| budget.acquire(1, 50, long_deadline).is_some());
            drop(first);
            drop(second);
            assert!(waiting.join().unwrap());
        });
        // A claim that exceeds the total gets the whole general pool.
        let oversized = budget.acquire(1, 1000, short_deadline()).unwrap();
        assert!(budget.acquire(1, 2, short_deadline()).is_none());
        drop(oversized);
        assert!(budget.acquire(1, 56, short_deadline()).is_some());
    }

    #[test]
    fn small_images_do_not_wait_for_a_large_one() {
        let budget = Budget::new(1600);
        let short_deadline = || Deadline::after(Duration::from_millis(10));
        let large = budget.acquire(1, 9999, short_deadline()).unwrap();
        let small: Vec<_> = (0..4)
            .map(|tenant| budget.acquire(tenant, 50, short_deadline()).unwrap())
            .collect();
        assert!(budget.acquire(1, 50, short_deadline()).is_none() && budget.acquire(1, 51, short_deadline()).is_none());
        drop(large);
        assert!(
            budget.acquire(1, 1400, short_deadline()).is_some(),
            "small claims must not use the general pool"
        );
        drop(small);
    }

    #[test]
    fn a_tenant_leaves_memory_free_in_both_pools() {
        let budget = Budget::new(1600);
        let now = Deadline::after(Duration::ZERO);
        let permits: Vec<_> = std::iter::from_fn(|| budget.acquire(1, 50, now)).collect();
        // The tenant gets three quarters of each pool: 150 of 200 bytes, and 1050 of 1400 bytes.
        assert_eq!(permits.len(), 3 + 21);
        assert!(
            [budget.acquire(2, 350, now), budget.acquire(2, 50, now)]
                .iter()
                .all(Option::is_some)
        );
    }

    #[test]
    fn the_tenant_with_lower_usage_overtakes_earlier_claims() {
        for budget in [Budget::new(800), Budget::single_pool(2)] {
            let long_deadline = Deadline::after(Duration::from_secs(20));
            let order = Mutex::new(Vec::new());
            let budget = &budget;
            let served = &order;
            let whole_budget = budget.acquire(1, 800, long_deadline);
            std::thread::scope(|scope| {
                for (earlier_claim_count, tenant) in [1, 1, 2].into_iter().enumerate() {
                    scope.spawn(move || {
                        drop(
                            budget
                                .acquire(tenant, 800, long_deadline)
                                .inspect(|_| served.lock().push(tenant)),
                        )
                    });
                    while budget.claims.lock().waiting.len() == earlier_claim_count {
                        std::thread::yield_now();
                    }
                }
                drop(whole_budget);
            });
            assert_eq!(*order.lock(), [2, 1, 1]);
        }
    }

    #[test]
    fn a_large_image_only_waits_for_earlier_ones() {
        let budget = Budget::new(800);
        let long_deadline = Deadline::after(Duration::from_secs(20));
        let earlier_permits: Vec<_> = (0..2)
            .map(|n| budget.acquire(n + 2, 300, long_deadline).unwrap())
            .collect();
        let wait_for_claims = |n| {
            while budget.claims.lock().waiting.len() < n {
                std::thread::yield_now()
            }
        };
        std::thread::scope(|scope| {
            let large = scope.spawn(|| budget.acquire(1, 600, long_deadline).map(drop));
            wait_for_claims(1);
            // 100 bytes are free now.
            let next = scope.spawn(|| budget.acquire(1, 90, long_deadline).map(drop));
            wait_for_claims(2);
            let short_deadline = Deadline::after(Duration::from_millis(20));
            assert!(
                budget.acquire(1, 90, short_deadline).is_none(),
                "it would have room, but others came first"
            );
            assert!(!large.is_finished() && !next.is_finished());
            drop(earlier_permits);
            assert!(large.join().unwrap().is_some() && next.join().unwrap().is_some());
        });
    }
}
