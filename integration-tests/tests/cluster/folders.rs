//! Runs `omma index` and `omma search` against a real server, with typical folders and tables.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::pictures::{draw, png};
use omma_integration_tests::watchdog::Watchdog;
use serde_json::{Value, json};
use tokio::time::sleep;

struct Shell {
    endpoint: String,
    disk: PathBuf,
}

impl Shell {
    /// `omma WORDS --json`. Paths are relative to the disk.
    fn command(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(words)
            .args(["--json", "--endpoint", &self.endpoint])
            .current_dir(&self.disk);
        command.env("OMMA_CACHE", self.disk.join("cache"));
        Ok(command)
    }

    /// The output of `omma WORDS --json`, and its exit code.
    async fn omma(&self, words: &[&str]) -> Result<(Value, Option<i32>)> {
        let mut command = self.command(words)?;
        let run = tokio::task::spawn_blocking(move || command.output()).await??;
        let answer = if run.stdout.is_empty() {
            Value::Null
        } else {
            serde_json::from_slice(&run.stdout)?
        };
        ensure!(
            run.status.code() != Some(101),
            "{}",
            String::from_utf8_lossy(&run.stderr)
        );
        Ok((answer, run.status.code()))
    }

    fn path(&self, name: &str) -> Result<PathBuf> {
        let path = self.disk.join(name);
        std::fs::create_dir_all(path.parent().context("a file has a folder")?)?;
        Ok(path)
    }

    fn picture(&self, name: &str, seed: u64) -> Result<()> {
        Ok(std::fs::write(self.path(name)?, png(&draw(seed, 240, 160))?)?)
    }
}

/// The fields `names` of a report.
fn some(report: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| report[*name].clone()).collect()
}

fn hits(answer: &Value) -> Vec<&str> {
    answer["hits"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|hit| hit["id"].as_str())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_and_tables_as_people_have_them() -> Result<()> {
    let options = ClusterOptions::single("folders").shard_flags(&["--max-image-pixels", "70000"]);
    let cluster = Cluster::start(options).await?;
    let disk = target_folder()?
        .join("cluster-data")
        .join(format!("folders-{}", std::process::id()));
    std::fs::create_dir_all(&disk)?;
    let _watchdog = Watchdog::over(&disk)?;
    let shell = Shell {
        endpoint: format!("http://{}", cluster.address()?),
        disk,
    };
    cameras(&shell).await?;
    mixed_folder(&shell).await?;
    tables(&shell).await?;
    single_files(&shell).await?;
    killed(&cluster, &shell).await?;
    gone(&shell).await
}

/// Kills the client, then the server, during `omma index`. At the end, the collection has exactly the folder's pictures.
async fn killed(cluster: &Cluster, shell: &Shell) -> Result<()> {
    let names: Vec<String> = (0..200).map(|n| format!("{n:03}.png")).collect();
    for (name, seed) in names.iter().zip(1000..) {
        shell.picture(&format!("many/{name}"), seed)?;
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
    let stored = async |least: u64| {
        let enough = async || client.count("many").await.is_ok_and(|count| count >= least);
        let begun = Instant::now();
        while !enough().await {
            ensure!(
                begun.elapsed() < Duration::from_secs(60),
                "{least} pictures are not stored"
            );
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    };
    let mut run = index()?;
    stored(30).await?;
    run.kill()?;
    run.wait()?;
    let mut run = index()?;
    stored(100).await?;
    cluster.kill(0)?;
    cluster.restart(0)?;
    ensure!(
        tokio::task::spawn_blocking(move || run.wait()).await??.success(),
        "it did not wait for the server"
    );
    let (listed, _) = shell.omma(&["list", "-c", "many", "-n", "0"]).await?;
    let ids = listed["images"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|image| image["id"].as_str());
    ensure!(ids.eq(names.iter().map(String::as_str)), "{listed}");
    Ok(())
}

/// Two cameras use the same file names for different pictures.
async fn cameras(shell: &Shell) -> Result<()> {
    shell.picture("camera-a/IMG_0001.png", 1)?;
    shell.picture("camera-b/IMG_0001.png", 2)?;
    ensure!(shell.omma(&["index", "camera-a", "-c", "cards"]).await?.1 == Some(0));
    ensure!(
        shell.omma(&["index", "camera-b", "-c", "cards"]).await?.1 == Some(1),
        "it replaced another folder's"
    );
    let (report, code) = shell
        .omma(&["index", "camera-b", "-c", "cards", "--prefix", "camera-b/"])
        .await?;
    ensure!(code == Some(0) && report["created"] == 1, "{report}");
    // A changed picture of the same folder may replace the old version.
    shell.picture("camera-a/IMG_0001.png", 3)?;
    let (report, _) = shell.omma(&["index", "camera-a", "-c", "cards"]).await?;
    ensure!(some(&report, &["created", "replaced"]) == json!([0, 1]), "{report}");
    ensure!(shell.omma(&["collection", "get", "cards"]).await?.0["image_count"] == 2);
    Ok(())
}

/// Folders with links, thumbnails of a NAS, long paths, and pictures that are too large or unreadable.
async fn mixed_folder(shell: &Shell) -> Result<()> {
    let long = format!("mixed/{}/船.png", ["写真の長い名前のフォルダーです"; 6].join("/"));
    shell.picture(&long, 4)?;
    shell.picture("mixed/@eaDir/a.png/SYNOPHOTO_THUMB_M.png", 5)?;
    shell.picture("other-disk/b.png", 6)?;
    std::fs::write(shell.path("mixed/large.png")?, png(&draw(7, 400, 300))?)?;
    std::fs::write(shell.path("mixed/IMG_1.PSD")?, b"8BPS\0\x01")?;
    std::os::unix::fs::symlink("../other-disk", shell.path("mixed/linked")?)?;
    std::os::unix::fs::symlink("..", shell.path("mixed/loop")?)?;
    let (report, code) = shell.omma(&["index", "mixed", "-c", "mixed"]).await?;
    let unreadable = json!([{ "id": "IMG_1.PSD", "format": "Photoshop" }]);
    ensure!(code == Some(1) && report["unreadable"] == unreadable, "{report}");
    ensure!(
        some(&report, &["pictures", "created", "scaled_down"]) == json!([4, 3, 1]),
        "{report}"
    );
    let (found, _) = shell
        .omma(&["search", "mixed/large.png", "-c", "mixed", "-k", "1"])
        .await?;
    ensure!(hits(&found) == ["large.png"], "{found}");
    let (found, _) = shell.omma(&["search", &long, "-c", "mixed", "-k", "1"]).await?;
    ensure!(
        hits(&found)
            .first()
            .is_some_and(|id| id.starts_with('~') && id.ends_with("/船.png")),
        "{found}"
    );
    Ok(())
}

async fn tables(shell: &Shell) -> Result<()> {
    shell.picture("shop/boat.png", 8)?;
    shell.picture("shop/house.png", 9)?;
    let table = "id;sku;price;taken\nboat.png;00417;1,5;2024-05-01 12:30:00\nhouse.png;00418;n/a;2023:05:01 12:30:00\n";
    std::fs::write(shell.path("table.csv")?, table)?;
    let (report, code) = shell
        .omma(&["index", "shop", "-c", "shop", "--attributes", "table.csv"])
        .await?;
    ensure!(code == Some(0) && report["created"] == 2, "{report}");
    for filter in ["sku = '00417'", "price < 10", "taken >= 2024-01-01"] {
        let (found, _) = shell
            .omma(&["search", "shop/house.png", "-c", "shop", "--where", filter])
            .await?;
        ensure!(hits(&found) == ["boat.png"], "{filter}: {found}");
    }
    let (found, _) = shell
        .omma(&["search", "shop/house.png", "-c", "shop", "--where", "prize < 10"])
        .await?;
    ensure!(
        found["nothing_found"]
            .as_str()
            .is_some_and(|why| why.contains("attribute prize"))
    );
    Ok(())
}

/// Two single files cannot have the same id, and a later run over their folder recognises them. If all files of the folder were
/// replaced, `--prune` deletes nothing.
async fn single_files(shell: &Shell) -> Result<()> {
    for (name, seed) in [("a/1", 20), ("b/1", 21), ("b/2", 22)] {
        shell.picture(&format!("cards/{name}.png"), seed)?;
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
    ensure!(some(&report, &["unchanged", "deleted"]) == json!([1, 0]), "{report}");
    std::fs::rename(shell.path("cards/a/1.png")?, shell.path("cards/away.png")?)?;
    shell.picture("cards/a/3.png", 23)?;
    let (report, code) = shell.omma(&["index", "cards/a", "-c", "single", "--prune"]).await?;
    ensure!(
        code == Some(1) && some(&report, &["created", "deleted"]) == json!([1, 0]),
        "{report}"
    );
    let (listed, _) = shell.omma(&["list", "-c", "single"]).await?;
    ensure!(listed["images"].as_array().map(Vec::len) == Some(3), "{listed}");
    let (_, code) = shell.omma(&["delete", "-c", "single", "--where", "prize != 3"]).await?;
    ensure!(code == Some(1), "a wrong name would delete all");
    let (listed, _) = shell.omma(&["list", "-c", "single"]).await?;
    ensure!(listed["images"].as_array().map(Vec::len) == Some(3), "{listed}");
    Ok(())
}

async fn gone(shell: &Shell) -> Result<()> {
    let index = async |more: &[&str]| shell.omma(&[&["index", "album", "-c", "album"], more].concat()).await;
    for (name, seed) in [("boat", 10), ("house", 11), ("tree", 12)] {
        shell.picture(&format!("album/{name}.png"), seed)?;
    }
    index(&[]).await?;
    std::fs::remove_file(shell.path("album/boat.png")?)?;
    std::fs::rename(shell.path("album/house.png")?, shell.path("album/home.png")?)?;
    let (report, _) = index(&[]).await?;
    ensure!(report["gone"] == json!(["boat.png", "house.png"]), "{report}");
    let (report, _) = index(&["--prune"]).await?;
    ensure!(some(&report, &["unchanged", "deleted"]) == json!([2, 2]), "{report}");

    // The folder is empty, as if its disk were missing.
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
