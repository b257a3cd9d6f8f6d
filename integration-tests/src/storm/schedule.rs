//! Chooses the faults of a storm and their times, from a seed. Pure.

use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::vectors::generator;

/// Offset of the random generator for schedules.
const PART: u64 = 0x5C4E_D01E;
const LONGEST_FAULT: f64 = 5.0;
/// Share of the faults that begin during the previous one.
const OVERLAP: f64 = 0.3;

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
    /// SIGTERM: the node hands over its leaderships and ends. Ends with a restart.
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
    /// This delay for all data to and from the node.
    Slow(Victim, Duration),
}

impl Fault {
    /// Name for statistics.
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
    /// Start, after the beginning of the storm.
    pub at: Duration,
    /// Duration.
    pub lasts: Duration,
    /// The fault.
    pub fault: Fault,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>6.2} s for {:.2} s: {:?}",
            self.at.as_secs_f64(),
            self.lasts.as_secs_f64(),
            self.fault
        )
    }
}

/// The faults of a storm with this seed, for a cluster with these numbers of nodes and shard groups. Ordered by their start.
pub fn draw(seed: u64, nodes: usize, groups: usize, length: Duration) -> Vec<Event> {
    let mut rng = generator(seed, PART);
    let mut events = Vec::new();
    let mut at = Duration::from_secs_f64(rng.random_range(0.3..1.0));
    while at < length {
        let lasts = Duration::from_secs_f64(rng.random_range(0.3..LONGEST_FAULT)).min(length);
        events.push(Event {
            at,
            lasts,
            fault: fault(&mut rng, nodes, groups),
        });
        let gap = Duration::from_secs_f64(rng.random_range(0.2..1.5));
        at += gap;
        if !rng.random_bool(OVERLAP) {
            at += lasts;
        }
    }
    events
}

/// Kills only, one after the other, of a node that may still be starting again after the last one.
pub fn draw_kills(seed: u64, nodes: usize, groups: usize, length: Duration) -> Vec<Event> {
    let mut rng = generator(seed, PART);
    let mut events = Vec::new();
    let mut at = Duration::from_secs(1);
    while at < length {
        let lasts = Duration::from_secs_f64(rng.random_range(0.01..0.5));
        let node = rng.random_range(0..nodes);
        let victim = victim(&mut rng, node, groups);
        let fault = if rng.random_bool(0.1) {
            Fault::KillAll
        } else {
            Fault::Kill(victim)
        };
        events.push(Event { at, lasts, fault });
        at += lasts + Duration::from_secs_f64(rng.random_range(0.05..2.5));
    }
    events
}

/// This node, or the one that leads some group.
fn victim(rng: &mut StdRng, node: usize, groups: usize) -> Victim {
    match rng.random_bool(0.5) {
        true => Victim::Node(node),
        false => Victim::LeaderOf(rng.random_range(0..=groups as u32)),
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
    fn a_seed_has_one_schedule() {
        assert_eq!(draw(7, 3, 3, MINUTE), draw(7, 3, 3, MINUTE));
        assert_ne!(draw(7, 3, 3, MINUTE), draw(8, 3, 3, MINUTE));
        assert!(draw(7, 3, 3, MINUTE).is_sorted_by_key(|e| e.at));
    }

    #[test]
    fn kills_do_not_overlap() {
        let kills = draw_kills(7, 3, 3, MINUTE);
        assert!(kills.iter().all(|e| matches!(e.fault, Fault::Kill(_) | Fault::KillAll)) && kills.len() > 20);
        assert!(kills.windows(2).all(|pair| pair[0].at + pair[0].lasts < pair[1].at));
    }

    #[test]
    fn all_kinds_come_up_and_name_nodes_that_are_there() {
        let all: Vec<Event> = (0..50).flat_map(|seed| draw(seed, 3, 3, MINUTE)).collect();
        let names: BTreeSet<_> = all.iter().map(|e| e.fault.name()).collect();
        assert_eq!(names.len(), 10, "{names:?}");
        for event in all {
            assert!(event.at < MINUTE && event.lasts <= Duration::from_secs(5), "{event}");
            if let Fault::OneWay(a, b) = event.fault {
                assert!(a != b && a < 3 && b < 3);
            }
        }
    }
}
