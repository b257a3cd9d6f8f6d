//! Neither the ports nor the files of a server give strangers access to its data.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::admin;
use omma_integration_tests::client::{Client, channel, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::secrets::Secrets;

use crate::home::{Home, TIMEOUT};
use crate::observability::until;
use crate::serve::wait_for_log;

const COLLECTION: &str = "confidential";

/// Returns the IPv4 ports on which `process` listens.
fn listening_ports(process: &Process) -> Result<BTreeSet<u16>> {
    const LISTENING: &str = "0A";
    let pid = process.pid().context("the process is not running")?;
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    let targets: BTreeSet<_> = descriptors.flat_map(|entry| entry.path().read_link()).collect();

    let mut ports = BTreeSet::new();
    for line in std::fs::read_to_string(format!("/proc/{pid}/net/tcp"))?.lines() {
        let fields: Vec<_> = line.split_whitespace().collect();
        if let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = fields[..]
            && targets.contains(Path::new(&format!("socket:[{inode}]")))
        {
            let (_, port) = local.split_once(':').context("no port")?;
            ports.insert(u16::from_str_radix(port, 16)?);
        }
    }
    Ok(ports)
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_opens_a_shard_port_only_on_request_and_never_past_authentication() -> Result<()> {
    let home = Home::start("shard-port").await?;
    let address = home.endpoint.trim_start_matches("http://");
    let secrets = Secrets::new(&home.folder)?;
    let client = Client::with_key(channel(address)?, secrets.key())?;
    client.create(COLLECTION, Some(2)).await?;
    let public_ports = listening_ports(&home.server)?;
    ensure!(public_ports.len() == 1, "{public_ports:?}");

    let shard_port = free_port()?;
    let listen = format!("--shard-listen=127.0.0.1:{shard_port}");
    let keys = format!("--api-keys={}", secrets.file("keys").display());
    let passed_keys = format!("--coordinator-flag={}", keys.trim_start_matches('-'));
    let peer_flags = secrets.peer_flags("shard");
    let mut with_tls = vec![&*listen, &keys];
    with_tls.extend(peer_flags.iter().map(String::as_str));

    // Each start also finds the previous address of the node in the metadata.
    let runs = [
        (vec![&*listen], true),
        (vec![&listen, &keys, "--insecure-plaintext"], false),
        (with_tls, true),
        (vec![&listen, &passed_keys], false),
    ];
    for (run, (flags, is_open)) in runs.into_iter().enumerate() {
        home.server.terminate(TIMEOUT)?;
        home.server.start_with(&flags)?;
        wait_for_log(&home.server, "Omma is listening at", run + 2).await?;

        let mut expected_ports = public_ports.clone();
        expected_ports.extend(is_open.then_some(shard_port));
        ensure!(listening_ports(&home.server)? == expected_ports, "{flags:?}");
        let image = vector_image(&run.to_string(), vec![1.0, 0.0]);
        client.store(COLLECTION, vec![image], TIMEOUT).await?;
        ensure!(client.all_images(COLLECTION).await?.len() == run + 1);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secured_cluster_hides_names_in_metrics_and_keeps_its_files_private() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("closed_admin_port").secured()).await?;
    cluster.client()?.create(COLLECTION, Some(2)).await?;
    let image = vector_image("a", vec![1.0, 0.0]);
    cluster.client()?.store(COLLECTION, vec![image], TIMEOUT).await?;
    for port in cluster.admin_ports() {
        let (_, metrics) = admin::get(port, "/metrics").await?;
        ensure!(
            metrics.contains("omma_rpc_requests_total") && !metrics.contains(COLLECTION),
            "{metrics}"
        );
    }

    // The first release left its data folders readable.
    let data_folder = cluster.data_folder(0)?;
    let mut paths = vec![data_folder.to_owned()];
    for process in [cluster.shard_process(0)?, cluster.coordinator_process(0)?] {
        process.kill();
    }
    paths.extend(std::fs::read_dir(data_folder)?.flatten().map(|entry| entry.path()));
    for path in &paths {
        let mode = path.metadata()?.permissions().mode();
        ensure!(mode & 0o077 == 0, "{} has the mode {mode:o}", path.display());
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode | 0o055))?;
    }

    for process in [cluster.shard_process(0)?, cluster.coordinator_process(0)?] {
        process.start_with(&["--metrics-names=everyone"])?;
    }
    for port in cluster.admin_ports() {
        let has_name = async || {
            ensure!(admin::get(port, "/metrics").await?.1.contains(COLLECTION));
            Ok(())
        };
        until("the metrics name the collection", has_name).await?;
    }
    for path in &paths {
        ensure!(path.metadata()?.permissions().mode() & 0o077 == 0, "{}", path.display());
    }
    Ok(())
}
