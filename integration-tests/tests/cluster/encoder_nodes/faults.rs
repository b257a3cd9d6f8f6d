//! However a GPU fails, its node goes on working, all embeddings are right, and the log says once what is wrong.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_cpu_takes_over_from_the_gpu_of_a_shard_node() -> Result<()> {
    let cannot = "the GPU cannot be used";
    for (fault, words, why) in [
        ("opening", cannot, "no CUDA-capable device"),
        ("first-run", cannot, "a batch of 1 has failed"),
        ("wrong", cannot, "not those of the CPU"),
        ("later", "the GPU has failed", "launch failure"),
        ("wrong-later", "the GPU has failed", "a known picture has changed"),
    ] {
        let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), format!("0,{fault}"))];
        let options = ClusterOptions {
            environment,
            ..ClusterOptions::single(&format!("gpu_{fault}"))
        };
        let cluster = Cluster::start(options.shard_flags(&["--device", "auto"])).await?;
        World::new(&cluster).await?;
        assert_eq!(cluster.status().await?.nodes[0].models[0].device, "cpu", "{fault}");
        let log = cluster.shard_process(0)?.log()?;
        let told = Vec::from_iter(log.lines().filter(|line| line.contains("GPU")));
        assert!(
            matches!(told[..], [line] if line.contains(words) && line.contains(why)),
            "{fault}: {told:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encoder_node_that_is_wrong_or_hangs_spoils_nothing() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("bad_encoders")).await?;
    let world = World::new(&cluster).await?;
    let wrong = cluster.start_encoder(0, "0,lies")?;
    let _hanging = cluster.start_encoder(1, "1,hangs")?;
    let both_have_failed = async |_: &Cluster, _| {
        for log in [wrong.log()?, cluster.shard_process(0)?.log()?] {
            ensure!(log.matches("a test picture is wrong").count() == 1, "{log}");
        }
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        let unanswered = admin::sum(&samples, "omma_encoder_offloaded_total", &[("outcome", "failed")]);
        unanswered
            .filter(|pictures| *pictures > 0.0)
            .context("all pictures were answered")
    };
    world
        .under_load(cluster.wait_until("both have failed", PATIENCE, both_have_failed))
        .await?;
    world.check().await
}
