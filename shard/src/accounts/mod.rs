//! The accounts of the tenants on this node: what each one stores ([`storage`]), and what its writes cause ([`write_cost`]).
//!
//! What a tenant has in the whole cluster, such as jobs, is counted by [`crate::metadata::quotas`].

pub(crate) mod storage;
pub(crate) mod write_cost;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use omma_common::error::ApiError;
use omma_common::ids::NodeId;
use omma_common::tenant;
use omma_proto::internal::v1::{CollectionEntry, Overdraft};
use parking_lot::Mutex;

use crate::metadata::MetadataStateMachine;
use crate::metadata::subscriptions::has_uid;
use crate::metrics::REFUSED;

/// The report of a node counts for this long: it may have died.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// By the names of their tenants.
pub(crate) type Overdrafts = BTreeMap<String, Overdraft>;

/// Knows whose a collection is, and who may store no more.
pub(crate) struct Accounts {
    metadata: MetadataStateMachine,
    /// The latest reports of this node and of its peers, unless they are empty.
    reports: Mutex<BTreeMap<NodeId, (Instant, Overdrafts)>>,
}

impl Accounts {
    pub(crate) fn new(metadata: MetadataStateMachine) -> Self {
        Self {
            metadata,
            reports: Mutex::default(),
        }
    }

    fn with_collection<T>(&self, uid: u64, read: impl FnOnce(&CollectionEntry) -> T) -> Option<T> {
        self.metadata
            .current()
            .collections
            .iter()
            .find(|entry| has_uid(entry, uid))
            .map(read)
    }

    /// The client as which work on a collection waits in queues.
    pub(crate) fn client_of(&self, uid: u64) -> u64 {
        self.with_collection(uid, |entry| tenant::id(tenant::of(entry)))
            .unwrap_or(uid)
    }

    pub(crate) fn report(&self, node: NodeId, overdrafts: Overdrafts) {
        let mut reports = self.reports.lock();
        reports.insert(node, (Instant::now(), overdrafts));
        reports.retain(|_, (time, overdrafts)| !overdrafts.is_empty() && time.elapsed() < REPORT_LIFETIME);
    }

    pub(crate) fn overdrafts_on(&self, node: NodeId) -> Overdrafts {
        self.reports
            .lock()
            .get(&node)
            .map(|(_, overdrafts)| overdrafts.clone())
            .unwrap_or_default()
    }

    /// Checks that the tenant of a collection may store more on all of these nodes.
    pub(crate) fn check(&self, uid: u64, is_concerned: impl Fn(NodeId) -> bool) -> Result<(), ApiError> {
        let reports = self.reports.lock();
        let refusal = reports.iter().find_map(|(node, (_, overdrafts))| {
            let found = self.with_collection(uid, |entry| {
                overdrafts.get_key_value(&entry.collection.as_ref()?.tenant)
            });
            found
                .flatten()
                .filter(|_| is_concerned(*node))
                .map(|(tenant, overdraft)| storage::refusal(tenant, overdraft))
        });
        refusal.inspect(|_| REFUSED.with(&["tenant"]).inc()).map_or(Ok(()), Err)
    }
}
