//! Hiding an image writes only a few bytes, and adds no cost to searches that do not match it.

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, filter, image_from_embedding, query};
use omma_cluster::duplicates::state::{HIDDEN_ATTRIBUTE, KIND_ATTRIBUTE};
use omma_integration_tests::admin;
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{CreateSubscriptionRequest, DecideDuplicatesRequest};

use super::{empty_decisions, found_ids, group_duplicates, start, store};

const COLLECTION: &str = "hiding";
const PAIRS: usize = 20;

/// Stores pairs of identical embeddings and groups them as duplicates. Returns the IDs of the copies.
async fn store_pairs(cluster: &Cluster, omma: &Omma, dimension: usize) -> Result<Vec<String>> {
    cluster.client()?.create(COLLECTION, Some(dimension as u32)).await?;
    let mut rng = generator(seed("hiding"), 0);
    let pair = |n: usize| {
        let values = unit_vector(&mut rng, dimension);
        [n.to_string(), format!("{n}-copy")].map(|id| image_from_embedding(id, values.clone()))
    };
    store(omma, COLLECTION, (0..PAIRS).flat_map(pair).collect()).await?;
    group_duplicates(omma, COLLECTION).await?;
    Ok((0..PAIRS).map(|n| format!("{n}-copy")).collect())
}

/// Returns the number of bytes that the node has written to files and sockets.
fn bytes_written(cluster: &Cluster) -> Result<usize> {
    let pid = cluster.shard_process(0)?.pid().context("the node does not run")?;
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    Ok(counters
        .lines()
        .find_map(|line| line.strip_prefix("wchar: "))
        .context("no wchar")?
        .parse()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn hiding_rewrites_no_image() -> Result<()> {
    let (cluster, omma) = start("hiding_writes", 1).await?;

    // Each embedding takes 16 KB.
    let copies = store_pairs(&cluster, &omma, 8192).await?;
    let mut min_bytes = usize::MAX;

    // A checkpoint may fall into one of the rounds.
    for _ in 0..3 {
        let before = bytes_written(&cluster)?;
        omma.decide_duplicates(DecideDuplicatesRequest {
            hide: copies.clone(),
            ..empty_decisions(COLLECTION)
        })
        .await?;
        min_bytes = min_bytes.min((bytes_written(&cluster)? - before) / PAIRS);
        ensure!(
            found_ids(&omma, COLLECTION, query::image_id("0", 100)).await?.len() == PAIRS - 1,
            "the copies are not hidden"
        );
        omma.decide_duplicates(DecideDuplicatesRequest {
            unhide: copies.clone(),
            ..empty_decisions(COLLECTION)
        })
        .await?;
    }
    ensure!(min_bytes < 4_000, "hiding has written {min_bytes} bytes for each image");

    let status = cluster.wait_converged(super::TIMEOUT).await?;
    let replica = &status.groups.last().context("no group")?.replicas[0];
    let indexed = replica.graph_count + replica.unindexed_count;
    ensure!(
        replica.tombstone_count == 0 && indexed == 2 * PAIRS as u64,
        "the index has changed: {replica:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_without_hidden_hits_takes_one_round() -> Result<()> {
    let (cluster, omma) = start("hiding_searches", 1).await?;
    let hide = store_pairs(&cluster, &omma, 64).await?;
    omma.decide_duplicates(DecideDuplicatesRequest {
        hide,
        ..empty_decisions(COLLECTION)
    })
    .await?;
    store(&omma, COLLECTION, vec![image_from_embedding("unique", vec![1.0; 64])]).await?;

    // Returns the numbers of lookups of kept copies and of searches so far.
    let request_counts = async || {
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        let rpc = ("rpc", "omma.internal.v1.ShardService/GetKeptCopies");
        let lookups = admin::sum(&samples, "omma_rpc_requests_total", &[rpc]).unwrap_or(0.0);
        let searches = admin::sum(&samples, "omma_search_seconds_count", &[]).unwrap_or(0.0);
        anyhow::Ok((lookups, searches))
    };

    let (lookups, searches) = request_counts().await?;

    let ids = found_ids(&omma, COLLECTION, query::embedding(vec![1.0; 64], 1)).await?;
    ensure!(ids.iter().eq(["unique"]), "{ids:?}");
    ensure!(request_counts().await? == (lookups, searches + 1.0));

    // If enough hits remain, hidden ones cost one lookup and no second search.
    let ids = found_ids(&omma, COLLECTION, query::embedding(vec![1.0; 64], 100)).await?;
    ensure!(ids.len() == PAIRS + 1, "{ids:?}");
    ensure!(request_counts().await? == (lookups + 1.0, searches + 2.0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_image_of_a_group_is_never_treated_as_a_hidden_copy() -> Result<()> {
    let (cluster, omma) = start("hiding_last", 2).await?;
    let hide = store_pairs(&cluster, &omma, 64).await?;
    omma.decide_duplicates(DecideDuplicatesRequest {
        hide,
        ..empty_decisions(COLLECTION)
    })
    .await?;
    omma.delete_images(COLLECTION, vec!["0".into()]).await?;
    let counts = omma
        .count_images(COLLECTION, None, vec![HIDDEN_ATTRIBUTE.into()], 0)
        .await?;
    ensure!(
        counts.attributes[0]
            .values
            .iter()
            .map(|value| value.image_count)
            .eq([PAIRS as u64 - 1]),
        "{counts:?}"
    );

    let request = CreateSubscriptionRequest {
        collection: COLLECTION.into(),
        subscription: "shown".into(),
        image_id: "1".into(),
        min_score: Some(0.9),
        filter: Some(filter::not(filter::exists(HIDDEN_ATTRIBUTE))),
        ..Default::default()
    };
    ensure!(
        omma.create_subscription(request)
            .await
            .is_err_and(|error| error.to_string().contains(HIDDEN_ATTRIBUTE))
    );

    let result = omma
        .delete_matching_and_wait(COLLECTION, filter::exists(KIND_ATTRIBUTE), |_| {})
        .await;
    ensure!(
        result.is_err_and(|error| error.to_string().contains(HIDDEN_ATTRIBUTE)),
        "it would delete 0-copy"
    );

    let not_hidden = filter::not(filter::exists(HIDDEN_ATTRIBUTE));
    for negating in [not_hidden.clone(), filter::not(not_hidden)] {
        let rejected = omma.start_deletion(COLLECTION, negating).await;
        ensure!(rejected.is_err_and(|error| error.to_string().contains("inside a negation")));
    }
    omma.delete_matching_and_wait(COLLECTION, filter::exists(HIDDEN_ATTRIBUTE), |_| {})
        .await?;
    let remaining_ids = found_ids(&omma, COLLECTION, query::embedding(vec![1.0; 64], 100)).await?;
    ensure!(
        remaining_ids.len() == PAIRS && remaining_ids.contains("0-copy"),
        "{remaining_ids:?}"
    );
    Ok(())
}
