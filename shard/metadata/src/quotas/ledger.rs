//! Checks commands against the quotas. Only the collections that a command changes are measured.

use std::collections::{BTreeMap, BTreeSet};

use omma_cluster::metadata_records::{ALIASES, COLLECTIONS, Change, DELETED_COLLECTIONS, JOBS, SUBSCRIPTIONS};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::error::ApiError;
use omma_proto::v1::Collection;
use omma_proto_internal::v1::{Metadata, MetadataCommand, MetadataOutcome, Quotas};
use omma_raft::LogIndex;

use super::{QuotaScope, RESOURCES, Usage, add_usage, usage_by_collection};
use crate::deletion::uid_of;
use crate::state;

/// What each tenant uses in one version of the metadata.
#[derive(Default)]
pub(crate) struct Ledger {
    metadata: Metadata,
    /// As in [`super::usage_by_tenant`].
    pub(super) tenants: BTreeMap<String, Usage>,
}

impl Ledger {
    /// Returns the outcome that `command` would have on `metadata`.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if the command would increase a usage beyond its limit. A usage that already exceeds it can
    /// still be reduced.
    pub(crate) fn dry_run(
        &mut self,
        metadata: &Metadata,
        command: MetadataCommand,
        quotas: &Quotas,
    ) -> Result<MetadataOutcome, ApiError> {
        self.move_to(metadata);
        let mut updated_metadata = metadata.clone();
        let outcome = state::apply(&mut updated_metadata, LogIndex(metadata.version), command);

        let caller_collections: BTreeSet<&str> = quotas.caller_collections.iter().map(String::as_str).collect();
        let mut selection = Selection::from_changes(metadata, &updated_metadata);
        selection.names.extend(&caller_collections);
        let selected_before = usage_by_scope(selection.measure(metadata), quotas, &caller_collections);
        let selected_after = usage_by_scope(selection.measure(&updated_metadata), quotas, &caller_collections);

        let mut cluster_usage = Usage::default();
        for usage in self.tenants.values() {
            add_usage(&mut cluster_usage, usage);
        }
        for (index, resource) in RESOURCES.iter().enumerate() {
            let before = |scope: QuotaScope| selected_before.get(&scope).map_or(0, |usage| usage[index]);
            let after = |scope: QuotaScope| selected_after.get(&scope).map_or(0, |usage| usage[index]);
            let new_amount = |scope: QuotaScope| {
                let old_amount = match scope {
                    QuotaScope::Cluster => cluster_usage[index],
                    QuotaScope::Tenant(tenant) => self.tenants.get(tenant).map_or(0, |usage| usage[index]),
                    QuotaScope::Credentials => before(scope),
                };
                old_amount + after(scope) - before(scope)
            };

            for &scope in selected_after.keys() {
                if after(scope) > before(scope) {
                    let amount = new_amount(scope);
                    resource.check(scope, amount, new_amount(QuotaScope::Cluster) - amount, quotas)?;
                }
            }
        }
        Ok(outcome)
    }

    /// Updates the ledger to any other version of the metadata.
    pub(super) fn move_to(&mut self, metadata: &Metadata) {
        let selection = Selection::from_changes(&self.metadata, metadata);
        for (collection, usage) in selection.measure(metadata) {
            add_usage(self.tenants.entry(collection.tenant.clone()).or_default(), &usage);
        }
        for (collection, usage) in selection.measure(&self.metadata) {
            let sums = self.tenants.entry(collection.tenant.clone()).or_default();
            for (sum, amount) in sums.iter_mut().zip(usage) {
                *sum -= amount;
            }
            if *sums == Usage::default() {
                self.tenants.remove(&collection.tenant);
            }
        }
        self.metadata = metadata.clone();
    }
}

/// The collections that have one of these UIDs or names.
#[derive(Default)]
struct Selection<'a> {
    uids: BTreeSet<CollectionUid>,
    names: BTreeSet<&'a str>,
}

impl<'a> Selection<'a> {
    /// Selects the collections whose usage may differ between `old` and `new`.
    fn from_changes(old: &'a Metadata, new: &'a Metadata) -> Self {
        let mut selection = Self::default();
        for entry in versions(COLLECTIONS.changes(old, new)) {
            selection.uids.extend(entry.collection.as_ref().map(Collection::uid));
        }
        for deleted in versions(DELETED_COLLECTIONS.changes(old, new)) {
            selection.uids.insert(uid_of(deleted));
        }
        for job in versions(JOBS.changes(old, new)) {
            selection.uids.insert(job.uid());
        }
        for entry in versions(SUBSCRIPTIONS.changes(old, new)) {
            selection.uids.insert(entry.uid());
        }
        for alias in versions(ALIASES.changes(old, new)) {
            selection.names.insert(alias.collection.as_str());
        }
        selection
    }

    fn measure<'m>(&self, metadata: &'m Metadata) -> Vec<(&'m Collection, Usage)> {
        usage_by_collection(metadata, |collection| {
            self.uids.contains(&collection.uid()) || self.names.contains(collection.name.as_str())
        })
    }
}

/// Returns the old and the new version of each changed entry.
fn versions<E>(changes: Vec<Change<'_, E>>) -> impl Iterator<Item = &E> {
    changes
        .into_iter()
        .flat_map(|change| [change.old, change.new])
        .flatten()
}

fn usage_by_scope<'a>(
    usages: Vec<(&'a Collection, Usage)>,
    quotas: &Quotas,
    caller_collections: &BTreeSet<&str>,
) -> BTreeMap<QuotaScope<'a>, Usage> {
    let mut scope_usages: BTreeMap<QuotaScope<'a>, Usage> = BTreeMap::new();
    for (collection, usage) in usages {
        add_usage(scope_usages.entry(QuotaScope::Cluster).or_default(), &usage);
        if quotas.ignore_tenant_limits || collection.tenant.is_empty() {
            continue;
        }

        add_usage(
            scope_usages.entry(QuotaScope::Tenant(&collection.tenant)).or_default(),
            &usage,
        );
        if caller_collections.contains(collection.name.as_str()) {
            add_usage(scope_usages.entry(QuotaScope::Credentials).or_default(), &usage);
        }
    }
    scope_usages
}
