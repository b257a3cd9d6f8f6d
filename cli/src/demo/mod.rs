//! `omma demo`: runs a cluster on this machine, stores pictures, searches by sentences and with altered copies, kills
//! a node, finds duplicates, and draws a map.

mod attributes;
mod child;
mod cluster;
mod duplicates;
mod map;
mod outage;
mod probe;
mod searching;
mod sentences;
mod transforms;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use attributes::attributes;
use clap::Args;
use cluster::{Cluster, GROUPS, NODES, is_ready};
use omma_common::shutdown::Shutdown;
use omma_sync::{AttributesById, Failure, PictureFile, Tally, list_pictures};
use outage::outage;
use searching::search_duplicates;
use sentences::{OF_EVERYDAY, OF_SAMPLES, search_sentences};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::args::EncoderArgs;
use crate::commands::Context;
use crate::exit::{CliError, blocking};
use crate::progress;
use crate::samples::{Pictures, samples};
use crate::sheet::Sheet;
use crate::text::{count, duration};

const COLLECTION: &str = "photos";
/// Longest time until a new cluster answers. Most of it is for loading the model.
const START_BOUND: Duration = Duration::from_secs(120);
/// One picture of this many is stored only during the outage.
const HELD_BACK: usize = 5;
const SENTENCES_HINT: &str = "\n`omma demo --model siglip2` also searches by whole sentences; it downloads 1.5 GB once. \
     `omma collection add-model COLLECTION siglip2` adds that model to a collection of your own.";

/// Starts a coordinator and three shard nodes on loopback, stores pictures, searches with altered copies of them, kills
/// a node with SIGKILL and reports the effects. Then it stores the copies, finds them as duplicates, and draws a map. With `--model siglip2` it also searches by sentences.
#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Folder of pictures. If left out: a sample from npm or PyPI.
    folder: Option<PathBuf>,
    /// Folder for the cluster's data and logs, which then stay; a temporary one if left out.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// File for the contact sheet.
    #[arg(long, value_name = "FILE", default_value = "omma-demo.html")]
    sheet: PathBuf,
    #[command(flatten)]
    encoder: EncoderArgs,
}

pub(crate) async fn run(context: &Context, args: DemoArgs) -> Result<(), CliError> {
    // The processes are killed before the temporary folder is removed, also if the story is interrupted.
    let running = tokio::select! {
        outcome = story(context, args) => outcome?,
        () = Shutdown::on_signals().begun() => return Err(CliError::Interrupted),
    };
    // The page is only of use to somebody at a terminal.
    if std::io::stdout().is_terminal() && !context.output.json {
        let page = format!("{}/?collection={COLLECTION}", running.0.page);
        context.output.say(format!(
            "Your pictures are at {page} for as long as this runs. Ctrl-C ends it."
        ))?;
        open_browser(&page);
        Shutdown::on_signals().begun().await;
    }
    Ok(())
}

fn open_browser(page: &str) {
    let command = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    // Without a browser the user still has the address.
    let _ = Command::new(command)
        .arg(page)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}

/// Returns what stays open after it.
async fn story(context: &Context, args: DemoArgs) -> Result<(Cluster, TempDir), CliError> {
    let output = context.output;
    let temporary = tempfile::Builder::new()
        .prefix("omma-demo-")
        .tempdir()
        .map_err(CliError::io("make a temporary folder"))?;
    let data = args.data.unwrap_or_else(|| temporary.path().to_owned());
    std::fs::create_dir_all(&data).map_err(CliError::writing(&data))?;

    let (found, pictures) = blocking("looking for pictures", || pictures(args.folder)).await??;
    output.say(format!(
        "{}: {}.",
        count(found.len() as u64, "picture", "pictures"),
        pictures.story
    ))?;
    let encoder = args.encoder.fetch_missing().await?;
    let mut cluster = Cluster::start(&data, &encoder, context.global.timeout)?;
    let (status, started) = cluster
        .wait_until("the cluster is ready", START_BOUND, is_ready)
        .await?;
    let encoder = status
        .nodes
        .first()
        .and_then(|node| node.encoder.clone())
        .unwrap_or_default();
    output.say(format!(
        "Started 1 coordinator ({}) and {NODES} shard nodes with {GROUPS} shard groups, replication 3: ready in {}. \
         Encoder: {} on {}.",
        cluster.endpoint,
        duration(started),
        encoder.model,
        encoder.device
    ))?;

    let (mut stored, held_back) = hold_back(found);
    let tally = ingest(&cluster, stored.clone()).await?;
    let ingested = ingested(&tally);
    output.say(&ingested)?;
    stored.retain(|file| !tally.failures.iter().any(|failure| failure.id == file.id));
    let known = stored
        .first()
        .ok_or_else(|| CliError::Failed("none of the pictures could be stored".into()))?;

    let has_text_encoder = !encoder.text_tower.is_empty();
    let sentences = match (has_text_encoder, pictures.are_described) {
        (false, _) => &[],
        (true, true) => OF_SAMPLES,
        (true, false) => OF_EVERYDAY,
    };
    let described = search_sentences(&cluster.omma, COLLECTION, sentences, &stored, output).await?;
    let searched = search_duplicates(&cluster.omma, COLLECTION, &stored, output).await?;
    let found = format!("{} of {}", searched.first, searched.rows.len());
    let verdict = format!("{found} altered copies were found at rank 1.");
    output.say(format!("\n{verdict}"))?;
    let outage = outage(&mut cluster, COLLECTION, known, held_back, output).await?;

    let (duplicates, grouped) = duplicates::find(&cluster.omma, COLLECTION, &stored, output).await?;

    map::draw(&cluster.omma, COLLECTION, output).await?;

    let facts = [ingested, verdict]
        .into_iter()
        .chain(outage.facts.iter().cloned())
        .chain([grouped])
        .collect();
    let rows = described.rows.into_iter().chain(searched.rows).collect();
    let sheet = Sheet {
        title: "Omma: contact sheet".into(),
        lead: lead(has_text_encoder, &found),
        rows,
        facts,
    };
    let sheet = sheet.write(&args.sheet)?;
    let summary = || {
        json!({
            "ingest": ingest_json(&tally),
            "sentences": described.json,
            "searches": searched.json,
            "outage": outage.json,
            "duplicates": duplicates,
            "facts": outage.facts,
            "contact_sheet": sheet.display().to_string(),
        })
    };
    let advice = if has_text_encoder { "" } else { SENTENCES_HINT };
    output.result(summary, || format!("\nContact sheet: {}{advice}", sheet.display()))?;
    Ok((cluster, temporary))
}

/// The introduction of the contact sheet. `found` is "7 of 8".
fn lead(has_sentences: bool, found: &str) -> String {
    let sentences = "The first rows show sentences with their nearest stored images, even if none of them fits. Some \
                     models know only English. The other rows show searches by pictures. ";
    format!(
        "{}Left: an altered copy of a stored picture. Right: its nearest stored images with their scores; the picture it \
         was made from is framed. {found} were found at rank 1.",
        if has_sentences { sentences } else { "" }
    )
}

/// The files of the given folder, or of the samples. Blocks.
fn pictures(given: Option<PathBuf>) -> Result<(Vec<PictureFile>, Pictures), CliError> {
    let pictures = match given {
        Some(folder) => Pictures {
            story: format!("from {}", folder.display()),
            folder,
            are_described: false,
        },
        None => samples()?,
    };
    match list_pictures(&pictures.folder) {
        files if files.is_empty() => Err(CliError::Usage(format!(
            "{} holds no pictures",
            pictures.folder.display()
        ))),
        files => Ok((files, pictures)),
    }
}

/// Splits off every fifth picture for the outage.
fn hold_back(found: Vec<PictureFile>) -> (Vec<PictureFile>, Vec<PictureFile>) {
    let mut now = Vec::new();
    let mut later = Vec::new();
    for (i, file) in found.into_iter().enumerate() {
        if i % HELD_BACK == HELD_BACK - 1 {
            later.push(file)
        } else {
            now.push(file)
        }
    }
    (now, later)
}

async fn ingest(cluster: &Cluster, files: Vec<PictureFile>) -> Result<Tally, CliError> {
    cluster.omma.create_collection(COLLECTION, None).await?;
    let bar = progress::bar(files.len() as u64, "ingest");
    let given: AttributesById = files.iter().map(|file| (file.id.clone(), attributes(file))).collect();
    let tally = omma_sync::store_pictures(&cluster.omma, COLLECTION, files, &given, &bar).await;
    bar.finish_and_clear();
    Ok(tally?)
}

fn ingest_json(tally: &Tally) -> Value {
    let failed = |failure: &Failure| json!({ "id": failure.id, "reason": failure.reason });
    json!({
        "images": tally.stored(),
        "bytes": tally.bytes_sent,
        "seconds": tally.took.as_secs_f64(),
        "failed": tally.failures.iter().map(failed).collect::<Vec<_>>(),
    })
}

fn ingested(tally: &Tally) -> String {
    let seconds = tally.took.as_secs_f64().max(1e-6);
    let mut text = format!(
        "Ingested {} in {}: {:.1} images/s, {:.1} MB/s. Each is on disk on at least two nodes, and found from now on.",
        count(tally.stored(), "image", "images"),
        duration(tally.took),
        tally.stored() as f64 / seconds,
        tally.bytes_sent as f64 / 1e6 / seconds,
    );
    for failure in &tally.failures {
        text.push_str(&format!("\nRefused: {}: {}", failure.id, failure.reason));
    }
    text
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::{integer, string};
    use omma_sync::Attributes;

    use super::*;

    #[test]
    fn pictures_can_be_filtered_by_folder_and_size() {
        let mut file = PictureFile {
            id: "met/seas/1.webp".into(),
            ..PictureFile::default()
        };
        file.stamp.bytes = 14_200;
        let folder = ("folder".to_owned(), string("seas"));
        let size = ("kilobytes".to_owned(), integer(14));
        assert_eq!(attributes(&file), Attributes::from([folder, size.clone()]));
        file.id = "1.webp".into();
        assert_eq!(attributes(&file), Attributes::from([size]));
    }

    #[test]
    fn a_fifth_is_held_back() {
        let files = |n: usize| {
            (0..n)
                .map(|i| PictureFile {
                    id: i.to_string(),
                    ..PictureFile::default()
                })
                .collect()
        };
        let (now, later) = hold_back(files(153));
        assert_eq!((now.len(), later.len()), (123, 30));
        let (now, later) = hold_back(files(1));
        assert_eq!((now.len(), later.len()), (1, 0));
    }
}
