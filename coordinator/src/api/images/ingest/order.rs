//! Orders the concurrent writes of a stream: a message waits for all earlier messages that share an image ID with it.

use std::collections::HashMap;

use tokio::sync::watch;

/// For each image ID in flight, a channel that closes when the newest write of that ID ends.
#[derive(Default)]
pub(super) struct WriteOrder(HashMap<String, watch::Receiver<()>>);

/// A write's place in the order. Dropping it allows later writes of the same IDs to start.
pub(super) struct OrderGuard {
    earlier_writes: Vec<watch::Receiver<()>>,
    _completion: watch::Sender<()>,
}

impl WriteOrder {
    /// Queues a write of `ids`, which may contain an ID several times.
    pub(super) fn enqueue(&mut self, ids: &[String]) -> OrderGuard {
        let earlier_writes = ids.iter().filter_map(|id| self.0.remove(id)).collect();
        let (sender, completion) = watch::channel(());
        self.0.extend(ids.iter().map(|id| (id.clone(), completion.clone())));
        OrderGuard {
            earlier_writes,
            _completion: sender,
        }
    }

    /// Forgets each of `ids` whose newest write has ended.
    pub(super) fn remove_finished(&mut self, ids: &[String]) {
        for id in ids {
            if self.0.get(id).is_some_and(|write| write.has_changed().is_err()) {
                self.0.remove(id);
            }
        }
    }
}

impl OrderGuard {
    pub(super) async fn wait_for_earlier_writes(&mut self) {
        for write in &mut self.earlier_writes {
            // Nothing is ever sent, so this returns an error when the channel closes.
            let _ = write.changed().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_write_waits_for_all_earlier_writes_of_its_ids_but_not_for_itself() {
        let can_start = |guard: &mut OrderGuard| guard.wait_for_earlier_writes().now_or_never().is_some();
        let ids = ["a", "a", "b"].map(String::from);
        let mut order = WriteOrder::default();
        let mut first = order.enqueue(&ids[..2]);
        let mut second = order.enqueue(&ids[2..]);
        let mut both = order.enqueue(&ids);
        assert!(can_start(&mut first) && can_start(&mut second));

        drop(first);
        order.remove_finished(&ids[..2]);
        assert!(!can_start(&mut both) && order.0.len() == 2);
        drop(second);
        assert!(can_start(&mut both));
        drop(both);
        order.remove_finished(&ids);
        assert!(order.0.is_empty());
    }
}
