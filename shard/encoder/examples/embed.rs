//! Writes the embeddings of images or texts to a file, for comparison with other programs.
//!
//! `embed OUT.npy [--model MODEL] [--list FILE | IMAGE ...]` writes the embeddings as a NumPy array of f32 (rows in the
//! order of `OUT.npy.names`, one path per line). Images without an embedding are listed in `OUT.npy.errors` with the
//! reason. Prints the number of images per second: the rate of the encoder alone.
//!
//! With `--texts FILE` it embeds the lines of that file instead.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::slice::from_ref;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, stream};
use omma_common::deadline::Deadline;
use omma_encoder::{Device, Encoder, EncoderConfig, Flow, ModelSource};
use omma_media_worker as _;

/// Images in flight: enough to keep decoding and inference busy.
const IN_FLIGHT: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(60);
const USAGE: &str = "usage: embed OUT.npy [--model MODEL] [--texts FILE | --list FILE | IMAGE ...]";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let out = PathBuf::from(arguments.next().ok_or(USAGE)?);
    let library = omma_fetch::onnxruntime()?;
    let mut config = EncoderConfig {
        device: Device::Cpu,
        runtime_library: Some(library),
        ..EncoderConfig::default()
    };
    let mut images = Vec::new();
    let mut texts = None;
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--list" => {
                let list = fs::read_to_string(arguments.next().ok_or("--list needs a file")?)?;
                images.extend(list.lines().map(str::to_owned));
            }
            "--texts" => texts = Some(fs::read_to_string(arguments.next().ok_or(USAGE)?)?),
            "--model" => config.model = ModelSource::resolve(arguments.next().ok_or(USAGE)?.into()),
            _ => images.push(argument),
        }
    }

    let encoder = Encoder::start(config)?;
    eprintln!("{:?}", encoder.default_model().info());
    let runtime = tokio::runtime::Runtime::new()?;
    let model = encoder.default_model();
    let Some(texts) = texts else {
        return runtime.block_on(embed(&encoder, images, &out));
    };
    let rows = texts
        .lines()
        .map(|text| runtime.block_on(model.embed_text(text, 0, Deadline::after(TIMEOUT))));
    let rows = rows.map(|text| Ok(text?.embedding.ok_or("a text names no known thing")?));
    let rows = rows.collect::<Result<Vec<_>, Box<dyn std::error::Error>>>()?;
    Ok(write_npy(&out, &rows, model.info().dimension as usize)?)
}

async fn embed(encoder: &Encoder, images: Vec<String>, out: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let mut names = Vec::new();
    let mut errors = Vec::new();
    let mut rows = Vec::new();
    let start = Instant::now();
    let mut results = stream::iter(images)
        .map(|path| async move {
            let result = match tokio::fs::read(&path).await {
                Ok(bytes) => {
                    let deadline = Deadline::after(TIMEOUT);
                    encoder
                        .encode(
                            Bytes::from(bytes),
                            from_ref(encoder.default_model()),
                            Flow::DEFAULT,
                            deadline,
                            false,
                        )
                        .await
                        .map_err(|error| error.to_string())
                }
                Err(error) => Err(error.to_string()),
            };
            (path, result)
        })
        .buffered(IN_FLIGHT);
    while let Some((path, result)) = results.next().await {
        match result {
            Ok(encoded) => {
                rows.push(
                    encoded
                        .embeddings
                        .into_iter()
                        .flat_map(|embeddings| embeddings.whole_image)
                        .collect::<Vec<_>>(),
                );
                names.push(path);
            }
            Err(error) => errors.push(format!("{path}\t{error}")),
        }
    }

    let rate = rows.len() as f64 / start.elapsed().as_secs_f64();
    write_npy(out, &rows, encoder.default_model().info().dimension as usize)?;
    let sibling_path = |extension: &str| PathBuf::from(format!("{}.{extension}", out.display()));
    fs::write(sibling_path("names"), names.join("\n"))?;
    fs::write(sibling_path("errors"), errors.join("\n"))?;
    eprintln!("{} embeddings, {} errors, {rate:.1} images/s", rows.len(), errors.len());
    Ok(())
}

/// NumPy's format, version 1.0: magic, header padded to a multiple of 64 bytes, numbers.
fn write_npy(path: &Path, rows: &[Vec<f32>], dimension: usize) -> io::Result<()> {
    let mut file = BufWriter::new(fs::File::create(path)?);
    let mut header = format!(
        "{{'descr': '<f4', 'fortran_order': False, 'shape': ({}, {dimension}), }}",
        rows.len()
    )
    .into_bytes();
    header.resize((header.len() + 11).next_multiple_of(64) - 11, b' ');
    header.push(b'\n');
    file.write_all(b"\x93NUMPY\x01\x00")?;
    file.write_all(&(header.len() as u16).to_le_bytes())?;
    file.write_all(&header)?;
    for number in rows.iter().flatten() {
        file.write_all(&number.to_le_bytes())?;
    }
    file.flush()
}
