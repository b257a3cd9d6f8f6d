//! Test harness with clusters of real processes.
//!
//! [`cluster`] starts `omma-shard` and `omma-coordinator` as processes on loopback and injects faults. [`client`] calls the
//! public API through the generated code, and [`replicas`] reads from single replicas without a coordinator. [`ingest`]
//! writes during faults. [`pictures`] and [`vectors`] make the data. [`admin`] reads metrics and probes, [`kubelet`] calls
//! the probes like Kubernetes, [`collector`] is a trace collector, and [`object_store`] an object store.
//!
//! [`storm`] injects random faults from a seed while clients work. [`network`] cuts and slows links, and [`rpc_faults`] fails single requests.
//! [`history`] checks what
//! the clients saw.

#![forbid(unsafe_code)]

pub mod admin;
pub mod client;
pub mod cluster;
pub mod collector;
pub mod convergence;
pub mod disks;
pub mod folders;
pub mod history;
pub mod ingest;
pub mod kubelet;
pub mod metric_names;
pub mod models;
pub mod nested;
pub mod network;
pub mod notes;
pub mod object_store;
pub mod pictures;
pub mod placement;
pub mod ports;
pub mod power;
pub mod process;
pub mod rejection;
pub mod replicas;
pub mod rpc_faults;
pub mod runtime;
pub mod secured;
pub mod storm;
pub mod vectors;
pub mod watchdog;
