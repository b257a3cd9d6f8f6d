//! `omma demo`: runs a local cluster, and demonstrates text search, search by image, duplicate detection and failover.
//!
//! These steps use the model that the cluster starts with, so none of them waits for SigLIP 2. That model downloads in
//! the background, and is added once the web UI is open.

mod child;
mod cluster;
mod duplicates;
mod image_search;
mod ingest;
mod outage;
mod probe;
mod samples;
mod text_search;
mod transforms;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cluster::{Cluster, NODE_COUNT, is_ready};
use futures::future::LocalBoxFuture;
use omma_cli_common::text::{format_count, format_duration};
use omma_common::shutdown::{self, Shutdown};
use omma_models::fetch::fetch_missing;
use omma_sync::{SourceFile, list_image_files};
use omma_terminal::Context;
use omma_terminal::args::EncoderArgs;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::Output;
use serde_json::{Value, json};
use tempfile::TempDir;
use text_search::{QueryKind, search_by_text};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;

use self::samples::{DemoImages, download_samples};
use crate::browser;
use crate::model_upgrade::{DownloadedModel, UpgradeArgs};

const COLLECTION: &str = "photos";
/// The maximum time for the cluster to become ready. Loading the model takes most of the startup time.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a coordinator and three shard nodes on localhost, and indexes images. Searches them by text and by image,
/// finds duplicates, kills a node, and opens the web UI. Meanwhile, downloads SigLIP 2 for natural-language search.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Folder of images to index. Defaults to samples that are downloaded from npm or PyPI.
    folder: Option<PathBuf>,
    /// Keep the cluster's data and logs in this folder instead of a temporary one.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    encoder: EncoderArgs,
    #[command(flatten)]
    upgrade: UpgradeArgs,
}

/// A demo whose steps have finished, and whose cluster is still running.
struct Demo {
    cluster: Cluster,
    images: DemoImages,
    download: Option<JoinHandle<Option<DownloadedModel>>>,
    /// The results of the steps, for `--json`.
    report: Value,
}

/// Runs `omma demo`.
///
/// # Errors
/// Fails if a step of the demo fails, or if it is interrupted.
pub fn run(context: &Context, args: DemoArgs) -> LocalBoxFuture<'_, Result<(), CliError>> {
    Box::pin(async move {
        let output = context.output;
        let shutdown = shutdown_on_signals_or_hangup()?;
        // Declared before `demo`, so that the folder is removed only after the servers have been killed.
        let temp_dir = create_temp_dir().map_err(CliError::io_error("make a temporary folder"))?;
        let mut demo = tokio::select! {
            biased;
            () = shutdown.clone().wait() => return Err(CliError::Interrupted),
            result = run_steps(context, args, &temp_dir) => result?,
        };

        let is_interactive = std::io::stdout().is_terminal() && !output.json;
        if is_interactive {
            let url = format!("{}/?collection={COLLECTION}", demo.cluster.web_ui_url);
            output.print_status(format!("\nTry your own searches at {url}\nPress Ctrl-C to stop."))?;
            if demo.download.is_some() {
                output.print_status("Search for single words: sentences only work once SigLIP 2 is ready.")?;
            }
            browser::open(&url);
        }

        tokio::select! {
            biased;
            () = shutdown.clone().wait() => return if is_interactive { Ok(()) } else { Err(CliError::Interrupted) },
            result = upgrade_and_search(&mut demo, output) => result?,
        }

        if is_interactive {
            shutdown.wait().await;
        }
        output.print_result(|| demo.report.take(), String::new)
    })
}

/// Returns a signal that fires on SIGINT or SIGTERM, or when the terminal is closed. Without a handler for the latter,
/// the process would end without removing its temporary folder.
fn shutdown_on_signals_or_hangup() -> Result<Shutdown, CliError> {
    let mut hangup = signal(SignalKind::hangup()).map_err(CliError::io_error("handle signals"))?;
    let signals = Shutdown::on_signals();
    let (trigger, shutdown) = shutdown::channel();
    tokio::spawn(async move {
        tokio::select! {
            () = signals.wait() => {}
            _ = hangup.recv() => {}
        }
        trigger.fire();
    });
    Ok(shutdown)
}

/// Creates the default data folder. Each node stores its own copy of SigLIP 2 there, which is too much for `/tmp` on
/// systems that keep it in memory.
fn create_temp_dir() -> std::io::Result<TempDir> {
    const PREFIX: &str = "omma-demo-";
    let parent = std::env::var_os("TMPDIR").unwrap_or_else(|| "/var/tmp".into());
    TempDir::with_prefix_in(PREFIX, parent).or_else(|_| TempDir::with_prefix(PREFIX))
}

async fn run_steps(context: &Context, args: DemoArgs, temp_dir: &TempDir) -> Result<Demo, CliError> {
    let output = context.output;
    let data = args.data.unwrap_or_else(|| temp_dir.path().to_owned());
    std::fs::create_dir_all(&data).map_err(CliError::write_error(&data))?;

    let (files, images) = run_blocking("listing images", || find_images(args.folder)).await??;
    let image_count = format_count(files.len() as u64, "image", "images");
    output.print_status(format!("{image_count} from {}.", images.source))?;

    let encoder = fetch_missing(args.encoder).await?;
    let mut cluster = Cluster::start(&data, &encoder, context.global.timeout)?;
    let (status, startup_time) = cluster
        .wait_until("the cluster is ready", STARTUP_TIMEOUT, is_ready)
        .await?;
    output.print_status(format!(
        "Started {NODE_COUNT} shard nodes and a coordinator (gRPC: {}) in {}.",
        cluster.endpoint,
        format_duration(startup_time)
    ))?;

    let ingested = ingest::ingest(&cluster.omma, files, output).await?;
    let text_searches = match QueryKind::supported_by(&status, &encoder) {
        Some(kind) => search_by_text(&cluster.omma, kind, &images, output).await?,
        None => {
            output.print_status("\nText search: skipped, because this model has no text encoder.")?;
            Vec::new()
        }
    };

    // The download starts only now, so that it cannot delay the first result. Every shard node will load the model.
    let upgrade = args.upgrade.plan(&encoder, NODE_COUNT as u64);
    let download = upgrade.map(|upgrade| tokio::spawn(upgrade.download()));

    let stored_files = &ingested.stored_files;
    let image_searches = image_search::search_altered_copies(&cluster.omma, stored_files, output).await?;
    let duplicates = duplicates::detect_altered_copies(&cluster.omma, stored_files, output).await?;
    let outage = outage::simulate_outage(
        &mut cluster,
        COLLECTION,
        &stored_files[0],
        ingested.outage_files,
        output,
    )
    .await?;

    let report = json!({
        "ingest": ingested.report,
        "text_searches": text_searches,
        "image_searches": image_searches,
        "duplicates": duplicates,
        "outage": outage,
    });
    Ok(Demo {
        cluster,
        images,
        download,
        report,
    })
}

/// Waits for the download of SigLIP 2, adds the model to the collection, and searches with sentences. Does nothing if
/// the model is unavailable.
async fn upgrade_and_search(demo: &mut Demo, output: Output) -> Result<(), CliError> {
    let Some(download) = demo.download.take() else {
        return Ok(());
    };
    let model = download
        .await
        .map_err(|error| CliError::Failed(format!("the model download ended unexpectedly: {error}")))?;

    let omma = &demo.cluster.omma;
    if let Some(model) = model
        && model.add_to(omma, COLLECTION).await
    {
        let searches = search_by_text(omma, QueryKind::Sentences, &demo.images, output).await?;
        demo.report["siglip2_searches"] = json!(searches);
    }
    Ok(())
}

/// Lists the image files in `folder`, or downloads samples if it is `None`. Performs blocking I/O.
fn find_images(folder: Option<PathBuf>) -> Result<(Vec<SourceFile>, DemoImages), CliError> {
    let images = match folder {
        Some(folder) => DemoImages {
            source: folder.display().to_string(),
            folder,
            has_example_queries: false,
        },
        None => download_samples()?,
    };
    match list_image_files(&images.folder) {
        files if files.is_empty() => Err(CliError::Usage(format!(
            "{} contains no images",
            images.folder.display()
        ))),
        files => Ok((files, images)),
    }
}
