//! Embeds images and texts one at a time, and measures the cost. `integration-tests/python/publishers.py` compares the
//! result with `transformers`.
//!
//! `model_cost FOLDER PRECISION` reads `{"images": [PATH…], "texts": […]}` from standard input. It prints JSON with the
//! embeddings, the startup time, the resident memory, and the median CPU time and latency of each kind of query.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::slice::from_ref;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_encoder::{Device, Encoder, EncoderConfig, Flow, ModelSource};
use omma_media_worker as _;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, folder, precision] =
        <[String; 3]>::try_from(arguments).map_err(|_| "usage: model_cost FOLDER PRECISION")?;
    let queries: Value = serde_json::from_reader(std::io::stdin())?;
    let model = ModelSource::Directory(folder.into());
    let runtime_library = Some(omma_fetch::onnxruntime()?);
    let precision = Some(precision.parse()?);
    let config = EncoderConfig {
        model,
        precision,
        runtime_library,
        device: Device::Cpu,
        ..EncoderConfig::default()
    };

    let start = Instant::now();
    let cpu = cpu_seconds();
    let encoder = Encoder::start(config)?;
    let startup = json!({ "seconds": start.elapsed().as_secs_f64(), "cpu_seconds": cpu_seconds() - cpu });

    let deadline = || Deadline::after(Duration::from_secs(60));
    let images = measure(&queries["images"], async |path| {
        Ok(encoder
            .encode(
                std::fs::read(path)?.into(),
                from_ref(encoder.default_model()),
                Flow::DEFAULT,
                deadline(),
                false,
            )
            .await?
            .embeddings
            .remove(0)
            .whole_image)
    });
    let images = images.await?;
    let texts = measure(&queries["texts"], async |text| {
        Ok(encoder
            .default_model()
            .embed_text(text, 0, deadline())
            .await?
            .embedding
            .ok_or("no known word")?)
    })
    .await?;

    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let memory: Vec<_> = status
        .lines()
        .filter(|line| line.starts_with("VmRSS") || line.starts_with("VmHWM"))
        .collect();
    let space = &encoder.default_model().info().space_id;
    println!(
        "{}",
        json!({ "space": space, "start": startup, "memory": memory, "images": images, "texts": texts })
    );
    Ok(())
}

async fn measure(queries: &Value, embed: impl AsyncFn(&str) -> Result<Vec<f32>>) -> Result<Value> {
    let mut embeddings = Vec::new();
    let mut costs = [Vec::new(), Vec::new()];
    for query in queries.as_array().into_iter().flatten().filter_map(Value::as_str) {
        let start = Instant::now();
        let cpu = cpu_seconds();
        embeddings.push(embed(query).await?);
        costs[0].push(cpu_seconds() - cpu);
        costs[1].push(start.elapsed().as_secs_f64());
    }
    let [cpu_seconds, seconds] = costs.map(|mut costs| {
        costs.sort_by(f64::total_cmp);
        costs.get(costs.len() / 2).copied()
    });
    Ok(json!({ "embeddings": embeddings, "cpu_seconds": cpu_seconds, "seconds": seconds }))
}

/// CPU time of all threads so far.
fn cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
