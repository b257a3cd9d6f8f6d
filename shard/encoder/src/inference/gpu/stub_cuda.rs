//! Runs the image models on ONNX Runtime's real CUDA provider, with stubs in place of NVIDIA's libraries. The stubs
//! compute nothing, so this shows where operators run, what is copied and how often cuDNN plans, but neither accuracy
//! nor speed.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::fallback::batch_sizes;
use super::*;
use crate::inference::runtime::{self, Runtime};
use crate::inference::session::{ExecutionOptions, ImageSession};
use crate::model::Model;
use crate::transformer::tests::fixtures;
use crate::{Encoder, EncoderConfig, ModelSource};

const TEST_NAME: &str = "inference::gpu::stub_cuda::nightly_models_stay_on_the_gpu_and_are_planned_once";
/// The variable that names the log of the stubs. It is only set in the child process.
const LOG_VARIABLE: &str = "STUB_CUDA_LOG";
/// The variable that makes the stubs answer as CUDA does without a driver.
const NO_DRIVER_VARIABLE: &str = "STUB_CUDA_NO_DRIVER";
const GPU: Device = Device::Cuda(0);
const MAX_BATCH: usize = 32;
/// Numbers of images, of which each is padded to another size than its predecessor.
const MIXED_BATCHES: [usize; 8] = [1, 32, 3, 17, 9, 1, 4, 16];

#[test]
#[ignore = "nightly: needs OMMA_CUDA_RUNTIME, the libonnxruntime.so of deploy/cuda/requirements.txt"]
fn nightly_models_stay_on_the_gpu_and_are_planned_once() {
    let library = PathBuf::from(std::env::var_os("OMMA_CUDA_RUNTIME").expect("OMMA_CUDA_RUNTIME is set"));
    if std::env::var_os(NO_DRIVER_VARIABLE).is_some() {
        return check_missing_driver(library);
    }
    if std::env::var_os(LOG_VARIABLE).is_some() {
        return check_models(library);
    }

    // A process reads `LD_LIBRARY_PATH` only at its start, and can load only one ONNX Runtime.
    let stubs = tempfile::tempdir().unwrap();
    build_stubs(
        &library.with_file_name("libonnxruntime_providers_cuda.so"),
        stubs.path(),
    );
    for extra_variable in [None, Some((NO_DRIVER_VARIABLE, "1"))] {
        let output = run(Command::new(std::env::current_exe().unwrap())
            .args(["--exact", TEST_NAME, "--ignored", "--nocapture"])
            .env("LD_LIBRARY_PATH", stubs.path())
            .env(LOG_VARIABLE, stubs.path().join("log"))
            .envs(extra_variable));
        assert!(output.contains("1 passed"), "{output}");
    }
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(
        output.status.success(),
        "{command:?}: {}\n{stdout}\n{stderr}",
        output.status
    );
    stdout
}

/// Builds each of NVIDIA's libraries that `provider` links, in `folder`.
fn build_stubs(provider: &Path, folder: &Path) {
    // A line ends like `cudaMalloc@libcudart.so.12`.
    let imports = run(Command::new("nm").args(["--dynamic", "--undefined-only"]).arg(provider));
    let mut sources = BTreeMap::<&str, String>::new();
    for (function, library) in imports.split_whitespace().filter_map(|word| word.split_once('@')) {
        if library.starts_with("libcu") {
            let source = sources.entry(library).or_default();
            writeln!(source, "__attribute__((weak)) int {function}(void) {{ return 0; }}").unwrap();
        }
    }
    // The provider links this library without calling it.
    sources.entry("libcurand.so.10").or_default();

    std::fs::write(folder.join("stubs.c"), include_str!("stub_cuda/stubs.c")).unwrap();
    for (library, source) in sources {
        std::fs::write(folder.join("generated.c"), source).unwrap();
        run(Command::new("cc")
            .current_dir(folder)
            .args(["-shared", "-fPIC", "generated.c", "stubs.c", "-o", library])
            .arg(format!("-Wl,--default-symver,-soname,{library}")));
    }
}

/// What has happened on the device.
#[derive(Debug, Default, PartialEq)]
struct Activity {
    plans: usize,
    /// The bytes of the largest copy to the device. Some kernels also upload small tables of their arguments.
    largest_upload: Option<usize>,
    /// The bytes of each copy from the device.
    downloads: Vec<usize>,
}

/// Returns the activity since the last call.
fn take_activity() -> Activity {
    let path = std::env::var_os(LOG_VARIABLE).unwrap();
    let log = std::fs::read_to_string(&path).unwrap_or_default();
    std::fs::write(path, "").unwrap();

    let amounts = |event: &str| -> Vec<usize> {
        let amounts = log.lines().filter_map(|line| line.strip_prefix(event));
        amounts.map(|amount| amount.trim().parse().unwrap()).collect()
    };
    Activity {
        plans: amounts("plan").len(),
        largest_upload: amounts("upload").into_iter().max(),
        downloads: amounts("download"),
    }
}

/// Fails instead of taking over from the GPU.
struct NoCpu;

impl Infer for NoCpu {
    fn run(&mut self, _: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        Err("the batch has fallen back to the CPU".into())
    }
}

/// Opens `model` as a node does, but without the self-test, which the stubs would fail. Also returns ONNX Runtime's
/// warnings.
fn open(runtime: &Runtime, model: &Model, precision: Option<Precision>) -> (FallbackSession, String) {
    let execution = ExecutionOptions {
        device: Device::Cpu,
        threads: 1,
        precision: Some(Precision::Float),
    };
    let gpu_model = GpuModel {
        runtime,
        model,
        cpu_session: &ImageSession::open(runtime, model, execution).unwrap(),
        execution,
        max_batch: MAX_BATCH,
    };

    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_writer(log.reopen().unwrap());
    let session = tracing::subscriber::with_default(subscriber.finish(), || gpu_model.open_untested(GPU, precision));
    let session = FallbackSession {
        gpu: SharedGpu::new(Default::default(), session.unwrap(), MAX_BATCH, MAX_BATCH),
        cpu: Box::new(NoCpu),
    };
    (session, std::fs::read_to_string(log).unwrap())
}

/// Whether ONNX Runtime has inserted copies, because it runs an operator on the CPU.
fn reports_cpu_operators(warnings: &str) -> bool {
    warnings.contains("Memcpy nodes are added")
}

/// Checks that a batch of any size uploads bytes, downloads only its embeddings, and needs no new plan. Returns the
/// number of plans that the first batch of each size has needed.
fn check_model(runtime: &Runtime, source: &ModelSource, precision: Option<Precision>) -> usize {
    let model = Model::read(source).unwrap();
    let (mut session, warnings) = open(runtime, &model, precision);
    assert!(!reports_cpu_operators(&warnings), "{source:?}: {warnings}");

    let image = synthetic_image(&model.preprocessing, 0);
    let sizes = batch_sizes(MAX_BATCH);
    for size in &sizes {
        session.run(&vec![image.as_slice(); *size]).unwrap();
    }
    let first_plans = take_activity().plans;

    for count in MIXED_BATCHES {
        let embeddings = session.run(&vec![image.as_slice(); count]).unwrap();
        let size_with_canary = sizes.iter().find(|size| **size >= count).unwrap() + 1;
        let expected = Activity {
            plans: 0,
            largest_upload: Some(size_with_canary * image.len()),
            downloads: vec![size_with_canary * size_of_val(&embeddings[0][..])],
        };
        assert_eq!(
            take_activity(),
            expected,
            "{count} images with {source:?} in {precision:?}"
        );
    }
    first_plans
}

fn check_models(library: PathBuf) {
    let runtime = runtime::load(Some(&library)).unwrap();
    assert!(
        check_model(&runtime, &ModelSource::BuiltIn, None) > 0,
        "no plan was counted"
    );

    let folders = std::fs::read_dir(fixtures())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    for source in folders.filter(|path| path.is_dir()).map(ModelSource::Directory) {
        for precision in [Precision::Float16, Precision::Float] {
            assert_eq!(check_model(&runtime, &source, Some(precision)), 0, "{source:?}");
        }

        // As a control, the 8-bit operators have no CUDA kernels.
        let (_, warnings) = open(&runtime, &Model::read(&source).unwrap(), Some(Precision::Int8));
        assert!(reports_cpu_operators(&warnings), "{source:?}: {warnings}");
    }

    let error = start_error(library);
    assert!(error.contains("its embeddings differ from the CPU's"), "{error}");
}

fn check_missing_driver(library: PathBuf) {
    let has_driver = ort::util::preload_dylib("libcuda.so.1").is_ok();
    let expected = if has_driver { "is insufficient" } else { "libcuda.so.1" };
    let error = start_error(library);
    assert!(error.contains(expected), "{error}");
}

/// Returns the reason why an encoder refuses to start on the GPU.
fn start_error(library: PathBuf) -> String {
    let config = EncoderConfig {
        device: GPU,
        runtime_library: Some(library),
        ..EncoderConfig::default()
    };
    Encoder::start(config).err().unwrap().message
}
