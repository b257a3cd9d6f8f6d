//! Other nodes that run a model on this node's decoded pictures. How they are reached is their owner's matter.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::choice::{Choice, Load, Offer, choose};
use super::fair_queue::Flow;
use super::loan::Loan;
use super::model_queue::ModelQueue;
use super::picture::Decoded;

/// The views that a helper may have: at first, and at most. As in TCP's slow start, each quick answer allows one more.
const WINDOW: (usize, usize) = (4, 128);
/// An answer that was under way for longer, in seconds, allows one fewer: the network is the limit then.
const MAX_TRANSIT: f64 = 0.25;
/// A helper gets nothing while it has not been heard from for this long.
const SILENCE: Duration = Duration::from_millis(2500);
/// Nor for this time after it has left a picture unanswered.
const PENALTY: Duration = Duration::from_secs(3);

/// One node's offer to run one model, for requests or for jobs. Dropping it withdraws the offer.
pub struct Helper {
    queue: Arc<ModelQueue>,
    state: Arc<HelperState>,
}

pub(super) struct HelperState {
    send: Box<dyn Fn(Loan) + Send + Sync>,
    pub(super) account: Mutex<Account>,
}

/// What is known of a helper. Pure.
pub(super) struct Account {
    load: Load,
    heard_at: Instant,
    avoided_until: Instant,
    /// Seconds that a picture and its embedding are under way.
    transit: f64,
    window: usize,
    /// For each picture that it has: the flow, and the views that wait with it.
    lent: Vec<(Flow, usize)>,
}

impl Account {
    fn offer(&self, now: Instant) -> Option<Offer> {
        let load = Load {
            ahead: self.load.ahead.max(self.lent.len()),
            ..self.load
        };
        // One batch runs, one waits, and one is under way.
        let has_work = load.wait() > 2.0 * load.speed.latency + self.transit;
        let has_room = !has_work && self.lent.iter().map(|(_, views)| views).sum::<usize>() < self.window;
        let is_usable = now >= self.avoided_until && now < self.heard_at + SILENCE;
        is_usable.then_some(Offer {
            finish: load.finish() + self.transit,
            has_room,
        })
    }

    pub(super) fn returned(&mut self, picture: (Flow, usize)) {
        if let Some(at) = self.lent.iter().position(|other| *other == picture) {
            self.lent.swap_remove(at);
        }
    }

    /// Returns the helper's time for each picture.
    pub(super) fn answered(&mut self, transit: Duration, ahead: usize, now: Instant) -> Duration {
        let transit = transit.as_secs_f64();
        self.transit += (transit - self.transit) / 8.0;
        self.window = if transit < MAX_TRANSIT {
            self.window + 1
        } else {
            self.window - 1
        }
        .clamp(1, WINDOW.1);
        (self.load.ahead, self.heard_at) = (ahead, now);
        Duration::try_from_secs_f64(self.load.speed.interval).unwrap_or_default()
    }

    pub(super) fn failed(&mut self, now: Instant) {
        (self.window, self.avoided_until) = (1, now + PENALTY);
    }
}

impl Helper {
    pub(crate) fn new(queue: &Arc<ModelQueue>, load: Load, send: Box<dyn Fn(Loan) + Send + Sync>) -> Self {
        let now = Instant::now();
        let lent = Vec::new();
        let account = Account {
            load,
            heard_at: now,
            avoided_until: now,
            transit: 0.0,
            window: WINDOW.0,
            lent,
        };
        let state = Arc::new(HelperState {
            send,
            account: Mutex::new(account),
        });
        queue.helpers.lock().push(Arc::clone(&state));
        Self {
            queue: Arc::clone(queue),
            state,
        }
    }

    /// Notes what the helper says of itself. It must do so each second. The times must be finite, and not negative.
    pub fn report(&self, load: Load) {
        let mut account = self.state.account.lock();
        (account.load, account.heard_at) = (load, Instant::now());
        // Otherwise one slow moment of the network would keep all work away.
        account.transit *= if account.lent.is_empty() { 0.8 } else { 1.0 };
        drop(account);
        self.queue.wake_decoders();
    }

    pub(crate) fn serves(&self, queue: &Arc<ModelQueue>) -> bool {
        Arc::ptr_eq(&self.queue, queue)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        self.queue
            .helpers
            .lock()
            .retain(|other| !Arc::ptr_eq(other, &self.state));
        self.queue.wake_decoders();
    }
}

impl ModelQueue {
    /// The helper that would finish a picture of `flow` first, its offer, and whether it is busy.
    fn best_helper(&self, flow: Flow) -> Option<(Arc<HelperState>, Offer, bool)> {
        let offer =
            |helper: &Arc<HelperState>| Some((Arc::clone(helper), helper.account.lock().offer(Instant::now())?));
        let (mut helpers, offers): (Vec<_>, Vec<_>) = self.helpers.lock().iter().filter_map(offer).unzip();
        match choose(
            Some(self).filter(|_| !offers.is_empty())?.load(),
            self.undecoded(flow.urgent),
            &offers,
        ) {
            Choice::Here => None,
            Choice::Helper(at) => Some((helpers.swap_remove(at), offers[at], false)),
            Choice::Busy(at) => Some((helpers.swap_remove(at), offers[at], true)),
        }
    }

    /// Whether a helper has room for a picture of `flow`; `None` if the picture would stay here. Each flow may have one there.
    pub(super) fn helper_has_room(&self, flow: Flow) -> Option<bool> {
        let (helper, _, is_busy) = self.best_helper(flow)?;
        Some(!is_busy || helper.account.lock().lent.iter().all(|(other, _)| *other != flow))
    }

    /// Gives the next view of a picture to whoever will finish it first.
    pub(super) fn dispatch(self: &Arc<Self>, job: Decoded) {
        let lane = job.ticket.lane;
        let deadline = job.ticket.deadline;
        match Some(lane.flow)
            .filter(|_| !job.stays_here)
            .and_then(|flow| self.best_helper(flow))
        {
            None => self.waiting.push(lane, deadline, job),
            Some((helper, offer, _)) => {
                helper.account.lock().lent.push((lane.flow, job.inputs.len()));
                // It no longer takes one of this node's cores.
                let job = Decoded { _turn: None, ..job };
                (helper.send)(Loan::new(job, Arc::clone(self), Arc::clone(&helper), offer.finish));
            }
        }
    }

    /// How many pictures at once keep this node and its helpers busy with this model.
    pub(crate) fn capacity(&self) -> usize {
        let depth = |Load { speed, .. }: Load, transit: f64| {
            (((3.0 * speed.latency + transit) / speed.interval) as usize).clamp(1, WINDOW.1)
        };
        let of_helper = |helper: &Arc<HelperState>| {
            let account = helper.account.lock();
            account
                .offer(Instant::now())
                .map_or(0, |_| depth(account.load, account.transit))
        };
        depth(self.load(), 0.0) + self.helpers.lock().iter().map(of_helper).sum::<usize>()
    }
}
