//! A model-based test of the features that keep state, in combination.
//!
//! A run writes to one collection of a cluster with four nodes and a read replica. It also backs up, restores, deletes
//! and undeletes the collection, reshards, changes the replication factor, replaces the read replica, erases deleted
//! data, and kills processes during these operations. After each step, it compares the cluster with a reference model,
//! both with and without a namespace. Jobs by filter and restores stay unfinished over several steps, so that they race
//! against writes.
//!
//! Operations run one at a time, and are retried until they succeed, so the model has only one possible state. The
//! chaos tests cover concurrent clients. A seed repeats the steps, but not their timing.

mod api;
mod checks;
mod coverage;
mod erasure;
mod feed;
mod jobs;
mod model;
mod nodes;
mod random;
mod report;
mod restores;
mod run;
mod script;
mod step;

use anyhow::{Result, ensure};
use omma_integration_tests::vectors::{generator, seed};

use self::nodes::Nodes;
use self::run::Run;
use self::step::Operation;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: kills and reshards five nodes"]
async fn the_cluster_agrees_with_the_model() -> Result<()> {
    test_seed("model_based", seed("model_based"), 20).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: long runs with OMMA_SIMULATIONS seeds"]
async fn nightly_the_cluster_agrees_with_the_model_for_many_seeds() -> Result<()> {
    let run_count: u64 = std::env::var("OMMA_SIMULATIONS").map_or(Ok(1), |count| count.parse())?;
    let first_seed = seed("model_based");

    let mut failed_seeds = Vec::new();
    for run in 0..run_count {
        let seed = first_seed.wrapping_add(run);
        if let Err(error) = test_seed(&format!("model_based_{run}"), seed, 150).await {
            println!("run {run}: {error:#}");
            failed_seeds.push(seed);
        }
    }
    ensure!(failed_seeds.is_empty(), "these seeds have failed: {failed_seeds:?}");
    Ok(())
}

async fn test_seed(name: &str, seed: u64, random_steps: usize) -> Result<()> {
    let (mut nodes, api) = Box::pin(Nodes::start(name)).await?;
    let mut run = Run::new(api);
    let result = Box::pin(run_steps(&mut run, &mut nodes, seed, random_steps)).await;
    run.report.record("the last step", result);
    run.report.finish(seed)
}

async fn run_steps(run: &mut Run, nodes: &mut Nodes, seed: u64, random_steps: usize) -> Result<()> {
    for step in script::steps() {
        run.step(nodes, step).await?;
    }
    let mut rng = generator(seed, 0);
    for _ in 0..random_steps {
        let step = random::step(&mut rng, &run.model);
        run.step(nodes, step).await?;
    }
    while run.model.interrupted_restore.is_some() {
        let step = random::step(&mut rng, &run.model);
        run.step(nodes, step).await?;
    }
    run.step(nodes, Operation::AwaitJobs.into()).await?;
    run.step(nodes, Operation::Erase.into()).await
}
