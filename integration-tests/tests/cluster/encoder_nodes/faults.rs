//! After any kind of GPU failure, the node keeps working, all embeddings are correct, and the failure is logged once.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn the_cpu_takes_over_from_the_gpu_of_a_shard_node() -> Result<()> {
    let unusable = "the GPU cannot be used";
    for (fault, message, cause) in [
        ("opening", unusable, "no CUDA-capable device"),
        ("first-run", unusable, "a batch of 1 has failed"),
        ("wrong", unusable, "differ from the CPU"),
        ("later", "the GPU has failed", "launch failure"),
        ("wrong-later", "the GPU has failed", "a known image has changed"),
    ] {
        let environment = vec![("OMMA_SIMULATED_GPU".to_owned(), format!("0,{fault}"))];
        let options = ClusterOptions {
            environment,
            ..ClusterOptions::single(&format!("gpu_{fault}"))
        };
        let cluster = Cluster::start(options.shard_flags(&["--device", "auto"])).await?;
        Fixture::new(&cluster).await?;
        let status = cluster.wait_converged(TIMEOUT).await?;
        assert_eq!(status.nodes[0].models[0].device, "cpu", "{fault}");
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        assert_eq!(
            admin::sum(&samples, "omma_model_cpu_fallback", &[]),
            Some(1.0),
            "{fault}"
        );
        assert_eq!(
            admin::sum(&samples, "omma_model_device_info", &[("device", "cpu")]),
            Some(1.0),
            "{fault}"
        );
        let log = cluster.shard_process(0)?.log()?;
        let gpu_lines: Vec<_> = log.lines().filter(|line| line.contains("GPU")).collect();
        assert!(
            matches!(gpu_lines[..], [line] if line.contains(message) && line.contains(cause)),
            "{fault}: {gpu_lines:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn incorrect_or_hanging_encoder_node_causes_no_bad_embeddings() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("bad_encoders")).await?;
    let fixture = Fixture::new(&cluster).await?;
    let faulty_encoder = cluster.start_encoder(0, "0,lies")?;
    let _hanging_encoder = cluster.start_encoder(1, "1,hangs")?;
    let both_have_failed = async |_: &Cluster, _| {
        for log in [faulty_encoder.log()?, cluster.shard_process(0)?.log()?] {
            ensure!(log.matches("a test image is wrong").count() == 1, "{log}");
        }
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        let failed_count = admin::sum(&samples, "omma_encoder_offloaded_total", &[("outcome", "failed")]);
        failed_count
            .filter(|count| *count > 0.0)
            .context("no offloaded image has failed")
    };

    fixture
        .under_load(cluster.wait_until("both have failed", TIMEOUT, both_have_failed))
        .await?;
    fixture.check().await?;

    // A node that has no GPU has not fallen back from one.
    let samples = admin::metrics(cluster.admin_ports()[0]).await?;
    assert_eq!(admin::sum(&samples, "omma_model_cpu_fallback", &[]), Some(0.0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: the node retries its GPU for a minute"]
async fn nightly_an_encoder_node_exits_if_its_gpu_does_not_recover() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("broken_gpu")).await?;
    let healthy = cluster.start_encoder(0, SIMULATED_GPU)?;
    let broken = cluster.start_encoder(1, "0,later")?;

    let has_exited = async |_: &Cluster, _| broken.exit_status().context("it is still running");
    let status = cluster.wait_until("the node exits", 5 * TIMEOUT, has_exited).await?;
    let log = broken.log()?;
    ensure!(status.code() == Some(1), "{status}");
    ensure!(log.contains("the GPU does not recover (CUDA failure 719"), "{log}");
    ensure!(healthy.exit_status().is_none(), "the healthy node has exited");
    Ok(())
}
