//! `omma model test`: runs a model on this machine as a server would, and says on what, how exactly, and how fast.

use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use futures::future::try_join_all;
use image::{ImageFormat, Rgb, RgbImage};
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_encoder::{Device, Encoder, EncoderConfig, Flow, Framing, GpuTest, ModelSource, Precision};
use serde_json::json;

use super::Context;
use crate::exit::{CliError, blocking};
use crate::runtime_library;

const MEASURED_TIME: Duration = Duration::from_secs(3);
/// Of the measured picture, in pixels.
const SIZE: (u32, u32) = (640, 480);
const DRIVER_FOLDER: &str = "/proc/driver/nvidia";

#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// A name of `omma model list`, which is downloaded once, or a model's folder; the built-in model if left out.
    model: Option<PathBuf>,
    /// Device that runs the model: auto, cpu, or cuda:N. The command fails if it cannot use cuda:N.
    #[arg(long, env = "OMMA_DEVICE", default_value = "auto")]
    device: Device,
    /// Numbers in which a model from its publisher's files computes: int8, float16 or float; chosen to suit the device if left out.
    #[arg(long, env = "OMMA_MODEL_PRECISION", value_name = "PRECISION")]
    model_precision: Option<Precision>,
    /// Most pictures per inference; chosen to suit the device if left out.
    #[arg(long, value_name = "PICTURES", value_parser = clap::value_parser!(u16).range(1..=256))]
    max_batch: Option<u16>,
    /// The ONNX Runtime library. If left out: OMMA_ONNXRUNTIME, or else one for the CPU that is downloaded once.
    #[arg(long, value_name = "FILE")]
    onnxruntime: Option<PathBuf>,
}

pub(super) async fn run(context: &Context, args: TestArgs) -> Result<(), CliError> {
    let runtime_library = Some(runtime_library::locate(args.onnxruntime).await?);
    if let Some(model) = &args.model {
        super::model::fetch_if_recommended(model).await?;
    }
    let model = args.model.map(ModelSource::named).unwrap_or_default();
    let driver = driver(Path::new(DRIVER_FOLDER));
    let precision = args.model_precision;
    let max_batch = args.max_batch.map_or(0, usize::from);
    let config = EncoderConfig {
        model,
        device: args.device,
        precision,
        max_batch,
        runtime_library,
        ..EncoderConfig::default()
    };
    let failed = |error: ApiError| {
        let advice = advice(&error.message).filter(|_| error.message.contains("cannot run on"));
        CliError::Failed(format!(
            "{}{}",
            error.message,
            advice.map_or(String::new(), |text| format!("\n{text}"))
        ))
    };
    let encoder = blocking("loading the model", || Encoder::start(config))
        .await?
        .map_err(failed)?;
    let rate = images_per_second(&encoder, picture()?).await.map_err(failed)?;
    let info = encoder.default_model().info();
    let device = encoder.default_model().device();
    let gpu = encoder
        .default_model()
        .gpu_failure()
        .map_or_else(|| info.gpu.clone(), Err);
    if let (Err(problem), Device::Cuda(_)) = (&gpu, args.device) {
        return Err(CliError::Failed(format!(
            "the GPU has failed after its test: {problem}"
        )));
    }
    let json = || {
        let test = info.gpu.as_ref().ok();
        json!({
            "model": info.model, "library": info.runtime, "driver": driver, "device": device.to_string(),
            "precision": test.and_then(|test| test.precision).map(|own| own.to_string()),
            "agreement": test.map(|test| test.agreement), "batch": test.map(|test| test.batch),
            "gpu_problem": gpu.as_ref().err(), "images_per_second": rate,
        })
    };
    let human = || {
        let driver_text = driver.as_deref().unwrap_or("none of NVIDIA's");
        let head = format!(
            "model      {}\nlibrary    {}\ndriver     {driver_text}",
            info.model, info.runtime
        );
        let speed = format!(
            "speed      {rate:.1} pictures a second, of {} × {} pixels",
            SIZE.0, SIZE.1
        );
        match &gpu {
            Ok(test) => format!("{head}\n{}\n{speed}", on_gpu(device, test)),
            Err(_) if args.device == Device::Cpu => format!("{head}\ndevice     cpu\n{speed}"),
            Err(problem) => {
                let advice = advice(problem).map_or(String::new(), |text| format!("\n{text}"));
                format!(
                    "{head}\ndevice     cpu\n{speed}\n\nNo GPU is used: {}.{advice}",
                    problem.trim_end_matches('.')
                )
            }
        }
    };
    context.output.result(json, human)
}

fn on_gpu(
    device: Device,
    GpuTest {
        precision,
        agreement,
        batch,
    }: &GpuTest,
) -> String {
    let precision = precision.map_or(String::new(), |own| format!(", in {own}"));
    format!("device     {device}{precision}, {batch} pictures at once\nagreement  cosine {agreement:.5} to the CPU")
}

/// What is missing, in plain words.
fn advice(problem: &str) -> Option<&'static str> {
    // A container sees the driver's folder even without a card. The second file is that of Linux on Windows.
    let has_driver = ["/dev/nvidiactl", "/dev/dxg"]
        .iter()
        .any(|file| Path::new(file).exists());
    if problem.contains("cannot open shared object file") && !problem.contains("libcuda.so") {
        Some("A library of CUDA 12 or cuDNN 9 is missing: install it, and add its folder to LD_LIBRARY_PATH.")
    } else if !has_driver {
        Some("This machine has no driver of NVIDIA's, or this container was started without `--gpus`.")
    } else if problem.contains("driver version is insufficient") {
        Some("The driver is too old for CUDA 12: update it.")
    } else if problem.contains("no kernel image") || problem.contains("ARCH_MISMATCH") {
        Some("These libraries have no code for this card: it may be too old.")
    } else if problem.contains("Failed to allocate") || problem.contains("out of memory") {
        Some("The card has too little free memory: `nvidia-smi` shows who uses it.")
    } else {
        None
    }
}

/// The version of NVIDIA's driver and the names of its cards, from its `folder`.
fn driver(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join("version")).ok()?;
    let is_version = |word: &&str| word.contains('.') && word.split('.').all(|part| part.parse::<u32>().is_ok());
    let version = format!(
        "NVIDIA {}",
        text.split_whitespace()
            .find(is_version)
            .unwrap_or("of an unknown version")
    );
    let cards = std::fs::read_dir(folder.join("gpus"))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|card| {
            let text = std::fs::read_to_string(card.path().join("information")).ok()?;
            Some(
                text.lines()
                    .find_map(|line| line.strip_prefix("Model:"))?
                    .trim()
                    .to_owned(),
            )
        });
    Some(Vec::from_iter(std::iter::once(version).chain(cards)).join(", "))
}

fn picture() -> Result<Bytes, CliError> {
    let pixels = RgbImage::from_fn(SIZE.0, SIZE.1, |x, y| {
        Rgb([x / 3, y / 2, (x ^ y) / 4].map(|value| value as u8))
    });
    let mut jpeg = Cursor::new(Vec::new());
    pixels
        .write_to(&mut jpeg, ImageFormat::Jpeg)
        .map_err(|error| CliError::Failed(format!("cannot draw a picture: {error}")))?;
    Ok(jpeg.into_inner().into())
}

/// With decoding, and with enough pictures at once to keep the device busy.
async fn images_per_second(encoder: &Encoder, picture: Bytes) -> Result<f64, ApiError> {
    let models = [encoder.default_model().framed(Framing::Whole)];
    let encode = || {
        encoder.encode(
            picture.clone(),
            &models,
            Flow::COMMON,
            Deadline::after(Duration::from_mins(5)),
            false,
        )
    };
    // The first picture starts a decoder.
    encode().await?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let begun = Instant::now();
    let at_once = (2 * cores)
        .max(models[0].info().gpu.as_ref().map_or(0, |test| 3 * test.batch))
        .min(256);
    let send = async |_| {
        let mut count = 0;
        while begun.elapsed() < MEASURED_TIME {
            count += encode().await.map(|_| 1)?;
        }
        Ok::<u32, ApiError>(count)
    };
    let count: u32 = try_join_all((0..at_once).map(send)).await?.into_iter().sum();
    Ok(f64::from(count) / begun.elapsed().as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_driver_is_named_with_its_cards() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(driver(folder.path()), None);
        let card = folder.path().join("gpus/0000:00:04.0");
        std::fs::create_dir_all(&card).unwrap();
        std::fs::write(card.join("information"), "Model: \t\t Tesla T4\nIRQ:   \t\t 35\n").unwrap();
        std::fs::write(
            folder.path().join("version"),
            "NVRM version: NVIDIA UNIX x86_64 Kernel Module  550.54.15  Tue",
        )
        .unwrap();
        assert_eq!(driver(folder.path()).unwrap(), "NVIDIA 550.54.15, Tesla T4");
    }
}
