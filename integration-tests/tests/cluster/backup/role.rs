//! The backup role is enough to back up a cluster, and cannot change it.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;

use super::identity::parse_output;
use super::{COLLECTION, TIMEOUT, check_failure, create, output};

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_role_backs_up_everything_and_changes_nothing() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("backup_role").secured()).await?;
    let secrets = cluster.secrets()?;
    let folder = tempfile::tempdir()?;
    create(&cluster, COLLECTION, &["1"]).await?;
    let run = async |key: &str, line: &str| {
        let mut command = Command::new(binary("omma")?);
        command
            .current_dir(folder.path())
            .env("OMMA_ENDPOINT", format!("https://{}", cluster.address()?))
            .env("OMMA_CA", secrets.file("ca.pem"))
            .env("OMMA_API_KEY", key)
            .arg("--json")
            .args(line.split(' '));
        output(command).await
    };

    let new_key = parse_output(&run(secrets.key(), "keys new nightly --roles backup --collections *").await?)?;
    let key = new_key["key"].as_str().context("no key")?;
    let line = new_key["line"].as_str().context("no line")?;
    let old_lines = std::fs::read_to_string(secrets.file("keys"))?;
    std::fs::write(secrets.file("keys"), format!("{old_lines}\n{line}\n"))?;
    let back_up = async |_: &Cluster, _| parse_output(&run(key, "backup --all --to saved").await?);
    let report = cluster.wait_until("the new key is accepted", TIMEOUT, back_up).await?;
    ensure!(report["images"] == 1, "{report}");

    for line in [
        "delete -c photos 1",
        "collection delete -c photos",
        "restore --from saved --resume",
    ] {
        check_failure(&run(key, line).await?, "needs the role").context(line)?;
    }
    Ok(())
}
