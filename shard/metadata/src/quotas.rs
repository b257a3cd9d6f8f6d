//! Enforces the quotas on resources in the metadata, such as collections, jobs and subscriptions.
//!
//! Each quota applies to the whole cluster. A tenant can use up to half of the capacity that other tenants are not
//! using. Deleted collections count until they are purged, which bounds their number.
//!
//! The leader applies a client's command to a copy of the metadata, and compares the usage before and after. Commands
//! therefore need no quota checks of their own.

mod ledger;

use std::collections::BTreeMap;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::error::{ApiError, Reason};
use omma_proto::v1::{Collection, Field};
use omma_proto_internal::Shared;
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{JobEntry, Metadata, Quotas, SubscriptionEntry};
use prost::encoding::{message, string};

pub(crate) use self::ledger::Ledger;
use crate::deletion::is_listed_as_deleted;
use crate::lookup::stored_collections;
use crate::{jobs, subscriptions};

/// A field that classifies images has a weight matrix, and a name for each class, such as a tag. Each class counts as
/// at least this many bytes toward the quota on weights. Otherwise a field with a tiny matrix could fill the metadata
/// with class names. The value is the size of a 512-dimensional embedding.
const MIN_BYTES_PER_CLASS: usize = 2 << 10;

/// A collection, and everything that belongs to it.
struct CollectionResources<'a> {
    collection: &'a Collection,
    alias_count: usize,
    /// The jobs that have not ended.
    unfinished_jobs: Vec<&'a JobEntry>,
    subscriptions: &'a [Shared<SubscriptionEntry>],
}

impl CollectionResources<'_> {
    /// Returns the fields whose values a job computes after each write, instead of during the write.
    fn background_fields(&self) -> impl Iterator<Item = &Field> {
        self.collection.fields.iter().filter(|field| field.background)
    }

    /// Counts the unfinished jobs. The jobs that compute background fields are excluded, because they never end.
    fn job_count(&self) -> usize {
        let is_background = |job: &JobEntry| {
            self.background_fields()
                .any(|field| job.work == Some(Work::Backfill(field.id)))
        };
        self.unfinished_jobs.iter().filter(|job| !is_background(job)).count()
    }

    /// Returns the encoded size of the synonyms and the declared attribute types.
    fn settings_bytes(&self) -> usize {
        // The field number only determines the size of each entry's tag.
        const FIELD_NUMBER: u32 = 23;
        string::encoded_len_repeated(FIELD_NUMBER, &self.collection.synonyms)
            + message::encoded_len_repeated(FIELD_NUMBER, &self.collection.attribute_types)
    }

    /// Returns the size of all fields' weights, such as projection matrices, tag embeddings and query samples.
    fn weight_bytes(&self) -> usize {
        let field_bytes = |field: &Field| {
            let matrix_bytes = field.weights().map_or(0, |weights| weights.size_bytes as usize);
            matrix_bytes.max(field.class_names().len() * MIN_BYTES_PER_CLASS)
        };
        self.collection.fields.iter().map(field_bytes).sum()
    }
}

/// A kind of resource that has a quota.
pub struct Resource {
    /// The label in metrics. Error messages use it with spaces instead of underscores.
    pub name: &'static str,
    /// The coordinator's flag that sets the quota.
    flag: &'static str,
    /// Converts the flag's value into an amount: 1 for a count, or the bytes per KiB or MiB for a size.
    unit: u64,
    /// Returns the value of the flag.
    quota: fn(&Quotas) -> u64,
    /// Returns how much of the resource one collection uses.
    amount: fn(&CollectionResources) -> usize,
    /// What the error message tells the user to do when the quota is exceeded.
    advice: &'static str,
}

const JOB_QUOTA_ADVICE: &str = "wait for a job to end, or cancel one (`omma jobs`)";

/// One entry for each limit in [`Quotas`].
pub const RESOURCES: [Resource; 9] = [
    Resource {
        name: "collections",
        flag: "max-collections",
        unit: 1,
        quota: |quotas| quotas.collections,
        amount: |_| 1,
        advice: "delete a collection with --purge, or purge a deleted one (`omma collection list --deleted`)",
    },
    Resource {
        name: "aliases",
        flag: "max-aliases",
        unit: 1,
        quota: |quotas| quotas.aliases,
        amount: |resources| resources.alias_count,
        advice: "delete an alias",
    },
    Resource {
        name: "jobs",
        flag: "max-jobs",
        unit: 1,
        quota: |quotas| quotas.jobs,
        amount: |resources| resources.job_count(),
        advice: JOB_QUOTA_ADVICE,
    },
    Resource {
        name: "filter_jobs",
        flag: "max-filter-jobs",
        unit: 1,
        quota: |quotas| quotas.filter_jobs,
        amount: |resources| {
            resources
                .unfinished_jobs
                .iter()
                .filter(|job| jobs::has_filter(job))
                .count()
        },
        advice: JOB_QUOTA_ADVICE,
    },
    Resource {
        name: "background_fields",
        flag: "max-background-fields",
        unit: 1,
        quota: |quotas| quotas.background_fields,
        amount: |resources| resources.background_fields().count(),
        advice: "drop such a field, or purge a deleted collection that has one",
    },
    // The quota on weights. It covers the matrices of learned projections, zero-shot tagging and 2D embedding maps, and
    // also query samples (the embeddings of typical queries, for which a vector index is optimized).
    Resource {
        name: "projection_bytes",
        flag: "max-projection-mib",
        unit: 1 << 20,
        quota: |quotas| quotas.projection_mib,
        amount: |resources| resources.weight_bytes(),
        advice: "drop a field that stores weights (a learned projection, zero-shot tagging or an embedding map), \
                 use a smaller query sample, or purge a deleted collection",
    },
    Resource {
        name: "subscriptions",
        flag: "max-subscriptions",
        unit: 1,
        quota: |quotas| quotas.subscriptions,
        amount: |resources| resources.subscriptions.len(),
        advice: "delete a subscription, or purge a deleted collection that has some",
    },
    Resource {
        name: "subscription_bytes",
        flag: "max-subscription-mib",
        unit: 1 << 20,
        quota: |quotas| quotas.subscription_mib,
        amount: |resources| resources.subscriptions.iter().map(subscriptions::quota_bytes).sum(),
        advice: "delete a subscription, or purge a deleted collection that has some",
    },
    Resource {
        name: "settings_bytes",
        flag: "max-settings-kib",
        unit: 1 << 10,
        quota: |quotas| quotas.settings_kib,
        amount: |resources| resources.settings_bytes(),
        advice: "remove synonyms or declared attribute types, or purge a deleted collection that has some",
    },
];

/// An amount of each of the [`RESOURCES`].
type Usage = [u64; RESOURCES.len()];

/// Whose usage a limit applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum QuotaScope<'a> {
    Cluster,
    Tenant(&'a str),
    /// All collections that are named in the caller's API key or token. Together, they have the same limit as one
    /// tenant. Otherwise an API key for the collections of ten tenants could use almost the whole quota.
    Credentials,
}

fn add_usage(sum: &mut Usage, usage: &Usage) {
    for (sum, amount) in sum.iter_mut().zip(usage) {
        *sum += amount;
    }
}

/// Measures the stored collections that satisfy `is_selected`.
fn usage_by_collection(metadata: &Metadata, is_selected: impl Fn(&Collection) -> bool) -> Vec<(&Collection, Usage)> {
    let mut collections = Vec::new();
    let mut alias_counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut unfinished_jobs: BTreeMap<CollectionUid, Vec<&JobEntry>> = BTreeMap::new();
    for collection in stored_collections(metadata) {
        if is_selected(collection) {
            collections.push(collection);
            unfinished_jobs.insert(collection.uid(), Vec::new());
            if !is_listed_as_deleted(metadata, collection.uid()) {
                alias_counts.insert(&collection.name, 0);
            }
        }
    }
    for alias in &metadata.aliases {
        if let Some(count) = alias_counts.get_mut(alias.collection.as_str()) {
            *count += 1;
        }
    }
    for job in metadata.jobs.iter().filter(|job| !jobs::has_ended(job)) {
        if let Some(jobs) = unfinished_jobs.get_mut(&job.uid()) {
            jobs.push(job);
        }
    }

    let mut usages = Vec::new();
    for collection in collections {
        let resources = CollectionResources {
            collection,
            // A live collection comes first, and takes the aliases of its name. Deleted collections have none.
            alias_count: alias_counts.remove(collection.name.as_str()).unwrap_or(0),
            unfinished_jobs: unfinished_jobs.remove(&collection.uid()).unwrap_or_default(),
            subscriptions: subscriptions::collection_subscriptions(metadata, collection.uid()),
        };
        let usage = RESOURCES.map(|resource| (resource.amount)(&resources) as u64);
        usages.push((collection, usage));
    }
    usages
}

/// Returns how much of the [`RESOURCES`] each tenant uses. Collections without a tenant are listed under the empty
/// name.
pub fn usage_by_tenant(metadata: &Metadata) -> BTreeMap<&str, Usage> {
    let mut tenants: BTreeMap<&str, Usage> = BTreeMap::new();
    for (collection, usage) in usage_by_collection(metadata, |_| true) {
        add_usage(tenants.entry(&collection.tenant).or_default(), &usage);
    }
    tenants
}

impl Resource {
    /// Checks that `scope` may use `amount` while the rest of the cluster uses `used_by_others`.
    fn check(&self, scope: QuotaScope, amount: u64, used_by_others: u64, quotas: &Quotas) -> Result<(), ApiError> {
        let quota = (self.quota)(quotas);
        let available = quota.saturating_mul(self.unit).saturating_sub(used_by_others);
        // A tenant may use half of what is available. Its first item, such as its first collection, is exempt from that
        // rule. Otherwise no tenant could take the last free item, because half of 1 rounds down to 0.
        let limit = if scope == QuotaScope::Cluster || amount == 1 {
            available
        } else {
            available / 2
        };
        if amount <= limit {
            return Ok(());
        }

        let name = self.name.replace('_', " ");
        let describe_excess = |owner: &str| {
            format!("{owner} would have {amount} {name}, but may have {limit}: 50 % of what others are not using")
        };
        let problem = match scope {
            QuotaScope::Cluster => format!("the cluster has no room for more {name}"),
            QuotaScope::Tenant(tenant) => describe_excess(&format!("the tenant {tenant:?}")),
            QuotaScope::Credentials => describe_excess("the collections of these credentials"),
        };
        let message = format!("{problem} (--{} is {quota}): {}", self.flag, self.advice);
        Err(ApiError::new(Reason::QuotaExceeded, message).with_limit(self.flag, quota))
    }
}

#[cfg(test)]
mod tests;
