//! Generates the fault schedule of a chaos test deterministically from a seed.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::vectors::generator;

/// The random number stream for schedules.
const RNG_STREAM: u64 = 0x5C4E_D01E;
const MAX_FAULT_SECONDS: f64 = 5.0;
/// The probability that a fault starts before the previous one has ended.
const OVERLAP_PROBABILITY: f64 = 0.3;

/// Target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    /// This shard node.
    Node(usize),
    /// The node that leads this group when the fault begins. 0 is the metadata group.
    LeaderOf(u32),
}

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL. Ends with a restart.
    Kill(Victim),
    /// SIGTERM: the node transfers its leaderships and exits. Ends with a restart.
    Stop(Victim),
    /// SIGKILL for all shard nodes at once, so that none sees the death of another one.
    KillAll,
    /// SIGSTOP. Ends with SIGCONT.
    Pause(Victim),
    /// No data from the first shard node to the second. The other direction works.
    OneWay(usize, usize),
    /// No connection between this node and the other shard nodes. Coordinators still reach it.
    Split(Victim),
    /// No connection between this node and any other process.
    Isolate(Victim),
    /// No connection between this shard node and one coordinator.
    Unreachable(usize, usize),
    /// Delays all traffic to and from the node.
    Slow(Victim, Duration),
}

impl Fault {
    /// Returns the name of the fault in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill(Victim::Node(_)) => "kill",
            Self::Kill(Victim::LeaderOf(_)) => "kill leader",
            Self::Stop(_) => "stop",
            Self::KillAll => "kill all",
            Self::Pause(_) => "pause",
            Self::OneWay(..) => "one-way cut",
            Self::Split(_) => "split",
            Self::Isolate(_) => "isolate",
            Self::Unreachable(..) => "cut from coordinator",
            Self::Slow(..) => "slow network",
        }
    }
}

/// A fault with its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// The start time, relative to the start of the test.
    pub at: Duration,
    /// How long the fault lasts.
    pub duration: Duration,
    /// The fault.
    pub fault: Fault,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>6.2} s for {:.2} s: {:?}",
            self.at.as_secs_f64(),
            self.duration.as_secs_f64(),
            self.fault
        )
    }
}

/// Generates faults for a cluster with the given numbers of nodes and shard groups, in order of start time.
pub fn random_faults(seed: u64, nodes: usize, groups: usize, length: Duration) -> Vec<Event> {
    let mut rng = generator(seed, RNG_STREAM);
    let mut events = Vec::new();
    let mut at = Duration::from_secs_f64(rng.random_range(0.3..1.0));
    while at < length {
        let duration = Duration::from_secs_f64(rng.random_range(0.3..MAX_FAULT_SECONDS)).min(length);
        events.push(Event {
            at,
            duration,
            fault: fault(&mut rng, nodes, groups),
        });
        let gap = Duration::from_secs_f64(rng.random_range(0.2..1.5));
        at += gap;
        if !rng.random_bool(OVERLAP_PROBABILITY) {
            at += duration;
        }
    }
    events
}

/// Generates a rapid sequence of kills. A node may be killed again while it is still restarting.
pub fn random_kills(seed: u64, nodes: usize, groups: usize, length: Duration) -> Vec<Event> {
    let mut rng = generator(seed, RNG_STREAM);
    let mut events = Vec::new();
    let mut at = Duration::from_secs(1);
    while at < length {
        let duration = Duration::from_secs_f64(rng.random_range(0.01..0.5));
        let node = rng.random_range(0..nodes);
        let victim = victim(&mut rng, node, groups);
        let fault = if rng.random_bool(0.1) {
            Fault::KillAll
        } else {
            Fault::Kill(victim)
        };
        events.push(Event { at, duration, fault });
        at += duration + Duration::from_secs_f64(rng.random_range(0.05..2.5));
    }
    events
}

/// Picks either `node` or the leader of a random group.
fn victim(rng: &mut StdRng, node: usize, groups: usize) -> Victim {
    if rng.random_bool(0.5) {
        Victim::Node(node)
    } else {
        Victim::LeaderOf(rng.random_range(0..=groups as u32))
    }
}

fn fault(rng: &mut StdRng, nodes: usize, groups: usize) -> Fault {
    let node = rng.random_range(0..nodes);
    let victim = victim(rng, node, groups);
    match rng.random_range(0..18) {
        0..4 => Fault::Kill(victim),
        4 => Fault::KillAll,
        5..7 => Fault::Pause(victim),
        7..9 if nodes > 1 => Fault::OneWay(node, (node + rng.random_range(1..nodes)) % nodes),
        9..11 => Fault::Split(victim),
        11..13 => Fault::Isolate(victim),
        13 => Fault::Unreachable(node, rng.random_range(0..2)),
        14..16 => Fault::Stop(victim),
        _ => Fault::Slow(victim, Duration::from_millis(rng.random_range(20..400))),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn schedule_is_determined_by_seed() {
        assert_eq!(random_faults(7, 3, 3, MINUTE), random_faults(7, 3, 3, MINUTE));
        assert_ne!(random_faults(7, 3, 3, MINUTE), random_faults(8, 3, 3, MINUTE));
        assert!(random_faults(7, 3, 3, MINUTE).is_sorted_by_key(|event| event.at));
    }

    #[test]
    fn kills_do_not_overlap() {
        let kills = random_kills(7, 3, 3, MINUTE);
        assert!(
            kills
                .iter()
                .all(|event| matches!(event.fault, Fault::Kill(_) | Fault::KillAll))
                && kills.len() > 20
        );
        assert!(kills.windows(2).all(|pair| pair[0].at + pair[0].duration < pair[1].at));
    }

    #[test]
    fn all_fault_kinds_occur_and_target_valid_nodes() {
        let all: Vec<Event> = (0..50).flat_map(|seed| random_faults(seed, 3, 3, MINUTE)).collect();
        let names: BTreeSet<_> = all.iter().map(|event| event.fault.name()).collect();
        assert_eq!(names.len(), 10, "{names:?}");
        for event in all {
            assert!(event.at < MINUTE && event.duration <= Duration::from_secs(5), "{event}");
            if let Fault::OneWay(a, b) = event.fault {
                assert!(a != b && a < 3 && b < 3);
            }
        }
    }
}
