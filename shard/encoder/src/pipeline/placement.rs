//! Decides whether inference for an image runs locally or on a remote encoder.
//!
//! A remote encoder is another node, usually with a GPU, that runs inference for this node.

use super::speed::Speed;

/// The factor by which a remote encoder must be faster, because offloading has some overhead on both nodes.
const MIN_SPEEDUP: f64 = 1.5;

/// How busy a node is with one model.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Load {
    /// The recent inference speed.
    pub speed: Speed,
    /// The number of images that must finish before a new one can start.
    pub queue_length: usize,
}

impl Load {
    /// Returns how long a new image would be queued, in seconds.
    pub(super) fn wait_seconds(self) -> f64 {
        self.queue_length as f64 * self.speed.seconds_per_image
    }

    /// Returns the time until a new image would be finished, in seconds.
    pub(super) fn completion_seconds(self) -> f64 {
        self.wait_seconds() + self.speed.latency
    }
}

/// The expected result of sending an image to a remote encoder.
#[derive(Debug, Clone, Copy)]
pub(super) struct RemoteEstimate {
    /// The time until the embedding would arrive, in seconds.
    pub(super) completion_seconds: f64,
    /// Whether the remote encoder has capacity for more work.
    pub(super) has_room: bool,
}

/// Where to run inference. A remote encoder is identified by the index of its estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Local,
    /// This remote encoder has room for the image, and is clearly faster than local inference.
    Remote(usize),
    /// This remote encoder is saturated, but waiting for it is still faster than local inference.
    Busy(usize),
}

/// Chooses where to run inference for one image.
///
/// `undecoded_count` is the number of images that wait to be decoded. Local inference would delay these images too, so
/// they count toward the local cost. Under a backlog, work is therefore offloaded even if a single image would be
/// faster locally.
pub(super) fn choose(local_load: Load, undecoded_count: usize, estimates: &[RemoteEstimate]) -> Placement {
    let fastest = |needs_room: bool| {
        let eligible = estimates
            .iter()
            .enumerate()
            .filter(|(_, estimate)| estimate.has_room || !needs_room);
        eligible.min_by(|(_, a), (_, b)| a.completion_seconds.total_cmp(&b.completion_seconds))
    };
    let local_backlog_seconds = Load {
        queue_length: local_load.queue_length + undecoded_count,
        ..local_load
    }
    .completion_seconds();

    let fastest_with_room = fastest(true);
    let fastest_overall = fastest(false);
    match (fastest_with_room, fastest_overall) {
        (Some((index, estimate)), _) if estimate.completion_seconds * MIN_SPEEDUP < local_backlog_seconds => {
            Placement::Remote(index)
        }
        (_, Some((index, estimate)))
            if !estimate.has_room && estimate.completion_seconds < local_load.completion_seconds() =>
        {
            Placement::Busy(index)
        }
        _ => Placement::Local,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu(latency: f64, queue_length: usize) -> Load {
        Load {
            speed: Speed {
                latency,
                seconds_per_image: latency / 2.0,
            },
            queue_length,
        }
    }

    #[test]
    fn an_image_runs_locally_unless_a_remote_encoder_is_clearly_faster() {
        let [equally_fast, gpu] = [0.25, 0.06].map(|completion_seconds| RemoteEstimate {
            completion_seconds,
            has_room: true,
        });
        assert_eq!(choose(cpu(0.25, 0), 0, &[]), Placement::Local);
        assert_eq!(choose(cpu(0.25, 1), 0, &[equally_fast]), Placement::Local);
        assert_eq!(choose(cpu(0.25, 0), 0, &[equally_fast, gpu]), Placement::Remote(1));
        assert_eq!(choose(cpu(0.015, 0), 0, &[gpu]), Placement::Local);
    }

    #[test]
    fn a_backlog_prefers_free_encoders_but_waits_for_a_busy_gpu() {
        let idle = RemoteEstimate {
            completion_seconds: 0.25,
            has_room: true,
        };
        let busy = RemoteEstimate {
            completion_seconds: 0.3,
            has_room: false,
        };
        assert_eq!(choose(cpu(0.25, 0), 50, &[busy, idle]), Placement::Remote(1));
        assert_eq!(choose(cpu(0.25, 0), 50, &[busy]), Placement::Local);
        assert_eq!(choose(cpu(0.25, 1), 50, &[busy]), Placement::Busy(0));
    }
}
