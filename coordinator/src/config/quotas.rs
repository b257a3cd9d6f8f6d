//! Flags for what a cluster may have. They can only be lowered, because the metadata must fit into a message.

use omma_common::limits::{
    MAX_ALIASES, MAX_BACKGROUND_FIELDS, MAX_CLUSTER_SUBSCRIPTIONS, MAX_COLLECTIONS, MAX_FILTER_JOBS, MAX_JOBS,
    MAX_PROJECTION_BYTES, MAX_SUBSCRIPTION_BYTES,
};
use omma_proto::internal::v1::Quotas;

use super::within;

const PROJECTION_MIB: usize = (MAX_PROJECTION_BYTES >> 20) as usize;
const SUBSCRIPTION_MIB: usize = (2 * MAX_SUBSCRIPTION_BYTES) >> 20;

/// What all tenants may have together. Each can use up to 50 % of the capacity that the others are not using.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct QuotaArgs {
    /// Most collections, of all tenants together.
    #[arg(long, value_name = "COLLECTIONS", default_value_t = MAX_COLLECTIONS, value_parser = within(1, MAX_COLLECTIONS))]
    pub max_collections: usize,
    /// Most aliases, of all tenants together.
    #[arg(long, value_name = "ALIASES", default_value_t = MAX_ALIASES, value_parser = within(0, MAX_ALIASES))]
    pub max_aliases: usize,
    /// Most jobs that have not ended, without those of background fields, of all tenants together.
    #[arg(long, value_name = "JOBS", default_value_t = MAX_JOBS, value_parser = within(0, MAX_JOBS))]
    pub max_jobs: usize,
    /// Most updates and deletions by filter that have not ended, of all tenants together.
    #[arg(long, value_name = "JOBS", default_value_t = MAX_FILTER_JOBS, value_parser = within(0, MAX_FILTER_JOBS))]
    pub max_filter_jobs: usize,
    /// Most fields that follow writes in the background, of all tenants together.
    #[arg(long, value_name = "FIELDS", default_value_t = MAX_BACKGROUND_FIELDS, value_parser = within(0, MAX_BACKGROUND_FIELDS))]
    pub max_background_fields: usize,
    /// Most MiB of the weights of tags, maps and learned fields, of all tenants together.
    #[arg(long, value_name = "MIB", default_value_t = PROJECTION_MIB, value_parser = within(0, PROJECTION_MIB))]
    pub max_projection_mib: usize,
    /// Most subscriptions, of all tenants together.
    #[arg(long, value_name = "SUBSCRIPTIONS", default_value_t = MAX_CLUSTER_SUBSCRIPTIONS, value_parser = within(0, MAX_CLUSTER_SUBSCRIPTIONS))]
    pub max_subscriptions: usize,
    /// Most MiB of subscriptions, of all tenants together.
    #[arg(long, value_name = "MIB", default_value_t = SUBSCRIPTION_MIB, value_parser = within(0, SUBSCRIPTION_MIB))]
    pub max_subscription_mib: usize,
}

impl From<QuotaArgs> for Quotas {
    fn from(flags: QuotaArgs) -> Self {
        Self {
            collections: flags.max_collections as u64,
            aliases: flags.max_aliases as u64,
            jobs: flags.max_jobs as u64,
            filter_jobs: flags.max_filter_jobs as u64,
            background_fields: flags.max_background_fields as u64,
            projection_mib: flags.max_projection_mib as u64,
            subscriptions: flags.max_subscriptions as u64,
            subscription_mib: flags.max_subscription_mib as u64,
            ..Self::default()
        }
    }
}
