// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::io::Cursor;
use std::sync::mpsc;

use image::{ImageFormat, RgbImage};
use omma_media::prepare::{CropMode, Filter, Preprocessing, Resize};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::model_queue::{ModelSetup, Workers};
use super::*;
use crate::Device;

mod gpu_turns;
mod remote_encoders;
mod several_models;
mod tenants;

fn standard_spec(models: usize, thumbnail: bool) -> EncodeSpec {
    EncodeSpec {
        crop_modes: vec![CropMode::ModelDefault; models],
        options: crate::Options {
            thumbnail,
            ..Default::default()
        },
    }
}

/// A fake model that sleeps, and then returns `[mean of the pixels × factor, 1]`. It records its batch sizes.
#[derive(Clone, Default)]
struct Mean {
    pause: Duration,
    factor: Option<f32>,
    batches: Arc<Mutex<Vec<usize>>>,
}

impl Infer for Mean {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        std::thread::sleep(self.pause);
        self.batches.lock().push(images.len());
        let mean = |pixels: &[u8]| pixels.iter().copied().map(f32::from).sum::<f32>() / pixels.len() as f32;
        Ok(images
            .iter()
            .map(|pixels| vec![mean(pixels) * self.factor.unwrap_or(1.0), 1.0])
            .collect())
    }
}

struct Broken(fn() -> Result<Vec<Vec<f32>>, BoxError>);

impl Infer for Broken {
    fn run(&mut self, _: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        (self.0)()
    }
}

/// Blocks until the sender is dropped.
struct Blocked(mpsc::Receiver<()>);

impl Infer for Blocked {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let _ = self.0.recv();
        Ok(vec![vec![1.0, 1.0]; images.len()])
    }
}

/// Blocks the first run of any of its clones, until the sender is dropped. Later runs return at once.
#[derive(Clone)]
struct FirstRunBlocked(Arc<Mutex<Option<Blocked>>>);

impl Infer for FirstRunBlocked {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let blocked = self.0.lock().take();
        match blocked {
            Some(mut blocked) => blocked.run(images),
            None => Mean::default().run(images),
        }
    }
}

fn config() -> EncoderConfig {
    EncoderConfig {
        // Inference does not share cores with decoding.
        device: Device::Cuda(0),
        max_image_bytes: 100_000,
        max_image_pixels: 100_000,
        decode_threads: 2,
        max_batch: 4,
        max_queued_images: 256,
        decode_memory: 1 << 20,
        max_queued_bytes: 1_600_000,
        decode_timeout: Duration::from_secs(20),
        ..EncoderConfig::default()
    }
}

/// A pipeline with one model.
struct TestPipeline {
    pipeline: Pipeline,
    model: Workers,
}

impl std::ops::Deref for TestPipeline {
    type Target = Pipeline;

    fn deref(&self) -> &Pipeline {
        &self.pipeline
    }
}

impl TestPipeline {
    async fn encode(&self, image: Bytes, flow: Flow, deadline: Deadline) -> Result<EncodedImage, ApiError> {
        self.pipeline
            .encode(
                image,
                vec![self.model.queue.clone()],
                flow,
                deadline,
                standard_spec(1, false),
            )
            .await
    }

    fn undecoded(&self) -> usize {
        self.shared.decode_queue.sum_over_lanes(|_, length| length)
    }
}

/// Adds a model whose workers all run at once.
fn model(pipeline: &Pipeline, workers: Vec<Box<dyn Infer>>) -> Workers {
    Workers::start(pipeline, setup(pipeline, workers.len()), workers).unwrap()
}

fn setup(pipeline: &Pipeline, parallel_runs: usize) -> ModelSetup {
    let resize = Some(Resize::Exact { width: 8, height: 8 });
    let config = &pipeline.shared.config;
    let preprocessing = Preprocessing {
        resize,
        filter: Filter::Bicubic,
        crop: None,
        factor: 1.0,
        mean: [0.0; 3],
        std: [1.0; 3],
        matches_pillow: false,
    };
    let max_batch = config.max_batch;
    let runs_on_cpu = config.device == Device::Cpu;
    let speed = crate::Speed {
        latency: 0.05,
        seconds_per_image: 0.05,
    };
    ModelSetup {
        preprocessing,
        output_len: 2,
        is_detector: false,
        max_batch,
        runs_on_cpu,
        threads: 1,
        parallel_runs,
        speed,
        gpu_turn: None,
    }
}

fn pipeline(config: EncoderConfig, workers: Vec<Box<dyn Infer>>) -> Arc<TestPipeline> {
    let budget = Arc::new(Budget::new(config.decode_memory));
    let pipeline = Pipeline::start(config, Workload::Requests, budget).unwrap();
    Arc::new(TestPipeline {
        model: model(&pipeline, workers),
        pipeline,
    })
}

fn reason(result: &Result<EncodedImage, ApiError>) -> Option<Reason> {
    result.as_ref().err().map(|error| error.reason)
}

/// Returns a striped PNG whose mean value is `gray + 50`.
fn image(gray: u8) -> Bytes {
    let mut out = Cursor::new(Vec::new());
    let stripes = RgbImage::from_fn(8, 8, |x, _| image::Rgb([gray + 100 * (x % 2) as u8; 3]));
    stripes.write_to(&mut out, ImageFormat::Png).unwrap();
    out.into_inner().into()
}

fn soon() -> Deadline {
    Deadline::after(Duration::from_secs(20))
}

#[tokio::test]
async fn each_caller_gets_the_vector_of_its_own_image() {
    let worker = Mean {
        pause: Duration::from_millis(3),
        ..Mean::default()
    };
    let batches = Arc::clone(&worker.batches);
    let pipeline = pipeline(config(), vec![Box::new(worker.clone()), Box::new(worker)]);
    let mut requests = JoinSet::new();
    for gray in 1..=50u8 {
        let pipeline = Arc::clone(&pipeline);
        requests.spawn(async move {
            let encoded = pipeline.encode(image(gray), Flow::DEFAULT, soon()).await.unwrap();
            let mean = f32::from(gray + 50);
            assert!(
                (encoded.embeddings[0].whole_image[0] - mean / mean.hypot(1.0)).abs() < 1e-6,
                "{gray}: {encoded:?}"
            );
        });
    }
    requests.join_all().await;
    let batches = batches.lock().clone();
    assert_eq!(
        pipeline.counters(),
        EncoderCounters {
            images: 50,
            batches: batches.len() as u64
        }
    );
    // Two workers take 3 ms per run, so images of different callers must have shared batches.
    assert!(
        batches.iter().any(|&n| n > 1) && batches.iter().all(|&n| n <= 4),
        "{batches:?}"
    );
}

#[tokio::test]
async fn images_without_a_caller_are_not_encoded() {
    let (release, blocker) = mpsc::channel();
    // One client's images are decoded one after the other, so that none overtakes the first.
    let config = EncoderConfig {
        max_batch: 1,
        decode_threads: 1,
        ..config()
    };
    let pipeline = pipeline(config, vec![Box::new(Blocked(blocker))]);
    let first = {
        let pipeline = Arc::clone(&pipeline);
        tokio::spawn(async move { pipeline.encode(image(1), Flow::DEFAULT, soon()).await })
    };
    while pipeline.occupancy().0 == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Both wait behind the first: the deadline of one passes, the caller of the other goes away.
    let expired = pipeline
        .encode(image(2), Flow::DEFAULT, Deadline::after(Duration::from_millis(20)))
        .await;
    assert_eq!(reason(&expired), Some(Reason::DeadlineExceeded));
    let cancelled = tokio::time::timeout(
        Duration::from_millis(20),
        pipeline.encode(image(3), Flow::DEFAULT, soon()),
    )
    .await;
    assert!(cancelled.is_err());
    drop(release);
    assert!(first.await.unwrap().is_ok());
    assert!(pipeline.encode(image(4), Flow::DEFAULT, soon()).await.is_ok());
    assert_eq!(
        pipeline.counters().batches,
        2,
        "only the first and the last image should run"
    );
    let past_deadline = Deadline::after(Duration::ZERO);
    let expired = pipeline.encode(image(5), Flow::DEFAULT, past_deadline).await;
    assert_eq!(reason(&expired), Some(Reason::DeadlineExceeded));
}

#[tokio::test]
async fn bad_images_and_bad_models_cause_one_error() {
    let pipeline_with = |run| pipeline(config(), vec![Box::new(Broken(run))]);
    let run = |pipeline: Arc<TestPipeline>, bytes: Bytes| async move {
        pipeline.encode(bytes, Flow::DEFAULT, soon()).await.unwrap_err()
    };
    let good = pipeline(config(), vec![Box::new(Mean::default())]);
    for (bytes, expected) in [
        (&b"no picture"[..], "not an image of a known format"),
        (b"", "is empty"),
    ] {
        let error = run(Arc::clone(&good), Bytes::from_static(bytes)).await;
        assert!(
            error.reason == Reason::InvalidImage && error.message.contains(expected),
            "{error}"
        );
    }
    let error = run(Arc::clone(&good), vec![7u8; 100_001].into()).await;
    assert_eq!(error.reason, Reason::ImageTooLarge);
    assert_eq!(
        error.metadata,
        [
            ("limit_name", "max-image-bytes".to_owned()),
            ("limit", "100000".to_owned())
        ]
    );
    assert!(good.encode(image(1), Flow::DEFAULT, soon()).await.is_ok());

    let nan = run(pipeline_with(|| Ok(vec![vec![f32::NAN, 1.0]])), image(1)).await;
    assert!(
        nan.reason == Reason::Internal && nan.message.contains("the model's output"),
        "{nan}"
    );
    let panics = pipeline_with(|| panic!("a runtime that panics"));
    for _ in 0..2 {
        let error = run(Arc::clone(&panics), image(1)).await;
        assert!(
            error.reason == Reason::Internal && error.message.contains("inference failed"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn stopping_responds_to_all_callers() {
    let (release, blocker) = mpsc::channel();
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            decode_threads: 1,
            ..config()
        },
        vec![Box::new(Blocked(blocker))],
    );
    let requests: Vec<_> = (0..3)
        .map(|_| {
            let pipeline = Arc::clone(&pipeline);
            tokio::spawn(async move { pipeline.encode(image(1), Flow::DEFAULT, soon()).await })
        })
        .collect();
    // The second image is only decoded once the model has taken the first.
    while pipeline.occupancy().0 < 3 || pipeline.undecoded() > 1 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    pipeline.shared.decode_queue.close();
    pipeline.model.queue.waiting.close();
    drop(release);
    let mut stopped = 0;
    for request in requests {
        stopped += usize::from(reason(&request.await.unwrap()) == Some(Reason::ShuttingDown));
    }
    assert_eq!(stopped, 2, "all but the one that was running");
}

#[tokio::test]
async fn a_flood_that_waits_for_inference_leaves_a_decoder_free() {
    let (release, blocker) = mpsc::channel();
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            ..config()
        },
        vec![Box::new(Blocked(blocker))],
    );
    let flood = Flow {
        tenant: 1,
        is_urgent: false,
    };
    let other_tenant = Flow {
        tenant: 2,
        is_urgent: false,
    };
    let mut requests = JoinSet::new();
    for _ in 0..20 {
        let pipeline = Arc::clone(&pipeline);
        requests.spawn(async move { pipeline.encode(image(1), flood, soon()).await });
    }
    // One is in inference, and one waits for it.
    while pipeline.undecoded() == 0 || pipeline.undecoded() > 18 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    let invalid = pipeline
        .encode(
            Bytes::from_static(b"text"),
            other_tenant,
            Deadline::after(Duration::from_secs(5)),
        )
        .await;
    assert_eq!(reason(&invalid), Some(Reason::InvalidImage));
    drop(release);
    assert!(requests.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_blocked_worker_delays_only_its_own_image() {
    let (release, blocker) = mpsc::channel();
    // The scheduler decides which worker gets an image, so the test cannot choose the blocked worker in advance.
    let worker = FirstRunBlocked(Arc::new(Mutex::new(Some(Blocked(blocker)))));
    let workers: Vec<Box<dyn Infer>> = vec![Box::new(worker.clone()), Box::new(worker)];
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            device: Device::Cpu,
            ..config()
        },
        workers,
    );
    let flood = Flow {
        tenant: 1,
        is_urgent: false,
    };
    let other_tenant = Flow {
        tenant: 2,
        is_urgent: false,
    };
    let mut requests = JoinSet::new();
    for _ in 0..20 {
        let pipeline = Arc::clone(&pipeline);
        requests.spawn(async move { pipeline.encode(image(1), flood, soon()).await });
    }
    // One worker is blocked; the other one encodes the remaining images, and none is lost.
    for _ in 0..19 {
        assert!(requests.join_next().await.unwrap().unwrap().is_ok());
    }
    assert_eq!(pipeline.undecoded(), 0);
    assert!(pipeline.encode(image(2), other_tenant, soon()).await.is_ok());
    drop(release);
    assert!(requests.join_next().await.unwrap().unwrap().is_ok());
}

#[tokio::test]
async fn on_shared_cores_a_flood_occupies_no_more_threads_than_cores() {
    let (release, blocker): (Vec<_>, Vec<_>) = (0..2).map(|_| mpsc::channel()).unzip();
    let workers = blocker
        .into_iter()
        .map(|blocker| Box::new(Blocked(blocker)) as Box<dyn Infer>)
        .collect();
    let pipeline = pipeline(
        EncoderConfig {
            max_batch: 1,
            device: Device::Cpu,
            ..config()
        },
        workers,
    );
    let flood = Flow {
        tenant: 1,
        is_urgent: false,
    };
    let mut requests = JoinSet::new();
    for _ in 0..20 {
        let pipeline = Arc::clone(&pipeline);
        requests.spawn(async move { pipeline.encode(image(1), flood, soon()).await });
    }
    // Each blocked worker takes one image. The other images must stay in the decode queue.
    while pipeline.occupancy().0 < 20 || pipeline.undecoded() > 18 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(pipeline.undecoded(), 18);
    drop(release);
    assert!(requests.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_slow_image_times_out_and_its_decoder_is_replaced() {
    let config = EncoderConfig {
        max_image_bytes: 1 << 30,
        max_image_pixels: 100_000_000,
        decode_threads: 1,
        decode_timeout: Duration::from_millis(10),
        decode_memory: 1 << 30,
        ..config()
    };
    let pipeline = pipeline(config, vec![Box::new(Mean::default())]);
    let mut out = Cursor::new(Vec::new());
    let noise = |x: u32, y: u32| (x.wrapping_mul(2_654_435_761) ^ y.wrapping_mul(40_503)).to_be_bytes()[0];
    RgbImage::from_fn(4000, 4000, |x, y| image::Rgb([noise(x, y); 3]))
        .write_to(&mut out, ImageFormat::Png)
        .unwrap();
    let large = Bytes::from(out.into_inner());
    // Send more images than there are threads. Each fails long before its decoding would finish.
    for _ in 0..3 {
        let error = pipeline.encode(large.clone(), Flow::DEFAULT, soon()).await.unwrap_err();
        assert!(
            error.reason == Reason::ImageTooLarge && error.message.contains("longer than 0.01 s"),
            "{error}"
        );
    }
    // On a busy machine even a small image may exceed the limit once in a while.
    let small = async { while pipeline.encode(image(9), Flow::DEFAULT, soon()).await.is_err() {} };
    tokio::time::timeout(Duration::from_secs(20), small)
        .await
        .expect("no thread was left");
}
