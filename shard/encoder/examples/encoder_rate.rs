//! Measures the rate of the encoder without a server, by batch size: `encoder_rate FOLDER [--count N] [--device
//! cpu|cuda:N] [--onnxruntime FILE] [--batches N,N,…] [--thumbnails true]`.
//!
//! Creates N pictures in FOLDER if it does not exist, encodes all pictures in it with each batch size, and prints JSON:
//! pictures per second; the milliseconds for decoding a picture and for a run of the model, including copies to and
//! from the device; the rate that these runs alone would allow; and, on Linux, the processor time per picture in
//! milliseconds. With `--thumbnails true` it alternates rounds with and without thumbnails, and prints the least
//! processor time of each.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::slice::from_ref;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use image::{Rgb, RgbImage};
use omma_common::deadline::Deadline;
use omma_encoder::{Device, Encoded, Encoder, EncoderConfig, Flow};
use serde_json::{Value, json};

type Failure = Box<dyn std::error::Error>;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of rounds, each with and without thumbnails.
const ROUNDS: usize = 5;

struct Arguments {
    folder: PathBuf,
    count: u32,
    device: Device,
    runtime_library: Option<PathBuf>,
    batches: Vec<usize>,
    thumbnails: bool,
}

fn arguments() -> Result<Arguments, Failure> {
    let mut words = std::env::args().skip(1);
    let folder = words.next().ok_or("usage: encoder_rate FOLDER [--count N] [--device D] [--batches N,N]")?.into();
    let mut found = Arguments {
        folder,
        count: 600,
        device: Device::Cpu,
        runtime_library: None,
        batches: vec![1, 4, 16],
        thumbnails: false,
    };
    while let Some(name) = words.next() {
        let value = words.next().ok_or_else(|| format!("{name} needs a value"))?;
        match name.as_str() {
            "--count" => found.count = value.parse()?,
            "--device" => found.device = value.parse()?,
            "--onnxruntime" => found.runtime_library = Some(value.into()),
            "--thumbnails" => found.thumbnails = value.parse()?,
            "--batches" => found.batches = value.split(',').map(str::parse).collect::<Result<_, _>>()?,
            _ => return Err(format!("there is no flag {name}").into()),
        }
    }
    Ok(found)
}

fn main() -> Result<(), Failure> {
    let mut arguments = arguments()?;
    if !arguments.folder.exists() {
        draw(&arguments.folder, arguments.count)?;
    }
    let files = fs::read_dir(&arguments.folder)?.map(|file| Ok(fs::read(file?.path())?.into()));
    let pictures = files.collect::<io::Result<Vec<Bytes>>>()?;
    let library = arguments.runtime_library.take().map_or_else(omma_common::fetch::onnxruntime, Ok)?;
    let rows: Result<Vec<Value>, Failure> = arguments
        .batches
        .iter()
        .map(|&max_batch| {
            let runtime_library = Some(library.clone());
            let config = EncoderConfig { device: arguments.device, runtime_library, max_batch, ..Default::default() };
            let encoder = Encoder::start(config)?;
            match arguments.thumbnails {
                true => compare(&encoder, max_batch, &pictures),
                false => measure(&encoder, max_batch, &pictures, false),
            }
        })
        .collect();
    let report = json!({ "device": arguments.device.to_string(), "pictures": pictures.len(), "batches": rows? });
    Ok(writeln!(io::stdout(), "{report:#}")?)
}

/// The result of [`measure`] with thumbnails, and the processor time without them.
fn compare(encoder: &Encoder, max_batch: usize, pictures: &[Bytes]) -> Result<Value, Failure> {
    let mut least = [f64::INFINITY; 2];
    let mut row = Value::Null;
    for _ in 0..ROUNDS {
        for thumbnails in [false, true] {
            row = measure(encoder, max_batch, pictures, thumbnails)?;
            let least = &mut least[usize::from(thumbnails)];
            *least = least.min(row["processor_ms"].as_f64().unwrap_or(f64::INFINITY));
        }
    }
    (row["processor_ms_without"], row["processor_ms"]) = (json!(least[0]), json!(least[1]));
    Ok(row)
}

fn measure(encoder: &Encoder, max_batch: usize, pictures: &[Bytes], thumbnails: bool) -> Result<Value, Failure> {
    let (begin, before) = (Instant::now(), processor_seconds());
    let encode = |picture: &Bytes| {
        encoder.encode(
            picture.clone(),
            from_ref(encoder.default_model()),
            Flow::COMMON,
            Deadline::after(TIMEOUT),
            thumbnails,
        )
    };
    // Enough to keep decoding and the model busy.
    let all = stream::iter(pictures).map(encode).buffer_unordered(16.max(4 * max_batch)).try_collect();
    let encoded: Vec<Encoded> = tokio::runtime::Runtime::new()?.block_on(all)?;
    let took = begin.elapsed().as_secs_f64();
    let processor = processor_seconds().zip(before).map(|(after, before)| after - before);
    let (counters, count) = (encoder.counters(), encoded.len() as f64);
    let each = |time: fn(&Encoded) -> Duration| encoded.iter().map(time).sum::<Duration>().as_secs_f64() / count;
    let (run, in_run) = (each(|e| e.inference), counters.images as f64 / counters.batches.max(1) as f64);
    let workers =
        if encoder.default_model().info().device == "cpu" { std::thread::available_parallelism()?.get() } else { 1 };
    Ok(json!({
        "most": max_batch, "pictures_per_run": in_run, "pictures_per_second": count / took,
        "decode_ms": each(|e| e.decode) * 1e3, "run_ms": run * 1e3, "runs_alone_per_second": workers as f64 * in_run / run,
        "processor_ms": processor.map(|seconds| seconds * 1e3 / count),
    }))
}

/// Processor time of this process in seconds, over all cores. Linux counts it in hundredths.
fn processor_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // Behind the program's name: state, ten numbers, user time and system time.
    let numbers = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    numbers.map(|ticks| ticks.parse::<f64>().ok()).sum::<Option<f64>>().map(|ticks| ticks / 100.0)
}

/// Creates small JPEGs with detail everywhere: waves of many lengths, across and down.
fn draw(folder: &Path, count: u32) -> Result<(), Failure> {
    const SIZE: [u32; 2] = [640, 480];
    fs::create_dir_all(folder)?;
    for n in 0..count {
        let wave = |at: u32, colour: u32| -> f32 {
            (1..8).map(|k| ((at * k + 31 * n * (colour + k)) as f32 / (2 * k * k) as f32).sin()).sum()
        };
        let [across, down] =
            SIZE.map(|length| [0, 1, 2].map(|colour| (0..length).map(|at| wave(at, colour)).collect::<Vec<f32>>()));
        let light = |x: u32, y: u32, colour: usize| across[colour][x as usize] + down[colour][y as usize];
        let pixel = |x, y| Rgb([0, 1, 2].map(|colour| (128.0 + 9.0 * light(x, y, colour)) as u8));
        RgbImage::from_fn(SIZE[0], SIZE[1], pixel).save(folder.join(format!("{n}.jpeg")))?;
    }
    Ok(())
}
