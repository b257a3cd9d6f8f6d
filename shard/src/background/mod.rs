//! Maintenance and monitoring tasks that run for the lifetime of a node. Unlike jobs, they store no progress.

pub(crate) mod collection_deletion;
pub(crate) mod digest_comparison;
pub(crate) mod dropped_fields;
pub(crate) mod event_retention;
pub(crate) mod outcome_retention;
pub(crate) mod query_samples;
pub(crate) mod recall_sampler;
pub(crate) mod tenant_usage;
pub(crate) mod tombstone_retention;
