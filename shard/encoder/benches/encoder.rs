//! Benchmarks the encoder with one image at a time and with several in flight. Fetches the inference library as the
//! tests do.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

// Benches fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::io::Cursor;
use std::slice::from_ref;
use std::time::Duration;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use image::{ImageFormat, RgbImage};
use omma_common::deadline::Deadline;
use omma_encoder::{Device, Encoder, EncoderConfig, Flow};
use omma_media_worker as _;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A JPEG with a color gradient.
fn image(width: u32, height: u32) -> Bytes {
    let pixel = |x: u32, y: u32| image::Rgb([(x * 255 / width) as u8, (y * 255 / height) as u8, (x * y / 97) as u8]);
    let mut bytes = Cursor::new(Vec::new());
    RgbImage::from_fn(width, height, pixel)
        .write_to(&mut bytes, ImageFormat::Jpeg)
        .expect("an image");
    bytes.into_inner().into()
}

fn encode(c: &mut Criterion) {
    let library = omma_fetch::onnxruntime().expect("the inference library");
    let config = EncoderConfig {
        device: Device::Cpu,
        runtime_library: Some(library),
        ..EncoderConfig::default()
    };
    let encoder = Encoder::start(config).expect("an encoder");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let mut group = c.benchmark_group("encode");
    group.sample_size(20);
    for (name, image) in [("640 x 480", image(640, 480)), ("2000 x 1500", image(2000, 1500))] {
        for in_flight in [1usize, 16] {
            group.throughput(Throughput::Elements(in_flight as u64));
            group.bench_function(BenchmarkId::new(name, in_flight), |b| {
                b.iter(|| {
                    let request = || {
                        encoder.encode(
                            image.clone(),
                            from_ref(encoder.default_model()),
                            Flow::DEFAULT,
                            Deadline::after(TIMEOUT),
                            false,
                        )
                    };
                    let requests = futures::future::join_all((0..in_flight).map(|_| request()));
                    for result in runtime.block_on(requests) {
                        result.expect("encoding should succeed");
                    }
                });
            });
        }
    }
    group.finish();
}

criterion_group!(benches, encode);
criterion_main!(benches);
