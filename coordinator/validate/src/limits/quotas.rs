//! Flags for cluster-wide quotas. Each default is also the highest allowed value: the cluster metadata lists the items
//! that the quotas count, and must fit into one gRPC message.
//!
//! A field holds one value for each image. Tags, map and projection fields compute their values from an embedding with
//! a matrix of weights: automatic tags, a position on a 2D map, or a learned embedding. A subscription is a saved query
//! that new images are matched against.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use omma_common::limits::{
    MAX_ALIASES, MAX_BACKGROUND_FIELDS, MAX_CLUSTER_SUBSCRIPTIONS, MAX_COLLECTIONS, MAX_FILTER_JOBS, MAX_JOBS,
    MAX_PROJECTION_BYTES, MAX_SETTINGS_KIB, MAX_SUBSCRIPTION_BYTES,
};
use omma_proto_internal::v1::Quotas;

use super::parse_in_range;

const MAX_PROJECTION_MIB: usize = (MAX_PROJECTION_BYTES >> 20) as usize;
/// The limit for the whole cluster is twice the limit for one collection.
const MAX_SUBSCRIPTION_MIB: usize = (2 * MAX_SUBSCRIPTION_BYTES) >> 20;

/// Quotas that all tenants share. A tenant can use up to 50 % of the capacity that other tenants are not using.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub struct QuotaArgs {
    /// Maximum number of collections in the cluster.
    #[arg(long, value_name = "COLLECTIONS", default_value_t = MAX_COLLECTIONS,
          value_parser = parse_in_range(1, MAX_COLLECTIONS))]
    pub max_collections: usize,
    /// Maximum number of aliases in the cluster.
    #[arg(long, value_name = "ALIASES", default_value_t = MAX_ALIASES, value_parser = parse_in_range(0, MAX_ALIASES))]
    pub max_aliases: usize,
    /// Maximum number of unfinished jobs in the cluster, excluding the jobs of background fields.
    #[arg(long, value_name = "JOBS", default_value_t = MAX_JOBS, value_parser = parse_in_range(0, MAX_JOBS))]
    pub max_jobs: usize,
    /// Maximum number of unfinished update-by-filter and delete-by-filter jobs in the cluster.
    #[arg(long, value_name = "JOBS", default_value_t = MAX_FILTER_JOBS,
          value_parser = parse_in_range(0, MAX_FILTER_JOBS))]
    pub max_filter_jobs: usize,
    /// Maximum number of fields in the cluster that are computed in the background.
    #[arg(long, value_name = "FIELDS", default_value_t = MAX_BACKGROUND_FIELDS,
          value_parser = parse_in_range(0, MAX_BACKGROUND_FIELDS))]
    pub max_background_fields: usize,
    /// Maximum total size of the weights of all tags, map and projection fields in the cluster, plus query samples.
    #[arg(long, value_name = "MIB", default_value_t = MAX_PROJECTION_MIB,
          value_parser = parse_in_range(0, MAX_PROJECTION_MIB))]
    pub max_projection_mib: usize,
    /// Maximum number of subscriptions in the cluster.
    #[arg(long, value_name = "SUBSCRIPTIONS", default_value_t = MAX_CLUSTER_SUBSCRIPTIONS,
          value_parser = parse_in_range(0, MAX_CLUSTER_SUBSCRIPTIONS))]
    pub max_subscriptions: usize,
    /// Maximum total size of all subscriptions in the cluster.
    #[arg(long, value_name = "MIB", default_value_t = MAX_SUBSCRIPTION_MIB,
          value_parser = parse_in_range(0, MAX_SUBSCRIPTION_MIB))]
    pub max_subscription_mib: usize,
    /// Maximum total size of the synonyms and declared attribute types of all collections in the cluster.
    #[arg(long, value_name = "KIB", default_value_t = MAX_SETTINGS_KIB,
          value_parser = parse_in_range(0, MAX_SETTINGS_KIB))]
    pub max_settings_kib: usize,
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
            settings_kib: flags.max_settings_kib as u64,
            ..Self::default()
        }
    }
}
