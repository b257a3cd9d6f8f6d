//! What each tenant has of the things that the metadata list, and whether a command may add to that. Pure.
//!
//! The leader tries a client's command on a copy, and compares the accounts before and after. So no command needs a check of its own,
//! and none can forget one.

use std::collections::{BTreeMap, HashMap};

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{JobEntry, Metadata, MetadataCommand, MetadataOutcome, Quotas, SubscriptionEntry};
use omma_proto::v1::{Collection, Projection};
use prost::Message;

use super::{jobs, state, subscriptions};

/// A collection, and what belongs to it.
struct Holdings<'a> {
    collection: &'a Collection,
    aliases: usize,
    /// Those that have not ended.
    jobs: Vec<&'a JobEntry>,
    subscriptions: &'a [SubscriptionEntry],
}

impl Holdings<'_> {
    fn projections(&self) -> impl Iterator<Item = &Projection> {
        self.collection
            .fields
            .iter()
            .filter_map(|field| field.projection.as_ref())
    }

    fn is_in_background(&self, job: &JobEntry) -> bool {
        self.collection
            .fields
            .iter()
            .any(|field| field.background && job.work == Some(Work::Backfill(field.id)))
    }
}

/// Something of which a cluster has only so much.
pub(crate) struct Resource {
    /// In the metrics, and without its underscores in errors.
    pub(crate) name: &'static str,
    /// The coordinator's flag.
    flag: &'static str,
    /// The amount that 1 of the flag stands for.
    unit: u64,
    quota: fn(&Quotas) -> u64,
    amount: fn(&Holdings) -> usize,
    advice: &'static str,
}

const END_A_JOB: &str = "wait for a job to end, or cancel one (`omma jobs`)";

/// One row for each of the [`Quotas`].
#[rustfmt::skip]
pub(crate) const RESOURCES: [Resource; 9] = [
    Resource { name: "collections", flag: "max-collections", unit: 1, quota: |q| q.collections,
        advice: "delete a collection", amount: |_| 1 },
    Resource { name: "aliases", flag: "max-aliases", unit: 1, quota: |q| q.aliases,
        advice: "delete an alias", amount: |own| own.aliases },
    Resource { name: "jobs", flag: "max-jobs", unit: 1, quota: |q| q.jobs,
        advice: END_A_JOB, amount: |own| own.jobs.iter().filter(|job| !own.is_in_background(job)).count() },
    Resource { name: "filter_jobs", flag: "max-filter-jobs", unit: 1, quota: |q| q.filter_jobs,
        advice: END_A_JOB, amount: |own| own.jobs.iter().filter(|job| jobs::has_filter(job.work.as_ref())).count() },
    Resource { name: "background_fields", flag: "max-background-fields", unit: 1, quota: |q| q.background_fields,
        advice: "drop such a field", amount: |own| own.collection.fields.iter().filter(|field| field.background).count() },
    Resource { name: "projections", flag: "max-projections", unit: 1, quota: |q| q.projections,
        advice: "drop a learned field", amount: |own| own.projections().count() },
    Resource { name: "projection_bytes", flag: "max-projection-mib", unit: 1 << 20, quota: |q| q.projection_mib,
        advice: "drop a learned field", amount: |own| own.projections().map(|one| one.size_bytes as usize).sum() },
    Resource { name: "subscriptions", flag: "max-subscriptions", unit: 1, quota: |q| q.subscriptions,
        advice: "delete a subscription", amount: |own| own.subscriptions.len() },
    Resource { name: "subscription_bytes", flag: "max-subscription-mib", unit: 1 << 20, quota: |q| q.subscription_mib,
        advice: "delete a subscription", amount: |own| own.subscriptions.iter().map(Message::encoded_len).sum() },
];

/// What each tenant has of the [`RESOURCES`]. Collections without a tenant are under the empty name.
pub(crate) fn accounts(metadata: &Metadata) -> BTreeMap<&str, [u64; RESOURCES.len()]> {
    let (mut aliases, mut open_jobs) = (HashMap::<&str, usize>::new(), HashMap::<u64, Vec<_>>::new());
    metadata
        .aliases
        .iter()
        .for_each(|alias| *aliases.entry(&alias.collection).or_default() += 1);
    for job in metadata.jobs.iter().filter(|job| !jobs::has_ended(job)) {
        open_jobs.entry(job.collection_uid).or_default().push(job);
    }
    let mut accounts = BTreeMap::<&str, [u64; RESOURCES.len()]>::new();
    for collection in metadata.collections.iter().flat_map(|entry| &entry.collection) {
        let holdings = Holdings {
            collection,
            aliases: aliases.get(&*collection.name).copied().unwrap_or(0),
            jobs: open_jobs.remove(&collection.uid).unwrap_or_default(),
            subscriptions: subscriptions::of_collection(metadata, collection.uid),
        };
        for (sum, resource) in accounts
            .entry(&collection.tenant)
            .or_default()
            .iter_mut()
            .zip(&RESOURCES)
        {
            *sum += (resource.amount)(&holdings) as u64;
        }
    }
    accounts
}

/// The outcome that `command` would have.
///
/// # Errors
/// `QUOTA_EXCEEDED` if it would give the cluster or a tenant too much. Whoever has too much already can still reduce it.
pub(crate) fn dry_run(
    metadata: &Metadata,
    command: MetadataCommand,
    quotas: &Quotas,
) -> Result<MetadataOutcome, ApiError> {
    let mut changed = metadata.clone();
    let outcome = state::apply(&mut changed, metadata.version, command);
    let (before, after) = (accounts(metadata), accounts(&changed));
    for (at, resource) in RESOURCES.iter().enumerate() {
        let all: u64 = after.values().map(|account| account[at]).sum();
        for (tenant, account) in &after {
            let (had, own) = (before.get(tenant).map_or(0, |account| account[at]), account[at]);
            if own > had {
                resource.check(tenant, own, all - own, quotas)?;
            }
        }
    }
    Ok(outcome)
}

impl Resource {
    /// Checks that a tenant may have `own` while the others have `others`.
    fn check(&self, tenant: &str, own: u64, others: u64, quotas: &Quotas) -> Result<(), ApiError> {
        let (Self { flag, advice, .. }, quota) = (self, (self.quota)(quotas));
        let left = quota.saturating_mul(self.unit).saturating_sub(others);
        // A tenant's first one may be the cluster's last.
        let share = if tenant.is_empty() || own == 1 { left } else { left / 2 };
        if own <= share {
            return Ok(());
        }
        let things = self.name.replace('_', " ");
        let text = match own > left {
            true => format!("the cluster has no room for more {things} (--{flag} is {quota}): {advice}"),
            false => format!(
                "the tenant {tenant:?} would have {own} {things}, and may have {share}, which is half of what the others \
                 leave (--{flag} is {quota}): {advice}"
            ),
        };
        Err(ApiError::new(Reason::QuotaExceeded, text).with_limit(flag, quota))
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::MarkCollectionDeleting;
    use omma_proto::internal::v1::metadata_command::Command;

    use super::*;
    use crate::metadata::testing::{collection, create};

    fn run(metadata: &mut Metadata, collections: u64, command: Command) -> Result<(), ApiError> {
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        dry_run(
            metadata,
            command.clone(),
            &Quotas {
                collections,
                ..Quotas::default()
            },
        )?;
        state::apply(metadata, metadata.version + 1, command);
        Ok(())
    }

    /// Creates collections until one is refused, and returns their number.
    fn fill(metadata: &mut Metadata, tenant: &str) -> usize {
        let new = |n| {
            create(Collection {
                tenant: tenant.into(),
                ..collection(&format!("{tenant}{n}"))
            })
        };
        (0..99).take_while(|n| run(metadata, 16, new(*n)).is_ok()).count()
    }

    fn cluster() -> Metadata {
        Metadata {
            cluster_id: "c".into(),
            next_collection_uid: 1,
            ..Metadata::default()
        }
    }

    #[test]
    fn each_tenant_gets_half_of_what_the_others_leave() {
        let mut metadata = cluster();
        assert_eq!(
            ["a", "b", "c", "d", "e", "f"].map(|tenant| fill(&mut metadata, tenant)),
            [8, 4, 2, 1, 1, 0]
        );
    }

    #[test]
    fn collections_without_a_tenant_get_everything_and_can_go_when_the_quota_is_lowered() {
        let mut metadata = cluster();
        assert_eq!(fill(&mut metadata, ""), 16);
        let delete = MarkCollectionDeleting {
            name: "0".into(),
            time: None,
        };
        run(&mut metadata, 1, Command::MarkCollectionDeleting(delete)).unwrap();
    }
}
