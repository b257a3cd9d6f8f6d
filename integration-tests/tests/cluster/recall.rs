//! Tests that a collection reports its recall and reaches its target, and that multi-group searches return exact hits.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{CollectionChanges, CollectionOptions, Omma, SearchOptions, image_from_embedding, query};
use omma_common::error::Reason;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{Consistency, Query, VectorSpace};

const TIMEOUT: Duration = Duration::from_secs(300);
const DIMENSION: usize = 64;

fn options(target_recall: Option<f64>) -> CollectionOptions {
    let vector_space = Some(VectorSpace {
        id: "random".into(),
        dimension: DIMENSION as u32,
    });
    CollectionOptions {
        vector_space,
        target_recall,
        ..CollectionOptions::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collection_reports_its_recall_and_follows_its_target() -> Result<()> {
    let flags = ["--ivf-threshold", "400", "--exact-search-below", "1"];
    // Calibrations have a low priority, so they take minutes beside other busy clusters.
    let cluster = Cluster::start_large(
        ClusterOptions {
            groups: 3,
            ..ClusterOptions::single("recall")
        }
        .shard_flags(&flags),
    )
    .await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let rng = &mut generator(seed("recall"), 0);
    let error = omma
        .create_collection_with("noise", options(Some(1.0)))
        .await
        .err()
        .context("a recall target of 1.0 was accepted")?;
    ensure!(error.reason() == Some(Reason::InvalidArgument), "{error}");
    omma.create_collection_with("noise", options(Some(0.5))).await?;
    for first in (0..7_500).step_by(250) {
        let images = (first..first + 250).map(|n| image_from_embedding(format!("v{n}"), unit_vector(rng, DIMENSION)));
        omma.upsert_images("noise", images.collect()).await?;
    }

    let wait_for_recall = async |predicate: fn(f64) -> bool| {
        let is_reported = async |_: &Cluster, _| {
            let recalls = omma.get_collection("noise").await?.recalls;
            ensure!(recalls.values().any(|recall| predicate(*recall)), "{recalls:?}");
            Ok(())
        };
        cluster.wait_until("the recall is reported", TIMEOUT, is_reported).await
    };
    wait_for_recall(|recall| recall < 0.95).await?;

    // The index may be calibrated again at any time, so measure recall both before and after the command.
    let before = count_true_neighbors(&omma, rng).await? as f64 / 1_500.0;
    let measured = measure_with_cli(&cluster)?;
    let after = count_true_neighbors(&omma, rng).await? as f64 / 1_500.0;
    let is_consistent = (before.min(after) - 0.05..before.max(after) + 0.05).contains(&measured);
    ensure!(
        is_consistent,
        "the command measures {measured}, and new queries get {before} and {after}"
    );
    omma.update_collection(
        "noise",
        CollectionChanges {
            target_recall: Some(0.99),
            ..Default::default()
        },
    )
    .await?;
    wait_for_recall(|recall| recall >= 0.99).await?;
    let found = count_true_neighbors(&omma, rng).await?;
    ensure!(found >= 1_460, "new queries have found {found} of 1,500");

    let output = run(&cluster, "collection show -c noise")?;
    ensure!(
        output.contains("The measured recall is") && output.contains("the target is 0.99."),
        "{output}"
    );
    ensure!(measure_with_cli(&cluster)? > 0.975);
    Ok(())
}

/// Runs 150 random queries, and returns how many of their true top 10 neighbors were found in total.
async fn count_true_neighbors(omma: &Omma, rng: &mut rand::rngs::StdRng) -> Result<usize> {
    let mut found = 0;
    let options = SearchOptions::default();
    for _ in 0..150 {
        let approximate = query::embedding(unit_vector(rng, DIMENSION), 10);
        let exact = omma
            .search(
                "noise",
                Query {
                    accuracy: Some(100.0),
                    ..approximate.clone()
                },
                &options,
            )
            .await?
            .hits;
        found += omma
            .search("noise", approximate, &options)
            .await?
            .hits
            .iter()
            .filter(|hit| exact.contains(hit))
            .count();
    }
    Ok(found)
}

fn measure_with_cli(cluster: &Cluster) -> Result<f64> {
    let report: serde_json::Value =
        serde_json::from_str(&run(cluster, "collection recall -c noise --queries 150 --json")?)?;
    report["recall"]
        .as_f64()
        .filter(|_| report["queries"] == 150)
        .with_context(|| report.to_string())
}

fn run(cluster: &Cluster, arguments: &str) -> Result<String> {
    let mut command = std::process::Command::new(binary("omma")?);
    Ok(String::from_utf8(
        command
            .args(arguments.split(' '))
            .args(["--endpoint", cluster.address()?])
            .output()?
            .stdout,
    )?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multi_group_search_returns_the_global_top_hits_in_one_request() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        groups: 6,
        ..ClusterOptions::single("together")
    })
    .await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let rng = &mut generator(seed("together"), 0);
    omma.create_collection_with("few", options(None)).await?;

    // Three images share each embedding, so that ties between groups must be broken by ID.
    let vectors: Vec<_> = (0..80).map(|_| unit_vector(rng, DIMENSION)).collect();
    let images = (0..240).map(|n| image_from_embedding(format!("v{n:03}"), vectors[n % 80].clone()));
    omma.upsert_images("few", images.collect()).await?;
    for (round, consistency) in [Consistency::Linearizable, Consistency::Session, Consistency::Any]
        .repeat(5)
        .into_iter()
        .enumerate()
    {
        let query_vector = unit_vector(rng, DIMENSION);
        let options = SearchOptions {
            consistency,
            ..SearchOptions::default()
        };
        let score = |n: &usize| {
            vectors[n % 80]
                .iter()
                .zip(&query_vector)
                .map(|(a, b)| a * b)
                .sum::<f32>()
        };
        let mut best: Vec<_> = (0..240).collect();
        best.sort_by(|a, b| score(b).total_cmp(&score(a)));
        let mut token = String::new();
        let mut found = Vec::new();
        for _ in 0..3 {
            let page = omma
                .search_page(
                    "few",
                    query::embedding(query_vector.clone(), 1 + round as u32),
                    &options,
                    &token,
                )
                .await?;
            found.extend(page.hits.into_iter().map(|hit| hit.id));
            token = page.next_page_token;
        }
        ensure!(
            found
                == best[..3 + 3 * round]
                    .iter()
                    .map(|n| format!("v{n:03}"))
                    .collect::<Vec<_>>(),
            "{round}: {found:?}"
        );
    }

    let samples = omma_integration_tests::admin::metrics(cluster.admin_ports()[0]).await?;
    ensure!(
        format!("{samples:?}").contains("SearchGroups"),
        "each group was searched with a separate request"
    );
    Ok(())
}
