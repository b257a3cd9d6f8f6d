//! Decides whether a decoded picture stays on this node, or goes to a helper. Pure.

use super::pace::Speed;

/// A helper must be so many times as quick: sending a picture costs both nodes a little.
const MARGIN: f64 = 1.5;

/// How busy a node is with one model.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Load {
    /// How fast it has been of late.
    pub speed: Speed,
    /// Pictures that must end before a further one can begin.
    pub ahead: usize,
}

impl Load {
    /// Seconds that these take.
    pub(super) fn wait(self) -> f64 {
        self.ahead as f64 * self.speed.interval
    }

    /// Seconds until a further picture would be done.
    pub(super) fn finish(self) -> f64 {
        self.wait() + self.speed.latency
    }
}

/// What a helper could do for a picture.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    /// Seconds until its embedding would be back.
    pub(super) finish: f64,
    /// It could use more work.
    pub(super) has_room: bool,
}

/// Helpers go by their positions among the offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Here,
    Helper(usize),
    /// This one has enough work, and would still finish first.
    Busy(usize),
}

/// A picture that stays also delays the `undecoded` ones behind it. So a GPU gets its batches even if a lone picture is quicker here.
pub(super) fn choose(here: Load, undecoded: usize, offers: &[Offer]) -> Choice {
    let quickest = |needs_room: bool| {
        let fitting = offers
            .iter()
            .enumerate()
            .filter(|(_, offer)| offer.has_room || !needs_room);
        fitting.min_by(|(_, a), (_, b)| a.finish.total_cmp(&b.finish))
    };
    let of_all = Load {
        ahead: here.ahead + undecoded,
        ..here
    }
    .finish();
    match (quickest(true), quickest(false)) {
        (Some((at, offer)), _) if offer.finish * MARGIN < of_all => Choice::Helper(at),
        (_, Some((at, offer))) if !offer.has_room && offer.finish < here.finish() => Choice::Busy(at),
        _ => Choice::Here,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu(latency: f64, ahead: usize) -> Load {
        Load {
            speed: Speed {
                latency,
                interval: latency / 2.0,
            },
            ahead,
        }
    }

    #[test]
    fn a_picture_stays_unless_a_helper_is_clearly_quicker() {
        let [equal, gpu] = [0.25, 0.06].map(|finish| Offer { finish, has_room: true });
        assert_eq!(choose(cpu(0.25, 0), 0, &[]), Choice::Here);
        assert_eq!(choose(cpu(0.25, 1), 0, &[equal]), Choice::Here);
        assert_eq!(choose(cpu(0.25, 0), 0, &[equal, gpu]), Choice::Helper(1));
        assert_eq!(choose(cpu(0.015, 0), 0, &[gpu]), Choice::Here);
    }

    #[test]
    fn a_backlog_goes_to_those_with_room_and_waits_for_a_busy_gpu() {
        let idle = Offer {
            finish: 0.25,
            has_room: true,
        };
        let busy = Offer {
            finish: 0.3,
            has_room: false,
        };
        assert_eq!(choose(cpu(0.25, 0), 50, &[busy, idle]), Choice::Helper(1));
        assert_eq!(choose(cpu(0.25, 0), 50, &[busy]), Choice::Here);
        assert_eq!(choose(cpu(0.25, 1), 50, &[busy]), Choice::Busy(0));
    }
}
