//! A deterministic simulation of the planner and the metadata state machine, with models of the Raft groups and nodes.
//!
//! Nodes crash, restart, lose their disks, join, are drained and run out of disk space. The metadata leader may crash
//! between any two steps, and steps are lost, delayed and duplicated. In a second run of each seed, the
//! replication factor also changes, and read replicas come and go. A single seed determines the whole run.
//!
//! Set `OMMA_SIM_SEED=SEED` to repeat one run, or `OMMA_SIM_RUNS=N` to change the number of runs.

mod drive;
mod inject_fault;
mod invariants;
mod model;
mod scaling;
mod simulation;
mod world;

/// The number of ticks after which an unreachable node counts as lost.
const LOST_AFTER_TICKS: u32 = 15;
