//! Decides which tenants may store no more in the memory or on the disk of a node. Pure.

use std::collections::BTreeMap;

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::Overdraft;
use omma_proto::internal::v1::overdraft::Limit;

use super::Overdrafts;

/// Once only the reserve is left, a tenant may have this fraction of what is free. So the largest ones stop first.
const SHARE_OF_RESERVE: u64 = 4;

/// The memory or the disk of a node, and its limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    pub(crate) is_memory: bool,
    /// Bytes that the node uses.
    pub(crate) used: u64,
    /// Bytes that are left until it refuses all images.
    pub(crate) free: u64,
    pub(crate) quota_mib: Option<u64>,
    pub(crate) reserve_percent: u64,
}

impl Space {
    fn is_scarce(self) -> bool {
        self.free < self.used.saturating_add(self.free) / 100 * self.reserve_percent
    }

    /// The tenants that may store no more. `measure` gives the bytes of each, and is only called if they matter.
    pub(crate) fn overdrafts<'a>(self, measure: impl FnOnce() -> BTreeMap<&'a str, u64>) -> Overdrafts {
        let tenants = if self.quota_mib.is_some() || self.is_scarce() {
            measure()
        } else {
            BTreeMap::new()
        };
        let keeps_reserve = self.is_scarce() && tenants.len() > 1;
        let overdraft = |(tenant, used_bytes): (&str, u64)| {
            let quota = self
                .quota_mib
                .filter(|mib| used_bytes >> 20 >= *mib)
                .map(Limit::QuotaMib);
            let is_large = keeps_reserve && used_bytes > (self.free / SHARE_OF_RESERVE).max(1 << 20);
            let limit = quota.or(is_large.then_some(Limit::ReservePercent(self.reserve_percent)))?;
            Some((
                tenant.to_owned(),
                Overdraft {
                    of_memory: self.is_memory,
                    used_bytes,
                    limit: Some(limit),
                },
            ))
        };
        tenants
            .into_iter()
            .filter(|(tenant, _)| !tenant.is_empty())
            .filter_map(overdraft)
            .collect()
    }
}

/// The error for a write of this tenant.
pub(super) fn refusal(tenant: &str, overdraft: &Overdraft) -> ApiError {
    let (space, full, quota_flag) = match overdraft.of_memory {
        true => ("memory", Reason::MemoryFull, "max-tenant-memory-mib"),
        false => ("disk", Reason::DiskFull, "max-tenant-disk-mib"),
    };
    let (reason, why, flag, value) = match overdraft.limit.unwrap_or(Limit::QuotaMib(0)) {
        Limit::QuotaMib(mib) => (Reason::QuotaExceeded, "may take no more", quota_flag, mib),
        Limit::ReservePercent(percent) => (
            full,
            "the rest is for smaller tenants",
            "tenant-reserve-percent",
            percent,
        ),
    };
    let text = format!(
        "the tenant {tenant:?} takes {} MiB of a node's {space}, and {why} (--{flag} is {value}): delete images, fields or \
         subscriptions, or add nodes",
        overdraft.used_bytes >> 20
    );
    ApiError::new(reason, text).with_limit(flag, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The refused ones among `tenants`, on a node of 1,000 MiB.
    fn refused(free: u64, quota_mib: Option<u64>, tenants: &[(&str, u64)]) -> Vec<String> {
        let space = Space {
            is_memory: true,
            used: (1000 - free) << 20,
            free: free << 20,
            quota_mib,
            reserve_percent: 15,
        };
        space
            .overdrafts(|| tenants.iter().map(|(name, mib)| (*name, mib << 20)).collect())
            .into_keys()
            .collect()
    }

    #[test]
    fn the_reserve_is_for_small_tenants() {
        let tenants = [("large", 700), ("medium", 20), ("new", 0)];
        assert!(refused(151, None, &tenants).is_empty());
        assert_eq!(refused(149, None, &tenants), ["large"]);
        assert_eq!(refused(70, None, &tenants), ["large", "medium"]);
    }

    #[test]
    fn an_only_tenant_may_fill_the_node_unless_it_has_a_quota() {
        assert!(refused(1, None, &[("only", 900)]).is_empty());
        assert_eq!(refused(500, Some(400), &[("only", 400), ("", 400)]), ["only"]);
    }
}
