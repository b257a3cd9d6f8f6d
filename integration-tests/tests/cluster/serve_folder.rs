//! Tests `omma serve FOLDER`, which indexes and watches a folder, serves its originals, and upgrades the model.
//!
//! No test uses the model hub. A tiny model in the cache takes the place of SigLIP 2.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, SearchOptions, query};
use omma_common::models::SIGLIP2;
use omma_integration_tests::admin;
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use tokio::time::{Instant, sleep};

use crate::home::{TIMEOUT, copy_model, wait_for_log};

const COLLECTION: &str = "photos";
const IMAGE_COUNT: u64 = 4;
const WATCHING: &str = "Watching the folder";
const FALLBACK: &str = "Searches use the built-in model";

/// A user's machine, with images in the folder `pictures`, an empty cache, and no access to the hub.
struct Machine {
    folder: PathBuf,
    grpc_address: String,
    http_address: String,
    environment: Vec<(String, String)>,
    _watchdog: Watchdog,
}

impl Machine {
    fn new(name: &str) -> Result<Self> {
        let folder = target_folder()?.join(format!("cluster-data/serve-folder-{name}-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("pictures"))?;
        let mut machine = Self {
            grpc_address: format!("127.0.0.1:{}", free_port()?),
            http_address: format!("127.0.0.1:{}", free_port()?),
            environment: Vec::new(),
            _watchdog: Watchdog::start(&folder)?,
            folder: folder.clone(),
        };
        machine.set_variable("OMMA_CACHE", folder.join("cache").display());
        machine.set_variable("XDG_DATA_HOME", folder.join("share").display());
        machine.set_variable("HF_HUB_CACHE", folder.join("hub-cache").display());
        machine.set_variable("HF_ENDPOINT", "http://127.0.0.1:1");
        for number in 0..IMAGE_COUNT {
            machine.write_image(number)?;
        }
        Ok(machine)
    }

    fn set_variable(&mut self, name: &str, value: impl ToString) {
        self.environment.push((name.to_owned(), value.to_string()));
    }

    fn image_path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("pictures/{number}.jpg"))
    }

    fn write_image(&self, number: u64) -> Result<()> {
        Ok(std::fs::write(
            self.image_path(number),
            jpeg(&draw(number, 120, 90), 90)?,
        )?)
    }

    fn add_model_to_cache(&self) -> Result<()> {
        copy_model("siglip", &self.folder.join("cache/models").join(SIGLIP2.repository))
    }

    /// Starts `omma serve pictures`. Each `run_name` has its own log.
    async fn serve(&self, run_name: &str, flags: &[&str]) -> Result<Process> {
        let mut arguments = vec![
            "serve".to_owned(),
            self.folder.join("pictures").display().to_string(),
            format!("--listen={}", self.grpc_address),
            format!("--http={}", self.http_address),
            format!("--onnxruntime={}", onnxruntime().await?.display()),
        ];
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let log = self.folder.join(format!("{run_name}.log"));
        let server = Process::new(run_name.to_owned(), binary("omma")?, arguments, log, &self.folder);
        let server = server.environment(&self.environment);
        server.start()?;
        Ok(server)
    }

    async fn client(&self) -> Result<Omma> {
        Ok(Omma::connect(&format!("http://{}", self.grpc_address)).await?)
    }

    async fn wait_for_image_count(&self, expected: u64) -> Result<()> {
        let omma = self.client().await?;
        let started_at = Instant::now();
        loop {
            let count = omma.get_collection(COLLECTION).await?.image_count();
            if count == expected {
                return Ok(());
            }
            ensure!(started_at.elapsed() < TIMEOUT, "{count} images instead of {expected}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Runs a text search, and returns the name of the field that it used.
    async fn text_search_field(&self) -> Result<String> {
        let omma = self.client().await?;
        let response = omma
            .search(COLLECTION, query::text("dog", 1), &SearchOptions::default())
            .await?;
        response.fields.into_iter().next().context("the search used no field")
    }

    /// Runs `omma search` with a word that the built-in model does not know, and returns all its output.
    fn search_unknown_word(&self) -> Result<String> {
        let output = Command::new(binary("omma")?)
            .args(["search", "--text", "dog zorbix", "--endpoint", &self.grpc_address])
            .envs(self.environment.clone())
            .output()?;
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    }

    /// Requests a REST resource of the collection, which must exist.
    async fn get(&self, resource: &str) -> Result<String> {
        let (status, body) =
            admin::get(&self.http_address, &format!("/v1/collections/{COLLECTION}/{resource}")).await?;
        ensure!(status == 200, "{resource}: {status} {body}");
        Ok(body)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_hub_the_folder_is_indexed_watched_and_served() -> Result<()> {
    let machine = Machine::new("offline")?;
    let server = machine.serve("first", &[]).await?;
    wait_for_log(&server, WATCHING).await?;
    wait_for_log(&server, FALLBACK).await?;
    machine.wait_for_image_count(IMAGE_COUNT).await?;
    ensure!(machine.text_search_field().await? == "efficientnet-lite0");
    machine.get("images/0.jpg/original").await?;
    let advice = machine.search_unknown_word()?;
    ensure!(advice.contains("add-model"), "{advice}");

    machine.write_image(IMAGE_COUNT)?;
    machine.wait_for_image_count(IMAGE_COUNT + 1).await?;
    std::fs::remove_file(machine.image_path(IMAGE_COUNT))?;
    machine.wait_for_image_count(IMAGE_COUNT).await?;
    server.terminate(TIMEOUT)?;
    ensure!(server.log()?.matches(FALLBACK).count() == 1, "{}", server.log()?);

    // If most files vanish, their images are kept, and new files are still indexed.
    for number in 1..IMAGE_COUNT {
        std::fs::remove_file(machine.image_path(number))?;
    }
    let server = machine.serve("second", &["--builtin-only"]).await?;
    wait_for_log(&server, WATCHING).await?;
    machine.write_image(IMAGE_COUNT + 1)?;
    machine.wait_for_image_count(IMAGE_COUNT + 1).await?;
    ensure!(!server.log()?.contains("SigLIP"), "{}", server.log()?);
    server.terminate(TIMEOUT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_download_blocks_nothing_and_the_next_run_upgrades_the_model() -> Result<()> {
    let mut machine = Machine::new("upgrade")?;
    let unresponsive_hub = TcpListener::bind("127.0.0.1:0")?;
    machine.set_variable("HF_ENDPOINT", format!("http://{}", unresponsive_hub.local_addr()?));
    let server = machine.serve("interrupted", &[]).await?;
    wait_for_log(&server, "Downloading SigLIP 2 (1.5 GB").await?;
    wait_for_log(&server, WATCHING).await?;
    let activities = machine.get("activities").await?;
    ensure!(activities.contains("downloading_model"), "{activities}");
    machine.wait_for_image_count(IMAGE_COUNT).await?;
    let advice = machine.search_unknown_word()?;
    ensure!(advice.contains("already adding"), "{advice}");
    server.terminate(TIMEOUT)?;

    machine.add_model_to_cache()?;
    let server = machine.serve("resumed", &[]).await?;
    wait_for_log(&server, "SigLIP 2 is ready").await?;
    ensure!(machine.text_search_field().await? == SIGLIP2.name);
    server.terminate(TIMEOUT)?;

    // The server now has its own copy of the model, so it needs neither the cache nor the hub.
    std::fs::remove_dir_all(machine.folder.join("cache/models"))?;
    let server = machine.serve("upgraded", &[]).await?;
    wait_for_log(&server, WATCHING).await?;
    ensure!(machine.text_search_field().await? == SIGLIP2.name);
    ensure!(!server.log()?.contains("SigLIP"), "{}", server.log()?);
    server.terminate(TIMEOUT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_authentication_indexes_with_the_key_from_the_environment() -> Result<()> {
    let mut machine = Machine::new("keys")?;
    let output = Command::new(binary("omma")?)
        .args([
            "keys",
            "new",
            "owner",
            "--roles=read,write,admin",
            "--collections=*",
            "--json",
        ])
        .output()?;
    let credentials: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let keys_file = machine.folder.join("keys");
    std::fs::write(
        &keys_file,
        credentials["line"].as_str().context("no line for the keys file")?,
    )?;
    machine.set_variable("OMMA_API_KEYS", keys_file.display());

    let server = machine.serve("without-key", &["--builtin-only"]).await?;
    wait_for_log(&server, "set OMMA_API_KEY").await?;

    machine.set_variable("OMMA_API_KEY", credentials["key"].as_str().context("no key")?);
    let server = machine.serve("with-key", &["--builtin-only"]).await?;
    wait_for_log(&server, WATCHING).await?;
    server.terminate(TIMEOUT)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_folder_keeps_its_index_and_its_deleted_files_are_pruned() -> Result<()> {
    let mut machine = Machine::new("moved")?;
    machine.set_variable("OMMA_BUILTIN_ONLY", 1);
    let data_flag = format!("--data={}", machine.folder.join("index").display());
    let server = machine.serve("before", &[&data_flag]).await?;
    wait_for_log(&server, WATCHING).await?;
    machine.wait_for_image_count(IMAGE_COUNT).await?;
    server.terminate(TIMEOUT)?;

    let old_path = machine.folder.join("pictures").canonicalize()?;
    machine.folder.push("moved");
    std::fs::create_dir(&machine.folder)?;
    std::fs::rename(&old_path, machine.folder.join("pictures"))?;
    let moved_flag = format!("--moved-from={}", old_path.display());
    let server = machine.serve("after", &[&data_flag, &moved_flag]).await?;
    wait_for_log(&server, WATCHING).await?;
    std::fs::remove_file(machine.image_path(0))?;
    machine.wait_for_image_count(IMAGE_COUNT - 1).await?;
    server.terminate(TIMEOUT)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_collection_name_is_rejected_before_the_server_starts() -> Result<()> {
    let machine = Machine::new("invalid-name")?;
    let server = machine.serve("rejected", &["--collection=Holidays"]).await?;
    wait_for_log(&server, "the collection's name").await?;
    ensure!(!server.log()?.contains("listening"), "{}", server.log()?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn originals_and_progress_are_served_if_the_collection_is_an_alias() -> Result<()> {
    let mut machine = Machine::new("alias")?;
    let server = machine.serve("by-name", &["--builtin-only"]).await?;
    wait_for_log(&server, WATCHING).await?;
    machine.client().await?.set_alias("live", COLLECTION).await?;
    server.terminate(TIMEOUT)?;

    let unresponsive_hub = TcpListener::bind("127.0.0.1:0")?;
    machine.set_variable("HF_ENDPOINT", format!("http://{}", unresponsive_hub.local_addr()?));
    let server = machine.serve("by-alias", &["--collection=live"]).await?;
    wait_for_log(&server, "Downloading SigLIP 2").await?;
    wait_for_log(&server, WATCHING).await?;
    let activities = machine.get("activities").await?;
    ensure!(activities.contains("downloading_model"), "{activities}");
    machine.wait_for_image_count(IMAGE_COUNT).await?;
    machine.get("images/0.jpg/original").await?;
    server.terminate(TIMEOUT)
}
