//! Tests each shared resource: after one tenant exhausts its share, the same request from another tenant succeeds.

use std::cell::{Cell, RefCell};

use anyhow::{Context, Result, anyhow, ensure};
use futures::future::join_all;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto::v1::{
    DeleteAliasRequest, DeleteCollectionRequest, ListAliasesRequest, ListCollectionsRequest, ListEventsRequest,
    WriteEffect,
};
use tokio::sync::Notify;
use tokio::time::{Duration, sleep, timeout};

use super::calls::{COLLECTIONS, Call, labeled};
use super::{TIMEOUT, Tenant};

/// A limit or a semaphore.
struct Resource {
    /// A fragment of the expected error message. Empty if requests are queued instead of rejected.
    rejection: &'static str,
    call: Call,
    /// The number of concurrent requests from the first tenant.
    concurrency: usize,
    /// A request that both tenants send first, and how many times.
    setup: (Call, usize),
}

const fn row(rejection: &'static str, call: Call, concurrency: usize) -> Resource {
    Resource {
        rejection,
        call,
        concurrency,
        setup: (Call::Upsert(1, 0), COLLECTIONS),
    }
}

const COORDINATOR_FLAGS: &str = "--max-collections=12 --max-aliases=4 --max-jobs=8 --max-filter-jobs=2 --max-background-fields=4 \
    --max-projection-mib=1 --max-subscriptions=100 --max-subscription-mib=1 --max-requests=128 \
    --max-settings-kib=2 --request-memory-mib=128";
const SHARD_FLAGS: &str =
    "--max-tenant-memory-mib=1 --max-tenant-disk-mib=4 --max-encoder-queue=8 --max-upsert-events=1000";

const RESOURCES: &[Resource] = &[
    row("--max-collections", Call::CreateCollection, 1),
    row("--max-aliases", Call::SetAlias, 1),
    row("--max-settings-kib", Call::SetSynonyms, 1),
    row("--max-jobs", Call::AddField, 1),
    row("--max-filter-jobs", Call::DeleteMatching, 8),
    row("--max-background-fields", Call::AddBackgroundField, 1),
    row("--max-projection-mib", Call::AddProjection(40), 1),
    // These requests also wait for permits to change the metadata.
    row("--max-subscriptions", Call::Subscribe(1), 16),
    row("--max-subscription-mib", Call::Subscribe(4000), 4),
    row("--max-tenant-memory-mib", Call::Upsert(50, 0), 1),
    row("--max-tenant-disk-mib", Call::Upsert(8, 60_000), 1),
    row("backups", Call::BeginBackup, 1),
    row("--request-memory-mib", Call::SendLargeRequest, 8),
    Resource {
        setup: (Call::Subscribe(1), 1),
        ..row("--max-requests", Call::Follow, 16)
    },
    // The comparisons with subscriptions, the budget for writes, and the proposals.
    Resource {
        setup: (Call::Subscribe(1), 12),
        ..row("", Call::Overwrite, 60)
    },
    Resource {
        setup: (Call::Overwrite, COLLECTIONS),
        ..row("", Call::Update, 60)
    },
    // The reads, and the memory for their responses.
    row("", Call::Search, 60),
    // The fields that a coordinator has decoded.
    row("", Call::SearchWithLongFilter, 60),
    row("", Call::Describe, 60),
    // The encoder's queue, memory and threads.
    row("", Call::UpsertImageFile, 16),
    row("", Call::SearchByImage, 16),
    row("", Call::SearchByText, 60),
    // Job permits, and the image comparison for duplicates.
    Resource {
        setup: (Call::UpsertImageFile, COLLECTIONS),
        ..row("", Call::FindDuplicates, COLLECTIONS)
    },
    Resource {
        setup: (Call::Upsert(48, 0), 1),
        ..row("", Call::Learn, 3)
    },
];

#[test]
fn every_documented_limit_is_tested() {
    let flags = include_str!("../../../../docs/operations/multi-tenancy.md")
        .split('`')
        .filter(|quoted| quoted.starts_with("--max-"));
    let untested_flags = flags.filter(|flag| RESOURCES.iter().all(|resource| resource.rejection != *flag));

    // This limit is tested separately, after the table.
    assert_eq!(untested_flags.collect::<Vec<_>>(), ["--max-upsert-events"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: exhausts each shared resource in turn"]
async fn one_tenant_cannot_exhaust_a_resource_for_another() -> Result<()> {
    let flags = |all: &'static str| all.split_whitespace().collect::<Vec<_>>();
    let options = ClusterOptions::single("tenant_limits").secured();
    let cluster = Cluster::start(
        options
            .coordinator_flags(&flags(COORDINATOR_FLAGS))
            .shard_flags(&flags(SHARD_FLAGS)),
    )
    .await?;
    let tenants = Tenant::two(&cluster).await?;
    let mut failures = Vec::new();
    for resource in RESOURCES {
        reset(&cluster, &tenants, resource.setup).await?;
        if let Err(error) = exhaust(&tenants, resource).await {
            failures.push(format!("{:?} {}: {error:#}", resource.call, resource.rejection));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));

    // Events count toward the limit before they are emitted.
    reset(&cluster, &tenants, (Call::Subscribe(1), 30)).await?;
    let rejection = tenants[0]
        .call(Call::Upsert(101, 0), 0)
        .await
        .err()
        .context("1,010 events were accepted")?;
    ensure!(
        format!("{rejection:#}").contains("(--max-upsert-events)"),
        "{rejection:#}"
    );
    ensure!(cluster.client()?.count(&tenants[0].collection(0)).await? == 100);

    // Each retry of the request stores more images, without emitting any event twice.
    let client = tenants[1].client(0);
    let collection = tenants[1].collection(0);
    let results = client
        .store(&collection, (0..250).map(|n| labeled(n, 0)).collect(), TIMEOUT)
        .await?
        .results;
    ensure!(
        results.iter().all(|result| result.effect() == WriteEffect::Created),
        "{results:?}"
    );

    let list = ListEventsRequest {
        collection,
        subscription: "s0".into(),
        page_size: 1000,
        ..Default::default()
    };
    ensure!(
        client
            .subscriptions()
            .list_events(list)
            .await?
            .into_inner()
            .events
            .len()
            == 250
    );
    Ok(())
}

/// Floods a resource from the first tenant until the second tenant has received a response.
async fn exhaust([one, two]: &[Tenant; 2], resource: &Resource) -> Result<()> {
    let next = Cell::new(0);
    let is_over = Cell::new(false);
    let exhausted = Notify::new();
    let last_error = RefCell::new(String::new());
    let flood = async |_| {
        let mut open_streams = Vec::new();
        while !is_over.get() {
            let error = one
                .call(resource.call, next.replace(next.get() + 1))
                .await
                .map(|stream| open_streams.push(stream))
                .err();
            let error = error.map(|error| format!("{error:#}")).unwrap_or_default();
            if error.contains(resource.rejection) {
                exhausted.notify_one();
            }
            if !error.is_empty() {
                last_error.replace(error);
                sleep(Duration::from_millis(20)).await;
            }
        }
    };

    let second = async {
        let outcome = match timeout(TIMEOUT, exhausted.notified()).await {
            Ok(()) => two
                .call(resource.call, 0)
                .await
                .map(drop)
                .context("the second tenant has failed"),
            Err(_) => Err(anyhow!("the limit was not reached: {}", last_error.borrow())),
        };
        is_over.set(true);
        outcome
    };
    tokio::join!(join_all((0..resource.concurrency).map(flood)), second).1
}

/// Deletes everything, which must release the tenants' quotas, and creates the initial collections.
async fn reset(cluster: &Cluster, tenants: &[Tenant], (call, times): (Call, usize)) -> Result<()> {
    let mut admin = cluster.client()?.collections();
    for alias in admin.list_aliases(ListAliasesRequest {}).await?.into_inner().aliases {
        admin
            .delete_alias(DeleteAliasRequest {
                alias: alias.name,
                ..Default::default()
            })
            .await?;
    }

    for old in admin
        .list_collections(ListCollectionsRequest::default())
        .await?
        .into_inner()
        .collections
    {
        admin
            .delete_collection(DeleteCollectionRequest {
                collection: old.name,
                purge: true,
                ..Default::default()
            })
            .await?;
    }

    for tenant in tenants {
        for n in 0..COLLECTIONS {
            tenant.client(n).create(&tenant.collection(n), None).await?;
        }
        for n in 0..times {
            cluster
                .wait_until("the quota is released", TIMEOUT, async |_: &Cluster, _| {
                    tenant.call(call, n).await
                })
                .await?;
        }
    }
    Ok(())
}
