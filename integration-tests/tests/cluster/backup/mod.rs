//! Runs `omma backup` and `omma restore` with a folder and with an object store: during writes, into another cluster, with
//! damaged files, and after interruptions.

mod arbitrary;
pub(crate) mod identity;
mod keep;
mod quotas;
mod restorable;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_client::Omma;
use omma_integration_tests::client::{by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::object_store::ObjectStore;
use omma_integration_tests::ports::free_port;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::AttributeValue;
use omma_proto::v1::attribute_value::Kind;
use serde_json::Value;

const COLLECTION: &str = "photos";
const DIMENSION: usize = 64;
const PATIENCE: Duration = Duration::from_secs(60);

/// Location of a test's backups.
pub(crate) struct Backups {
    folder: PathBuf,
    /// The object store, if the backups are not in a folder.
    store: Option<ObjectStore>,
}

impl Backups {
    pub(crate) fn in_folder(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            store: None,
        }
    }

    pub(crate) fn folder(&self, name: &str) -> PathBuf {
        self.store
            .as_ref()
            .map_or_else(|| self.folder.join(name), |store| store.folder(name))
    }

    /// The backup's location for the command line.
    pub(crate) fn place(&self, name: &str) -> Result<String> {
        match self.store {
            Some(_) => Ok(format!("s3://{}/{name}", ObjectStore::BUCKET)),
            None => Ok(text(&self.folder(name))?.to_owned()),
        }
    }

    /// Name of a file of the backup `name` in error messages.
    fn shown(&self, name: &str, file: &Path) -> Result<String> {
        Ok(format!(
            "{}/{}",
            self.place(name)?,
            text(Path::new(file.file_name().context("no name")?))?
        ))
    }

    pub(crate) fn omma(&self, cluster: &Cluster, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary("omma")?);
        command
            .args(["--json", "--endpoint", &format!("http://{}", cluster.address()?)])
            .args(arguments);
        command.envs(self.store.iter().flat_map(ObjectStore::environment));
        Ok(command)
    }

    async fn run(&self, cluster: &Cluster, arguments: &[&str]) -> Result<Output> {
        output(self.omma(cluster, arguments)?).await
    }

    pub(crate) async fn succeed(&self, cluster: &Cluster, arguments: &[&str]) -> Result<Value> {
        let output = self.run(cluster, arguments).await?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "{arguments:?}: {said}");
        serde_json::from_slice(&output.stdout).with_context(|| format!("{arguments:?} printed no JSON; {said}"))
    }

    /// Runs a command that must fail, and say `expected`.
    pub(crate) async fn fail(&self, cluster: &Cluster, arguments: &[&str], expected: &str) -> Result<()> {
        failed(&self.run(cluster, arguments).await?, expected).with_context(|| format!("{arguments:?}"))
    }
}

fn failed(output: &Output, expected: &str) -> Result<()> {
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        !output.status.success() && said.contains(expected),
        "{}, and not {expected:?}: {said}",
        output.status
    );
    Ok(())
}

async fn connect(cluster: &Cluster) -> Result<Omma> {
    Ok(Omma::connect(format!("http://{}", cluster.address()?)).await?)
}

/// Creates a collection with images of these ids.
async fn create(cluster: &Cluster, name: &str, ids: &[&str]) -> Result<()> {
    let client = cluster.client()?;
    client.create(name, Some(2)).await?;
    client
        .store(
            name,
            ids.iter().map(|id| vector_image(id, vec![1.0, 0.0])).collect(),
            PATIENCE,
        )
        .await?;
    Ok(())
}

async fn output(mut command: Command) -> Result<Output> {
    Ok(tokio::task::spawn_blocking(move || command.output()).await??)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path is no text")
}

fn parts(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder)?
        .map(|e| Ok(e?.path()))
        .collect::<Result<Vec<_>>>()?;
    let mut parts: Vec<_> = entries
        .into_iter()
        .filter(|p| p.extension().is_some_and(|e| e == "part"))
        .collect();
    parts.sort();
    Ok(parts)
}

fn flip(file: &Path) -> Result<()> {
    let mut bytes = std::fs::read(file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    Ok(std::fs::write(file, bytes)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_in_a_folder_is_restored_into_another_cluster() -> Result<()> {
    let folder = target_folder()?
        .join("cluster-data")
        .join(format!("backup-{}", std::process::id()));
    round_trip(&Backups::in_folder(&folder), "folder").await?;
    Ok(std::fs::remove_dir_all(folder)?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs a build of integration-tests/object-store"]
async fn a_backup_in_an_object_store_is_restored_into_another_cluster() -> Result<()> {
    let folder = target_folder()?
        .join("cluster-data")
        .join(format!("backup-s3-{}", std::process::id()));
    let backups = Backups {
        store: Some(ObjectStore::start(&folder, true).await?),
        folder: folder.clone(),
    };
    round_trip(&backups, "objects").await?;
    Ok(std::fs::remove_dir_all(folder)?)
}

async fn round_trip(backups: &Backups, name: &str) -> Result<()> {
    let seed = seed("backup");
    let source = Cluster::start(ClusterOptions::named(&format!("backup_source_{name}"))).await?;
    fill(&source, seed).await?;
    let taken = back_up_while_everything_changes(backups, &source, seed).await?;
    interrupt(backups, &source).await?;
    drop(source);
    restore_elsewhere(backups, name, &taken).await
}

async fn fill(source: &Cluster, seed: u64) -> Result<()> {
    let client = source.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let mut rng = generator(seed, 0);
    for batch in 0..8 {
        let image = |i| {
            let mut image = vector_image(&format!("fixed-{batch}-{i}"), unit_vector(&mut rng, DIMENSION));
            let value = AttributeValue {
                kind: Some(Kind::IntegerValue(i64::from(i))),
            };
            image.attributes = [("n".to_owned(), value)].into();
            image
        };
        client.put(COLLECTION, (0..200).map(image).collect()).await?;
    }
    Ok(())
}

/// Makes the backup "first" while images are added and older ones are deleted. Returns the command's output.
async fn back_up_while_everything_changes(backups: &Backups, source: &Cluster, seed: u64) -> Result<Value> {
    let client = source.client()?;
    let options = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: DIMENSION,
        writers: 4,
        seed,
    };
    let ingest = Ingest::begin(&client, &options);
    ingest.wait_for(200, PATIENCE).await?;
    let deleting = tokio::spawn(async move {
        for first in (0..200).step_by(4) {
            let of_each_batch = |i| (0..8).map(move |batch| format!("fixed-{batch}-{i}"));
            let ids: Vec<String> = (first..first + 4).flat_map(of_each_batch).collect();
            let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
            client.delete(COLLECTION, &ids).await?;
        }
        Ok::<_, tonic::Status>(())
    });
    let before = ingest.count();
    let taken = backups
        .succeed(source, &["backup", COLLECTION, "--to", &backups.place("first")?])
        .await?;
    let images = taken["images"].as_u64().context("no count")?;
    deleting.await??;
    ensure!(
        images >= before,
        "{images} images, and {before} were acknowledged before"
    );
    note!(
        "{images} images while {before} became {}, groups {}",
        ingest.count(),
        taken["groups"]
    );
    ingest.finish().await?;
    Ok(taken)
}

/// Checks that an unfinished backup cannot be restored, and that `omma backup` continues it.
async fn interrupt(backups: &Backups, source: &Cluster) -> Result<()> {
    let place = backups.place("quiet")?;
    let backup = ["backup", COLLECTION, "--to", &place];
    if let Some(store) = &backups.store {
        store.stop_after(10)?;
        let mut killed = backups.omma(source, &backup)?.spawn()?;
        let held = tokio::time::timeout(PATIENCE, async {
            while !store.holds_requests() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        held.await.context("the backup does not get as far as that")?;
        killed.kill()?;
        killed.wait()?;
        ensure!(!backups.folder("quiet").join("manifest.json").exists());
        store.go_on()?;
    }
    let taken = backups.succeed(source, &backup).await?;
    let again = backups.run(source, &backup).await?;
    ensure!(!again.status.success() && String::from_utf8_lossy(&again.stderr).contains("finished"));

    // Group 1 is complete, group 2 lacks its manifest, group 3 has a damaged part. There is also a partly written file.
    let quiet = backups.folder("quiet");
    std::fs::remove_file(quiet.join("manifest.json"))?;
    let refused = backups.run(source, &["restore", "--from", &place, "--as", "x"]).await?;
    ensure!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("not finished"));
    std::fs::remove_file(quiet.join("group-2.json"))?;
    let third = std::fs::read_to_string(quiet.join("group-3.json"))?;
    let damaged = quiet.join(
        third
            .split('"')
            .find(|word| word.starts_with("group-3-"))
            .context("no part")?,
    );
    flip(&damaged)?;
    let unfinished = quiet.join("group-2-00000.part#1");
    if backups.store.is_none() {
        std::fs::write(&unfinished, "half a part")?;
    }
    let resumed = backups.run(source, &backup).await?;
    let said = String::from_utf8_lossy(&resumed.stderr).into_owned();
    ensure!(
        resumed.status.success() && said.contains("group 1: ") && said.contains("are there already"),
        "{said}"
    );
    ensure!(said.contains(&backups.shown("quiet", &damaged)?), "{said}");
    ensure!(!said.contains("group 2: ") && !said.contains("group 3: "), "{said}");
    ensure!(!unfinished.exists());
    let resumed: Value = serde_json::from_slice(&resumed.stdout)?;
    ensure!(resumed["digest"] == taken["digest"], "{resumed} {taken}");
    Ok(())
}

/// Restores the backup "first" into a cluster with other numbers of nodes and groups.
async fn restore_elsewhere(backups: &Backups, name: &str, taken: &Value) -> Result<()> {
    let images = taken["images"].as_u64().context("no count")?;
    let named = ClusterOptions::named(&format!("backup_target_{name}"));
    let target = Cluster::start(ClusterOptions {
        shard_nodes: 1,
        groups: 5,
        replication: 1,
        ..named
    })
    .await?;
    let place = backups.place("first")?;
    let part = parts(&backups.folder("first"))?.pop().context("no part")?;
    flip(&part)?;
    let refused = backups
        .run(&target, &["restore", "--from", &place, "--as", "damaged"])
        .await?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    let shown = backups.shown("first", &part)?;
    ensure!(
        !refused.status.success() && said.contains(&shown) && said.contains("damaged"),
        "{said}"
    );
    flip(&part)?;

    let restore = ["restore", "--from", &place, "--as", "again"];
    let mut killed = backups.omma(&target, &restore)?.spawn()?;
    tokio::time::sleep(Duration::from_millis(250)).await;
    killed.kill()?;
    killed.wait()?;
    let resume = ["restore", "--from", &place, "--as", "again", "--resume"];
    let restored = backups.succeed(&target, &resume).await?;
    ensure!(restored["images"].as_u64() == Some(images));
    let other = backups
        .succeed(&target, &["backup", "again", "--to", &backups.place("again")?])
        .await?;
    ensure!(
        other["digest"] == taken["digest"] && other["images"] == taken["images"],
        "{other} {taken}"
    );
    ensure!(
        other["groups"].as_array().is_some_and(|groups| groups.len() == 5),
        "{other}"
    );
    ensure!(target.client()?.count("again").await? == images);
    changes_are_kept(backups, &target, &restore, images).await?;
    note!(
        "{name}: restored {images} images into 5 groups on one node: digest {}",
        taken["digest"]
    );
    Ok(())
}

/// Checks that a restore does not overwrite a collection that has changed since, unless `--resume` is given.
async fn changes_are_kept(backups: &Backups, target: &Cluster, restore: &[&str], images: u64) -> Result<()> {
    let client = target.client()?;
    let vector = unit_vector(&mut generator(seed("backup_live"), 1), DIMENSION);
    let first = client.search("again", by_vector(&vector), 2).await?;
    let [deleted, changed] = ids(&first)[..] else {
        bail!("{first:?}")
    };
    client.delete("again", &[deleted]).await?;
    client.put("again", vec![vector_image(changed, vector.clone())]).await?;
    let refused = backups.run(target, restore).await?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(
        refused.status.code() == Some(1) && said.contains("--as") && said.contains("--resume"),
        "{said}"
    );
    ensure!(client.count("again").await? == images - 1, "a deleted image is back");
    let now = client.search("again", by_vector(&vector), 1).await?;
    ensure!(
        ids(&now) == [changed] && now.hits[0].score > 0.999,
        "a changed image is as before: {now:?}"
    );
    Ok(())
}

/// Location of the backup, the store, more environment variables, the expected exit code, and a part of the expected error.
type Case<'a> = (&'a str, &'a ObjectStore, &'a [(&'a str, &'a str)], i32, &'a str);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs a build of integration-tests/object-store"]
async fn an_object_store_that_does_not_do_it_is_a_clear_error() -> Result<()> {
    let folder = target_folder()?
        .join("cluster-data")
        .join(format!("backup-errors-{}", std::process::id()));
    let plain = folder.join("plain");
    let secure = folder.join("secure");
    let store = ObjectStore::start(&plain, false).await?;
    let secure = ObjectStore::start(&secure, true).await?;
    let here = "s3://backups/x";
    let there = "s3://missing/x";
    let nobody = format!("http://127.0.0.1:{}", free_port()?);
    let cases: [Case<'_>; 9] = [
        (
            here,
            &store,
            &[],
            1,
            "s3://backups/x/manifest.json: the place is wrong, or the backup was not finished",
        ),
        (
            there,
            &store,
            &[],
            1,
            "there is no bucket \"missing\" at http://127.0.0.1:",
        ),
        (
            here,
            &store,
            &[("AWS_SECRET_ACCESS_KEY", "other")],
            1,
            "(SignatureDoesNotMatch): check AWS_ACCESS_KEY_ID",
        ),
        (
            here,
            &store,
            &[("AWS_ACCESS_KEY_ID", "other")],
            1,
            "(NotSignedUp): check AWS_ACCESS_KEY_ID",
        ),
        (here, &store, &[("AWS_SECRET_ACCESS_KEY", "")], 1, "SecretAccessKey"),
        (
            here,
            &store,
            &[("AWS_ENDPOINT_URL", nobody.as_str())],
            3,
            "cannot be reached: Connection refused",
        ),
        (
            here,
            &store,
            &[("AWS_ENDPOINT_URL", "http://192.0.2.1:9000")],
            1,
            "AWS_ALLOW_HTTP=true",
        ),
        (here, &secure, &[("AWS_CA_BUNDLE", "")], 3, "certificate"),
        ("gs://backups/x", &store, &[], 2, "s3://BUCKET/PREFIX"),
    ];
    for (place, store, variables, code, hint) in cases {
        for arguments in [
            ["restore", "--from", place, "--as", "y"],
            ["backup", "y", "--to", place, "--json"],
        ] {
            // A new backup may be made at a location without one.
            if hint.contains("not finished") && arguments[0] == "backup" {
                continue;
            }
            let mut command = Command::new(binary("omma")?);
            command
                .args(arguments)
                .envs(store.environment())
                .envs(variables.iter().copied());
            let output = output(command).await?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.code() == Some(code) && said.contains(hint),
                "{arguments:?} {variables:?}: {said}"
            );
        }
    }
    Ok(std::fs::remove_dir_all(folder)?)
}
