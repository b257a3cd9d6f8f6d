//! Tracks the remote encoders of a model, and dispatches decoded images to them. The caller provides the transport.
//!
//! A remote encoder is another node, usually with a GPU, that runs inference for this node.
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run.
//! A flow is the unit of fair queuing: either the queries or the writes of one tenant. A flow of queries is
//! called urgent. A lane is the sub-queue of a flow for the images that need the same set of models.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::fair_queue::Flow;
use super::model_queue::ModelQueue;
use super::offloaded_task::OffloadedTask;
use super::placement::{Load, Placement, RemoteEstimate, choose};
use super::task::InferenceTask;
use crate::cores::PendingQuery;

/// The initial number of views that may be in flight to a remote encoder. As in TCP slow start, each fast response
/// grows the window by one.
const INITIAL_WINDOW: usize = 4;
const MAX_WINDOW: usize = 128;
/// A response that spends longer than this on the network shrinks the window, because the network is the bottleneck.
const MAX_ROUND_TRIP_SECONDS: f64 = 0.25;
/// A remote encoder receives no work if it has not been heard from for this long.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(2500);
/// How long a remote encoder receives no work after it failed to respond.
const FAILURE_BACKOFF: Duration = Duration::from_secs(3);
/// Each load report multiplies the round-trip estimate of an unused remote encoder by this factor.
const IDLE_ROUND_TRIP_DECAY: f64 = 0.8;

/// Registers a remote encoder for one model, either for requests or for background jobs. Dropping it unregisters the
/// encoder.
pub struct RemoteEncoderHandle {
    queue: Arc<ModelQueue>,
    encoder: Arc<RemoteEncoder>,
}

pub(super) struct RemoteEncoder {
    send: Box<dyn Fn(OffloadedTask) + Send + Sync>,
    pub(super) stats: Mutex<RemoteStats>,
}

/// The load, health and congestion window of a remote encoder.
pub(super) struct RemoteStats {
    load: Load,
    last_seen: Instant,
    backoff_until: Instant,
    /// The moving average of the network round-trip time, in seconds.
    round_trip: f64,
    /// The congestion window: the number of views that may be in flight.
    window: usize,
    in_flight: Vec<InFlightImage>,
}

/// An image for which a remote encoder's response is outstanding.
#[derive(PartialEq)]
struct InFlightImage {
    flow: Flow,
    /// The number of views that have no embedding yet, including the view that was sent.
    remaining_views: usize,
}

impl RemoteStats {
    /// Estimates when a new image would be finished. Returns `None` if the encoder is unresponsive or recently failed.
    fn estimate(&self, now: Instant) -> Option<RemoteEstimate> {
        let load = Load {
            queue_length: self.load.queue_length.max(self.in_flight.len()),
            ..self.load
        };
        // An encoder is saturated (has no room) if its window is full or its backlog is too long. The backlog may last
        // for two batches (one running, one queued) plus the round trip that it takes to send more work.
        let has_long_backlog = load.wait_seconds() > 2.0 * load.speed.latency + self.round_trip;
        let views_in_flight: usize = self.in_flight.iter().map(|image| image.remaining_views).sum();
        let has_room = !has_long_backlog && views_in_flight < self.window;
        let is_usable = now >= self.backoff_until && now < self.last_seen + HEARTBEAT_TIMEOUT;
        is_usable.then_some(RemoteEstimate {
            completion_seconds: load.completion_seconds() + self.round_trip,
            has_room,
        })
    }

    pub(super) fn remove_in_flight(&mut self, flow: Flow, remaining_views: usize) {
        let image = InFlightImage { flow, remaining_views };
        if let Some(index) = self.in_flight.iter().position(|other| *other == image) {
            self.in_flight.swap_remove(index);
        }
    }

    /// Records a response, and returns the encoder's processing time per image.
    pub(super) fn record_response(&mut self, round_trip: Duration, queue_length: usize, now: Instant) -> Duration {
        let round_trip = round_trip.as_secs_f64();
        // Smooth the round-trip time with a gain of 1/8, as TCP does.
        self.round_trip += (round_trip - self.round_trip) / 8.0;
        let window = if round_trip < MAX_ROUND_TRIP_SECONDS {
            self.window + 1
        } else {
            self.window - 1
        };
        self.window = window.clamp(1, MAX_WINDOW);
        self.load.queue_length = queue_length;
        self.last_seen = now;
        Duration::try_from_secs_f64(self.load.speed.seconds_per_image).unwrap_or_default()
    }

    pub(super) fn record_failure(&mut self, now: Instant) {
        self.window = 1;
        self.backoff_until = now + FAILURE_BACKOFF;
    }
}

impl RemoteEncoderHandle {
    pub(crate) fn new(queue: &Arc<ModelQueue>, load: Load, send: Box<dyn Fn(OffloadedTask) + Send + Sync>) -> Self {
        let now = Instant::now();
        let stats = RemoteStats {
            load,
            last_seen: now,
            backoff_until: now,
            round_trip: 0.0,
            window: INITIAL_WINDOW,
            in_flight: Vec::new(),
        };
        let encoder = Arc::new(RemoteEncoder {
            send,
            stats: Mutex::new(stats),
        });
        queue.remote_encoders.lock().push(Arc::clone(&encoder));
        Self {
            queue: Arc::clone(queue),
            encoder,
        }
    }

    /// Records the load that the remote encoder reports. Must be called every second. The times in `load` must be
    /// finite and non-negative.
    pub fn record_load(&self, load: Load) {
        let mut stats = self.encoder.stats.lock();
        stats.load = load;
        stats.last_seen = Instant::now();
        // Only responses measure the round-trip time. Without this decay, an encoder would look slow after one latency
        // spike, receive no more work, and so never be measured again.
        if stats.in_flight.is_empty() {
            stats.round_trip *= IDLE_ROUND_TRIP_DECAY;
        }
        drop(stats);
        self.queue.wake_decoders();
    }

    pub(crate) fn is_registered_with(&self, queue: &Arc<ModelQueue>) -> bool {
        Arc::ptr_eq(&self.queue, queue)
    }
}

impl Drop for RemoteEncoderHandle {
    fn drop(&mut self) {
        self.queue
            .remote_encoders
            .lock()
            .retain(|other| !Arc::ptr_eq(other, &self.encoder));
        self.queue.wake_decoders();
    }
}

impl ModelQueue {
    /// Returns the remote encoder that would finish an image of `flow` first, its estimate, and whether it is
    /// saturated. Returns `None` if the image should run locally.
    fn best_remote(&self, flow: Flow) -> Option<(Arc<RemoteEncoder>, RemoteEstimate, bool)> {
        let estimate =
            |remote: &Arc<RemoteEncoder>| Some((Arc::clone(remote), remote.stats.lock().estimate(Instant::now())?));
        let (mut remote_encoders, estimates): (Vec<_>, Vec<_>) =
            self.remote_encoders.lock().iter().filter_map(estimate).unzip();
        if estimates.is_empty() {
            return None;
        }

        match choose(self.local_load(), self.undecoded_count(flow.is_urgent), &estimates) {
            Placement::Local => None,
            Placement::Remote(index) => Some((remote_encoders.swap_remove(index), estimates[index], false)),
            Placement::Busy(index) => Some((remote_encoders.swap_remove(index), estimates[index], true)),
        }
    }

    /// Whether the best remote encoder can accept an image of `flow`, or `None` if the image would run locally. Even a
    /// saturated encoder accepts one image per flow, so that a busy flow cannot lock out the other flows.
    pub(super) fn remote_has_room(&self, flow: Flow) -> Option<bool> {
        let (remote, _, is_saturated) = self.best_remote(flow)?;
        Some(!is_saturated || remote.stats.lock().in_flight.iter().all(|image| image.flow != flow))
    }

    /// Sends the next view of an image to the local queue or a remote encoder, whichever will finish it first.
    pub(super) fn dispatch(self: &Arc<Self>, mut task: InferenceTask) {
        let lane = task.context.lane;
        let deadline = task.context.deadline;
        let best_remote = if task.is_local_only {
            None
        } else {
            self.best_remote(lane.flow)
        };
        let needs_cores = lane.flow.is_urgent && self.setup.runs_on_cpu && best_remote.is_none();
        task._claim = needs_cores.then(|| PendingQuery::new(self.setup.threads));
        match best_remote {
            None => self.waiting.push(lane, deadline, task),
            Some((remote, estimate, _)) => {
                remote.stats.lock().in_flight.push(InFlightImage {
                    flow: lane.flow,
                    remaining_views: task.inputs.len(),
                });
                // The image no longer uses a local core, so stop counting it toward its tenant's concurrency limit.
                let task = InferenceTask {
                    _tenant_permit: None,
                    ..task
                };
                (remote.send)(OffloadedTask::new(
                    task,
                    Arc::clone(self),
                    Arc::clone(&remote),
                    estimate.completion_seconds,
                ));
            }
        }
    }

    /// Returns how many images must be in flight to saturate this node and its remote encoders.
    pub(crate) fn target_concurrency(&self) -> usize {
        // Allow for three batches per encoder: one running, one queued, and one on the network.
        let pipeline_depth = |Load { speed, .. }: Load, round_trip: f64| {
            (((3.0 * speed.latency + round_trip) / speed.seconds_per_image) as usize).clamp(1, MAX_WINDOW)
        };
        let remote_depth = |remote: &Arc<RemoteEncoder>| {
            let stats = remote.stats.lock();
            stats
                .estimate(Instant::now())
                .map_or(0, |_| pipeline_depth(stats.load, stats.round_trip))
        };
        pipeline_depth(self.local_load(), 0.0) + self.remote_encoders.lock().iter().map(remote_depth).sum::<usize>()
    }
}
