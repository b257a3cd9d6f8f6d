//! Limits that clients share, so that no single client can use all of them: [`FairQuota`] gives or refuses an amount,
//! [`FairSemaphore`] lets work wait. A number identifies each client.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A shared amount of requests or bytes. A client that holds more than is free gets no more. So a single client gets
/// about half, and the next client always finds some.
#[derive(Debug)]
pub struct FairQuota {
    total: usize,
    used: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    sum: usize,
    /// Amount per client, without zeros.
    by_client: HashMap<u64, usize>,
}

/// Amount that a client holds of a [`FairQuota`]. Returned when dropped.
#[derive(Debug)]
pub struct QuotaGuard {
    quota: Arc<FairQuota>,
    client: u64,
    size: usize,
}

impl FairQuota {
    /// A quota of `total` for all clients together.
    pub fn new(total: usize) -> Arc<Self> {
        Arc::new(Self {
            total,
            used: Mutex::default(),
        })
    }

    /// The whole amount, used or free.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Amount that all clients use.
    pub fn used(&self) -> usize {
        self.used.lock().sum
    }

    /// An empty guard that may grow.
    pub fn guard(self: &Arc<Self>, client: u64) -> QuotaGuard {
        QuotaGuard {
            quota: self.clone(),
            client,
            size: 0,
        }
    }

    /// Takes `size`, if the client may have that much.
    pub fn take(self: &Arc<Self>, client: u64, size: usize) -> Option<QuotaGuard> {
        let mut guard = self.guard(client);
        guard.grow(size).then_some(guard)
    }

    /// Whether the client could take `size`.
    pub fn has_room(&self, client: u64, size: usize) -> bool {
        self.allows(&self.used.lock(), client, size)
    }

    fn allows(&self, used: &Usage, client: u64, size: usize) -> bool {
        let free = self.total - used.sum;
        size <= free && used.by_client.get(&client).is_none_or(|own| *own <= free)
    }
}

impl QuotaGuard {
    /// Takes `size` more, if the client may have that much. If not, returns `false` and changes nothing.
    pub fn grow(&mut self, size: usize) -> bool {
        let mut used = self.quota.used.lock();
        let allowed = self.quota.allows(&used, self.client, size);
        if allowed && size > 0 {
            used.sum += size;
            *used.by_client.entry(self.client).or_default() += size;
            self.size += size;
        }
        allowed
    }

    /// The amount that it holds.
    pub fn size(&self) -> usize {
        self.size
    }

    /// The whole amount of the quota.
    pub fn total(&self) -> usize {
        self.quota.total
    }
}

impl Drop for QuotaGuard {
    fn drop(&mut self) {
        let mut used = self.quota.used.lock();
        used.sum -= self.size;
        if let Some(own) = used.by_client.get_mut(&self.client) {
            *own -= self.size;
            if *own == 0 {
                used.by_client.remove(&self.client);
            }
        }
    }
}

/// A semaphore for each client, so that its work only waits for its own.
#[derive(Debug)]
pub struct ClientSemaphores {
    each: u32,
    /// Those of the clients that hold permits or wait.
    clients: Mutex<HashMap<u64, Arc<Semaphore>>>,
}

impl ClientSemaphores {
    /// Gives each client this many permits.
    pub fn new(each: u32) -> Self {
        Self {
            each,
            clients: Mutex::default(),
        }
    }

    /// Waits for `count` permits, or for all if there are fewer. The caller bounds how many tasks wait, and how long.
    pub async fn acquire(&self, client: u64, count: usize) -> Option<OwnedSemaphorePermit> {
        let own = {
            let mut clients = self.clients.lock();
            clients.retain(|_, permits| Arc::strong_count(permits) > 1);
            clients
                .entry(client)
                .or_insert_with(|| Arc::new(Semaphore::new(self.each as usize)))
                .clone()
        };
        // It is never closed, so that waiting does not fail.
        own.acquire_many_owned(count.min(self.each as usize) as u32).await.ok()
    }
}

/// A semaphore with a queue. A client holds at most half of the permits, and its other work waits without blocking other
/// clients.
#[derive(Debug)]
pub struct FairSemaphore {
    permits: Arc<Semaphore>,
    clients: ClientSemaphores,
    /// Tasks that wait.
    queue: Arc<FairQuota>,
}

/// A permit of the client and one of all clients. Returned when dropped.
pub type Permits = [OwnedSemaphorePermit; 2];

impl FairSemaphore {
    /// A semaphore with this many permits. At most `queue_limit` tasks may wait.
    pub fn new(permits: usize, queue_limit: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            clients: ClientSemaphores::new((permits as u32 / 2).max(1)),
            queue: FairQuota::new(queue_limit),
        }
    }

    /// Waits for a permit; `None` if the client has its share of the queue. Dropping the future leaves the queue.
    pub async fn acquire(&self, client: u64) -> Option<Permits> {
        let _waits = self.queue.take(client, 1)?;
        let own = self.clients.acquire(client, 1).await?;
        Some([own, self.permits.clone().acquire_owned().await.ok()?])
    }

    /// Number of waiting tasks, and its limit.
    pub fn waiting(&self) -> (usize, usize) {
        (self.queue.used(), self.queue.total())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(quota: &Arc<FairQuota>, client: u64, into: &mut Vec<QuotaGuard>) {
        into.extend(std::iter::from_fn(|| quota.take(client, 1)));
    }

    #[test]
    fn the_next_client_always_gets_a_share() {
        let quota = FairQuota::new(1024);
        let mut taken = vec![];
        for client in 1..=8 {
            take_all(&quota, client, &mut taken);
            assert!(quota.used() < 1024, "{client} clients left nothing");
        }
        let of = |client: u64| taken.iter().filter(|guard| guard.client == client).count();
        assert_eq!(
            (of(1), of(2)),
            (513, 256),
            "one alone may have half, the next half of the rest"
        );
        taken.clear();
        assert!(quota.used() == 0 && quota.used.lock().by_client.is_empty());
    }

    #[test]
    fn a_guard_grows_within_the_share_and_returns_it_when_dropped() {
        let quota = FairQuota::new(100);
        let mut one = quota.take(1, 40).unwrap();
        assert!(one.grow(20), "as much was free as it had");
        assert!(!one.grow(1) && one.size == 60 && !quota.has_room(1, 1));
        assert!(quota.has_room(2, 40) && !quota.has_room(2, 41));
        let other = quota.take(2, 30).unwrap();
        assert!(quota.take(2, 1).is_none() && quota.take(3, 11).is_none());
        drop((one, other));
        assert_eq!(quota.used(), 0);
    }

    #[tokio::test]
    async fn a_client_with_much_work_leaves_permits_to_others() {
        let semaphore = FairSemaphore::new(4, 100);
        let mut flood: Vec<_> = (0..50).map(|_| Box::pin(semaphore.acquire(1))).collect();
        let mut held: Vec<_> = flood.iter_mut().filter_map(futures::FutureExt::now_or_never).collect();
        assert_eq!((held.len(), semaphore.waiting()), (2, (48, 100)));
        let other = futures::FutureExt::now_or_never(semaphore.acquire(2))
            .expect("a permit is free")
            .unwrap();
        drop((held.pop(), other));
        drop(flood.remove(2).await.expect("the next of the flood has its turn"));
        drop(flood);
        assert_eq!(semaphore.waiting().0, 0);
    }

    #[tokio::test]
    async fn a_full_queue_refuses_tasks() {
        let semaphore = FairSemaphore::new(1, 1);
        let _held = semaphore.acquire(1).await.unwrap();
        let mut waits = Box::pin(semaphore.acquire(1));
        assert!(futures::poll!(&mut waits).is_pending());
        assert!(semaphore.acquire(2).await.is_none());
    }
}
