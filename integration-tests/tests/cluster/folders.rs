//! Runs `omma index` and `omma search` against a real server, with typical folders and tables.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::watchdog::Watchdog;
use serde_json::{Value, json};
use tokio::time::sleep;

struct Shell {
    endpoint: String,
    working_dir: PathBuf,
}

impl Shell {
    /// Builds an `omma` command with JSON output, which runs in the working directory.
    fn command(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(arguments)
            .args(["--json", "--endpoint", &self.endpoint])
            .current_dir(&self.working_dir);
        command.env("OMMA_CACHE", self.working_dir.join("cache"));
        Ok(command)
    }

    /// Runs `omma`, and returns its JSON output and exit code. Fails if it panics.
    async fn omma(&self, arguments: &[&str]) -> Result<(Value, Option<i32>)> {
        let mut command = self.command(arguments)?;
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let response = if output.stdout.is_empty() {
            Value::Null
        } else {
            serde_json::from_slice(&output.stdout)?
        };
        ensure!(
            output.status.code() != Some(101),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok((response, output.status.code()))
    }

    fn path(&self, name: &str) -> Result<PathBuf> {
        let path = self.working_dir.join(name);
        std::fs::create_dir_all(path.parent().context("the path has no parent")?)?;
        Ok(path)
    }

    fn write_image(&self, name: &str, seed: u64) -> Result<()> {
        Ok(std::fs::write(self.path(name)?, png(&draw(seed, 240, 160))?)?)
    }
}

/// Returns the values of the given keys of a report, as an array.
fn select(report: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| report[*name].clone()).collect()
}

fn hits(response: &Value) -> Vec<&str> {
    response["hits"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|hit| hit["id"].as_str())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_typical_folders_and_tables() -> Result<()> {
    let options = ClusterOptions::single("folders").shard_flags(&["--max-image-pixels", "70000"]);
    let cluster = Cluster::start(options).await?;
    let working_dir = target_folder()?
        .join("cluster-data")
        .join(format!("folders-{}", std::process::id()));
    std::fs::create_dir_all(&working_dir)?;
    let _watchdog = Watchdog::start(&working_dir)?;
    let shell = Shell {
        endpoint: format!("http://{}", cluster.address()?),
        working_dir,
    };
    check_name_collisions(&shell).await?;
    check_mixed_folder(&shell).await?;
    check_attribute_table(&shell).await?;
    check_single_files(&shell).await?;
    check_interruptions(&cluster, &shell).await?;
    check_pruning(&shell).await
}

/// Kills the client, then the server, during `omma index`. At the end, the collection has exactly the folder's images.
async fn check_interruptions(cluster: &Cluster, shell: &Shell) -> Result<()> {
    let names: Vec<String> = (0..200).map(|n| format!("{n:03}.png")).collect();
    for (name, seed) in names.iter().zip(1000..) {
        shell.write_image(&format!("many/{name}"), seed)?;
    }
    let index = || {
        Ok::<_, anyhow::Error>(
            shell
                .command(&["index", "many", "-c", "many"])?
                .stdout(Stdio::null())
                .spawn()?,
        )
    };
    let client = cluster.client()?;
    let wait_for_count = async |min_count: u64| {
        let is_reached = async || client.count("many").await.is_ok_and(|count| count >= min_count);
        let started_at = Instant::now();
        while !is_reached().await {
            ensure!(
                started_at.elapsed() < Duration::from_secs(60),
                "{min_count} images were not stored in time"
            );
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    };

    let mut child = index()?;
    wait_for_count(30).await?;
    child.kill()?;
    child.wait()?;
    let mut child = index()?;
    wait_for_count(100).await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    ensure!(
        tokio::task::spawn_blocking(move || child.wait()).await??.success(),
        "it did not wait for the server"
    );

    let (listing, _) = shell.omma(&["list", "-c", "many", "-n", "0"]).await?;
    let ids = listing["images"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|image| image["id"].as_str());
    ensure!(ids.eq(names.iter().map(String::as_str)), "{listing}");
    Ok(())
}

/// Two cameras use the same file names for different images.
async fn check_name_collisions(shell: &Shell) -> Result<()> {
    shell.write_image("camera-a/IMG_0001.png", 1)?;
    shell.write_image("camera-b/IMG_0001.png", 2)?;
    ensure!(shell.omma(&["index", "camera-a", "-c", "cards"]).await?.1 == Some(0));
    ensure!(
        shell.omma(&["index", "camera-b", "-c", "cards"]).await?.1 == Some(1),
        "an image from another folder was overwritten"
    );

    let (report, code) = shell
        .omma(&["index", "camera-b", "-c", "cards", "--prefix", "camera-b/"])
        .await?;
    ensure!(code == Some(0) && report["created"] == 1, "{report}");
    // A changed image of the same folder may replace the old version.
    shell.write_image("camera-a/IMG_0001.png", 3)?;
    let (report, _) = shell.omma(&["index", "camera-a", "-c", "cards"]).await?;
    ensure!(select(&report, &["created", "replaced"]) == json!([0, 1]), "{report}");
    ensure!(shell.omma(&["collection", "get", "-c", "cards"]).await?.0["image_count"] == 2);
    Ok(())
}

/// Indexes a folder with symbolic links, NAS thumbnails, long paths, and oversized and unreadable images.
async fn check_mixed_folder(shell: &Shell) -> Result<()> {
    let long_path = format!("mixed/{}/船.png", ["写真の長い名前のフォルダーです"; 6].join("/"));
    shell.write_image(&long_path, 4)?;
    shell.write_image("mixed/@eaDir/a.png/SYNOPHOTO_THUMB_M.png", 5)?;
    shell.write_image("other-disk/b.png", 6)?;
    std::fs::write(shell.path("mixed/large.png")?, png(&draw(7, 400, 300))?)?;
    std::fs::write(shell.path("mixed/IMG_1.PSD")?, b"8BPS\0\x01")?;
    std::os::unix::fs::symlink("../other-disk", shell.path("mixed/linked")?)?;
    std::os::unix::fs::symlink("..", shell.path("mixed/loop")?)?;

    let (report, code) = shell.omma(&["index", "mixed", "-c", "mixed"]).await?;
    let unreadable = json!([{ "id": "IMG_1.PSD", "format": "Photoshop" }]);
    ensure!(code == Some(1) && report["unreadable"] == unreadable, "{report}");
    ensure!(
        select(&report, &["images", "created", "scaled_down"]) == json!([4, 3, 1]),
        "{report}"
    );

    let (response, _) = shell
        .omma(&["search", "mixed/large.png", "-c", "mixed", "-k", "1"])
        .await?;
    ensure!(hits(&response) == ["large.png"], "{response}");
    let (response, _) = shell.omma(&["search", &long_path, "-c", "mixed", "-k", "1"]).await?;
    ensure!(
        hits(&response)
            .first()
            .is_some_and(|id| id.starts_with('~') && id.ends_with("/船.png")),
        "{response}"
    );
    Ok(())
}

async fn check_attribute_table(shell: &Shell) -> Result<()> {
    shell.write_image("shop/boat.png", 8)?;
    shell.write_image("shop/house.png", 9)?;
    let table = "id;sku;price;taken\nboat.png;00417;1,5;2024-05-01 12:30:00\nhouse.png;00418;n/a;2023:05:01 12:30:00\n";
    std::fs::write(shell.path("table.csv")?, table)?;
    let (report, code) = shell
        .omma(&["index", "shop", "-c", "shop", "--attributes", "table.csv"])
        .await?;
    ensure!(code == Some(0) && report["created"] == 2, "{report}");

    for filter in ["sku = '00417'", "price < 10", "taken >= 2024-01-01"] {
        let (response, _) = shell
            .omma(&["search", "shop/house.png", "-c", "shop", "--where", filter])
            .await?;
        ensure!(hits(&response) == ["boat.png"], "{filter}: {response}");
    }

    let (response, _) = shell
        .omma(&["search", "shop/house.png", "-c", "shop", "--where", "prize < 10"])
        .await?;
    ensure!(
        response["nothing_found"]
            .as_str()
            .is_some_and(|explanation| explanation.contains("attribute prize"))
    );
    Ok(())
}

/// Checks that individually indexed files cannot share an ID, and that a later run over their folder recognizes them.
/// If all files of the folder were replaced, `--prune` deletes nothing.
async fn check_single_files(shell: &Shell) -> Result<()> {
    for (name, seed) in [("a/1", 20), ("b/1", 21), ("b/2", 22)] {
        shell.write_image(&format!("cards/{name}.png"), seed)?;
    }
    let (_, code) = shell
        .omma(&["index", "cards/a/1.png", "cards/b/1.png", "-c", "single"])
        .await?;
    ensure!(code == Some(2), "two files under one id");
    ensure!(
        shell
            .omma(&["index", "cards/a/1.png", "cards/b/2.png", "-c", "single"])
            .await?
            .1
            == Some(0)
    );

    let (report, _) = shell.omma(&["index", "cards/a", "-c", "single", "--prune"]).await?;
    ensure!(select(&report, &["unchanged", "deleted"]) == json!([1, 0]), "{report}");
    std::fs::rename(shell.path("cards/a/1.png")?, shell.path("cards/away.png")?)?;
    shell.write_image("cards/a/3.png", 23)?;
    let (report, code) = shell.omma(&["index", "cards/a", "-c", "single", "--prune"]).await?;
    ensure!(
        code == Some(1) && select(&report, &["created", "deleted"]) == json!([1, 0]),
        "{report}"
    );

    let (listing, _) = shell.omma(&["list", "-c", "single"]).await?;
    ensure!(listing["images"].as_array().map(Vec::len) == Some(3), "{listing}");
    let (_, code) = shell.omma(&["delete", "-c", "single", "--where", "prize != 3"]).await?;
    ensure!(code == Some(1), "a misspelled attribute must not delete all images");
    let (listing, _) = shell.omma(&["list", "-c", "single"]).await?;
    ensure!(listing["images"].as_array().map(Vec::len) == Some(3), "{listing}");
    Ok(())
}

async fn check_pruning(shell: &Shell) -> Result<()> {
    let index = async |flags: &[&str]| shell.omma(&[&["index", "album", "-c", "album"], flags].concat()).await;
    for (name, seed) in [("boat", 10), ("house", 11), ("tree", 12)] {
        shell.write_image(&format!("album/{name}.png"), seed)?;
    }
    index(&[]).await?;
    std::fs::remove_file(shell.path("album/boat.png")?)?;
    std::fs::rename(shell.path("album/house.png")?, shell.path("album/home.png")?)?;

    let (report, _) = index(&[]).await?;
    ensure!(report["missing"] == json!(["boat.png", "house.png"]), "{report}");
    let (report, _) = index(&["--prune"]).await?;
    ensure!(select(&report, &["unchanged", "deleted"]) == json!([2, 2]), "{report}");

    // The folder is empty, as if its disk were not mounted.
    let album = shell.path("album")?;
    std::fs::rename(&album, shell.path("away")?)?;
    std::fs::create_dir(&album)?;
    let (report, code) = index(&["--prune"]).await?;
    ensure!(code == Some(1) && report["deleted"] == 0, "{report}");

    let (report, code) = index(&["--prune=most"]).await?;
    ensure!(
        code == Some(1) && report["deleted"] == 0,
        "an empty folder deletes nothing: {report}"
    );
    Ok(())
}
