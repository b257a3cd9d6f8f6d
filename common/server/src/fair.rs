//! Limits that are shared fairly, so that no single client can exhaust them.
//!
//! [`FairQuota`] grants or rejects a reservation immediately, while [`FairSemaphore`] queues work until a permit is
//! free. A [`Budget`] blocks a thread until its share is free. Clients are identified by an opaque `u64`.

mod budget;
mod virtual_time;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use self::budget::{Budget, BudgetPermit};
pub use self::virtual_time::VirtualTime;

/// A shared budget of requests or bytes.
///
/// A client that already holds more than the free capacity cannot reserve more. A single client therefore gets about
/// half of the total, and capacity remains for the next client.
#[derive(Debug)]
pub struct FairQuota {
    total: usize,
    used: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    /// The amount that all clients hold together.
    sum: usize,
    /// The amount that each client holds. Clients that hold nothing have no entry.
    by_client: HashMap<u64, usize>,
}

#[derive(Clone, Copy)]
enum Priority {
    Normal,
    Low,
}

/// A client's reservation in a [`FairQuota`]. It is released on drop.
#[derive(Debug)]
pub struct QuotaGuard {
    quota: Arc<FairQuota>,
    client: u64,
    size: usize,
}

impl FairQuota {
    /// Creates a quota of `total` for all clients together.
    pub fn new(total: usize) -> Arc<Self> {
        Arc::new(Self {
            total,
            used: Mutex::default(),
        })
    }

    /// Returns the total capacity.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the amount that is currently reserved by all clients.
    pub fn used(&self) -> usize {
        self.used.lock().sum
    }

    /// Creates an empty reservation, which [`QuotaGuard::try_grow`] can extend.
    pub fn empty_reservation(self: &Arc<Self>, client: u64) -> QuotaGuard {
        QuotaGuard {
            quota: self.clone(),
            client,
            size: 0,
        }
    }

    /// Reserves `size`. Returns `None` if that much is not free or the client is over its fair share.
    pub fn try_reserve(self: &Arc<Self>, client: u64, size: usize) -> Option<QuotaGuard> {
        let mut guard = self.empty_reservation(client);
        guard.try_grow(size).then_some(guard)
    }

    /// Reserves `size` for work that can wait. A client's share ends at about a third of the total instead of half,
    /// which leaves room for its own urgent work.
    pub fn try_reserve_low_priority(self: &Arc<Self>, client: u64, size: usize) -> Option<QuotaGuard> {
        let mut guard = self.empty_reservation(client);
        guard.try_grow_at(Priority::Low, size).then_some(guard)
    }

    /// Returns whether [`FairQuota::try_reserve`] would currently succeed.
    pub fn has_room(&self, client: u64, size: usize) -> bool {
        self.allows(&self.used.lock(), client, Priority::Normal, size)
    }

    /// Whether `size` is free, and `client` is within its fair share: it holds no more than the free capacity, or half
    /// of that at a low priority.
    fn allows(&self, used: &Usage, client: u64, priority: Priority, size: usize) -> bool {
        let free = self.total - used.sum;
        let share = match priority {
            Priority::Normal => free,
            Priority::Low => free / 2,
        };
        size <= free
            && used
                .by_client
                .get(&client)
                .is_none_or(|held_amount| *held_amount <= share)
    }
}

impl QuotaGuard {
    /// Extends the reservation by `size`. Returns `false` and changes nothing if that much is not free or the client is
    /// over its fair share.
    pub fn try_grow(&mut self, size: usize) -> bool {
        self.try_grow_at(Priority::Normal, size)
    }

    fn try_grow_at(&mut self, priority: Priority, size: usize) -> bool {
        let mut used = self.quota.used.lock();
        let is_allowed = self.quota.allows(&used, self.client, priority, size);
        if is_allowed && size > 0 {
            used.sum += size;
            *used.by_client.entry(self.client).or_default() += size;
            self.size += size;
        }
        is_allowed
    }

    /// Returns the reserved amount.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the total capacity of the quota.
    pub fn total(&self) -> usize {
        self.quota.total
    }
}

impl Drop for QuotaGuard {
    fn drop(&mut self) {
        let mut used = self.quota.used.lock();
        used.sum -= self.size;
        if let Some(held_amount) = used.by_client.get_mut(&self.client) {
            *held_amount -= self.size;
            if *held_amount == 0 {
                used.by_client.remove(&self.client);
            }
        }
    }
}

/// One semaphore per client, so that a client's tasks never wait for another client's.
#[derive(Debug)]
pub struct ClientSemaphores {
    permits_per_client: u32,
    /// The semaphores of clients that hold or await permits. Unused ones are removed by the next `acquire`.
    clients: Mutex<HashMap<u64, Arc<Semaphore>>>,
}

impl ClientSemaphores {
    /// Creates semaphores with `permits_per_client` permits each.
    pub fn new(permits_per_client: u32) -> Self {
        Self {
            permits_per_client,
            clients: Mutex::default(),
        }
    }

    /// Waits for `count` permits, capped at the client's total. The caller must bound the number of waiting tasks and
    /// their waiting time.
    pub async fn acquire(&self, client: u64, count: usize) -> Option<OwnedSemaphorePermit> {
        let semaphore = {
            let mut clients = self.clients.lock();
            // Permits and waiting tasks hold references, so a semaphore that only the map refers to is unused.
            clients.retain(|_, permits| Arc::strong_count(permits) > 1);
            clients
                .entry(client)
                .or_insert_with(|| Arc::new(Semaphore::new(self.permits_per_client as usize)))
                .clone()
        };
        // The semaphore is never closed, so this cannot fail.
        semaphore
            .acquire_many_owned(count.min(self.permits_per_client as usize) as u32)
            .await
            .ok()
    }
}

/// A semaphore with a bounded queue. A client holds at most half of the permits, and its remaining tasks wait without
/// blocking other clients.
#[derive(Debug)]
pub struct FairSemaphore {
    permits: Arc<Semaphore>,
    clients: ClientSemaphores,
    /// Bounds the number of waiting tasks.
    queue: Arc<FairQuota>,
}

/// A per-client permit and a global permit. Both are released on drop.
pub type Permits = [OwnedSemaphorePermit; 2];

impl FairSemaphore {
    /// Creates a semaphore with `permits` permits. At most `queue_limit` tasks may wait.
    pub fn new(permits: usize, queue_limit: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            clients: ClientSemaphores::new((permits as u32 / 2).max(1)),
            queue: FairQuota::new(queue_limit),
        }
    }

    /// Waits for a permit. Returns `None` if the queue is full or the client is over its fair share of it. Dropping the
    /// future frees its place in the queue.
    pub async fn acquire(&self, client: u64) -> Option<Permits> {
        let _queue_reservation = self.queue.try_reserve(client, 1)?;
        let client_permit = self.clients.acquire(client, 1).await?;
        let global_permit = self.permits.clone().acquire_owned().await.ok()?;
        Some([client_permit, global_permit])
    }

    /// Returns the number of waiting tasks and the queue limit.
    pub fn queue_length_and_limit(&self) -> (usize, usize) {
        (self.queue.used(), self.queue.total())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(quota: &Arc<FairQuota>, client: u64, guards: &mut Vec<QuotaGuard>) {
        guards.extend(std::iter::from_fn(|| quota.try_reserve(client, 1)));
    }

    #[test]
    fn the_next_client_always_gets_a_share() {
        let quota = FairQuota::new(1024);
        let mut guards = vec![];
        for client in 1..=8 {
            take_all(&quota, client, &mut guards);
            assert!(quota.used() < 1024, "{client} clients left nothing");
        }
        let held_by = |client: u64| guards.iter().filter(|guard| guard.client == client).count();
        assert_eq!(
            (held_by(1), held_by(2)),
            (513, 256),
            "the first client gets half, and the second gets half of the rest"
        );
        guards.clear();
        assert!(quota.used() == 0 && quota.used.lock().by_client.is_empty());
    }

    #[test]
    fn a_guard_grows_within_the_share_and_returns_it_when_dropped() {
        let quota = FairQuota::new(100);
        let mut first = quota.try_reserve(1, 40).unwrap();
        assert!(first.try_grow(20), "the client held no more than was free");
        assert!(!first.try_grow(1) && first.size == 60 && !quota.has_room(1, 1));
        assert!(quota.has_room(2, 40) && !quota.has_room(2, 41));
        let other = quota.try_reserve(2, 30).unwrap();
        assert!(quota.try_reserve(2, 1).is_none() && quota.try_reserve(3, 11).is_none());
        drop((first, other));
        assert_eq!(quota.used(), 0);
    }

    #[test]
    fn low_priority_work_leaves_room_for_urgent_work_and_for_other_clients() {
        let quota = FairQuota::new(120);
        let fill = |client| std::iter::from_fn(|| quota.try_reserve(client, 2)).collect::<Vec<_>>();
        let fill_low = |client| std::iter::from_fn(|| quota.try_reserve_low_priority(client, 2)).collect::<Vec<_>>();
        let guards = [fill_low(1), fill(1), fill(2), fill_low(3)];
        assert_eq!(guards.each_ref().map(Vec::len), [21, 10, 15, 5]);
        // These 51 reservations of 2 leave 18 of the 120 free.
        assert!(quota.try_reserve_low_priority(0, 19).is_none() && quota.try_reserve_low_priority(0, 18).is_some());
        drop(guards);
        assert!(quota.used.lock().by_client.is_empty());
    }

    #[tokio::test]
    async fn a_busy_client_leaves_permits_for_others() {
        let semaphore = FairSemaphore::new(4, 100);
        let mut flood: Vec<_> = (0..50).map(|_| Box::pin(semaphore.acquire(1))).collect();
        let mut permits: Vec<_> = flood.iter_mut().filter_map(futures::FutureExt::now_or_never).collect();
        assert_eq!((permits.len(), semaphore.queue_length_and_limit()), (2, (48, 100)));
        let other = futures::FutureExt::now_or_never(semaphore.acquire(2))
            .expect("a permit is free")
            .unwrap();
        drop((permits.pop(), other));
        drop(flood.remove(2).await.expect("the next queued task gets the permit"));
        drop(flood);
        assert_eq!(semaphore.queue_length_and_limit().0, 0);
    }

    #[tokio::test]
    async fn a_full_queue_rejects_tasks() {
        let semaphore = FairSemaphore::new(1, 1);
        let _held = semaphore.acquire(1).await.unwrap();
        let mut waiter = Box::pin(semaphore.acquire(1));
        assert!(futures::poll!(&mut waiter).is_pending());
        assert!(semaphore.acquire(2).await.is_none());
    }
}
