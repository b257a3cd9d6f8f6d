//! An amount for which threads wait: the memory for decoding, or the cores of jobs.
//!
//! The tenant that has held the least, by amount and time, is next. Its own threads go in order of arrival: otherwise small
//! pictures could keep a large one waiting forever. One part of the memory is for small pictures only, so that they do not wait
//! for a large one that takes all the rest. A tenant leaves a quarter of each part free, unless a single picture needs more.

use std::collections::{BTreeMap, HashSet};
use std::time::Instant;

use omma_common::deadline::Deadline;
use parking_lot::{Condvar, Mutex};

use super::virtual_time::VirtualTime;

/// The part for small pictures only is the total divided by this.
const SMALL_PART_DIVISOR: u64 = 8;
/// A small picture needs at most that part divided by this. With a total of 512 MiB that allows 2.8 million pixels, or
/// 1.2 million for a JPEG whose coefficients are all kept.
const SMALL_DIVISOR: u64 = 4;

/// Most memory for decoding one picture, in bytes, if `memory` is the total.
pub const fn max_image_memory(memory: u64) -> u64 {
    memory - memory / SMALL_PART_DIVISOR
}

/// An amount of bytes or of cores.
pub(crate) struct Budget {
    /// Sizes of the parts: for any claim, and for small ones.
    parts: [u64; 2],
    /// Most that several claims of one tenant hold of each part.
    per_tenant: [u64; 2],
    claims: Mutex<Claims>,
    changed: Condvar,
}

/// By their numbers; the lowest came first.
#[derive(Default)]
struct Claims {
    held: [BTreeMap<u64, Claim>; 2],
    waiting: BTreeMap<u64, Claim>,
    next: u64,
    used: VirtualTime,
}

#[derive(Clone, Copy)]
struct Claim {
    tenant: u64,
    size: u64,
}

/// A reserved amount, released when dropped.
pub(crate) struct Share<'a> {
    budget: &'a Budget,
    pub(crate) size: u64,
    part: usize,
    number: u64,
    since: Instant,
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut claims = self.budget.claims.lock();
        if let Some(Claim { tenant, size }) = claims.held[self.part].remove(&self.number) {
            claims.used.charge(
                tenant,
                self.since
                    .elapsed()
                    .mul_f64(size as f64 / self.budget.parts[0].max(1) as f64),
            );
        }
        self.budget.changed.notify_all();
    }
}

impl Budget {
    /// The memory for decoding, in bytes.
    pub(crate) fn new(memory: u64) -> Self {
        let parts = [max_image_memory(memory), memory - max_image_memory(memory)];
        Self {
            parts,
            per_tenant: parts.map(|part| part - part / 4),
            ..Self::without_reserve(0)
        }
    }

    /// An amount that one tenant may have alone, while no other waits.
    pub(crate) fn without_reserve(total: u64) -> Self {
        Self {
            parts: [total, 0],
            per_tenant: [total, 0],
            claims: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Reserves `size`, and waits until that is free. A claim of more than the part for any claim gets all of that part. `None`
    /// if `deadline` passes first.
    pub(crate) fn take(&self, tenant: u64, size: u64, deadline: Deadline) -> Option<Share<'_>> {
        let (claim, mut claims) = (
            Claim {
                tenant,
                size: size.min(self.parts[0]),
            },
            self.claims.lock(),
        );
        let number = claims.next;
        claims.next += 1;
        claims.waiting.insert(number, claim);
        let taken = loop {
            if let Some(part) = self.part_for(&claims, number, claim) {
                claims.held[part].insert(number, claim);
                // A small claim passes those that wait, which must not cancel what its tenant owes them.
                if part == 0 || claims.waiting.len() == 1 {
                    claims.used.start(tenant);
                }
                break Some(Share {
                    budget: self,
                    size: claim.size,
                    part,
                    number,
                    since: Instant::now(),
                });
            }
            if deadline.passed() {
                break None;
            }
            self.changed.wait_for(&mut claims, deadline.left());
        };
        claims.waiting.remove(&number);
        // The next one in line may fit beside this one.
        self.changed.notify_all();
        taken
    }

    /// The part from which a waiting claim can be served now.
    fn part_for(&self, claims: &Claims, number: u64, claim: Claim) -> Option<usize> {
        let fits = |part: usize| {
            claims.held[part].values().map(|held| held.size).sum::<u64>() + claim.size <= self.parts[part]
        };
        let is_in_share = |part: usize, Claim { tenant, size }: Claim| {
            let own: u64 = claims.held[part]
                .values()
                .filter(|held| held.tenant == tenant)
                .map(|held| held.size)
                .sum();
            own == 0 || own + size <= self.per_tenant[part]
        };
        if claim.size <= self.parts[1] / SMALL_DIVISOR && fits(1) && is_in_share(1, claim) {
            return Some(1);
        }
        let mut seen = HashSet::new();
        let firsts = claims
            .waiting
            .iter()
            .filter(|(_, waits)| seen.insert(waits.tenant) && is_in_share(0, **waits));
        let (next, _) = firsts.min_by_key(|(_, waits)| claims.used.of(waits.tenant))?;
        (*next == number && fits(0)).then_some(0)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn reserved_memory_is_unavailable_until_released() {
        let budget = Budget::new(63);
        let soon = || Deadline::after(Duration::from_millis(10));
        let later = Deadline::after(Duration::from_secs(20));
        let first = budget.take(1, 34, later).unwrap();
        assert!(budget.take(1, 34, soon()).is_none());
        let second = budget.take(2, 22, soon()).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| budget.take(1, 50, later).is_some());
            drop(first);
            drop(second);
            assert!(waiting.join().unwrap());
        });
        // More than the total: it gets all of the common part.
        let alone = budget.take(1, 1000, soon()).unwrap();
        assert!(budget.take(1, 2, soon()).is_none());
        drop(alone);
        assert!(budget.take(1, 56, soon()).is_some());
    }

    #[test]
    fn small_pictures_do_not_wait_for_a_large_one() {
        let budget = Budget::new(1600);
        let soon = || Deadline::after(Duration::from_millis(10));
        let large = budget.take(1, 9999, soon()).unwrap();
        let small: Vec<_> = (0..4).map(|tenant| budget.take(tenant, 50, soon()).unwrap()).collect();
        assert!(budget.take(1, 50, soon()).is_none() && budget.take(1, 51, soon()).is_none());
        drop(large);
        assert!(
            budget.take(1, 1400, soon()).is_some(),
            "what small ones hold is not missing from the rest"
        );
        drop(small);
    }

    #[test]
    fn a_tenant_leaves_memory_of_both_parts_free() {
        let budget = Budget::new(1600);
        let now = Deadline::after(Duration::ZERO);
        let flood: Vec<_> = std::iter::from_fn(|| budget.take(1, 50, now)).collect();
        assert_eq!(flood.len(), 3 + 21);
        assert!(
            [budget.take(2, 350, now), budget.take(2, 50, now)]
                .iter()
                .all(Option::is_some)
        );
    }

    #[test]
    fn the_tenant_that_has_held_less_passes_earlier_claims() {
        for budget in [Budget::new(800), Budget::without_reserve(2)] {
            let later = Deadline::after(Duration::from_secs(20));
            let order = Mutex::new(Vec::new());
            let (budget, served, all) = (&budget, &order, budget.take(1, 800, later));
            std::thread::scope(|scope| {
                for (earlier, tenant) in [1, 1, 2].into_iter().enumerate() {
                    scope.spawn(move || drop(budget.take(tenant, 800, later).inspect(|_| served.lock().push(tenant))));
                    while budget.claims.lock().waiting.len() == earlier {
                        std::thread::yield_now();
                    }
                }
                drop(all);
            });
            assert_eq!(*order.lock(), [2, 1, 1]);
        }
    }

    #[test]
    fn a_large_picture_only_waits_for_earlier_ones() {
        let budget = Budget::new(800);
        let later = Deadline::after(Duration::from_secs(20));
        let before: Vec<_> = (0..2).map(|n| budget.take(n + 2, 300, later).unwrap()).collect();
        let arrived = |n| {
            while budget.claims.lock().waiting.len() < n {
                std::thread::yield_now()
            }
        };
        std::thread::scope(|scope| {
            let large = scope.spawn(|| budget.take(1, 600, later).map(drop));
            arrived(1);
            // 100 bytes are free now.
            let next = scope.spawn(|| budget.take(1, 90, later).map(drop));
            arrived(2);
            let soon = Deadline::after(Duration::from_millis(20));
            assert!(
                budget.take(1, 90, soon).is_none(),
                "it would have room, but others came first"
            );
            assert!(!large.is_finished() && !next.is_finished());
            drop(before);
            assert!(large.join().unwrap().is_some() && next.join().unwrap().is_some());
        });
    }
}
