//! Tests with clusters of real processes. They are one program, because linking one takes as long as running most tests.
//!
//! Tests that take minutes are ignored here; `.ci/nightly` runs them, and all of `tests/nightly`.

mod accessibility;
mod acknowledged_means_found;
mod alias_switches;
mod another_cluster;
mod another_model;
mod attacks;
mod backup;
mod bad_input;
mod bench;
mod browser;
mod clients;
mod collections;
mod conditional_puts;
mod damage;
mod dates_in_words;
mod deadlines;
mod disk_faults;
mod duplicates;
mod encoder_nodes;
mod every_metric;
mod faults;
mod files;
mod filters;
mod folders;
mod full_disk;
mod full_memory;
mod group_counts;
mod gzip;
mod home;
mod hostile;
mod https;
mod jobs;
mod learning;
mod lists;
mod model_commands;
mod models;
mod named_vectors;
mod nginx;
mod observability;
mod page;
mod peer_bytes;
mod picture_puts;
mod placement;
mod raft_log;
mod real_models;
mod regions;
mod relevance;
mod renewal;
mod repeated_writes;
mod rest;
mod result_pages;
mod rolling_restart;
mod seams;
mod security;
mod serve;
mod settings;
mod sharpness;
mod slots;
mod storms;
mod subscriptions;
mod tenants;
mod thousand_pictures;
mod traces;
mod updates;
mod waiting_readers;
mod wiped_node;
mod write_and_search;

#[path = "../../../coordinator/tests/support/random.rs"]
mod random;
#[path = "../../../coordinator/tests/support/raw.rs"]
mod raw;
