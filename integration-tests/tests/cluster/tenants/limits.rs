//! Walks all that tenants share: one of them exhausts it, and the same call of another one succeeds.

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
use super::{PATIENCE, Tenant};

/// A limit or a semaphore.
struct Shared {
    /// What its rejection names. Empty: calls wait there instead.
    rejection: &'static str,
    call: Call,
    /// Calls of the first tenant that run at once.
    at_once: usize,
    /// What both tenants do before, and how often.
    needs: (Call, usize),
}

const fn row(rejection: &'static str, call: Call, at_once: usize) -> Shared {
    Shared {
        rejection,
        call,
        at_once,
        needs: (Call::Put(1, 0), COLLECTIONS),
    }
}

const COORDINATOR_FLAGS: &str = "--max-collections=12 --max-aliases=4 --max-jobs=8 --max-filter-jobs=2 --max-background-fields=4 \
    --max-projection-mib=1 --max-subscriptions=100 --max-subscription-mib=1 --max-requests=128 \
    --request-memory-mib=128";
const SHARD_FLAGS: &str =
    "--max-tenant-memory-mib=1 --max-tenant-disk-mib=4 --max-encoder-queue=8 --max-put-events=1000";

const SHARED: &[Shared] = &[
    row("--max-collections", Call::CreateCollection, 1),
    row("--max-aliases", Call::SetAlias, 1),
    row("--max-jobs", Call::AddField, 1),
    row("--max-filter-jobs", Call::DeleteMatching, 8),
    row("--max-background-fields", Call::AddBackgroundField, 1),
    row("--max-projection-mib", Call::AddProjection(40), 1),
    // These also wait for their turns to change the metadata.
    row("--max-subscriptions", Call::Subscribe(1), 16),
    row("--max-subscription-mib", Call::Subscribe(4000), 4),
    row("--max-tenant-memory-mib", Call::Put(50, 0), 1),
    row("--max-tenant-disk-mib", Call::Put(8, 60_000), 1),
    row("backups", Call::BeginBackup, 1),
    row("--request-memory-mib", Call::SendMuch, 8),
    Shared {
        needs: (Call::Subscribe(1), 1),
        ..row("--max-requests", Call::Follow, 16)
    },
    // The comparisons with subscriptions, the budget for writes, and the proposals.
    Shared {
        needs: (Call::Subscribe(1), 12),
        ..row("", Call::Overwrite, 60)
    },
    Shared {
        needs: (Call::Overwrite, COLLECTIONS),
        ..row("", Call::Update, 60)
    },
    // The reads, and the memory for their answers.
    row("", Call::Search, 60),
    // The fields that a coordinator has decoded.
    row("", Call::SearchWithLongFilter, 60),
    row("", Call::Describe, 60),
    // The places, the memory and the threads of the encoder.
    row("", Call::PutPicture, 16),
    row("", Call::SearchByPicture, 16),
    row("", Call::SearchByWords, 60),
    // The turns of jobs, and the comparer.
    Shared {
        needs: (Call::PutPicture, COLLECTIONS),
        ..row("", Call::FindDuplicates, COLLECTIONS)
    },
    Shared {
        needs: (Call::Put(48, 0), 1),
        ..row("", Call::Learn, 3)
    },
];

#[test]
fn the_walk_has_every_limit_that_the_manual_names() {
    let flags = include_str!("../../../../docs/operations/multi-tenancy.md")
        .split('`')
        .filter(|quoted| quoted.starts_with("--max-"));
    let without_row = flags.filter(|flag| SHARED.iter().all(|shared| shared.rejection != *flag));
    // The walk ends with this one.
    assert_eq!(Vec::from_iter(without_row), ["--max-put-events"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: exhausts each shared resource in turn"]
async fn what_one_tenant_has_exhausted_another_can_still_use() -> Result<()> {
    let flags = |all: &'static str| Vec::from_iter(all.split_whitespace());
    let options = ClusterOptions::single("tenant_limits").secured();
    let cluster = Cluster::start(
        options
            .coordinator_flags(&flags(COORDINATOR_FLAGS))
            .shard_flags(&flags(SHARD_FLAGS)),
    )
    .await?;
    let tenants = Tenant::two(&cluster).await?;
    let mut failures = Vec::new();
    for shared in SHARED {
        begin_anew(&cluster, &tenants, shared.needs).await?;
        if let Err(error) = exhaust(&tenants, shared).await {
            failures.push(format!("{:?} {}: {error:#}", shared.call, shared.rejection));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));

    // Events count before they are made.
    begin_anew(&cluster, &tenants, (Call::Subscribe(1), 30)).await?;
    let rejection = tenants[0]
        .call(Call::Put(101, 0), 0)
        .await
        .err()
        .context("1,010 events were accepted")?;
    ensure!(format!("{rejection:#}").contains("(--max-put-events)"), "{rejection:#}");
    ensure!(cluster.client()?.count(&tenants[0].collection(0)).await? == 100);
    // Each retry of one request stores more, and no image has its events twice.
    let client = tenants[1].client(0);
    let collection = tenants[1].collection(0);
    let results = client
        .store(&collection, (0..250).map(|n| labeled(n, 0)).collect(), PATIENCE)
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

/// The first tenant goes on calling until the second one has its answer.
async fn exhaust([one, two]: &[Tenant; 2], shared: &Shared) -> Result<()> {
    let next = Cell::new(0);
    let is_over = Cell::new(false);
    let exhausted = Notify::new();
    let last_error = RefCell::new(String::new());
    let flood = async |_| {
        let mut held = Vec::new();
        while !is_over.get() {
            let error = one
                .call(shared.call, next.replace(next.get() + 1))
                .await
                .map(|kept| held.push(kept))
                .err();
            let error = error.map(|error| format!("{error:#}")).unwrap_or_default();
            if error.contains(shared.rejection) {
                exhausted.notify_one();
            }
            if !error.is_empty() {
                last_error.replace(error);
                sleep(Duration::from_millis(20)).await;
            }
        }
    };
    let second = async {
        let outcome = match timeout(PATIENCE, exhausted.notified()).await {
            Ok(()) => two
                .call(shared.call, 0)
                .await
                .map(drop)
                .context("the second tenant has failed"),
            Err(_) => Err(anyhow!("the limit was not reached: {}", last_error.borrow())),
        };
        is_over.set(true);
        outcome
    };
    tokio::join!(join_all((0..shared.at_once).map(flood)), second).1
}

/// Deletes everything, which must free the accounts, and creates the first collections.
async fn begin_anew(cluster: &Cluster, tenants: &[Tenant], (call, times): (Call, usize)) -> Result<()> {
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
                .wait_until("the account is free", PATIENCE, async |_: &Cluster, _| {
                    tenant.call(call, n).await
                })
                .await?;
        }
    }
    Ok(())
}
