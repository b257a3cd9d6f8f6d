//! Memory for decoding, shared by all decoding threads. A picture's memory is reserved before its pixels are decoded,
//! by the size in its header.
//!
//! One part is for small pictures only, so that they do not wait for a large one that takes all the rest. The rest is
//! given out in order of arrival: otherwise small pictures could keep a large one waiting forever.

use std::collections::BTreeSet;

use omma_common::deadline::Deadline;
use parking_lot::{Condvar, Mutex};

/// The part for small pictures only is the total divided by this.
const SMALL_PART_DIVISOR: u64 = 8;
/// A small picture needs at most that part divided by this. With a total of 512 MiB that allows 2.8 million pixels, or
/// 1.2 million for a JPEG whose coefficients are all kept.
const SMALL_DIVISOR: u64 = 4;

/// Most memory for decoding one picture, in bytes, if `memory` is the total.
pub const fn max_picture_memory(memory: u64) -> u64 {
    memory - memory / SMALL_PART_DIVISOR
}

/// The memory for decoding, in bytes.
pub(crate) struct Budget {
    /// Sizes of the parts: for any picture, and for small ones.
    parts: [u64; 2],
    free: Mutex<BudgetState>,
    freed: Condvar,
}

struct BudgetState {
    parts: [u64; 2],
    /// Numbers of the waiting pictures; the lowest came first.
    waiting: BTreeSet<u64>,
    next: u64,
}

/// Reserved memory, released when dropped.
pub(crate) struct Share<'a> {
    budget: &'a Budget,
    pub(crate) bytes: u64,
    part: usize,
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.budget.free.lock().parts[self.part] += self.bytes;
        self.budget.freed.notify_all();
    }
}

impl Budget {
    pub(crate) fn new(memory: u64) -> Self {
        let parts = [max_picture_memory(memory), memory - max_picture_memory(memory)];
        Self {
            parts,
            free: Mutex::new(BudgetState { parts, waiting: BTreeSet::new(), next: 0 }),
            freed: Condvar::new(),
        }
    }

    /// Reserves `bytes`, and waits until they are free. A picture that needs more than the part for any picture gets
    /// all of it; only small pictures are decoded beside it. `None` if `deadline` passes first.
    pub(crate) fn take(&self, bytes: u64, deadline: Deadline) -> Option<Share<'_>> {
        let [any, small] = self.parts;
        let (bytes, is_small) = (bytes.min(any), bytes <= small / SMALL_DIVISOR);
        let mut free = self.free.lock();
        let number = free.next;
        free.next += 1;
        free.waiting.insert(number);
        let taken = loop {
            let fits = free.parts.map(|free| free >= bytes);
            let part = usize::from(is_small && fits[1]);
            if part == 1 || fits[0] && free.waiting.first() == Some(&number) {
                free.parts[part] -= bytes;
                break Some(Share { budget: self, bytes, part });
            }
            if deadline.passed() {
                break None;
            }
            self.freed.wait_for(&mut free, deadline.left());
        };
        free.waiting.remove(&number);
        // The next picture in line may fit beside this one.
        self.freed.notify_all();
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn reserved_memory_is_unavailable_until_released() {
        let budget = Budget::new(63);
        let (soon, later) = (|| Deadline::after(Duration::from_millis(10)), Deadline::after(Duration::from_secs(20)));
        let first = budget.take(34, later).unwrap();
        assert!(budget.take(34, soon()).is_none());
        let second = budget.take(22, soon()).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| budget.take(50, later).is_some());
            drop(first);
            drop(second);
            assert!(waiting.join().unwrap());
        });
        // More than the total: it gets all of the common part.
        let alone = budget.take(1000, soon()).unwrap();
        assert!(budget.take(2, soon()).is_none());
        drop(alone);
        assert!(budget.take(56, soon()).is_some());
    }

    #[test]
    fn small_pictures_do_not_wait_for_a_large_one() {
        let (budget, soon) = (Budget::new(1600), || Deadline::after(Duration::from_millis(10)));
        let large = budget.take(9999, soon()).unwrap();
        let small: Vec<_> = (0..4).map(|_| budget.take(50, soon()).unwrap()).collect();
        assert!(budget.take(50, soon()).is_none() && budget.take(51, soon()).is_none());
        drop(large);
        assert!(budget.take(1400, soon()).is_some(), "what small ones hold is not missing from the rest");
        drop(small);
    }

    #[test]
    fn a_large_picture_only_waits_for_earlier_ones() {
        let (budget, later) = (Budget::new(800), Deadline::after(Duration::from_secs(20)));
        let before: Vec<_> = (0..2).map(|_| budget.take(300, later).unwrap()).collect();
        let arrived = |n| {
            while budget.free.lock().waiting.len() < n {
                std::thread::yield_now()
            }
        };
        std::thread::scope(|scope| {
            let large = scope.spawn(|| budget.take(600, later).map(drop));
            arrived(1);
            // 100 bytes are free now.
            let next = scope.spawn(|| budget.take(90, later).map(drop));
            arrived(2);
            let soon = Deadline::after(Duration::from_millis(20));
            assert!(budget.take(90, soon).is_none(), "it would have room, but others came first");
            assert!(!large.is_finished() && !next.is_finished());
            drop(before);
            assert!(large.join().unwrap().is_some() && next.join().unwrap().is_some());
        });
    }
}
