//! Exports the resource usage of each tenant as metrics.

use omma_engine::images::ImageState;
use omma_metadata::quotas::{self, RESOURCES};
use omma_server::metrics::Scrape;

use crate::accounts::TenantAccounts;
use crate::background::tenant_usage::bytes_by_tenant;
use crate::cluster::Cluster;

pub(super) fn scrape(out: &mut Scrape, cluster: &Cluster, accounts: &TenantAccounts) {
    let metadata = cluster.metadata.current();
    let shard_replicas = cluster.replicas.shard_replicas();
    // The tenants that have reached a storage limit on this node.
    let violations = accounts.violations_on(cluster.node_id);

    for (tenant, usage) in quotas::usage_by_tenant(&metadata) {
        for (resource, amount) in RESOURCES.iter().zip(usage).filter(|(_, amount)| *amount > 0) {
            let labels = [("tenant", tenant), ("resource", resource.name)];
            out.gauge(
                "omma_tenant_usage",
                "Amount of a resource that a tenant uses in the whole cluster.",
                &labels,
                amount as f64,
            );
        }

        let help = "1 if a tenant may store more on this node.";
        let is_writable = !violations.contains_key(tenant);
        out.gauge(
            "omma_tenant_writable",
            help,
            &[("tenant", tenant)],
            f64::from(u8::from(is_writable)),
        );
    }

    let memory = bytes_by_tenant(&metadata, &shard_replicas, ImageState::collection_memory_bytes);
    let disk = bytes_by_tenant(&metadata, &shard_replicas, ImageState::collection_disk_bytes);
    for (space, usage) in [("memory", memory), ("disk", disk)] {
        for (tenant, bytes) in usage {
            let labels = [("tenant", tenant), ("space", space)];
            out.gauge(
                "omma_tenant_bytes",
                "Memory or disk space that a tenant uses on this node.",
                &labels,
                bytes as f64,
            );
        }
    }
}
