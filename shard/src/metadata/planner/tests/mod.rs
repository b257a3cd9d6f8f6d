//! Simulates the planner and the metadata state machine with a model of groups and nodes. One seed determines everything.
//! Nodes die, return, lose their disks, join, are drained and run out of disk space. The metadata leader dies between any
//! two steps. Steps are lost, late and repeated.
//!
//! `OMMA_SIM_SEED=SEED` repeats one run, `OMMA_SIM_RUNS=N` sets the number of runs.

mod drive;
mod inject_fault;
mod invariants;
mod model;
mod simulation;
mod world;

/// Ticks of silence after which a node counts as lost.
const LOST_AFTER: u32 = 15;
