//! `omma model test`: runs a model locally as a server would, and reports its device, accuracy and throughput.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use futures::future::try_join_all;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_encoder::{Device, Encoder, EncoderConfig, Flow, GpuSelfTest, ModelSource, Precision};
use omma_media::prepare::CropMode;
use omma_models::runtime_library;
use omma_resize::{Pixels, encode_jpeg};
use omma_terminal::Context;
use omma_terminal::exit::{CliError, run_blocking};
use serde_json::json;

const BENCHMARK_DURATION: Duration = Duration::from_secs(3);
const IMAGE_WIDTH: u32 = 640;
const IMAGE_HEIGHT: u32 = 480;
const DRIVER_FOLDER: &str = "/proc/driver/nvidia";
/// The maximum number of images in flight during the benchmark.
const MAX_CONCURRENCY: usize = 256;

#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// A name from `omma model list` (downloaded on first use), or a model folder. Defaults to the built-in model.
    model: Option<PathBuf>,
    /// Device to run the model on: auto, cpu, or cuda:N. With cuda:N, the command fails if that GPU cannot be used.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    device: Device,
    /// Inference precision for downloaded models: int8, float16 or float. The default depends on the device.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    model_precision: Option<Precision>,
    /// Maximum number of images per inference batch. The default depends on the device.
    #[arg(long, value_name = "IMAGES", value_parser = clap::value_parser!(u16).range(1..=256))]
    max_batch: Option<u16>,
    /// Path to the ONNX Runtime library. Defaults to OMMA_ONNXRUNTIME, or to a CPU build downloaded on first use.
    #[arg(long, value_name = "FILE")]
    onnxruntime: Option<PathBuf>,
}

pub(super) async fn run(context: &Context, args: TestArgs) -> Result<(), CliError> {
    let runtime_library = Some(runtime_library::locate(args.onnxruntime).await?);
    if let Some(model) = &args.model {
        omma_models::fetch::fetch_if_recommended(model).await?;
    }

    let model = args.model.map(ModelSource::resolve).unwrap_or_default();
    let driver = describe_driver(Path::new(DRIVER_FOLDER));
    let precision = args.model_precision;
    // A maximum of 0 selects the device's default batch size.
    let max_batch = args.max_batch.map_or(0, usize::from);
    let config = EncoderConfig {
        model,
        device: args.device,
        precision,
        max_batch,
        runtime_library,
        ..EncoderConfig::default()
    };

    let to_cli_error = |error: ApiError| {
        let advice =
            suggest_gpu_fix(&error.message, has_gpu_device()).filter(|_| error.message.contains("cannot run on"));
        CliError::Failed(format!(
            "{}{}",
            error.message,
            advice.map_or(String::new(), |text| format!("\n{text}"))
        ))
    };
    let encoder = run_blocking("loading the model", || Encoder::start(config))
        .await?
        .map_err(to_cli_error)?;
    let throughput = measure_throughput(&encoder, test_image()?)
        .await
        .map_err(to_cli_error)?;
    let info = encoder.default_model().info();
    let device = encoder.default_model().device();
    let gpu_result = encoder
        .default_model()
        .gpu_failure()
        .map_or_else(|| info.gpu.clone(), Err);
    if let Err(error) = &gpu_result
        && let Device::Cuda(_) = args.device
    {
        return Err(CliError::Failed(format!(
            "the GPU failed during the benchmark: {error}"
        )));
    }

    let json = || {
        let test = info.gpu.as_ref().ok();
        json!({
            "model": info.model,
            "library": info.runtime_path,
            "driver": driver,
            "device": device.to_string(),
            "precision": test.and_then(|test| test.precision).map(|precision| precision.to_string()),
            "agreement": test.map(|test| test.min_similarity),
            "batch": test.map(|test| test.max_batch_size),
            "gpu_error": gpu_result.as_ref().err(),
            "images_per_second": throughput.saturated,
            "mixed_images_per_second": throughput.mixed,
        })
    };

    let render_text = || {
        let driver_text = driver.as_deref().unwrap_or("no NVIDIA driver");
        let header = format!(
            "model      {}\nlibrary    {}\ndriver     {driver_text}",
            info.model, info.runtime_path
        );
        let Throughput {
            saturated,
            mixed,
            largest_burst,
        } = throughput;
        let speed = format!(
            "speed      {saturated:.1} images/s at {IMAGE_WIDTH} × {IMAGE_HEIGHT} pixels\n\
             mixed      {mixed:.1} images/s in bursts of 1 to {largest_burst} images"
        );
        match &gpu_result {
            Ok(test) => format!("{header}\n{}\n{speed}", describe_gpu(device, test)),
            Err(_) if args.device == Device::Cpu => format!("{header}\ndevice     cpu\n{speed}"),
            Err(error) => {
                let advice = suggest_gpu_fix(error, has_gpu_device()).map_or(String::new(), |text| format!("\n{text}"));
                format!(
                    "{header}\ndevice     cpu\n{speed}\n\nNo GPU is used: {}.{advice}",
                    error.trim_end_matches('.')
                )
            }
        }
    };
    context.output.print_result(json, render_text)
}

fn describe_gpu(
    device: Device,
    GpuSelfTest {
        precision,
        min_similarity,
        max_batch_size: batch,
    }: &GpuSelfTest,
) -> String {
    let precision = precision.map_or(String::new(), |precision| format!(", in {precision}"));
    format!("device     {device}{precision}, batch size {batch}\nagreement  cosine {min_similarity:.5} to the CPU")
}

/// Checks the device files, because containers see [`DRIVER_FOLDER`] even without GPU access. WSL uses /dev/dxg.
fn has_gpu_device() -> bool {
    ["/dev/nvidiactl", "/dev/dxg"]
        .iter()
        .any(|file| Path::new(file).exists())
}

/// Suggests a fix for common GPU errors.
fn suggest_gpu_fix(error: &str, has_gpu_device: bool) -> Option<&'static str> {
    if error.contains("cannot open shared object file") && !error.contains("libcuda.so") {
        Some("A CUDA 12 or cuDNN 9 library is missing: install it, and add its folder to LD_LIBRARY_PATH.")
    } else if !has_gpu_device {
        Some("This machine has no NVIDIA driver, or this container was started without `--gpus`.")
    } else if error.contains("libcuda.so") {
        Some("Add the folder of the driver's libcuda.so.1 to LD_LIBRARY_PATH. On GKE, it is /usr/local/nvidia/lib64.")
    } else if error.contains("driver version is insufficient") {
        Some("The driver is too old for CUDA 12: update it.")
    } else if error.contains("no kernel image") || error.contains("ARCH_MISMATCH") {
        Some("The installed libraries do not support this GPU, which may be too old.")
    } else if ["Failed to allocate", "out of memory", "ALLOC"]
        .iter()
        .any(|text| error.contains(text))
    {
        Some("The GPU is out of memory: run `nvidia-smi` to see which processes use it.")
    } else {
        None
    }
}

/// Reads the NVIDIA driver version and the GPU names from the driver's procfs `folder`.
fn describe_driver(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join("version")).ok()?;
    let is_version = |word: &&str| word.contains('.') && word.split('.').all(|part| part.parse::<u32>().is_ok());
    let version = format!(
        "NVIDIA {}",
        text.split_whitespace().find(is_version).unwrap_or("(unknown version)")
    );
    let gpus = std::fs::read_dir(folder.join("gpus"))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|gpu| {
            let text = std::fs::read_to_string(gpu.path().join("information")).ok()?;
            Some(
                text.lines()
                    .find_map(|line| line.strip_prefix("Model:"))?
                    .trim()
                    .to_owned(),
            )
        });
    Some(std::iter::once(version).chain(gpus).collect::<Vec<_>>().join(", "))
}

fn test_image() -> Result<Bytes, CliError> {
    const JPEG_QUALITY: u8 = 75;

    let points = (0..IMAGE_HEIGHT).flat_map(|y| (0..IMAGE_WIDTH).map(move |x| (x, y)));
    let bytes: Vec<u8> = points
        .flat_map(|(x, y)| [x / 3, y / 2, (x ^ y) / 4].map(|value| value as u8))
        .collect();
    let pixels = Pixels {
        width: IMAGE_WIDTH,
        height: IMAGE_HEIGHT,
        bytes: &bytes,
    };
    let jpeg = encode_jpeg(pixels, JPEG_QUALITY)
        .map_err(|error| CliError::Failed(format!("cannot encode the test image: {error}")))?;
    Ok(jpeg.into())
}

/// Images per second, including decoding.
#[derive(Clone, Copy)]
struct Throughput {
    /// With enough concurrency to saturate the device.
    saturated: f64,
    /// With bursts of changing sizes, each of which waits for the previous one. This reveals a device that is slow
    /// whenever its batch size changes.
    mixed: f64,
    largest_burst: usize,
}

async fn measure_throughput(encoder: &Encoder, image: Bytes) -> Result<Throughput, ApiError> {
    let models = [encoder.default_model().with_crop_mode(CropMode::WholeImage)];
    let create_thumbnail = false;
    let encode = || {
        encoder.encode(
            image.clone(),
            &models,
            Flow::DEFAULT,
            Deadline::after(Duration::from_mins(5)),
            create_thumbnail,
        )
    };

    // Warm up: the first image starts a decoder process.
    encode().await?;
    let cores = core_count();
    let start = Instant::now();
    // Keep two images per core in flight, or three batches on a GPU.
    let gpu_concurrency = models[0].info().gpu.as_ref().map_or(0, |test| 3 * test.max_batch_size);
    let concurrency = (2 * cores).max(gpu_concurrency).min(MAX_CONCURRENCY);
    let worker = async |_| {
        let mut count = 0;
        while start.elapsed() < BENCHMARK_DURATION {
            encode().await?;
            count += 1;
        }
        Ok::<u32, ApiError>(count)
    };
    let count: u32 = try_join_all((0..concurrency).map(worker)).await?.into_iter().sum();
    let saturated = f64::from(count) / start.elapsed().as_secs_f64();

    let largest_burst = models[0]
        .info()
        .gpu
        .as_ref()
        .map_or(cores, |test| test.max_batch_size)
        .clamp(2, MAX_CONCURRENCY);
    let start = Instant::now();
    let mut count = 0;
    while start.elapsed() < BENCHMARK_DURATION {
        for size in burst_sizes(largest_burst) {
            count += try_join_all((0..size).map(|_| encode())).await?.len();
        }
    }
    Ok(Throughput {
        saturated,
        mixed: count as f64 / start.elapsed().as_secs_f64(),
        largest_burst,
    })
}

/// Returns one round of bursts, in which small and large ones alternate.
fn burst_sizes(largest: usize) -> [usize; 4] {
    [1, largest, largest.div_ceil(8), largest.div_ceil(2)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_driver_that_loads_can_be_too_old() {
        let not_loaded = "libcuda.so.1: cannot open shared object file";
        for (error, has_gpu_device, advice) in [
            (not_loaded, true, "/usr/local/nvidia/lib64"),
            (not_loaded, false, "no NVIDIA driver"),
            ("CUDA driver version is insufficient", true, "update it"),
            (
                "libcudnn.so.9: cannot open shared object file",
                true,
                "cuDNN 9 library is missing",
            ),
            (
                "CUDNN_STATUS_INTERNAL_ERROR_DEVICE_ALLOCATION_FAILED",
                true,
                "out of memory",
            ),
        ] {
            let suggestion = suggest_gpu_fix(error, has_gpu_device).unwrap();
            assert!(suggestion.contains(advice), "{error}: {suggestion}");
        }
    }

    #[test]
    fn driver_description_lists_the_gpus() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(describe_driver(folder.path()), None);
        let gpu = folder.path().join("gpus/0000:00:04.0");
        std::fs::create_dir_all(&gpu).unwrap();
        std::fs::write(gpu.join("information"), "Model: \t\t Tesla T4\nIRQ:   \t\t 35\n").unwrap();
        std::fs::write(
            folder.path().join("version"),
            "NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.54.15  Tue",
        )
        .unwrap();
        assert_eq!(describe_driver(folder.path()).unwrap(), "NVIDIA 550.54.15, Tesla T4");
    }
}
