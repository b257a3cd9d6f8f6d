//! Decides which tenants have reached a limit on the memory or the disk of a node.
//!
//! There are two limits. The first is an optional fixed quota for each tenant. The second is the reserve: the last
//! `--tenant-reserve-percent` of a node's capacity, which only small tenants may use.

use std::collections::BTreeMap;

use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::QuotaViolation;
use omma_proto_internal::v1::quota_violation::Limit;

use super::QuotaViolations;

const MIB: u64 = 1 << 20;
/// When the free space falls below the reserve, each tenant is limited to `free_bytes / RESERVE_DIVISOR`. The limit
/// shrinks as the node fills up, so the writes of the largest tenants are rejected first.
const RESERVE_DIVISOR: u64 = 4;
/// The reserve never limits a tenant that uses at most this much.
const SMALL_TENANT_BYTES: u64 = MIB;

/// The usage and the limits of a node's memory or disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResourceUsage {
    /// True for memory, and false for the disk.
    pub(crate) is_memory: bool,
    /// The bytes that the node uses.
    pub(crate) used_bytes: u64,
    /// The bytes that are left until the node rejects the writes of all tenants.
    pub(crate) free_bytes: u64,
    /// The most that one tenant may use.
    pub(crate) quota_mib: Option<u64>,
    /// The percentage of the capacity that is reserved for small tenants.
    pub(crate) reserve_percent: u64,
}

impl ResourceUsage {
    fn is_free_space_below_reserve(self) -> bool {
        let capacity = self.used_bytes.saturating_add(self.free_bytes);
        self.free_bytes < capacity / 100 * self.reserve_percent
    }

    /// Returns the tenants that have reached a limit. `measure` returns the bytes that each tenant uses, and is called
    /// only if a limit can apply. The empty name stands for collections without a tenant, which are never limited.
    pub(crate) fn violations<'a>(self, measure: impl FnOnce() -> BTreeMap<&'a str, u64>) -> QuotaViolations {
        let mut violations = QuotaViolations::new();
        if self.quota_mib.is_none() && !self.is_free_space_below_reserve() {
            return violations;
        }

        let usage_by_tenant = measure();
        // The reserve protects tenants from each other, so a tenant that is alone on the node may use it.
        let enforces_reserve = self.is_free_space_below_reserve() && usage_by_tenant.len() > 1;
        let reserve_limit_bytes = (self.free_bytes / RESERVE_DIVISOR).max(SMALL_TENANT_BYTES);
        for (tenant, used_bytes) in usage_by_tenant {
            if tenant.is_empty() {
                continue;
            }
            let limit = match self.quota_mib {
                Some(quota_mib) if used_bytes / MIB >= quota_mib => Limit::QuotaMib(quota_mib),
                _ if enforces_reserve && used_bytes > reserve_limit_bytes => {
                    Limit::ReservePercent(self.reserve_percent)
                }
                _ => continue,
            };
            let violation = QuotaViolation {
                is_memory: self.is_memory,
                used_bytes,
                limit: Some(limit),
            };
            violations.insert(tenant.to_owned(), violation);
        }
        violations
    }
}

/// Returns the error for a write by a tenant that has reached a limit.
pub(super) fn limit_error(tenant: &str, violation: &QuotaViolation) -> ApiError {
    let (resource, full_reason, quota_flag) = if violation.is_memory {
        ("memory", Reason::MemoryFull, "max-tenant-memory-mib")
    } else {
        ("disk", Reason::DiskFull, "max-tenant-disk-mib")
    };
    let used_mib = violation.used_bytes / MIB;
    let error = |reason: Reason, explanation: &str, flag: &'static str, value: u64| {
        let message = format!(
            "the tenant {tenant:?} takes {used_mib} MiB of a node's {resource}, and {explanation} (--{flag} is {value}): \
             delete images, fields or subscriptions, purge deleted collections, or add nodes"
        );
        ApiError::new(reason, message).with_limit(flag, value)
    };

    match violation.limit.unwrap_or(Limit::QuotaMib(0)) {
        Limit::QuotaMib(mib) => error(Reason::QuotaExceeded, "may take no more", quota_flag, mib),
        Limit::ReservePercent(percent) => error(
            full_reason,
            "the rest is for smaller tenants",
            "tenant-reserve-percent",
            percent,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the `tenants` whose writes are rejected on a node with 1,000 MiB. All sizes are in MiB.
    fn rejected_tenants(free_mib: u64, quota_mib: Option<u64>, tenants: &[(&str, u64)]) -> Vec<String> {
        let usage = ResourceUsage {
            is_memory: true,
            used_bytes: (1000 - free_mib) << 20,
            free_bytes: free_mib << 20,
            quota_mib,
            reserve_percent: 15,
        };
        usage
            .violations(|| tenants.iter().map(|(name, mib)| (*name, mib << 20)).collect())
            .into_keys()
            .collect()
    }

    #[test]
    fn the_reserve_is_for_small_tenants() {
        let tenants = [("large", 700), ("medium", 20), ("new", 0)];
        assert!(rejected_tenants(151, None, &tenants).is_empty());
        assert_eq!(rejected_tenants(149, None, &tenants), ["large"]);
        assert_eq!(rejected_tenants(70, None, &tenants), ["large", "medium"]);
    }

    #[test]
    fn a_single_tenant_may_fill_the_node_unless_it_has_a_quota() {
        assert!(rejected_tenants(1, None, &[("only", 900)]).is_empty());
        assert_eq!(rejected_tenants(500, Some(400), &[("only", 400), ("", 400)]), ["only"]);
    }
}
