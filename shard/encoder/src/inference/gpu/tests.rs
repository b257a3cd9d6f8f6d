//! Tests the self-test and the CPU fallback with faulty fake GPUs.

use std::collections::BTreeSet;
use std::sync::Arc;

use omma_media::prepare::Filter;
use parking_lot::Mutex;

use super::*;

const BATCH: usize = 32;
const PREPROCESSING: Preprocessing = Preprocessing {
    resize: None,
    filter: Filter::Bicubic,
    crop: Some((8, 8)),
    factor: 1.0,
    mean: [128.0; 3],
    std: [100.0; 3],
    matches_pillow: false,
};

fn normalized(pixels: &[u8]) -> Vec<f32> {
    let mut values = Vec::new();
    PREPROCESSING.normalize(pixels, &mut values);
    values
}

/// A fake session that returns each normalized image as its embedding. Clones share their state.
#[derive(Clone, Default)]
struct FakeSession(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The largest batch that fits in memory.
    memory: Option<usize>,
    /// Corrupts the embeddings before they are returned.
    corrupt: Option<fn(&mut Vec<Vec<f32>>)>,
    batches: Vec<usize>,
}

impl Infer for FakeSession {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let batch = images.len();
        let mut state = self.0.lock();
        state.batches.push(batch);
        if state.memory.is_some_and(|limit| batch > limit) {
            return Err("out of memory".into());
        }
        let mut embeddings: Vec<_> = images.iter().copied().map(normalized).collect();
        if let Some(corrupt) = state.corrupt {
            corrupt(&mut embeddings);
        }
        Ok(embeddings)
    }
}

fn fake(memory: Option<usize>, corrupt: Option<fn(&mut Vec<Vec<f32>>)>) -> FakeSession {
    FakeSession(Arc::new(Mutex::new(State {
        memory,
        corrupt,
        batches: Vec::new(),
    })))
}

/// Runs the self-test on a GPU with the given sessions for 16-bit and 32-bit floats.
fn test(half: Option<&FakeSession>, float: Option<&FakeSession>) -> Result<GpuSelfTest, String> {
    let open = |device, precision| -> Result<Box<dyn Infer>, BoxError> {
        let on_gpu = if precision == Some(Precision::Float16) {
            half
        } else {
            float
        };
        Ok(Box::new(if device == Device::Cpu {
            FakeSession::default()
        } else {
            on_gpu.ok_or("no driver")?.clone()
        }))
    };
    let candidate = GpuCandidate {
        open: &open,
        precisions: candidate_precisions(true, None).unwrap(),
        preprocessing: &PREPROCESSING,
        max_batch: BATCH,
    };
    candidate
        .open_on(Device::Cuda(0))
        .map(|(_, test)| test)
        .map_err(|error| error.to_string())
}

#[test]
fn a_gpu_passes_only_with_the_embeddings_of_the_cpu() {
    let good = test(Some(&FakeSession::default()), None).unwrap();
    assert!(
        good.precision == Some(Precision::Float16) && good.max_batch_size == BATCH && good.min_similarity > 0.9999,
        "{good:?}"
    );
    for (gpu, expected) in [
        (None, "no driver"),
        (Some(fake(Some(0), None)), "a batch of 1 has failed: out of memory"),
        (
            Some(fake(None, Some(|embeddings| embeddings[0][0] = f32::NAN))),
            "differ from the CPU",
        ),
        (
            Some(fake(None, Some(|embeddings| embeddings.reverse()))),
            "differ from the CPU",
        ),
        (
            Some(fake(
                None,
                Some(|embeddings| embeddings.iter_mut().skip(BATCH - 1).for_each(|last| last.reverse())),
            )),
            "differ from the CPU",
        ),
        (
            Some(fake(None, Some(|embeddings| embeddings.truncate(1)))),
            "wrong number of embeddings",
        ),
    ] {
        let error = test(gpu.as_ref(), gpu.as_ref()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        candidate_precisions(true, Some(Precision::Int8))
            .unwrap_err()
            .to_string()
            .contains("--model-precision")
    );
}

#[test]
fn a_weaker_gpu_gets_more_bits_or_smaller_batches() {
    let overflows = fake(None, Some(|embeddings| embeddings[0].fill(f32::INFINITY)));
    let result = test(Some(&overflows), Some(&fake(Some(20), None))).unwrap();
    assert_eq!((result.precision, result.max_batch_size), (Some(Precision::Float), 16));
}

/// Runs `count` images, and checks that each gets its own embedding. Returns the batch sizes that ran on the GPU and on
/// the CPU.
fn run(session: &mut FallbackSession, devices: [&FakeSession; 2], count: usize) -> [Vec<usize>; 2] {
    let images: Vec<_> = (0..count).map(|seed| synthetic_image(&PREPROCESSING, seed)).collect();
    let images: Vec<&[u8]> = images.iter().map(Vec::as_slice).collect();
    assert!(
        session
            .run(&images)
            .unwrap()
            .into_iter()
            .eq(images.into_iter().map(normalized))
    );
    devices.map(|device| std::mem::take(&mut device.0.lock().batches))
}

fn fallback_session() -> (FallbackSession, FakeSession, FakeSession) {
    let gpu = FakeSession::default();
    let cpu = FakeSession::default();
    let shared = SharedGpu::new(Default::default(), Box::new(gpu.clone()), BATCH, BATCH);
    (
        FallbackSession {
            gpu: shared,
            cpu: Box::new(cpu.clone()),
        },
        gpu,
        cpu,
    )
}

#[test]
fn batches_are_padded_to_four_sizes() {
    let (mut session, gpu, cpu) = fallback_session();
    let batch_sizes: Vec<_> = (1..=BATCH)
        .map(|count| run(&mut session, [&gpu, &cpu], count))
        .collect();
    assert!(
        batch_sizes
            .iter()
            .all(|[on_gpu, on_cpu]| on_gpu.len() == 1 && on_cpu.is_empty())
    );
    assert_eq!(
        BTreeSet::from_iter(batch_sizes.iter().map(|[on_gpu, _]| on_gpu[0])),
        [1, 4, 16, 32].into()
    );
}

#[test]
fn no_image_is_lost_when_a_gpu_fails_and_it_is_used_again_when_it_works() {
    let (mut session, gpu, cpu) = fallback_session();
    gpu.0.lock().memory = Some(5);
    assert_eq!(run(&mut session, [&gpu, &cpu], 9), [vec![16, 4, 4, 1], vec![]]);
    gpu.0.lock().memory = Some(0);
    assert_eq!(run(&mut session, [&gpu, &cpu], 3), [vec![4, 1], vec![1; 3]]);
    gpu.0.lock().memory = None;
    assert!(
        run(&mut session, [&gpu, &cpu], 2) == [vec![], vec![1; 2]]
            && session.gpu.failure_reason().unwrap() == "out of memory"
    );
    session.gpu.retry(&synthetic_image(&PREPROCESSING, 0));
    assert_eq!(session.gpu.failure_reason(), None);
    assert_eq!(run(&mut session, [&gpu, &cpu], 2), [vec![1, 4], vec![]]);
    assert_eq!(run(&mut session, [&gpu, &cpu], 20), [vec![32], vec![]]);
}

#[test]
fn an_image_that_overflows_goes_to_the_cpu() {
    let (mut session, gpu, cpu) = fallback_session();
    gpu.0.lock().corrupt = Some(|embeddings| embeddings[1][7] = f32::INFINITY);
    assert!(run(&mut session, [&gpu, &cpu], 4) == [vec![4], vec![1]] && session.gpu.failure_reason().is_none());
}

#[test]
fn a_gpu_that_gives_no_finite_embedding_has_failed() {
    let (mut session, gpu, cpu) = fallback_session();
    gpu.0.lock().corrupt = Some(|embeddings| embeddings.iter_mut().for_each(|embedding| embedding.fill(f32::NAN)));
    assert_eq!(run(&mut session, [&gpu, &cpu], BATCH), [vec![BATCH], vec![1; BATCH]]);
    assert!(run(&mut session, [&gpu, &cpu], 1) == [vec![], vec![1]] && session.gpu.failure_reason().is_some());
}

#[test]
fn each_library_can_report_a_lack_of_memory() {
    for error in [
        "CUDA failure 2: out of memory",
        "CUBLAS failure 3: CUBLAS_STATUS_ALLOC_FAILED",
        "CUDNN failure 4004: CUDNN_STATUS_INTERNAL_ERROR_DEVICE_ALLOCATION_FAILED",
    ] {
        assert!(is_out_of_memory(error), "{error}");
    }
    assert!(!is_out_of_memory("CUDA failure 719: unspecified launch failure"));
}

#[test]
fn source_locations_are_stripped_from_errors() {
    let message =
        "/src/info.cc:60 Parse : FAIL : CUDA failure 35: CUDA driver version is insufficient ; GPU=-1 ; line=67 \n";
    assert_eq!(
        summarize_error(&message.into()),
        "CUDA failure 35: CUDA driver version is insufficient"
    );
}

#[test]
fn the_cpu_takes_over_while_a_batch_hangs() {
    /// Signals that a run has started, and then blocks until the sender is dropped.
    struct Stuck(std::sync::mpsc::Sender<()>, std::sync::mpsc::Receiver<()>);
    struct Constant;

    impl Infer for Stuck {
        fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
            let _ = (self.0.send(()), self.1.recv());
            Constant.run(images)
        }
    }

    impl Infer for Constant {
        fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
            Ok(vec![vec![1.0]; images.len()])
        }
    }

    let (runs, has_begun) = std::sync::mpsc::channel();
    let (release, released) = std::sync::mpsc::channel();
    let gpu = SharedGpu::new(Default::default(), Box::new(Stuck(runs, released)), 1, 1);
    let [mut first, mut second] = [(); 2].map(|()| FallbackSession {
        gpu: gpu.clone(),
        cpu: Box::new(Constant),
    });
    let stuck = std::thread::spawn(move || first.run(&[&[0]]).is_ok());
    has_begun.recv().unwrap();
    // The hang must show without further work, because a node that seems slow gets none.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while gpu.failure_reason().is_none() {
        assert!(std::time::Instant::now() < deadline, "the hang was not noticed");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    assert!(second.run(&[&[0]]).is_ok() && second.is_fallback());
    drop(release);
    assert!(stuck.join().unwrap() && second.run(&[&[0]]).is_ok() && !second.is_fallback());
}
